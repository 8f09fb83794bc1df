//! Batching, deduplication and durability of puts.

use crate::doubles::TestRecorder;
use crate::world::{
    FIRST, GROUP, SECOND, START, World, item, log_options, one_item, put_one, stored, texts, writes_per_second,
};
use anabranch_cluster::{Attempt, NodeError, PutRequest, RecordResult, StorageNode};
use anabranch_consensus::InFlight;
use anabranch_store::MemoryStore;
use anabranch_types::{Counter, RequestId};
use anabranch_walog::Options;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn queued_puts_share_an_entry_and_get_separate_results() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = world.storage.state_hash(GROUP).await.unwrap().applied;
    let names: Vec<String> = (0..50).map(|number| format!("record {number}")).collect();
    let puts = names.iter().zip(1..).map(|(name, id)| put_one(&world, id, name));
    let results = futures::future::join_all(puts).await.concat();
    let entries = world.storage.state_hash(GROUP).await.unwrap().applied - before;
    assert_eq!(entries, 2, "one goes alone, since an idle group waits for nothing, and the others together");
    let reply = world.read(FIRST, Counter::ZERO).await;
    let written: Vec<_> = reply.records.to_vec().iter().map(|record| record.counter).zip(texts(&reply)).collect();
    assert_eq!(written, stored(&results).into_iter().zip(names).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn large_puts_are_not_batched() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = world.storage.state_hash(GROUP).await.unwrap().applied;
    let large = "x".repeat(128 << 10);
    let puts = (1..=6).map(|id| put_one(&world, id, &large));
    let results = futures::future::join_all(puts).await.concat();
    assert_eq!(stored(&results).len(), 6);
    assert_eq!(world.storage.state_hash(GROUP).await.unwrap().applied - before, 6, "an entry each");
}

#[tokio::test(start_paused = true)]
async fn a_full_batch_is_sent_without_waiting_for_an_entry_to_complete() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = world.storage.state_hash(GROUP).await.unwrap().applied;
    let quarter = "x".repeat(32 << 10);
    let puts = (1..=13).map(|id| put_one(&world, id, &quarter));
    let results = futures::future::join_all(puts).await.concat();
    assert_eq!(stored(&results).len(), 13);
    let entries = world.storage.state_hash(GROUP).await.unwrap().applied - before;
    assert_eq!(entries, 4, "one alone, and three of four each");
}

