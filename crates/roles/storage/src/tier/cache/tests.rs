use super::*;
use anabranch_s3::{S3Options, open_tier};
use anabranch_types::{ClusterId, ShardId, Timestamp};
use futures::FutureExt;

const RUN_BYTES: usize = 2 << 20;
const QUIET: StreamUid = StreamUid(100);

/// The cache of a node with the default budget.
fn cache(dir: &tempfile::TempDir) -> Arc<Cache> {
    let store = open_tier(dir.path().to_str().unwrap(), &S3Options::default(), true).unwrap();
    let objects = TierObjects::new(Arc::new(store), ClusterId(1));
    Arc::new(Cache::new(objects, MemoryBudget::new(96 << 20), Env::simulated(Timestamp::EPOCH, 1)))
}

/// The shares that a replay gets if none of its requests ends.
fn hang(cache: &Cache, stream: u64, bytes: usize) -> Vec<Share> {
    let wanted = || FETCH_BYTES_MIN.min(bytes)..=bytes;
    std::iter::from_fn(|| cache.admit(StreamUid(stream), wanted()).now_or_never()).collect()
}

#[tokio::test]
async fn a_stream_with_any_number_of_hanging_fetches_leaves_slots_to_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let cache = cache(&dir);
    let start = |stream, shard| {
        let name = ObjectName { cluster: ClusterId(1), stream, shard: ShardId(shard), number: 0, generation: 0 };
        let key = FetchKey::Page((name, Counter::ZERO, Counter::END));
        cache.start(&mut cache.contents.lock(), key, std::future::pending()).is_some()
    };
    assert_eq!((0..5_000).filter(|shard| start(StreamUid(1), *shard)).count(), FETCHES_MAX);
    assert!(start(QUIET, 0));
}

#[tokio::test]
async fn two_streams_whose_requests_hang_leave_a_page_to_a_third() {
    let dir = tempfile::tempdir().unwrap();
    for bytes in [0, 1 << 20, RUN_BYTES] {
        let cache = cache(&dir);
        let _hanging = [1, 2].map(|stream| hang(&cache, stream, bytes));
        assert!(cache.admit(QUIET, FETCH_BYTES_MIN..=RUN_BYTES).now_or_never().is_some(), "{bytes}");
    }
}

#[tokio::test]
async fn a_stream_whose_requests_hang_gets_those_that_fit_half_the_bytes_and_leaves_space_for_the_largest_page() {
    let dir = tempfile::tempdir().unwrap();
    let cache = cache(&dir);
    for bytes in (4..=100).map(|steps| steps << 16) {
        let hanging = hang(&cache, 1, bytes);
        assert!(hanging.len() >= (cache.bytes_max / 2 / bytes).max(1), "{bytes}");
        assert!(cache.admit(QUIET, 10 << 20..=10 << 20).now_or_never().is_some(), "{bytes}");
    }
}
