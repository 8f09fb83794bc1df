//! Many streams and a distant store. Time is simulated, so a duration counts the requests in series.

use super::continuous::{in_memory, run};
use super::references::{REFERRING, set_tier, upload};
use super::*;
use crate::Node;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const LATENCY: Duration = Duration::from_millis(50);

fn distant() -> Place {
    let mut place = Place::new();
    let slow = ThrottleConfig { wait_get_per_call: LATENCY, wait_put_per_call: LATENCY, ..ThrottleConfig::default() };
    place.repository.store = anabranch_s3::Clients::of(Arc::new(ThrottledStore::new(InMemory::new(), slow)));
    place
}

/// A cluster whose calls take a random time. Each stream is a [`Cluster`], and the first also serves all other calls.
struct Many {
    streams: Vec<Cluster>,
    env: Env,
    /// When each page of records was requested or sent, and of which stream.
    pages: RefCell<Vec<(Monotonic, StreamUid)>>,
    pages_left: Cell<usize>,
}

impl Many {
    fn empty(count: u64, seed: u64) -> Self {
        let streams = (0..count).map(|_| Cluster::empty(2)).collect();
        Many { streams, env: Env::simulated(START, seed), pages: RefCell::default(), pages_left: Cell::new(usize::MAX) }
    }

    fn with_chunks(count: u64, chunks: u64, seed: u64) -> Self {
        Many::after(None, count, chunks, seed)
    }

    /// The streams are created after `command`.
    fn after(command: Option<Bytes>, count: u64, chunks: u64, seed: u64) -> Self {
        let others = (2..=count).map(|nth| creation(&format!("s{nth}"), nth.into(), START).encode());
        let map = map_after(&Vec::from_iter(command.into_iter().chain(others)), START);
        let streams = (1..=count).map(|uid| {
            let stream = Cluster::with_chunks(chunks + uid % 3);
            stream.0.borrow_mut().image = Image::of_stream(map.stream(StreamUid(uid)).expect("created")).encode();
            stream.0.borrow_mut().info.streams = (1..=count).map(StreamUid).collect();
            stream
        });
        Many { streams: streams.collect(), ..Many::empty(0, seed) }
    }

    fn visible(&self) -> Vec<Vec<StoredChunk>> {
        self.streams.iter().map(Cluster::visible).collect()
    }

    /// How many streams have moved records before the store could respond to another request.
    fn streams_at_once(&self) -> usize {
        let pages = self.pages.borrow();
        let early = pages.iter().filter(|(at, _)| *at < pages[0].0 + LATENCY);
        early.map(|(_, uid)| uid).collect::<BTreeSet<_>>().len()
    }
}

impl Node for Many {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            let (uid, is_page) = match inner_call(&message) {
                (Call::ExportReadable(uid, ..), _) => (uid, true),
                (Call::ImportChunks(uid, _), chunks) => (uid, !chunks.is_empty()),
                (Call::ExportStream(uid) | Call::ExportTier(uid, _) | Call::ImportTier(uid, _), _) => (uid, false),
                _ => (UID, false),
            };
            if is_page {
                self.pages.borrow_mut().push((self.env.clock.monotonic(), uid));
                if self.pages_left.replace(self.pages_left.get().wrapping_sub(1)) == 0 {
                    return Err(BackupError::Failed("interrupted".to_owned()));
                }
            }
            self.env.sleep(Duration::from_millis(self.env.random.u64() % 3)).await;
            self.streams[uid.0 as usize - 1].call(message).await
        })
    }
}

/// A cluster whose calls about the tier take a round trip.
struct DistantTier {
    cluster: Many,
    headers: Cell<usize>,
    headers_max: Cell<usize>,
}

impl Node for DistantTier {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        let headers = match inner_call(&message).0 {
            Call::ReadTier(_, TierRead::Headers { count, .. }) => TierRead::HEADERS_AT_ONCE.min(count.into()),
            Call::ReadTier(..) | Call::CheckTier(_) | Call::BorrowTier(..) | Call::ImportTier(..) => 0,
            _ => return self.cluster.call(message),
        };
        Box::pin(async move {
            self.headers.update(|all| all + headers);
            self.headers_max.update(|max| max.max(self.headers.get()));
            self.cluster.env.sleep(LATENCY).await;
            self.headers.update(|all| all - headers);
            self.cluster.call(message).await
        })
    }
}

async fn in_series<T>(place: &Place, work: impl Future<Output = Result<T, BackupError>>) -> u128 {
    let began = place.env.clock.monotonic();
    work.await.expect("nothing fails");
    (place.env.clock.monotonic() - began).as_millis() / LATENCY.as_millis()
}

