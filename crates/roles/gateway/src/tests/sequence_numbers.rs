//! Sequence numbers in requests.

use super::world::{ScriptedReads, World, context, named};
use anabranch_service::{ErrorCode, IteratorStart, Kinesis, PutEntry, PutRecord};
use anabranch_types::{Counter, PartitionKey, SequenceNumber, ShardEpoch, ShardId};
use bytes::Bytes;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn a_number_from_a_clock_that_is_ahead_is_genuine() {
    let mut world = World::new();
    let stream = world.active("orders", 1);
    let epoch = stream.shards()[0].epoch();
    let number = |ahead_s| {
        let arrival = world.gateway.now().plus(Duration::from_secs(ahead_s));
        SequenceNumber::of_record(epoch, Counter::new(0, 7, 0), arrival)
    };
    for ahead_s in [0, 11, 86_400] {
        for start in [IteratorStart::AtSequenceNumber, IteratorStart::AfterSequenceNumber] {
            assert!(world.iterator("orders", start(number(ahead_s))).await.is_ok(), "{ahead_s} s ahead");
        }
    }
    let future = IteratorStart::AtSequenceNumber(number(86_401));
    assert_eq!(world.iterator("orders", future).await, Err(ErrorCode::InvalidArgument));
    let starting = IteratorStart::AtSequenceNumber(SequenceNumber::starting(epoch));
    assert!(world.iterator("orders", starting).await.is_ok());
}

/// The result of PutRecord with `above` as its `SequenceNumberForOrdering`.
async fn put_after(world: &World, above: SequenceNumber) -> Result<(), ErrorCode> {
    let partition_key = PartitionKey::new("key".to_owned()).expect("valid");
    let entry = PutEntry { data: Bytes::from_static(b"x"), partition_key, explicit_hash_key: None };
    let request = PutRecord { stream: named("orders"), entry, above: Some(above) };
    world.gateway.put_record(&context(), request).await.map(drop).map_err(|error| error.code)
}

#[tokio::test(start_paused = true)]
async fn a_number_from_the_far_future_is_genuine_if_the_shard_has_such_a_record() {
    let mut world = World::over(ScriptedReads::scripted(|_, _| unreachable!("nothing reads")));
    let epoch = world.active("orders", 1).shards()[0].epoch();
    let (written, then) = (Counter::new(0, 6, 0), ScriptedReads::SKEWED);
    let later = then.plus(Duration::from_secs(1));
    let rejected = Err(ErrorCode::InvalidArgument);
    for (counter, arrival, expected) in
        [(written, then, Ok(())), (written, later, rejected), (ScriptedReads::TIP, then, rejected)]
    {
        let number = SequenceNumber::of_record(epoch, counter, arrival);
        assert_eq!(world.iterator("orders", IteratorStart::AfterSequenceNumber(number)).await.map(drop), expected);
        assert_eq!(put_after(&world, number).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_may_follow_one_whose_shard_or_stream_is_forgotten() {
    let mut world = World::new();
    let epoch = world.active("orders", 1).shards()[0].epoch();
    let number = |epoch, ahead_s| {
        let arrival = world.gateway.now().plus(Duration::from_secs(ahead_s));
        SequenceNumber::of_record(epoch, Counter::new(0, 7, 0), arrival)
    };
    let before = ShardEpoch { created_s: epoch.created_s - 9, ..epoch };
    for gone in [before, ShardEpoch { shard: ShardId(5), ..before }] {
        assert_eq!(put_after(&world, number(gone, 0)).await, Ok(()), "{gone:?}");
    }
    assert_eq!(put_after(&world, number(epoch, 86_401)).await, Err(ErrorCode::InvalidArgument));
}
