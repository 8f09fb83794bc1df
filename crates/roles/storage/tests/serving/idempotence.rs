//! Puts whose records have identities (I13).

use crate::world::{FIRST, GROUP, SECOND, STREAM, World, item, log_options, one_item, stored, writes_per_second};
use anabranch_cluster::{Attempt, PutChunks, PutItem, RecordResult, ShardKey, StorageNode};
use anabranch_types::{RecordId, WriterId};
use std::sync::Arc;
use std::time::Duration;

/// Records of one writer, whose text is their number.
pub fn numbered(shard: ShardKey, numbers: &[u64]) -> PutItem {
    let texts: Vec<String> = numbers.iter().map(u64::to_string).collect();
    let ids = numbers.iter().map(|number| RecordId { writer: WriterId(7), number: *number, settled_below: 0 });
    PutItem { ids: ids.collect(), ..item(shard, &texts.iter().map(String::as_str).collect::<Vec<_>>()) }
}

/// A client's attempt, which has a request id of its own.
async fn send(world: &World, request: u128, item: PutItem) -> Vec<RecordResult> {
    one_item(world.storage.put(world.request(request, vec![item]), Attempt::First).await.unwrap())
}

fn repeated(result: RecordResult) -> RecordResult {
    let RecordResult::Stored { counter, arrival } = result else { panic!("{result:?} is not stored") };
    RecordResult::Repeated { counter, arrival, is_encrypted: false }
}

#[tokio::test(start_paused = true)]
async fn a_resend_with_other_boundaries_stores_only_what_is_new_even_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let first = send(&world, 1, numbered(FIRST, &[10, 25, 40])).await;
    let (left, now) = world.crash().await;
    let world = World::start(dir.path(), left, now, None, log_options()).await;
    let second = send(&world, 2, numbered(FIRST, &[25, 31, 40, 55])).await;
    assert_eq!([second[0], second[2]], [repeated(first[1]), repeated(first[2])]);
    assert_eq!(stored(&second).len(), 2);
    assert_eq!(world.texts(FIRST).await, ["10", "25", "40", "31", "55"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_attempts_store_each_record_once_and_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let attempts = (1..=4).map(|count| send(&world, count as u128, numbered(FIRST, &[1, 2, 3, 4][..count])));
    let results = futures::future::join_all(attempts).await;
    assert_eq!(world.texts(FIRST).await, ["1", "2", "3", "4"]);
    let counter = |result: &RecordResult| match result {
        RecordResult::Stored { counter, .. } | RecordResult::Repeated { counter, .. } => *counter,
        other => panic!("{other:?}"),
    };
    let read = world.read(FIRST, anabranch_types::Counter::ZERO).await.records.to_vec();
    for attempt in &results {
        assert!(attempt.iter().zip(&read).all(|(result, record)| counter(result) == record.counter), "{results:?}");
    }
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_resend_is_throttled_only_for_what_is_new() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(2))).await;
    world.pass(Duration::from_secs(5)).await;
    let call = || numbered(FIRST, &[1, 2, 3, 4]);
    let (first, second) = (send(&world, 1, call()).await, send(&world, 2, call()).await);
    assert_eq!(second[..2], [repeated(first[0]), repeated(first[1])]);
    assert!(matches!(second[3], RecordResult::Throttled { .. }), "{second:?}");
    world.pass(Duration::from_secs(5)).await;
    send(&world, 3, call()).await;
    assert_eq!(world.texts(FIRST).await, ["1", "2", "3", "4"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_an_internal_retry_of_a_filtered_request_gets_each_record_its_own_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    send(&world, 1, numbered(FIRST, &[1])).await;
    world.storage.seal(GROUP, STREAM, Arc::new([SECOND.shard])).await.unwrap();
    let request = world.request(2, vec![numbered(FIRST, &[1, 2]), numbered(SECOND, &[3])]);
    let first = world.storage.put(Arc::clone(&request), Attempt::First).await.unwrap().results;
    assert_eq!(first[1], [RecordResult::Closed]);
    assert_eq!(world.storage.put(request, Attempt::Retry).await.unwrap().results, first);
    assert_eq!(world.texts(FIRST).await, ["1", "2"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_sealed_shard_reports_the_records_that_it_has_and_a_lookup_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let first = send(&world, 1, numbered(FIRST, &[1])).await;
    let (expected, lookup) = ([repeated(first[0]), RecordResult::Closed], || PutItem {
        records: PutChunks::default(),
        ..numbered(FIRST, &[1, 2])
    });
    assert_eq!(send(&world, 0, lookup()).await, expected);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert_eq!(send(&world, 0, lookup()).await, expected);
    assert_eq!(send(&world, 2, numbered(FIRST, &[1, 2])).await, expected);
    assert_eq!(world.texts(FIRST).await, ["1"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_resend_after_the_window_is_stored_again() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    send(&world, 1, numbered(FIRST, &[1])).await;
    world.pass(Duration::from_secs(700)).await;
    assert_eq!(stored(&send(&world, 2, numbered(FIRST, &[1])).await).len(), 1, "a tick evicted the receipt");
    world.crash().await;
}
