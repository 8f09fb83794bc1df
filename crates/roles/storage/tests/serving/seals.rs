//! Sealing shards, and puts that race with a seal.

use crate::world::{FIRST, GROUP, SECOND, STREAM, World, item, one_item, put_one, stored, texts, writes_per_second};
use anabranch_cluster::{Attempt, NodeError, ReadStart, RecordResult, StorageNode};
use anabranch_limiter::ShardLimits;
use anabranch_types::{Counter, ShardId};
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn a_sealed_shard_rejects_puts_and_its_readers_reach_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["last"]).await;
    let tip = world.storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
    let (woken, endings) = tokio::join!(world.follow(FIRST, tip, Duration::from_secs(3_600)), async {
        world.settle().await;
        world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap()
    });
    assert!(woken.unwrap().ended, "the seal wakes a long poll");
    assert_eq!(put_one(&world, 2, "late").await, [RecordResult::Closed]);
    let both = world.request(3, vec![item(FIRST, &["late"]), item(SECOND, &["in time"])]);
    let results = world.storage.put(both, Attempt::First).await.unwrap().results;
    assert_eq!(results[0], [RecordResult::Closed]);
    assert_eq!(stored(&results[1]).len(), 1, "the other shard accepts records");
    let end = world.read(FIRST, Counter::ZERO).await;
    assert_eq!((texts(&end), end.ended), (vec!["last".to_owned()], true));
    assert!(endings[0].closed >= end.records.to_vec()[0].arrival, "the end is not before the last record");

    world.pass(Duration::from_secs(60)).await;
    let all = world.storage.seal(GROUP, STREAM, Arc::new([SECOND.shard, FIRST.shard])).await.unwrap();
    assert_eq!(all.iter().map(|ending| ending.epoch.shard).collect::<Vec<_>>(), [SECOND.shard, FIRST.shard]);
    assert_eq!(all[1], endings[0], "a repeated seal returns the original ending");
    assert!(all[0].closed > all[1].closed);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_seal_returns_the_original_result() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let before = put_one(&world, 1, "in time").await;
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    let again = world.storage.put(world.request(1, vec![item(FIRST, &["in time"])]), Attempt::Retry).await.unwrap();
    assert_eq!(one_item(again), before, "not closed: it would go to the children a second time");
    let new = world.storage.put(world.request(2, vec![item(FIRST, &["late"])]), Attempt::Retry).await.unwrap();
    assert_eq!(one_item(new), [RecordResult::Closed]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_outside_the_deduplication_window_is_not_sent_to_child_shards() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let of_one = world.request(1, vec![item(FIRST, &["once"])]);
    let of_both = world.request(2, vec![item(FIRST, &["once"]), item(SECOND, &["once"])]);
    for request in [&of_one, &of_both] {
        world.storage.put(Arc::clone(request), Attempt::First).await.unwrap();
    }
    // Long enough for the next put to evict them from the deduplication table.
    world.pass(Duration::from_secs(400)).await;
    world.put(3, SECOND, &["later"]).await;
    let young = world.request(4, vec![item(FIRST, &["late"]), item(SECOND, &["in time"])]);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    for request in [of_one, of_both] {
        let again = world.storage.put(request, Attempt::Retry).await.unwrap();
        let is_too_old = |record_result: &RecordResult| *record_result == RecordResult::TooOld;
        assert!(again.results.iter().flatten().all(is_too_old), "the outcome is unknown: {again:?}");
    }
    let results = world.storage.put(young, Attempt::Retry).await.unwrap().results;
    assert_eq!(results[0], [RecordResult::Closed], "an earlier attempt would have been recorded");
    assert_eq!(stored(&results[1]).len(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_overtaken_by_its_first_attempt_does_not_report_a_closed_shard() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    let request = world.request(1, vec![item(FIRST, &["once"])]);
    let mut again = Box::pin(world.storage.put(Arc::clone(&request), Attempt::Retry));
    // The retry has found no earlier attempt and waits for the shard's budget.
    assert!(futures::poll!(&mut again).is_pending());
    let first = one_item(world.storage.put(request, Attempt::First).await.unwrap());
    assert_eq!(stored(&first).len(), 1);
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert_eq!(one_item(again.await.unwrap()), first);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn two_attempts_that_propose_different_shards_behind_a_seal_report_no_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(2))).await;
    // A retry is not throttled, so it leaves the shard in debt.
    world.storage.put(world.request(1, vec![item(FIRST, &["a"; 50])]), Attempt::Retry).await.unwrap();
    world.put(2, SECOND, &["x"]).await;
    let request = world.request(3, vec![item(FIRST, &["throttled"]), item(SECOND, &["late"])]);

    // Both attempts are admitted before the seal is applied. Only the retry proposes the throttled shard.
    let (sealed, first, again) = tokio::join!(
        biased;
        world.storage.seal(GROUP, STREAM, Arc::new([SECOND.shard])),
        world.storage.put(Arc::clone(&request), Attempt::First),
        world.storage.put(Arc::clone(&request), Attempt::Retry),
    );
    sealed.unwrap();
    let first = first.unwrap().results;
    assert!(matches!(first.concat()[..], [RecordResult::Throttled { .. }, RecordResult::Closed]), "{first:?}");
    assert_eq!(again.unwrap().results, [[RecordResult::TooOld], [RecordResult::TooOld]]);
    assert_eq!(world.texts(FIRST).await, ["a"; 50]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_the_group_does_not_have_is_not_sealed() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let rejected = world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard, ShardId(77)])).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn shards_can_be_sealed_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.writable.reject("the disk is full".to_owned());
    assert!(world.storage.put(world.request(1, vec![item(FIRST, &["x"])]), Attempt::First).await.is_err());
    world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    world.crash().await;
}
