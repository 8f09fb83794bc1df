//! Extents, retention classes and the size of buckets, by example.

use crate::world::{POLICY, World, create, outcomes, put_one};
use anabranch_shard::*;
use anabranch_types::*;
use bytes::Bytes;
use std::convert::Infallible;
use std::time::Duration;

const SHORT: Duration = Duration::from_secs(4);
const LONG: Duration = Duration::from_secs(3600);

/// A group with one stream of one shard per retention. Stream `n + 1` has shard number `n`.
fn with_streams(policy: Policy, retentions: &[Duration]) -> World {
    let mut world = World::of(policy);
    for (stream, retention) in (1..).zip(retentions) {
        world.run(&create(stream, 1, *retention).encode());
    }
    world
}

fn with_extents(policy: Policy, retentions: &[Duration]) -> World {
    let mut world = with_streams(policy, retentions);
    assert_eq!(run(&mut world, EnableExtents.encode()), Outcome::Indexed { from: BucketId(0) });
    world
}

fn run(world: &mut World, command: Bytes) -> Outcome {
    Outcome::decode(&world.run(&command)).expect("no put")
}

fn put(world: &mut World, shard: u32, bytes: usize) {
    world.now_ms += 1;
    let command = put_one(world.log_index.into(), world.now_ms, shard, HashKey::MIN, &vec![0; bytes]);
    let outcome = outcomes(&world.run(&command)).remove(0);
    let RequestOutcome::Items(items) = outcome else { panic!("too old") };
    assert!(matches!(items[0], ItemOutcome::Accepted { .. }), "{items:?}");
}

fn pass(world: &mut World, seconds: u64) {
    world.now_ms += seconds * 1_000;
    world.run(&Tick { now: Timestamp::from_millis(world.now_ms) }.encode());
}

fn retain(world: &mut World, stream: u64, retention: Duration) {
    world.run(&SetRetention { stream: StreamUid(stream), retention, change: world.log_index }.encode());
}

fn plan(world: &World, shard: u32) -> ReadPlan {
    world.state.read_plan(ShardNo(shard), Counter::ZERO).expect("it exists")
}

fn record_count(world: &World, shard: u32) -> usize {
    world.disk.read(&plan(world, shard)).len()
}

/// The chunks of a shard that the disk holds after a replica has rewritten its buckets.
fn chunk_count(world: &mut World, shard: u32) -> usize {
    world.disk.reclaim(&world.state);
    world.disk.buckets.values().map(|chunks| chunks.range(ChunkKey::range(ShardNo(shard))).count()).sum()
}

#[test]
fn a_group_writes_rows_that_older_builds_read_until_it_switches_and_a_row_that_they_reject_afterwards() {
    let mut world = with_streams(POLICY, &[SHORT]);
    put(&mut world, 0, 1);
    assert!(world.disk.rows.iter().all(|(key, row)| row[0] == 1 && !key.starts_with(b"Sx")));
    for _ in 0..2 {
        assert_eq!(run(&mut world, EnableExtents.encode()), Outcome::Indexed { from: BucketId(1) });
        put(&mut world, 0, 1);
    }
    assert_eq!(world.disk.rows[&b"Sg"[..]][0], 2);
    assert_eq!((world.state.buckets().count(), record_count(&world, 0)), (2, 3));
}

#[test]
fn the_number_of_buckets_hardly_grows_with_the_data() {
    let policy = Policy { bucket_bytes: 100, bucket_span: LONG, retention_max: LONG, ..POLICY };
    let mut world = with_extents(policy, &[LONG]);
    for (buckets_of_the_policy, most) in [(20, 20), (1_000, 64), (10_000, 84)] {
        while world.log_index < buckets_of_the_policy {
            put(&mut world, 0, 100);
        }
        let count = world.state.buckets().count();
        assert!((most * 3 / 4..=most).contains(&count), "{count} buckets instead of {buckets_of_the_policy}");
    }
}

