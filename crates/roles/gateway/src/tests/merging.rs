//! Large calls that wait for one stream share a put, and stay independent.

use super::world::{FakeStorage, World, context, named};
use crate::GatewayOptions;
use anabranch_catalog::{ReshardStep, StreamMap};
use anabranch_service::{ErrorCode, Kinesis, Numbering, PutEntry, PutRecords, RequestContext};
use anabranch_types::{HashKey, PartitionKey, RequestId, ShardId, WriterId};
use futures::future::join_all;
use futures::join;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const PUT_TIME: Duration = Duration::from_millis(50);
const RECORDS: u8 = 100;

fn world() -> (World, Arc<StreamMap>) {
    let mut world = World::new();
    let map = world.active("orders", 64);
    *world.storage.put_time.lock() = Some(PUT_TIME);
    (world, map)
}

fn call(number: u8) -> RequestContext {
    let numbering = Numbering::ByPosition(WriterId(u128::from(number) << 64));
    RequestContext { request_id: RequestId(number.into()), numbering, ..context() }
}

async fn put(world: &World, call: RequestContext) -> Result<(), ErrorCode> {
    put_to(world, call, &[]).await
}

/// Each record holds its call's number and its position, and gets the next of `hash_keys`, if any. Checks that a result
/// names the shard of its own record.
async fn put_to(world: &World, call: RequestContext, hash_keys: &[HashKey]) -> Result<(), ErrorCode> {
    let number = call.request_id.0 as u8;
    let entry = |position: u8| PutEntry {
        data: vec![number, position].into(),
        partition_key: PartitionKey::new(format!("{number}.{position}")).unwrap(),
        explicit_hash_key: hash_keys.iter().cycle().nth(position.into()).copied(),
    };
    let request = PutRecords { stream: named("orders"), entries: (0..RECORDS).map(entry).collect() };
    let results = world.gateway.put_records(&call, request).await.map_err(|error| error.code)?.results;

    let map = world.gateway.view.load().map.streams().next().cloned().unwrap();
    for (position, result) in (0..).zip(results) {
        assert_eq!(result.map_err(|error| error.code)?.shard, map.route(entry(position).hash_key()).id);
    }
    Ok(())
}

/// The calls in each put. Checks the order within each shard.
fn calls_by_put(world: &World) -> Vec<Vec<u8>> {
    let mut calls = BTreeMap::<RequestId, BTreeSet<u8>>::new();
    for (request, _, records) in &*world.storage.puts.lock() {
        assert!(records.is_sorted());
        calls.entry(*request).or_default().extend(records.iter().map(|data| data[0]));
    }
    calls.into_values().map(Vec::from_iter).collect()
}

#[tokio::test(start_paused = true)]
async fn calls_that_arrive_during_a_put_share_the_next_and_keep_their_identities() {
    let (world, _) = world();
    let begun = Instant::now();
    assert_eq!(join_all((1..=4).map(|number| put(&world, call(number)))).await, [Ok(()); 4]);
    assert_eq!(calls_by_put(&world), [vec![1], vec![2, 3, 4]]);
    assert_eq!(begun.elapsed(), 2 * PUT_TIME);

    let stored: Vec<_> = world.storage.puts.lock().iter().flat_map(|(_, _, records)| records.clone()).collect();
    let ids: Vec<_> =
        world.storage.receipts.lock().iter().map(|(_, id)| vec![(id.writer.0 >> 64) as u8, id.number as u8]).collect();
    assert_eq!(stored, ids);
}

/// A stream in two groups, of which the first takes `put_time`. Also returns a hash key in each shard of the second.
fn world_with_a_slow_group(put_time: Duration) -> (World, Vec<HashKey>) {
    let storage = Arc::new(FakeStorage::default());
    let mut world = World::of_groups(2, Arc::clone(&storage) as _, GatewayOptions::default());
    world.storage = storage;
    let map = world.active("orders", 64);
    let slow = map.shards()[0].group;
    *world.storage.put_time.lock() = Some(PUT_TIME);
    *world.storage.slow.lock() = Some((slow, put_time));

    let fast_shards = map.shards().iter().filter(|shard| shard.group != slow);
    (world, fast_shards.map(|shard| shard.range.start()).collect())
}

#[tokio::test(start_paused = true)]
async fn a_turn_lasts_until_the_slowest_group_replies_but_calls_for_other_groups_do_not_wait() {
    let (world, fast_keys) = world_with_a_slow_group(5 * PUT_TIME);
    let begun = Instant::now();
    let ends_at = async |number: u8, keys| {
        world.pass(u32::from(number - 1) * PUT_TIME).await;
        put_to(&world, call(number), keys).await.map(|()| begun.elapsed())
    };

    let ends = join!(ends_at(1, &[]), ends_at(2, &[]), ends_at(3, &fast_keys), ends_at(4, &[]));
    assert_eq!(ends, (Ok(5 * PUT_TIME), Ok(10 * PUT_TIME), Ok(3 * PUT_TIME), Ok(10 * PUT_TIME)));
    assert_eq!(calls_by_put(&world), [vec![1], vec![2, 4], vec![3]]);
}

