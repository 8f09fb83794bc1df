//! Reads that fail in storage (D16).

use super::leader::{Harness, call};
use super::world::{ScriptedReads, World, named};
use anabranch_cluster::{Attempt, NodeError, ReadReply, ReadRequest};
use anabranch_service::{ErrorCode, GetShardIterator, IteratorStart, Kinesis};
use anabranch_types::{GroupId, limits};
use std::sync::Arc;
use std::time::Duration;

/// The error code of GetRecords when every storage read fails with `error`.
async fn told(error: NodeError) -> Option<ErrorCode> {
    let mut world = World::over(ScriptedReads::scripted(move |_, _| (Duration::ZERO, Err(error.clone()))));
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    world.read(&iterator).await.err()
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_is_retryable_but_corruption_is_an_internal_failure() {
    let reason = || "it is busy".to_owned();
    for (error, code) in [
        (NodeError::unavailable(reason()), ErrorCode::ServiceUnavailable),
        (NodeError::Unknown { reason: reason() }, ErrorCode::ServiceUnavailable),
        (NodeError::NotLeader { group: GroupId(1), leader: None }, ErrorCode::ServiceUnavailable),
        (NodeError::Corrupt { reason: reason() }, ErrorCode::InternalFailure),
    ] {
        assert_eq!(told(error.clone()).await, Some(code), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_queues_too_long_is_retryable() {
    let late = |_, request: &ReadRequest| {
        let reply = ReadReply {
            records: Default::default(),
            next: request.from,
            millis_behind_latest: 0,
            ended: false,
            trimmed: None,
        };
        (Duration::from_secs(60), Ok(reply))
    };
    let mut world = World::over(ScriptedReads::scripted(late));
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::ServiceUnavailable));
}

#[tokio::test(start_paused = true)]
async fn a_timed_out_read_is_retried_with_a_smaller_size_and_marked_as_a_retry() {
    let reads = ScriptedReads::scripted(|nth, request| {
        let reply = ReadReply {
            records: Default::default(),
            next: request.from,
            millis_behind_latest: 0,
            ended: false,
            trimmed: None,
        };
        let after = if nth == 0 { Duration::from_secs(3) } else { Duration::ZERO };
        (after, Ok(reply))
    });
    let mut world = World::over(Arc::clone(&reads) as _);
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    world.read(&iterator).await.expect("the retry returns at once");
    let asked: Vec<(Attempt, u64)> = reads.seen().iter().map(|read| (read.attempt, read.bytes_max)).collect();
    assert_eq!(asked, [(Attempt::First, limits::GET_RECORDS_BYTES_MAX), (Attempt::Retry, 1 << 20)]);
}

#[tokio::test(start_paused = true)]
async fn an_iterator_that_needs_a_leader_is_retryable_while_there_is_none() {
    let harness = Harness::new();
    harness.create("orders").await;
    let shard = "shardId-000000000000".to_owned();
    let request = GetShardIterator { stream: named("orders"), shard, start: IteratorStart::Latest };
    let rejected = harness.gateway.get_shard_iterator(&call(1), request).await.expect_err("no node stores anything");
    assert_eq!(rejected.code, ErrorCode::ServiceUnavailable);
    assert!(rejected.message.ends_with("has no leader. Retry."), "{rejected}");
}