#[test]
fn four_retention_classes_share_the_buckets_of_a_group() {
    let retentions = [1, 8, 64, 365].map(|days| Duration::from_secs(48 * days));
    let mut world = with_extents(Policy { retention_max: retentions[0], ..POLICY }, &retentions);
    for _ in 0..1_000 {
        (0..4).for_each(|shard| put(&mut world, shard, 1));
        pass(&mut world, 20);
        assert!(world.state.buckets().count() <= 56, "{} buckets", world.state.buckets().count());
    }
    assert!(world.state.buckets_with_garbage().is_empty(), "no bucket needs a rewrite");
}

#[test]
fn a_restart_reads_no_chunk_and_a_new_shard_is_read_only_where_it_has_records() {
    let mut world = with_extents(POLICY, &[LONG]);
    (0..10).for_each(|_| put(&mut world, 0, 100_000));
    world.run(&create(2, 1, LONG).encode());
    assert_eq!((world.state.buckets().count(), plan(&world, 1).steps.len()), (10, 0));
    assert!(world.state.time_search(ShardNo(1), Timestamp::EPOCH).expect("it exists").probe().is_none());
    put(&mut world, 1, 1);
    let (loaded, seeks) = world.disk.load_counted();
    assert_eq!((loaded.hash(), seeks), (world.state.hash(), 0));
    assert_eq!((plan(&world, 1).steps.len(), record_count(&world, 1)), (1, 1));
    world.disk.search(world.state.time_search(ShardNo(1), Timestamp::EPOCH).expect("it exists"), 2);
}

#[test]
fn a_long_retention_does_not_hold_the_buckets_of_a_short_one() {
    let mut world = with_extents(POLICY, &[SHORT, LONG]);
    put(&mut world, 0, 5_000);
    put(&mut world, 1, 7_000);
    let bytes: Vec<u64> = world.state.buckets().map(|bucket| bucket.chunk_bytes).collect();
    assert_eq!(world.state.stream_bytes(), [(StreamUid(1), bytes[0]), (StreamUid(2), bytes[1])]);
    pass(&mut world, 5);
    assert_eq!(world.disk.buckets.keys().collect::<Vec<_>>(), [&BucketId(1)]);
    assert_eq!(world.state.stream_bytes(), [(StreamUid(1), 0), (StreamUid(2), bytes[1])]);
}

#[test]
fn an_increase_keeps_the_records_of_its_stream_and_not_those_of_its_neighbour() {
    let mut world = with_extents(POLICY, &[SHORT, SHORT]);
    put(&mut world, 0, 1);
    put(&mut world, 1, 1);
    retain(&mut world, 2, LONG);
    pass(&mut world, 3_599);
    assert_eq!(world.state.buckets_with_garbage().len(), 1);
    assert_eq!((chunk_count(&mut world, 0), record_count(&world, 1)), (0, 1));
    pass(&mut world, 2);
    assert!(world.disk.buckets.is_empty());
}

#[test]
fn a_stream_whose_retention_is_shortened_leaves_the_open_bucket_of_the_long_one() {
    let mut world = with_extents(POLICY, &[LONG, LONG]);
    put(&mut world, 0, 1);
    put(&mut world, 1, 1);
    retain(&mut world, 2, SHORT);
    for _ in 0..30 {
        put(&mut world, 0, 1);
        put(&mut world, 1, 1);
        pass(&mut world, 1);
    }
    assert!(chunk_count(&mut world, 1) <= 6);
    assert_eq!(record_count(&world, 0), 31);
}

#[test]
fn deleting_a_stream_drops_its_own_buckets_and_closes_a_shared_one_that_is_worth_a_rewrite() {
    let mut world = with_extents(POLICY, &[SHORT, SHORT, SHORT, LONG]);
    for (shard, bytes) in [(0, 10_000), (1, 10), (2, 10_000), (3, 10)] {
        put(&mut world, shard, bytes);
    }
    let delete = |world: &mut World, stream| run(world, DropStream { stream: StreamUid(stream) }.encode());
    delete(&mut world, 4);
    assert_eq!(world.disk.buckets.len(), 1);
    delete(&mut world, 2);
    assert_eq!(world.state.live_ranges(BucketId(0)), None, "the bucket stays open");
    delete(&mut world, 3);
    assert_eq!(world.state.live_ranges(BucketId(0)), Some(vec![ChunkKey::range(ShardNo(0))]));
    assert_eq!(world.disk.load().hash(), world.state.hash());
}

