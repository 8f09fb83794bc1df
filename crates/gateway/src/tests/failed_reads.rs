//! Reads that fail in storage (D16).

use super::leader::{Led, call};
use super::world::{Reads, World, named};
use anabranch_api::{ErrorCode, GetShardIterator, IteratorStart, Kinesis};
use anabranch_catalog::FEATURE_LEVEL;
use anabranch_cluster::{Attempt, NodeError, ReadReply, ReadRequest};
use anabranch_types::{GroupId, limits};
use std::sync::Arc;
use std::time::Duration;

/// The error code of GetRecords when every storage read fails with `error`.
async fn told(error: NodeError) -> Option<ErrorCode> {
    let mut world = World::over(FEATURE_LEVEL, Reads::answering(move |_, _| (Duration::ZERO, Err(error.clone()))));
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    world.read(&iterator).await.err()
}

#[tokio::test(start_paused = true)]
async fn a_read_that_was_not_carried_out_is_to_be_made_again_and_damage_is_a_failure() {
    let reason = || "it is busy".to_owned();
    for (error, code) in [
        (NodeError::Unavailable { reason: reason() }, ErrorCode::ServiceUnavailable),
        (NodeError::Unknown { reason: reason() }, ErrorCode::ServiceUnavailable),
        (NodeError::NotLeader { group: GroupId(1), leader: None }, ErrorCode::ServiceUnavailable),
        (NodeError::Corrupt { reason: reason() }, ErrorCode::InternalFailure),
    ] {
        assert_eq!(told(error.clone()).await, Some(code), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_waits_too_long_for_its_turn_is_to_be_made_again() {
    let late = |_, request: &ReadRequest| {
        let reply = ReadReply { records: Vec::new(), next: request.from, millis_behind_latest: 0, ended: false };
        (Duration::from_secs(60), Ok(reply))
    };
    let mut world = World::over(FEATURE_LEVEL, Reads::answering(late));
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::ServiceUnavailable));
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_takes_too_long_is_asked_for_again_as_a_smaller_one_that_is_paid_for() {
    let reads = Reads::answering(|nth, request| {
        let reply = ReadReply { records: Vec::new(), next: request.from, millis_behind_latest: 0, ended: false };
        let after = if nth == 0 { Duration::from_secs(3) } else { Duration::ZERO };
        (after, Ok(reply))
    });
    let mut world = World::over(FEATURE_LEVEL, Arc::clone(&reads) as _);
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    world.read(&iterator).await.expect("the second answer comes at once");
    let asked: Vec<(Attempt, u64)> = reads.seen().iter().map(|read| (read.attempt, read.bytes_max)).collect();
    assert_eq!(asked, [(Attempt::First, limits::GET_RECORDS_BYTES_MAX), (Attempt::Retry, 1 << 20)]);
}

#[tokio::test(start_paused = true)]
async fn an_iterator_that_needs_a_leader_is_to_be_asked_for_again_while_there_is_none() {
    let led = Led::new();
    led.create("orders").await;
    let shard = "shardId-000000000000".to_owned();
    let request = GetShardIterator { stream: named("orders"), shard, start: IteratorStart::Latest };
    let refused = led.gateway.get_shard_iterator(&call(1), request).await.expect_err("no node stores anything");
    assert_eq!(refused.code, ErrorCode::ServiceUnavailable);
    assert!(refused.message.ends_with("has no leader. Retry."), "{refused}");
}
