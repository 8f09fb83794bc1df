//! Account settings, call rates and consumer limits.

use super::world::{FakeStorage, World, context, named};
use crate::{Gateway, GatewayOptions};
use anabranch_service::{
    BillingCommitment, ConsumerPage, DeleteStream, ErrorCode, Kinesis, ListStreamConsumers, ListStreams,
    RequestContext, UpdateAccountSettings,
};
use anabranch_types::{AccountId, RequestId, limits};
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

async fn settle(world: &World, request: u128, is_committed: bool) -> BillingCommitment {
    let context = RequestContext { request_id: RequestId(request), ..context() };
    let settings = world.gateway.update_account_settings(&context, UpdateAccountSettings { is_committed }).await;
    settings.expect("bootstrapped").commitment
}

async fn settled(world: &World) -> BillingCommitment {
    world.gateway.describe_account_settings(&context()).await.expect("bootstrapped").commitment
}

#[tokio::test(start_paused = true)]
async fn a_commitment_ends_after_a_day_and_its_streams_have_more_consumers_until_then() {
    let world = World::new();
    let consumers = || world.gateway.consumers_max(AccountId::DEFAULT);
    assert_eq!(settled(&world).await, BillingCommitment::Disabled { ended: None });
    assert_eq!(consumers(), limits::CONSUMERS_PER_STREAM_MAX);
    let started = world.gateway.now();
    let earliest_end = started.plus(24 * HOUR);
    assert_eq!(settle(&world, 1, true).await, BillingCommitment::Enabled { started, earliest_end });
    assert_eq!(consumers(), limits::CONSUMERS_PER_COMMITTED_STREAM_MAX);
    world.pass(HOUR).await;
    assert_eq!(settle(&world, 2, false).await, BillingCommitment::Ending { started, earliest_end });
    assert_eq!(consumers(), limits::CONSUMERS_PER_COMMITTED_STREAM_MAX);
    world.pass(23 * HOUR).await;
    assert_eq!(settled(&world).await, BillingCommitment::Disabled { ended: Some(earliest_end) });
    assert_eq!(consumers(), limits::CONSUMERS_PER_STREAM_MAX);
}

#[tokio::test(start_paused = true)]
async fn excess_calls_are_rejected_with_a_retry_delay() {
    let world = World::new();
    let list = async |gateway: &Gateway| {
        let request = ListStreams { limit: None, after: None, next_token: None };
        gateway.list_streams(&context(), request).await
    };
    for _ in 0..100 {
        list(&world.gateway).await.expect("call rates are disabled by default");
    }
    let options = GatewayOptions { limits_call_rates: true, ..GatewayOptions::default() };
    let (view, router, env) = (world.gateway.view.clone(), world.gateway.router.clone(), world.gateway.env.clone());
    let counting = Gateway::new(view, router, world.gateway.metadata.clone(), env, options);
    for _ in 0..5 {
        list(&counting).await.expect("five at once");
    }
    let rejected = list(&counting).await.expect_err("the sixth");
    assert_eq!(rejected.code, ErrorCode::LimitExceeded);
    let text = "Rate exceeded for account 000000000000. ListStreams is limited to 5 per second; retry after 1 ms.";
    assert_eq!(rejected.message, text);
    let delete = async || {
        let request = DeleteStream { stream: named("orders"), enforce_consumer_deletion: true };
        counting.delete_stream(&context(), request).await.expect_err("no stream")
    };
    for _ in 0..5 {
        assert_eq!(delete().await.code, ErrorCode::ResourceNotFound);
    }
    let text = "Rate exceeded for stream orders under account 000000000000. DeleteStream is limited to 5 per second;";
    assert!(delete().await.message.starts_with(text));
    world.pass(rejected.retry_after.expect("told")).await;
    list(&counting).await.expect("its turn");
}

#[tokio::test(start_paused = true)]
async fn each_stream_has_its_own_rate_of_consumer_listings() {
    let options = GatewayOptions { limits_call_rates: true, ..GatewayOptions::default() };
    let mut world = World::of_groups(1, Arc::new(FakeStorage::default()), options);
    let maps = ["orders", "returns"].map(|name| world.active(name, 1));
    for map in maps {
        let list = async || {
            let (stream, page) = (crate::convert::arn(&context(), &map), ConsumerPage::First { created: None });
            let request = ListStreamConsumers { stream, page, max_results: None };
            world.gateway.list_stream_consumers(&context(), request).await.map(drop).map_err(|error| error.code)
        };
        for _ in 0..5 {
            assert_eq!(list().await, Ok(()));
        }
        assert_eq!(list().await, Err(ErrorCode::LimitExceeded));
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_opens_or_reopens_its_call_uses_no_call_rate() {
    let options = GatewayOptions { limits_call_rates: true, ..GatewayOptions::default() };
    let mut world = World::of_groups(1, Arc::new(FakeStorage::default()), options);
    let uid = world.active("orders", 1).stream.uid;
    let reopening = RequestContext { stream_uid: Some(uid), ..context() };
    for _ in 0..100 {
        assert_eq!(world.gateway.open_puts(&context(), named("orders")).await.ok(), Some(uid));
        assert_eq!(world.gateway.open_puts(&reopening, named("orders")).await.ok(), Some(uid));
    }
}