#[tokio::test(start_paused = true)]
async fn no_call_waits_for_a_turn_while_one_of_its_groups_is_slow() {
    let slow_time = 20 * PUT_TIME;
    let (world, _) = world_with_a_slow_group(slow_time);
    let takes = async |number: u8, after| {
        world.pass(after).await;
        let begun = Instant::now();
        put(&world, call(number)).await.map(|()| begun.elapsed())
    };

    let times = join!(takes(1, Duration::ZERO), takes(2, slow_time / 2), takes(3, slow_time / 2));
    assert_eq!(times, (Ok(slow_time), Ok(slow_time), Ok(slow_time)));
}

#[tokio::test(start_paused = true)]
async fn calls_for_one_shard_are_not_merged() {
    let (world, map) = world();
    let key = [map.shards()[0].range.start()];
    assert_eq!(join_all((1..=3).map(|number| put_to(&world, call(number), &key))).await, [Ok(()); 3]);
    assert_eq!(calls_by_put(&world), [[1], [2], [3]]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_fails_no_other_and_is_not_sent_if_it_still_waited() {
    for (after, second_put) in [(PUT_TIME / 2, vec![3]), (PUT_TIME * 3 / 2, vec![2, 3])] {
        let (world, _) = world();
        let (first, cancelled, last) =
            join!(put(&world, call(1)), timeout(after, put(&world, call(2))), put(&world, call(3)));
        assert_eq!((first, cancelled.ok(), last), (Ok(()), None, Ok(())));
        assert_eq!(calls_by_put(&world), [vec![1], second_put]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_a_call_without_identities_and_one_in_a_hurry_join_no_other() {
    let changes: [fn(&World, &mut RequestContext); 3] = [
        |_, third| third.numbering = call(2).numbering,
        |_, third| third.numbering = Numbering::None,
        |world, third| third.deadline = world.gateway.env.clock.monotonic() + Duration::from_secs(3),
    ];
    for change in changes {
        let (world, _) = world();
        let mut third = call(3);
        change(&world, &mut third);
        assert_eq!(join_all([call(1), call(2), third].map(|call| put(&world, call))).await, [Ok(()); 3]);
        assert_eq!(calls_by_put(&world), [[1], [2], [3]]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_merged_put_is_bounded() {
    let (world, _) = world();
    assert_eq!(join_all((1..=50).map(|number| put(&world, call(number)))).await, [Ok(()); 50]);
    assert_eq!(Vec::from_iter(calls_by_put(&world).iter().map(Vec::len)), [1, 40, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_merged_put_leaves_chunks_of_a_few_kilobytes_for_the_store_to_compress() {
    // The average shard gets 1.6 kB from each call.
    let request = |number: u8| {
        let entry = |position| PutEntry {
            data: [&[number, position][..], &[b'x'; 1_000]].concat().into(),
            partition_key: PartitionKey::new(format!("{number}.{position}")).unwrap(),
            explicit_hash_key: None,
        };
        PutRecords { stream: named("orders"), entries: (0..RECORDS).map(entry).collect() }
    };

    for (merged_calls, is_compressed) in [(3, false), (8, true)] {
        let (world, _) = world();
        let put = async |number| world.gateway.put_records(&call(number), request(number)).await.is_ok();
        assert!(join_all((1..=1 + merged_calls).map(put)).await.into_iter().all(|is_ok| is_ok));

        assert_eq!(Vec::from_iter(calls_by_put(&world).iter().map(Vec::len)), [1, usize::from(merged_calls)]);
        assert_eq!(world.storage.compressed.lock().len(), usize::from(is_compressed), "{merged_calls} calls");
    }
}

#[tokio::test(start_paused = true)]
async fn a_put_without_a_response_delays_the_next_only_briefly() {
    let (world, map) = world();
    *world.storage.silent.lock() = Some(map.shards()[0].group);
    let next = async {
        *world.storage.silent.lock() = None;
        timeout(Duration::from_millis(500), put(&world, call(2))).await
    };
    assert_eq!(join!(put(&world, call(1)), next), (Ok(()), Ok(Ok(()))));
}

#[tokio::test(start_paused = true)]
async fn each_merged_call_routes_its_records_of_a_closed_shard_again() {
    let (mut world, map) = world();
    world.seal(map.stream.uid, ReshardStep::Split { parent: ShardId(0), at: HashKey(1 << 121) });
    world.lag();
    world.commit(map.stream.uid);
    let refresh = async {
        world.pass(3 * PUT_TIME).await;
        world.gateway.refresh().await.unwrap();
    };
    assert_eq!(join!(join_all((1..=9).map(|number| put(&world, call(number)))), refresh).0, [Ok(()); 9]);

    let receipts = world.storage.receipts.lock();
    assert_eq!(receipts.len(), 9 * usize::from(RECORDS));
    assert!(receipts.iter().any(|(shard, id)| shard.0 >= 64 && id.writer.0 >> 64 > 1));
}