#[tokio::test(start_paused = true)]
async fn neither_many_streams_nor_many_small_segments_take_a_round_trip_each() {
    for (streams, backups) in [(200, 2), (1, 100)] {
        let place = distant();
        let job = Job::new(&place.repository, &place.env, &|_: &str| ());
        let source = Many::with_chunks(streams, 0, 1);
        for _ in 0..backups {
            source.streams.iter().for_each(|stream| stream.write(2));
            let requests = in_series(&place, job.create(&source, CreateOptions::default())).await;
            assert!(requests < 40, "{requests}");
        }

        let target = Many::empty(streams, 2);
        let requests = in_series(&place, job.restore(&target, &RestoreOptions::default())).await;
        assert!(requests < 40, "{requests}");
        assert_eq!(target.visible(), source.visible());
    }
}

#[tokio::test(start_paused = true)]
async fn the_references_of_many_streams_or_objects_are_checked_together_within_a_bound() {
    for (streams, earlier_objects) in [(100, 0), (1, 10_000)] {
        let place = distant();
        let source = Many::after(Some(set_tier()), streams, 3, 1);
        for stream in &source.streams {
            stream.0.borrow_mut().earlier_objects = earlier_objects;
            (0..3).for_each(|shard| upload(stream, shard, u64::MAX));
        }
        place.job().create(&source, REFERRING).await.expect("a backup");

        let target = DistantTier { cluster: Many::empty(streams, 2), headers: 0.into(), headers_max: 0.into() };
        let requests = in_series(&place, place.job().restore(&target, &RestoreOptions::default())).await;
        assert!(requests < 60, "{requests}");
        assert!(target.headers_max.get() <= 256, "{:?}", target.headers_max);
        for (restored, original) in target.cluster.streams.iter().zip(&source.streams) {
            assert_eq!(restored.0.borrow().uploaded, original.0.borrow().uploaded);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_salvage_checks_the_segments_of_many_streams_together() {
    let place = distant();
    let job = Job::new(&place.repository, &place.env, &|_: &str| ());
    let created = job.create(&Many::with_chunks(100, 1, 1), CreateOptions::default()).await.expect("a backup");
    let streams = place.repository.manifest(&created.backup.id).await.expect("a manifest").streams;
    assert_eq!(in_series(&place, job.locate_corruption(&streams)).await, 2);

    let lost = &streams[&StreamUid(70)].segments[0].object.name;
    place.repository.delete(lost).await.expect("deletable");
    assert!(job.locate_corruption(&streams).await.expect("readable").keys().eq([lost]));
}

#[tokio::test(start_paused = true)]
async fn only_a_few_streams_hold_full_segments_at_once() {
    let place = distant();
    let source = Many::with_chunks(40, 12, 1);
    place.job().create(&source, CreateOptions::default()).await.expect("a backup");
    assert_eq!(source.streams_at_once(), 4);

    let target = Many::empty(40, 2);
    place.job().restore(&target, &RestoreOptions::default()).await.expect("a restore");
    assert!(target.streams_at_once() <= 6, "{}", target.streams_at_once());
    assert_eq!(target.visible(), source.visible());
}

#[tokio::test(start_paused = true)]
async fn concurrent_streams_that_are_interrupted_anywhere_continue_without_a_hole() {
    for seed in 0..20 {
        let place = distant();
        let source = Many::with_chunks(8, 40, seed);
        source.pages_left.set(60 + 5 * seed as usize);
        assert_eq!(message(place.job().create(&source, CreateOptions::default()).await), "interrupted");
        let created = place.job().create(&source, CreateOptions::default()).await.expect("a backup");
        assert!(created.uploaded_records < created.backup.records, "seed {seed}");

        let target = Many::empty(8, seed);
        target.pages_left.set(7 * seed as usize);
        assert_eq!(message(place.job().restore(&target, &RestoreOptions::default()).await), "interrupted");
        place.job().restore(&target, &RestoreOptions::default()).await.expect("a restore");
        assert_eq!(target.visible(), source.visible(), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn merges_that_are_due_together_are_spread_over_backups() {
    for passes_an_hour in [false, true] {
        let place = in_memory();
        let source = Many::with_chunks(40, 1, 1);
        run((&place, &source), (4 << 10, 34), async |round, created| {
            // A merge of all streams has 400 records or more.
            assert!(created.uploaded_records < 240, "round {round}: {}", created.uploaded_records);
            source.streams.iter().for_each(|stream| stream.write(u64::from(round < 33)));
            if passes_an_hour && round == 9 {
                tokio::time::advance(Duration::from_secs(3_600)).await;
            }
        })
        .await;

        let ids = place.ids().await;
        assert_eq!(ids.len(), 2 + usize::from(passes_an_hour));
        let second = place.repository.manifest(&ids[1]).await.expect("a manifest");
        let most = second.streams.values().map(|records| records.segments.len()).max();
        assert!(most < Some(if passes_an_hour { 10 } else { 25 }), "{most:?}");
        let verified = place.job().verify(None).await.expect("readable");
        assert_eq!((verified.objects, verified.corrupt), (place.objects().await.len() as u64, Vec::new()));

        let target = Many::empty(40, 2);
        place.job().restore(&target, &RestoreOptions::default()).await.expect("a restore");
        assert_eq!(target.visible(), source.visible());
    }
}