#[test]
fn indexing_an_old_bucket_lets_its_streams_expire_separately() {
    let mut world = with_streams(POLICY, &[SHORT, LONG]);
    for _ in 0..2 {
        put(&mut world, 0, 60_000);
        put(&mut world, 1, 60_000);
    }
    pass(&mut world, 5);
    world.run(&EnableExtents.encode());
    assert_eq!(chunk_count(&mut world, 0), 2, "nothing is removed from an unindexed bucket");

    let newest = world.disk.survey(BucketId(1));
    let (key, bytes) = newest.shards[0];
    let outside = IndexBucket { shards: vec![(ChunkKey { last: Counter::ZERO, ..key }, bytes)], ..newest.clone() };
    let oldest = world.disk.survey(BucketId(0));
    for (command, from) in [(&oldest, 2), (&outside, 2), (&newest, 1), (&newest, 1), (&oldest, 0)] {
        assert_eq!(run(&mut world, command.encode()), Outcome::Indexed { from: BucketId(from) });
    }
    assert_eq!((chunk_count(&mut world, 0), record_count(&world, 1)), (0, 2));
    assert_eq!(world.disk.load_counted().1, 0);
}

#[test]
fn impossible_extents_are_rejected() {
    let mut world = with_extents(POLICY, &[SHORT]);
    put(&mut world, 0, 1);
    let row = world.disk.rows[&b"Sx\0\0\0\0\0\0\0\0"[..]].clone();
    let rejection = |key: &'static [u8], row: &[u8]| {
        let mut rows = world.disk.rows.clone();
        rows.insert(Bytes::from_static(key), Bytes::copy_from_slice(row));
        GroupState::load::<Infallible>(rows, |_, _| Ok(None)).expect_err("changed").to_string()
    };
    assert!(rejection(b"Sx\0\0\0\x09\0\0\0\0", &row).contains("shard of this key"));
    assert!(rejection(b"Sx\0\0\0\0\0\0\0\x09", &row).ends_with("is impossible"), "an unknown bucket");
    // The first counter, the last counter and the arrival begin at these bytes.
    for at in [1, 9, 17] {
        let mut changed = row.to_vec();
        changed[at] = 0x7f;
        assert!(rejection(b"Sx\0\0\0\0\0\0\0\0", &changed).ends_with("in bucket 0 is impossible"), "byte {at}");
    }
}

#[test]
fn an_expiry_concerns_only_the_readers_that_had_not_passed_its_records() {
    let mut world = with_extents(POLICY, &[SHORT]);
    let behind = world.state.latest();
    put(&mut world, 0, 1);
    let (passed, then) = (world.state.latest(), Timestamp::from_millis(world.now_ms));
    pass(&mut world, 3600);
    put(&mut world, 0, 1);
    let has_missed =
        |state: &GroupState, from| state.expired_before(state.shard_by_no(ShardNo(0)).unwrap(), from) > then;
    assert!(has_missed(&world.state, behind) && !has_missed(&world.state, passed));
    assert!(has_missed(&world.disk.load(), behind));
}

#[test]
fn a_tick_of_version_2_frees_the_neighbours_of_a_record_with_a_future_date() {
    let mut world = with_extents(POLICY, &[SHORT, SHORT]);
    world.run(&put_one(u128::MAX, world.now_ms + 86_400_000, 0, HashKey::MIN, b"future"));
    put(&mut world, 0, 1);
    put(&mut world, 1, 1);
    pass(&mut world, 60);
    assert_eq!(chunk_count(&mut world, 1), 1);
    put(&mut world, 0, 1);
    put(&mut world, 1, 1);
    let tick = Tick { now: Timestamp::from_millis(world.now_ms) }.encode_despite_future();
    assert_eq!(tick[..2], [5, 2]);
    world.run(&tick);
    assert_eq!([0, 1].map(|shard| chunk_count(&mut world, shard)), [3, 1]);
    assert_eq!([0, 1].map(|shard| record_count(&world, shard)), [3, 1]);
    assert_eq!(world.disk.load_counted().0.hash(), world.state.hash());
}
