//! The limits and error messages of UpdateShardCount.

use super::leader::{Harness, call};
use super::world::{START, named};
use anabranch_catalog::{ActivateStream, CreateStream, ScalingRules};
use anabranch_service::{ApiError, ErrorCode, Kinesis, UpdateShardCount};
use anabranch_types::{AccountId, RequestId, StreamName};
use std::num::NonZeroU32;

fn number(count: u32) -> NonZeroU32 {
    NonZeroU32::new(count).expect("from 1")
}

/// A gateway with `rules`, and a stream `orders` of four shards.
fn with_orders(rules: ScalingRules) -> Harness {
    let mut harness = Harness::new();
    harness.gateway.options_mut().scaling = rules;
    let create = CreateStream {
        account: AccountId::DEFAULT,
        name: StreamName::new("orders").expect("valid"),
        shard_count: number(4),
        now: START,
        shard_limit: 20_000,
        request: RequestId(1),
    };
    let uid = harness.leader.apply(&create).expect("a new stream").uid;
    harness.leader.apply(&ActivateStream { uid }).expect("created");
    harness
}

/// Returns the accepted target shard count.
async fn scale(harness: &Harness, target: u32) -> Result<u32, ApiError> {
    let request = UpdateShardCount { stream: named("orders"), target: number(target) };
    harness.gateway.update_shard_count(&call(u128::from(target) + 100), request).await.map(|begun| begun.target)
}

fn rejected(message: &'static str) -> Result<u32, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidArgument, message))
}

const ABOVE_DOUBLE: &str = "UpdateShardCount cannot scale up over double your current open shard count. Current open \
                            shard count: 4 Target shard count: 9";
const BELOW_HALF: &str = "UpdateShardCount cannot scale down below half your current open shard count. Current open \
                          shard count: 4 Target shard count: 1";

#[tokio::test(start_paused = true)]
async fn a_stream_is_at_most_doubled_and_at_most_halved() {
    let harness = with_orders(ScalingRules::AWS);
    assert_eq!(scale(&harness, 9).await, rejected(ABOVE_DOUBLE));
    assert_eq!(scale(&harness, 1).await, rejected(BELOW_HALF));
    assert_eq!(scale(&harness, 10_001).await.map_err(|error| error.code), Err(ErrorCode::LimitExceeded));
    assert_eq!(scale(&harness, 8).await, Ok(8));
}

#[tokio::test(start_paused = true)]
async fn an_error_under_custom_limits_states_those_limits() {
    let harness = with_orders(ScalingRules { growth_max: 3, shrinking_max: 3, ..ScalingRules::AWS });
    let above = "UpdateShardCount cannot scale up over 3 times your current open shard count. Current open shard \
                 count: 4 Target shard count: 13";
    assert_eq!(scale(&harness, 13).await, rejected(above));
    let below = "UpdateShardCount cannot scale down below 1/3 of your current open shard count. Current open shard \
                 count: 4 Target shard count: 1";
    assert_eq!(scale(&harness, 1).await, rejected(below));
    assert_eq!(scale(&harness, 12).await, Ok(12));
}

#[tokio::test(start_paused = true)]
async fn without_rules_a_stream_is_brought_to_any_count() {
    assert_eq!(scale(&with_orders(ScalingRules::NONE), 10_001).await, Ok(10_001));
    assert_eq!(scale(&with_orders(ScalingRules::NONE), 1).await, Ok(1));
}
