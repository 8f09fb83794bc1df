//! How the consumer of a run comes to its records: it is subscribed to a shard, by whatever node, and what it is
//! told within a while is one answer. Nothing may be missing between two subscriptions.

use crate::client::{ANSWER_PATIENCE, World, context, sequence, stream_name};
use crate::reader::{AtTip, Place};
use anabranch_api::{
    ApiError, ConsumerSelector, DescribeStreamConsumer, ErrorCode, IteratorStart, Kinesis, RegisterStreamConsumer,
    SubscribeToShard, SubscribeToShardEvent,
};
use anabranch_checker::Event;
use anabranch_types::{AccountId, ConsumerArn, ConsumerName, Region, RequestId, StreamArn, Tags};
use rand::Rng;
use rand::rngs::StdRng;
use std::time::Duration;

/// How long it listens to a subscription at the most.
const LISTENS_MS: std::ops::RangeInclusive<u64> = 100..=3_000;
const PAUSE: Duration = Duration::from_millis(200);

impl World {
    /// Registers the run's consumer, asking until it is there.
    pub async fn register_consumer(&self) -> ConsumerArn {
        let mut rng = self.plan.random_for("consumer");
        let region = Region::parse("eu-west-1").expect("a region");
        let stream = StreamArn { region, account: AccountId::DEFAULT, name: stream_name() };
        let name = ConsumerName::new("listener").expect("a valid name");
        loop {
            let (request, stream, name) = (RequestId(rng.random()), stream.clone(), name.clone());
            let registered = self.any_door(&mut rng).call(ANSWER_PATIENCE, move |serving| async move {
                let call = context(&serving, request);
                let register = RegisterStreamConsumer { stream: stream.clone(), name: name.clone(), tags: Tags::new() };
                match serving.gateway.register_stream_consumer(&call, register).await {
                    // An earlier call did so, whose answer was lost.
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

    /// Subscribes `consumer` and listens for a while; whether it came to the newest record, none when it was told
    /// nothing.
    pub async fn listen(
        &self,
        rng: &mut StdRng,
        reader: usize,
        consumer: &ConsumerArn,
        place: &mut Place,
    ) -> Option<AtTip> {
        let (op, shard) = (self.history.next_op(), place.shard);
        self.history.tell(Event::Read { op, reader: reader as u64, shard: shard.0, after: place.last.map(sequence) });
        let (request, within) = (RequestId(rng.random()), Duration::from_millis(rng.random_range(LISTENS_MS)));
        let start = place.continuation.map_or(IteratorStart::TrimHorizon, IteratorStart::AfterSequenceNumber);
        let subscribe = SubscribeToShard { consumer: consumer.clone(), shard: shard.to_string(), start };
        let heard = self.any_door(rng).call(ANSWER_PATIENCE, move |serving| async move {
            let mut events: Vec<SubscribeToShardEvent> = Vec::new();
            let listening = async {
                let mut subscription =
                    serving.gateway.subscribe_to_shard(&context(&serving, request), subscribe).await?;
                while let Some(event) = serving.gateway.next_event(&mut subscription).await? {
                    events.push(event);
                }
                Ok::<_, ApiError>(())
            };
            let ended = tokio::time::timeout(within, listening).await;
            tracing::debug!(?ended, events = events.len(), "a subscription ended");
            events
        });
        let events = heard.await.ok()?;
        let newest = events.last()?;
        let (tip, ended) = (newest.millis_behind_latest == 0, newest.continuation.is_none());
        place.continuation = newest.continuation;
        if ended {
            place.end(&newest.child_shards);
        }
        let records = events.iter().flat_map(|event| place.advance(&event.records)).collect();
        self.history.tell(Event::Seen { op, records, tip, ended });
        Some(if tip { AtTip::Yes } else { AtTip::No })
    }
}
