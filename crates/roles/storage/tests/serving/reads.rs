//! Reads, long polls, subscriptions and iterator positions.

use crate::doubles::TestStore;
use crate::world::{
    FIRST, GROUP, READ_MEMORY_BYTES, SECOND, START, STREAM, World, item, log_options, one_item, read_of, stored, texts,
};
use anabranch_cluster::{Attempt, NodeError, ReadRequest, ReadStart, ShardKey, StorageNode, SubscriptionRead};
use anabranch_limiter::Bucket;
use anabranch_runtime::{Env, ManualClock};
use anabranch_store::{Batch, Direction, Family, MemoryStore};
use anabranch_types::{Counter, ENCRYPTION_OVERHEAD_BYTES, Holder, MapVersion, RequestId, ShardId, StreamUid};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn records_are_read_as_written_at_the_numbers_that_were_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let both = world.request(1, vec![item(FIRST, &["a", "b"]), item(SECOND, &["x"])]);
    let results = world.storage.put(both, Attempt::First).await.unwrap().results;
    let later = world.put(2, FIRST, &["c"]).await;
    let reply = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&reply), ["a", "b", "c"]);
    let counters: Vec<Counter> = reply.records.to_vec().iter().map(|record| record.counter).collect();
    assert_eq!(counters, [stored(&results[0]), stored(&later)].concat());
    assert!(counters.is_sorted_by(|earlier, later| earlier < later), "{counters:?}");
    assert_eq!(world.texts(SECOND).await, ["x"]);
    assert_eq!((reply.millis_behind_latest, reply.ended), (0, false));

    let one = ReadRequest { records_max: 1, ..read_of(FIRST, Counter::ZERO) };
    world.pass(Duration::from_secs(5)).await;
    let page = world.storage.read(one).await.unwrap();
    assert_eq!(texts(&page), ["a"]);
    assert!((5_000..60_000).contains(&page.millis_behind_latest), "{}", page.millis_behind_latest);
    assert_eq!(texts(&world.read(FIRST, page.next).await), ["b", "c"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn encrypted_records_are_read_unchanged_and_their_overhead_is_not_counted() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let encrypted = |byte: u8| Bytes::from(vec![byte; ENCRYPTION_OVERHEAD_BYTES + 100]);
    let mut items = vec![item(FIRST, &["a", "b", "c"])];
    let mut mixed: Vec<_> = anabranch_cluster::PutRecordIn::unpack(&items[0].records).collect();
    for (record, byte) in mixed.iter_mut().skip(1).zip([1, 2]) {
        (record.partition_key, record.data) = (None, encrypted(byte));
    }
    items[0].records = mixed.into_iter().collect();
    let results = one_item(world.storage.put(world.request(1, items), Attempt::First).await.unwrap());
    assert_eq!(stored(&results).len(), 3);
    let read_up_to = async |bytes_max| {
        let read = ReadRequest { bytes_max, ..read_of(FIRST, Counter::ZERO) };
        let records = world.storage.read(read).await.unwrap().records;
        records.into_records().unwrap().map(|record| (record.partition_key, record.data)).collect::<Vec<_>>()
    };
    let plain = (Some(Bytes::from_static(b"key")), Bytes::from_static(b"a"));
    assert_eq!(read_up_to(4 + 2 * 100).await, [plain.clone(), (None, encrypted(1)), (None, encrypted(2))]);
    assert_eq!(read_up_to(4 + 2 * 100 - 1).await, [plain, (None, encrypted(1))]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_returns_what_fits_in_memory_and_frees_it_with_the_last_record() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    for (id, text) in ["a", "b", "c"].into_iter().enumerate() {
        world.put(id as u128, FIRST, &[&text.repeat(1_000)]).await;
    }
    let others = world.budget.charge(READ_MEMORY_BYTES - 2_000).unwrap();
    let first = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&first), ["a".repeat(1_000)]);
    assert!(first.millis_behind_latest > 0, "there is more");
    let rejected = world.storage.read(read_of(FIRST, first.next)).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    let next = first.next;
    drop(first);
    assert_eq!(texts(&world.read(FIRST, next).await), ["b".repeat(1_000)]);
    drop(others);
    assert_eq!(texts(&world.read(FIRST, next).await), ["b".repeat(1_000), "c".repeat(1_000)]);
    assert_eq!(world.budget.free_bytes(), READ_MEMORY_BYTES);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_without_a_scan_permit_is_throttled_unless_it_is_at_the_tip() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let old = stored(&world.put(1, FIRST, &["old"]).await)[0];
    for _ in 0..2 {
        world.pass(Duration::from_secs(20)).await;
    }
    let tip = stored(&world.put(2, FIRST, &["new"]).await)[0];
    // Wait for a flush: records at the tip need not be in memory.
    world.pass(Duration::from_secs(20)).await;
    assert!(world.storage.hosted(GROUP).unwrap().group().status().flushed_index >= Some(tip.log_index()));
    let taken = world.take_scans().await;
    let rejected = timeout(Duration::from_secs(1), world.storage.read(read_of(FIRST, old))).await;
    let rejected = rejected.expect("it is throttled before its caller times out");
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::DiskReads, .. })), "{rejected:?}");
    let at_tip = timeout(Duration::from_secs(1), world.read(FIRST, tip)).await;
    assert_eq!(texts(&at_tip.expect("it gets a permit")), ["new"]);
    drop(taken);
    assert_eq!(world.texts(FIRST).await, ["old", "new"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_replay_whose_scans_hang_throttles_only_its_own_stream() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["old"]).await;
    for _ in 0..3 {
        world.pass(Duration::from_secs(20)).await;
    }
    let replay = |stream| Vec::from_iter(std::iter::from_fn(|| world.scans.try_take(Holder::Stream(stream), None, 1)));

    let of_other = replay(StreamUid(8));
    assert_eq!(of_other.len(), 8, "a stream that is alone has the node's concurrent scans");
    assert_eq!(world.texts(FIRST).await, ["old"]);
    world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await.unwrap();
    drop(of_other);

    let _own = replay(STREAM);
    let rejected = world.storage.read(read_of(FIRST, Counter::ZERO)).await;
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::DiskReads, .. })), "{rejected:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_stays_at_the_tip_while_it_waits() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let latest = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    let _taken = world.take_scans().await;
    let (woken, ()) = tokio::join!(world.follow(FIRST, latest, Duration::from_secs(3_600)), async {
        // The log advances through writes to another shard.
        world.put(1, SECOND, &["other"]).await;
        for _ in 0..2 {
            world.pass(Duration::from_secs(20)).await;
        }
        world.put(2, FIRST, &["new"]).await;
    });
    assert_eq!(texts(&woken.unwrap()), ["new"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_caught_up_reader_causes_no_store_scan() {
    let dir = tempfile::tempdir().unwrap();
    let store = TestStore::in_memory(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let world = world.with_shards().await;
    world.put(1, FIRST, &["x"]).await;
    let page = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&page), ["x"]);
    store.scan_count();
    assert!(!world.read(FIRST, page.next).await.ended);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert!(world.read(FIRST, page.next).await.ended);
    assert_eq!(store.scan_count(), 0);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_scan_returns_at_least_one_record_and_the_next_one_continues() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::starting_at(START));
    let env = Env { clock: Arc::clone(&clock) as _, ..Env::simulated(START, 1) };
    let store = TestStore::slow(clock);
    let world = World::start_in(env, dir.path(), Arc::new(store), None, log_options()).await.with_shards().await;
    for (id, text) in (1..).zip(["a", "b", "c"]) {
        world.put(id, FIRST, &[text]).await;
    }
    let mut from = Counter::ZERO;
    for text in ["a", "b", "c"] {
        let page = world.read(FIRST, from).await;
        assert_eq!(texts(&page), [text]);
        assert!(page.millis_behind_latest > 0, "there may be more");
        from = page.next;
    }
    let end = world.read(FIRST, from).await;
    assert_eq!((texts(&end), end.millis_behind_latest), (Vec::new(), 0));
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_scan_releases_its_permit() {
    let dir = tempfile::tempdir().unwrap();
    let store = TestStore::in_memory(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let world = world.with_shards().await;
    for id in 0..20 {
        world.put(id, FIRST, &["a"]).await;
    }
    store.visited();
    let permits = world.scans.free();
    let mut read = world.storage.read(read_of(FIRST, Counter::ZERO));
    while futures::poll!(&mut read).is_pending() && world.scans.free() == permits {
        tokio::task::yield_now().await;
    }
    drop(read);
    while world.scans.free() < permits {
        tokio::task::yield_now().await;
    }
    assert_eq!(store.visited(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn records_before_corruption_are_returned_and_the_next_read_fails() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["good"]).await;
    world.put(2, FIRST, &["bad"]).await;
    let (bucket, mut newest) = (Family::Bucket(world.store.buckets()[0]), Vec::new());
    let scanned = world.store.scan(bucket, &[], &[0xff], Direction::Descending, &mut |key, _| {
        newest = key.to_vec();
        ControlFlow::Break(())
    });
    scanned.unwrap();
    let mut corruption = Batch::new();
    corruption.put(bucket, &newest, b"no chunk");
    world.store.write(corruption).unwrap();
    let before = world.read(FIRST, Counter::ZERO).await;
    assert_eq!(texts(&before), ["good"]);
    assert!(before.millis_behind_latest > 0, "there is more");
    let reported = world.storage.read(read_of(FIRST, before.next)).await;
    assert!(matches!(reported, Err(NodeError::CorruptRecords { .. })), "{reported:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_until_its_shard_has_new_records() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["before"]).await;
    let old = world.follow(FIRST, Counter::ZERO, Duration::from_secs(60)).await.unwrap();
    assert_eq!(texts(&old), ["before"], "existing records are returned at once");

    let begun = world.env.clock.monotonic();
    let nothing = world.follow(FIRST, old.next, Duration::from_secs(20)).await.unwrap();
    assert_eq!((texts(&nothing), nothing.millis_behind_latest), (Vec::new(), 0));
    let waited = world.env.clock.monotonic() - begun;
    assert!(waited >= Duration::from_secs(20), "{waited:?}");

    let begun = world.env.clock.monotonic();
    let (woken, ()) = tokio::join!(world.follow(FIRST, old.next, Duration::from_secs(3_600)), async {
        // A write to another shard of the group does not wake it.
        world.put(2, SECOND, &["other"]).await;
        world.settle().await;
        world.put(3, FIRST, &["after"]).await;
    });
    assert_eq!(texts(&woken.unwrap()), ["after"]);
    let waited = world.env.clock.monotonic() - begun;
    assert!(waited < Duration::from_secs(600), "woken by the commit: {waited:?}");
    world.crash().await;
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_is_woken_by_the_seal_of_its_shard_but_not_by_changes_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let mut read = Box::pin(world.follow(FIRST, Counter::ZERO, Duration::from_secs(3_600)));
    timeout(Duration::from_secs(1), &mut read).await.expect_err("the shard is empty");
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    assert!(read.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    world.put(1, SECOND, &["other"]).await;
    world.storage.seal(GROUP, STREAM, Arc::new([SECOND.shard])).await.unwrap();
    assert!(!woken.0.load(Ordering::Relaxed));
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert!(woken.0.load(Ordering::Relaxed));
    assert!(read.await.unwrap().ended);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_when_its_stream_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let tip = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    let (read, ()) = tokio::join!(world.follow(FIRST, tip, Duration::from_secs(3_600)), async {
        world.settle().await;
        world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    });
    assert!(matches!(read, Err(NodeError::NoSuchShard { .. })), "{read:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_failed_for_lack_of_memory_can_restart_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["x"]).await;
    let read = async |id, begins| {
        let (consumer, begun) = (MapVersion(9), world.env.now());
        let subscription = SubscriptionRead { consumer, subscription: RequestId(id), begun, begins };
        let (wait_max, subscription) = (Duration::from_millis(1), Some(subscription));
        world.storage.read(ReadRequest { wait_max, subscription, ..read_of(FIRST, Counter::ZERO) }).await
    };
    assert_eq!(texts(&read(1, true).await.unwrap()), ["x"]);
    world.pass(Duration::from_secs(5)).await;
    let others = world.budget.charge(READ_MEMORY_BYTES).unwrap();
    let rejected = read(2, true).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    drop(others);
    assert_eq!(texts(&read(1, false).await.unwrap()), ["x"], "the previous subscription continues");
    assert_eq!(texts(&read(3, true).await.unwrap()), ["x"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn latest_is_fixed_at_the_call_and_a_timestamp_finds_its_first_record() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["before"]).await;
    let latest = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    world.pass(Duration::from_secs(10)).await;
    let at = world.env.clock.wall();
    world.put(2, FIRST, &["after"]).await;
    assert_eq!(texts(&world.read(FIRST, latest).await), ["after"]);
    let found = world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(at)).await.unwrap();
    assert_eq!(texts(&world.read(FIRST, found).await), ["after"]);
    let start = world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await.unwrap();
    assert_eq!(texts(&world.read(FIRST, start).await), ["before", "after"]);
    let unknown = ShardKey { stream: StreamUid(8), shard: ShardId(0) };
    let error = world.storage.locate(GROUP, unknown, ReadStart::Latest).await;
    assert!(matches!(error, Err(NodeError::NoSuchShard { .. })), "{error:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_reader_resumes_at_its_counter_unless_that_skips_a_later_record() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let locate = async |start| world.storage.locate(GROUP, FIRST, start).await.unwrap();
    let all = ["a", "b", "c", "d"];
    let mut points = Vec::new();
    for (id, text) in (1..).zip(all) {
        points.push((locate(ReadStart::Latest).await, world.env.clock.wall()));
        world.put(id, FIRST, &[text]).await;
        world.pass(Duration::from_secs(2)).await;
    }
    let beyond = Counter::new(0, 1_000_000, 0);
    let now = world.env.clock.wall();
    points.push((beyond, now));

    for (by_counter, &(next, _)) in points.iter().enumerate() {
        for (by_time, &(_, unread_from)) in points.iter().enumerate() {
            let found = locate(ReadStart::Resume { next, unread_from }).await;
            assert_eq!(texts(&world.read(FIRST, found).await), all[by_counter.min(by_time)..]);
            world.pass(Duration::from_secs(1)).await;
        }
    }
    let tip = locate(ReadStart::Resume { next: beyond, unread_from: now }).await;
    world.put(9, FIRST, &["e"]).await;
    assert_eq!(texts(&world.read(FIRST, tip).await), ["e"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_timestamp_search_is_rejected_without_a_scan_permit() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["x"]).await;
    let taken = world.take_scans().await;
    let rejected = world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    drop(taken);
    world.storage.locate(GROUP, FIRST, ReadStart::AtTimestamp(START)).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn an_apply_that_waits_for_a_flush_delays_the_acknowledgement_of_a_retry_but_no_read() {
    let dir = tempfile::tempdir().unwrap();
    let store = TestStore::in_memory(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let mut world = world.with_shards().await;
    world.in_place.take();
    world.put(1, FIRST, &["acknowledged"]).await;

    let (started, has_started) = tokio::sync::oneshot::channel();
    let (resume, resumed) = std::sync::mpsc::channel();
    *store.stall.lock() = Some((started, resumed));
    let meanwhile = async {
        has_started.await.unwrap();
        let mut retry = std::pin::pin!(world.put(2, FIRST, &["stalled"]));
        assert!(futures::poll!(&mut retry).is_pending(), "no read would return its record");
        assert_eq!(world.texts(FIRST).await, ["acknowledged"]);
        drop(resume);
        retry.await
    };
    let (first, retried) = tokio::join!(world.put(2, FIRST, &["stalled"]), meanwhile);
    assert_eq!(first, retried);
    assert_eq!(world.texts(FIRST).await, ["acknowledged", "stalled"]);
    world.crash().await;
}
