//! How users share the streaming calls of a node.

use crate::fake::CONSUMER;
use crate::harness::{Harness, account};
use crate::identity::{authorization, signed};
use crate::net::Link;
use anabranch_grpc_api::{GrpcLimits, GrpcOptions};
use anabranch_http::testing::{ACCESS_KEY, SECRET};
use anabranch_http::{Credentials, SecretKey, Verification};
use anabranch_proto::v1::consumers_client::ConsumersClient;
use anabranch_proto::v1::records_client::RecordsClient;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::*;
use anabranch_types::Holder;
use futures::stream;
use std::sync::Arc;
use tonic::{Code, Status, Streaming};

/// Each access key is a user.
struct EveryKey;

impl Credentials for EveryKey {
    fn secret(&self, _: &str) -> Option<SecretKey> {
        Some(SecretKey::new(SECRET))
    }
}

/// A reader that is alone gets 48 calls.
fn harness() -> Harness {
    let mut options = GrpcOptions::new(account(), Verification::Full(Arc::new(EveryKey)));
    options.limits.long_streams_max = 48;
    Harness::with(options)
}

async fn link_of(harness: &Harness, user: &str, path: &str) -> Link {
    let authorization = authorization(path, SECRET, "broker").replace(ACCESS_KEY, user);
    signed(&authorization).iter().fold(harness.link().await, |link, (name, value)| link.with(name, value))
}

/// Opens calls until one is rejected.
async fn all_calls<T>(
    harness: &Harness,
    user: &str,
    path: &str,
    open: impl AsyncFn(Link) -> Result<Streaming<T>, Status>,
) -> Vec<Streaming<T>> {
    let link = link_of(harness, user, path).await;
    let mut calls = Vec::new();
    loop {
        match open(link.clone()).await {
            Ok(call) => calls.push(call),
            Err(status) => {
                assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
                return calls;
            }
        }
    }
}

async fn all_subscriptions(harness: &Harness, user: &str) -> Vec<Streaming<SubscribeToShardResponse>> {
    let subscribe = async |link| {
        harness.fake.publish([].into());
        let position = Some(StartingPosition { start: Some(Start::Latest(Here {})) });
        let shard_id = "shardId-000000000001".to_owned();
        let request = SubscribeToShardRequest { consumer_arn: CONSUMER.to_owned(), shard_id, position };
        Ok(ConsumersClient::new(link).subscribe_to_shard(request).await?.into_inner())
    };
    all_calls(harness, user, "/anabranch.v1.Consumers/SubscribeToShard", subscribe).await
}

async fn all_producers(harness: &Harness, user: &str) -> Vec<Streaming<ProduceResponse>> {
    let produce =
        async |link| Ok(RecordsClient::new(link).produce(stream::pending::<ProduceRequest>()).await?.into_inner());
    all_calls(harness, user, "/anabranch.v1.Records/Produce", produce).await
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_alone_gets_the_whole_limit_and_is_named_when_it_wants_more() {
    let harness = harness();
    assert_eq!(GrpcLimits::default().long_streams_max, 4_096, "as in earlier releases");
    assert_eq!(all_subscriptions(&harness, "alone").await.len(), 48);
    let reports = harness.env.pools.report();
    let largest = &reports.iter().find(|report| report.name == "streaming_calls").expect("a report").largest[0];
    assert_eq!((&largest.holder, largest.amount), (&Holder::User("alone".into()), 48));
}

#[tokio::test(start_paused = true)]
async fn readers_leave_room_for_the_producers_of_their_own_user_and_for_other_users() {
    let harness = harness();
    let readers = all_subscriptions(&harness, "noisy").await;
    let producers = all_producers(&harness, "noisy").await;
    let other_readers = all_subscriptions(&harness, "quiet").await;
    let other_producers = all_producers(&harness, "quiet").await;
    assert_eq!([readers.len(), producers.len(), other_readers.len(), other_producers.len()], [48, 16, 12, 4]);
}

#[tokio::test(start_paused = true)]
async fn the_readers_of_any_number_of_users_leave_room_for_producers() {
    let harness = harness();
    let mut readers = Vec::new();
    for user in 0..10 {
        readers.extend(all_subscriptions(&harness, &format!("reader{user}")).await);
    }
    assert_eq!([readers.len(), all_producers(&harness, "quiet").await.len()], [64, 16]);
}
