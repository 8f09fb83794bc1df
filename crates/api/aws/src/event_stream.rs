//! Event streams: the response body of SubscribeToShard.
//!
//! The body fetches the next event only after the connection has accepted the previous one. A client that does not
//! read therefore stalls only its own subscription.

mod message;
mod pacing;

pub use pacing::KCL_EVENT_INTERVAL_DEFAULT;
pub(crate) use pacing::Pacing;

use crate::encoding::Encoding;
use crate::kinesis;
use anabranch_http::StreamingBody;
use anabranch_memory::{Grant, MemoryBudget};
use anabranch_runtime::{Env, SLOW_AFTER};
use anabranch_service::{ApiError, ErrorCode, SubscribeToShardEvent, Subscription};
use anabranch_types::Monotonic;
use anabranch_types::limits::SUBSCRIPTION_TAKEOVER_AFTER;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use message::Message;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

pub(crate) const MEDIA_TYPE: &str = "application/vnd.amazon.eventstream";

/// The node ends no subscription earlier than this. A new subscription would be rejected until the takeover time, and
/// Flink's source does not retry after that rejection. The extra second covers clock differences between nodes.
const DURATION_MIN: Duration = SUBSCRIPTION_TAKEOVER_AFTER.saturating_add(Duration::from_secs(1));

/// The state of one subscription's event stream.
pub(crate) struct Events {
    pub(crate) subscription: Box<dyn Subscription>,
    pub(crate) encoding: Encoding,
    /// For the messages that it shares with other subscriptions (D16).
    pub(crate) memory: MemoryBudget,
    /// Cancelled when the node drains.
    pub(crate) stopping: CancellationToken,
    pub(crate) env: Env,
    /// When the subscription began.
    pub(crate) started: Monotonic,
    pub(crate) pacing: Option<Pacing>,
}

enum Stage {
    Opening,
    Running,
    /// The last event of the shard has been sent.
    ShardEnded,
    Over,
}

impl Events {
    /// Builds the response body. It ends without an exception when the subscription expires, the node drains, or
    /// [`Pacing`] ends it. The client then subscribes again after its last event.
    pub(crate) fn into_body(self) -> StreamingBody {
        let messages = stream::unfold((self, Stage::Opening), |(mut events, stage)| async move {
            let (message, stage) = match stage {
                Stage::Opening => (initial_response(events.encoding), Stage::Running),
                Stage::Running => events.next().await?,
                Stage::ShardEnded => {
                    // Flink's source loses events that it has not processed when the stream ends (FLINK-39540).
                    events.env.sleep(SLOW_AFTER).await;
                    return None;
                }
                Stage::Over => return None,
            };
            Some((Ok(Frame::data(message)), (events, stage)))
        });
        StreamBody::new(messages.boxed())
    }

    async fn next(&mut self) -> Option<(Bytes, Stage)> {
        let stopping = &self.stopping;
        let env = &self.env;
        let started = self.started;
        if self.pacing.as_ref().is_some_and(|pacing| pacing.is_over(env.clock.monotonic().saturating_sub(started))) {
            return None;
        }

        let drained = async {
            stopping.cancelled().await;
            wait_for_duration_min(env, started).await;
        };
        let read = async {
            if let Some(pause) = self.pacing.as_mut().and_then(Pacing::take_pause) {
                env.sleep(pause).await;
            }
            self.subscription.next_event().await
        };
        let next = tokio::select! {
            biased;
            () = drained => return None,
            next = read => next,
        };

        match next {
            Ok(event) => {
                let mut event = event?;
                let grant = event.grant.take();
                let stage = if event.child_shards.is_empty() { Stage::Running } else { Stage::ShardEnded };
                let pacing = self.pacing.as_mut().filter(|_| Pacing::applies_to(&event));
                let encoded = shared_message(self.encoding, event, &self.memory);
                if let Some(pacing) = pacing {
                    pacing.count(encoded.len());
                }
                Some((Grant::hold(grant, encoded), stage))
            }
            Err(error) => {
                // A caller that has lost its right must not hold the subscription any longer.
                if !error.code.is_denial() {
                    wait_for_duration_min(env, started).await;
                }
                Some((exception(self.encoding, &error), Stage::Over))
            }
        }
    }
}

/// Waits until a subscription that began at `started` can be replaced.
async fn wait_for_duration_min(env: &Env, started: Monotonic) {
    let left = (started + DURATION_MIN).saturating_sub(env.clock.monotonic());
    // Even a zero sleep yields, so ready events would keep winning the `select!`.
    if !left.is_zero() {
        env.sleep(left).await;
    }
}

fn initial_response(encoding: Encoding) -> Bytes {
    let mut message = Message::new(&headers("event", ":event-type", "initial-response", encoding), 2);
    message.payload().extend_from_slice(match encoding {
        Encoding::Json => b"{}",
        // An empty map of indefinite length.
        Encoding::Cbor => b"\xbf\xff",
    });
    message.finish()
}

/// Encodes `event`, unless another subscription has done so.
fn shared_message(encoding: Encoding, mut event: SubscribeToShardEvent, memory: &MemoryBudget) -> Bytes {
    let encoded = event.encoded.take();
    let slot = encoded.as_deref().map(|encoded| match encoding {
        Encoding::Json => &encoded.json,
        Encoding::Cbor => &encoded.cbor,
    });
    if let Some(message) = slot.and_then(|slot| slot.get()) {
        return message.clone();
    }

    let message = event_message(kinesis::EventEncoder::new(encoding, event));
    // The stored message can outlast this client's charge, so it has its own.
    if let Some(slot) = slot
        && let Ok(charge) = memory.charge(message.len())
    {
        let _ = slot.set(charge.hold(message.clone()));
    }
    message
}

fn event_message(event: kinesis::EventEncoder) -> Bytes {
    let headers = headers("event", ":event-type", "SubscribeToShardEvent", event.encoding());
    let mut message = Message::new(&headers, event.bytes());
    event.encode(message.payload());
    message.finish()
}

/// An error that the model does not list for this stream becomes InternalFailureException. Source: AWS API model,
/// shape SubscribeToShardEventStream.
fn exception(encoding: Encoding, error: &ApiError) -> Bytes {
    let name = match error.code {
        ErrorCode::ResourceNotFound
        | ErrorCode::ResourceInUse
        | ErrorCode::KmsAccessDenied
        | ErrorCode::KmsDisabled
        | ErrorCode::KmsInvalidState
        | ErrorCode::KmsNotFound
        | ErrorCode::KmsOptInRequired
        | ErrorCode::KmsThrottling => error.code.name(),
        _ => "InternalFailureException",
    };
    let mut message = Message::new(&headers("exception", ":exception-type", name, encoding), error.message.len());
    kinesis::encode_exception(encoding, &error.message, message.payload());
    message.finish()
}

fn headers<'a>(
    message_type: &'static str,
    what: &'static str,
    name: &'a str,
    encoding: Encoding,
) -> [(&'static str, &'a str); 3] {
    [(what, name), (":content-type", encoding.media_type()), (":message-type", message_type)]
}

#[cfg(test)]
pub(crate) use message::tests::{DecodedMessage, read};
