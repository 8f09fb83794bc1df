//! A reader that uses SubscribeToShard through random nodes. The events of one subscription count as one read. No
//! record may be missing between two subscriptions.

use crate::client::{RESPONSE_TIMEOUT, World, context, sequence, stream_name};
use crate::reader::{AtTip, Position};
use anabranch_checker::Event;
use anabranch_service::{
    ApiError, ConsumerSelector, DescribeStreamConsumer, ErrorCode, IteratorStart, Kinesis, RegisterStreamConsumer,
    SubscribeToShard, SubscribeToShardEvent,
};
use anabranch_types::{AccountId, ConsumerArn, ConsumerName, Region, RequestId, StreamArn, Tags};
use rand::RngExt;
use rand::rngs::StdRng;
use std::time::Duration;

/// How long the reader keeps a subscription open.
const LISTENS_MS: std::ops::RangeInclusive<u64> = 100..=3_000;
const PAUSE: Duration = Duration::from_millis(200);

impl World {
    /// Registers a consumer, retrying until it exists.
    pub async fn register_consumer(&self, name: &str) -> ConsumerArn {
        let mut rng = self.plan.random_for(&format!("consumer {name}"));
        let region = Region::parse("eu-west-1").expect("a region");
        let stream = StreamArn { region, account: AccountId::DEFAULT, name: stream_name() };
        let name = ConsumerName::new(name).expect("a valid name");
        loop {
            let (request, stream, name) = (RequestId(rng.random()), stream.clone(), name.clone());
            let registered = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| async move {
                let call = context(&serving, request);
                let register = RegisterStreamConsumer { stream: stream.clone(), name: name.clone(), tags: Tags::new() };
                match serving.gateway.register_stream_consumer(&call, register).await {
                    // An earlier attempt succeeded, but its response was lost.
                    Err(error) if error.code == ErrorCode::ResourceInUse => {
                        let consumer = ConsumerSelector { arn: None, stream: Some(stream), name: Some(name) };
                        serving.gateway.describe_stream_consumer(&call, DescribeStreamConsumer { consumer }).await
                    }
                    other => other,
                }
            });
            if let Ok(Ok(consumer)) = registered.await {
                return consumer.arn;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Subscribes `consumer` for a while. Returns whether it reached the tip, or `None` if it got no events.
    pub async fn listen(
        &self,
        rng: &mut StdRng,
        reader: usize,
        consumer: &ConsumerArn,
        position: &mut Position,
    ) -> Option<AtTip> {
        let (op, shard) = (self.history.next_op(), position.shard);
        self.history.record(Event::Read {
            op,
            reader: reader as u64,
            shard: shard.0,
            after: position.last.map(sequence),
        });
        let (request, within) = (RequestId(rng.random()), Duration::from_millis(rng.random_range(LISTENS_MS)));
        let start = position.continuation.map_or(IteratorStart::TrimHorizon, IteratorStart::AfterSequenceNumber);
        let subscribe = SubscribeToShard { consumer: consumer.clone(), shard: shard.to_string(), start };
        let received = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let mut events: Vec<SubscribeToShardEvent> = Vec::new();
            let listening = async {
                let mut subscription =
                    serving.gateway.subscribe_to_shard(&context(&serving, request), subscribe).await?;
                while let Some(event) = subscription.next_event().await? {
                    events.push(event);
                }
                Ok::<_, ApiError>(())
            };
            let ended = tokio::time::timeout(within, listening).await;
            tracing::debug!(?ended, events = events.len(), "a subscription ended");
            events
        });
        let events = received.await.ok()?;
        let newest = events.last()?;
        let (tip, ended) = (newest.millis_behind_latest == 0, newest.continuation.is_none());
        position.continuation = newest.continuation;
        if ended {
            position.end(&newest.child_shards);
        }
        let records = events.iter().flat_map(|event| position.advance(&event.records)).collect();
        self.history.record(Event::Seen { op, records, tip, ended });
        Some(if tip { AtTip::Yes } else { AtTip::No })
    }
}