#[tokio::test(start_paused = true)]
async fn i12_a_request_queued_with_its_retry_is_applied_once_with_the_same_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(4))).await;
    let ahead = [world.put(1, SECOND, &["x"]), world.put(2, SECOND, &["y"])];
    let three = world.request(3, vec![item(FIRST, &["a", "b", "c"])]);
    let used_up = world.request(4, vec![item(FIRST, &["d"])]);
    let put = |request: &Arc<PutRequest>, attempt| world.storage.put(Arc::clone(request), attempt);
    let (_, first, again, other) = tokio::join!(
        futures::future::join_all(ahead),
        put(&three, Attempt::First),
        put(&three, Attempt::Retry),
        put(&used_up, Attempt::First),
    );
    let first = one_item(first.unwrap());
    assert_eq!(first, one_item(again.unwrap()));
    assert_eq!(stored(&first).len(), 3);
    assert!(matches!(one_item(other.unwrap())[..], [RecordResult::Throttled { .. }]), "the retry was charged");
    assert_eq!(world.texts(FIRST).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_caller_drops_only_its_own_queued_put() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(3))).await;
    let ahead = futures::future::join_all([world.put(1, SECOND, &["x"]), world.put(2, SECOND, &["y"])]);
    let gone = world.put(3, FIRST, &["gone", "with", "it"]);
    let stays = world.put(4, SECOND, &["z"]);
    let mut gone = Box::pin(gone);
    let (_, _, stays) = tokio::join!(
        ahead,
        async {
            assert!(futures::poll!(&mut gone).is_pending());
            drop(gone);
        },
        stays
    );
    assert_eq!(stored(&stays).len(), 1);
    let after = world.put(5, FIRST, &["a", "b", "c"]).await;
    assert_eq!(stored(&after).len(), 3, "the cancelled put was refunded");
    assert_eq!(world.texts(FIRST).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_log_drops_cancelled_puts_and_redirects_new_ones() {
    const PUT_BYTES: u64 = 64 << 10;
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let send = |request: &Arc<PutRequest>| world.storage.put(Arc::clone(request), Attempt::First);
    let text = "x".repeat(PUT_BYTES as usize);
    let requests: Vec<_> = (1..=100).map(|id| world.request(id, vec![item(FIRST, &[&text])])).collect();
    world.hangs.store(true, Ordering::Relaxed);
    let mut puts: Vec<_> = requests.iter().map(send).collect();
    for put in &mut puts {
        assert!(futures::poll!(put).is_pending());
    }
    world.settle().await;
    let more = world.request(101, vec![item(FIRST, &["x"])]);
    let rejected = futures::poll!(send(&more));
    assert!(matches!(rejected, Poll::Ready(Err(NodeError::NotLeader { leader: None, .. }))), "{rejected:?}");
    let deadline = world.env.clock.monotonic() + Duration::from_secs(1);
    let search = world.router.call(GROUP, deadline, |node| {
        let more = Arc::clone(&more);
        async move { node.put(more, Attempt::First).await }
    });
    let rejected = search.await;
    assert!(matches!(rejected, Err(NodeError::NotLeader { .. })), "there is no other leader: {rejected:?}");
    assert!(world.env.clock.monotonic() <= deadline);
    drop(puts);
    assert!(requests.iter().all(|request| Arc::strong_count(request) == 1), "cancelled puts are still referenced");

    world.hangs.store(false, Ordering::Relaxed);
    world.settle().await;
    let written = world.read(FIRST, Counter::ZERO).await.records.len() as u64;
    let in_flight_bytes = u64::from(InFlight::bytes_for_segments(log_options().segment_bytes));
    assert!(written * PUT_BYTES <= in_flight_bytes, "{written} cancelled puts were written");
    assert_eq!(stored(&put_one(&world, 102, "after").await).len(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retried_request_is_applied_once_with_the_same_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let request = world.request(1, vec![item(FIRST, &["a", "b"]), item(SECOND, &["x"])]);
    let first = world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap();
    let second = world.storage.put(Arc::clone(&request), Attempt::Retry).await.unwrap();
    assert_eq!(first.results, second.results);
    world.pass(Duration::from_secs(400)).await;
    let old = world.storage.put(request, Attempt::Retry).await.unwrap();
    assert!(
        old.results
            .iter()
            .flatten()
            .all(|record_result| matches!(record_result, RecordResult::Stored { .. } | RecordResult::TooOld))
    );
    assert_eq!(world.texts(FIRST).await, ["a", "b"]);
    assert_eq!(world.texts(SECOND).await, ["x"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_does_not_claim_records_that_the_first_attempt_throttled() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(2))).await;
    let request = world.request(1, vec![item(FIRST, &["a", "b", "c"])]);
    let first = one_item(world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap());
    assert!(matches!(first[2], RecordResult::Throttled { .. }), "{first:?}");
    tokio::time::advance(Duration::from_secs(60)).await;
    let second = one_item(world.storage.put(Arc::clone(&request), Attempt::Retry).await.unwrap());
    assert_eq!((&second[..2], second[2]), (&first[..2], RecordResult::TooOld));
    assert_eq!(world.texts(FIRST).await, ["a", "b"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i1_a_restart_keeps_every_acknowledged_record_at_its_number() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::fresh(dir.path()).await;
    let mut acknowledged = Vec::new();
    for run in 0..3u128 {
        for number in 0..10 {
            let id = run * 100 + number;
            acknowledged.extend(stored(&world.put(id, FIRST, &[&id.to_string()]).await));
            if run == 1 && number == 5 {
                // Wait for a flush, so that only part of the log is replayed.
                world.pass(Duration::from_secs(61)).await;
            }
        }
        let (left, now) = world.crash().await;
        world = World::start(dir.path(), left, now, None, log_options()).await;
        let reply = world.read(FIRST, Counter::ZERO).await;
        let counters: Vec<Counter> = reply.records.to_vec().iter().map(|record| record.counter).collect();
        assert_eq!(counters, acknowledged, "after run {run}");
        let again = world.put(run * 100 + 9, FIRST, &["again"]).await;
        assert_eq!(stored(&again), acknowledged[acknowledged.len() - 1..], "deduplicated across the restart");
    }
    assert!(acknowledged.is_sorted_by(|earlier, later| earlier < later), "I3");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn the_largest_record_survives_a_crash_and_is_read_alone() {
    let dir = tempfile::tempdir().unwrap();
    let log = Options { quota_bytes: 256 << 20, ..Options::default() };
    let mut world = World::start(dir.path(), MemoryStore::new(), START, None, log.clone()).await.with_shards().await;
    let largest = "x".repeat(anabranch_types::limits::RECORD_BYTES_MAX as usize - "key".len());
    for id in 1..=2 {
        assert_eq!(stored(&world.put(id, FIRST, &[&largest]).await).len(), 1);
    }
    let (left, now) = world.crash().await;
    world = World::start(dir.path(), left, now, None, log).await;
    let reply = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(reply.records.to_vec().iter().map(|record| record.data.len()).collect::<Vec<_>>(), [largest.len()]);
    let rest = world.read(FIRST, reply.next).await;
    assert_eq!(rest.records.to_vec().iter().map(|record| record.data.len()).collect::<Vec<_>>(), [largest.len()]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_of_a_written_put_succeeds_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let request = world.request(1, vec![item(FIRST, &["a"])]);
    let first = world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap();
    world.writable.reject("the disk is nearly full".to_owned());
    let again = world.storage.put(request, Attempt::Retry).await.unwrap();
    assert_eq!(first.results, again.results);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn records_from_a_gateway_with_a_wrong_clock_are_counted_as_rejected() {
    let reported = TestRecorder::default();
    let _guard = metrics::set_default_local_recorder(&reported);
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let (issued, items) = (world.env.now().plus(Duration::from_secs(60)), vec![item(FIRST, &["a", "b"])]);
    let request = PutRequest { group: GROUP, request_id: RequestId(1), issued, items, routed_by: None };
    let reply = world.storage.put(Arc::new(request), Attempt::First).await.unwrap();
    assert_eq!(one_item(reply), [RecordResult::TooOld; 2]);
    assert_eq!(reported.rejected.load(Ordering::Relaxed), 2);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_clock_set_back_permanently_causes_no_rejected_put() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["a"]).await;
    // Long enough for the next put to evict the first request from the deduplication table.
    world.pass(Duration::from_secs(400)).await;
    world.put(2, FIRST, &["b"]).await;
    world.clock.set_wall(START.minus(Duration::from_secs(86_400)));
    let mut id = 3;
    while world.env.now() > START {
        assert_eq!(stored(&world.put(id, FIRST, &["c"]).await).len(), 1, "while the jump is not trusted");
        world.pass(Duration::from_secs(60)).await;
        id += 1;
    }
    let results = world.put(id, FIRST, &["d"]).await;
    assert_eq!(stored(&results).len(), 1, "{results:?}");
    let counters: Vec<Counter> =
        world.read(FIRST, Counter::ZERO).await.records.to_vec().iter().map(|r| r.counter).collect();
    assert!(counters.is_sorted_by(|earlier, later| earlier < later), "I3");
    world.crash().await;
}
