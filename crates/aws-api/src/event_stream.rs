//! Event streams: the answer of SubscribeToShard, message by message.
//!
//! The body asks the service for an event when the connection has taken the one before: a client that
//! does not read holds up its own subscription and nothing else.

mod crc32;
mod message;

use crate::encoding::Encoding;
use crate::kinesis;
use anabranch_api::{ApiError, ErrorCode, Kinesis};
use anabranch_http::StreamingBody;
use anabranch_runtime::{Env, MemoryBudget};
use anabranch_types::limits::SUBSCRIPTION_TAKEOVER_AFTER;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use message::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// The media type of an event stream.
pub(crate) const MEDIA_TYPE: &str = "application/vnd.amazon.eventstream";

/// Messages up to this size fit the buffers that every connection has anyway.
const SMALL_MESSAGE_BYTES: usize = 4 << 10;
/// What an exception of the service's own has as its message's payload, at the most usually.
const EXCEPTION_BYTES: usize = 256;

/// How long the last event of a closed shard stands before its stream ends: what Flink's source has not looked at
/// when it hears of the end is lost to it (FLINK-39540). The Kinesis Client Library ends the stream itself.
const SHARD_END_DELAY: Duration = Duration::from_secs(1);

/// No subscription is ended by its node before: so long its consumer's place is taken, and Flink's source never asks
/// again once it was refused. A second more than the place is kept, since the clocks of nodes differ.
const DURATION_MIN: Duration = SUBSCRIPTION_TAKEOVER_AFTER.saturating_add(Duration::from_secs(1));

/// What the events of one subscription need.
pub(crate) struct Events<S: Kinesis> {
    pub(crate) service: Arc<S>,
    pub(crate) subscription: S::Subscription,
    /// The request's.
    pub(crate) encoding: Encoding,
    /// Charged for each message until the client has taken it (D16).
    pub(crate) memory: MemoryBudget,
    /// Cancelled when its client keeps memory waiting that others need.
    pub(crate) connection: CancellationToken,
    /// Cancelled when the node drains.
    pub(crate) stopping: CancellationToken,
    pub(crate) env: Env,
    /// When the subscription began, in time since node start.
    pub(crate) started: Duration,
}

/// How far a stream is.
enum Stage {
    Opening,
    Running,
    /// The shard's end is told.
    ShardEnded,
    Over,
}

impl<S: Kinesis> Events<S> {
    /// The whole answer. It ends without a word when the subscription is over, when the node drains and
    /// when there is no memory for an event: the client subscribes anew, after what it was given.
    pub(crate) fn into_body(self) -> StreamingBody {
        let messages = stream::unfold((self, Stage::Opening), |(mut events, stage)| async move {
            let (message, stage) = match stage {
                Stage::Opening => (initial_response(events.encoding), Stage::Running),
                Stage::Running => events.next().await?,
                Stage::ShardEnded => {
                    events.env.sleep(SHARD_END_DELAY).await;
                    return None;
                }
                Stage::Over => return None,
            };
            Some((Ok(Frame::data(message)), (events, stage)))
        });
        StreamBody::new(messages.boxed())
    }

    async fn next(&mut self) -> Option<(Bytes, Stage)> {
        let (stopping, env, started) = (&self.stopping, &self.env, self.started);
        let drained = async {
            stopping.cancelled().await;
            wait_for_duration_min(env, started).await;
        };
        let next = tokio::select! {
            biased;
            () = drained => return None,
            next = self.service.next_event(&mut self.subscription) => next,
        };
        let message = match next {
            Ok(event) => {
                let event = event?;
                let stage = if event.child_shards.is_empty() { Stage::Running } else { Stage::ShardEnded };
                let encoded = event_message(kinesis::EventEncoder::new(self.encoding, event));
                let charged = charged(encoded, &self.memory, &self.connection).await;
                charged.map(|message| (message, stage))
            }
            Err(error) => Some((exception(self.encoding, &error), Stage::Over)),
        };
        if matches!(message, None | Some((_, Stage::Over))) {
            wait_for_duration_min(env, started).await;
        }
        message
    }
}

/// Waits until the client of a subscription that began at `begun` may subscribe anew.
async fn wait_for_duration_min(env: &Env, started: Duration) {
    let left = (started + DURATION_MIN).saturating_sub(env.clock.monotonic());
    // Even a sleep of no time would let events go first, one after the other.
    if !left.is_zero() {
        env.sleep(left).await;
    }
}

/// The message, charged until the client has taken it; none when there is no memory for it.
async fn charged(message: Bytes, memory: &MemoryBudget, connection: &CancellationToken) -> Option<Bytes> {
    if message.len() <= SMALL_MESSAGE_BYTES {
        return Some(message);
    }
    let mut charge = memory.open();
    match charge.grow_to_reclaiming(message.len()).await {
        Ok(()) => Some(charge.hold_for_client(message, connection.clone())),
        Err(spent) => {
            debug!(%spent, "subscription ended, no memory for its next event");
            None
        }
    }
}

fn initial_response(encoding: Encoding) -> Bytes {
    let mut message = Message::new(&headers("event", ":event-type", "initial-response", encoding), 2);
    message.payload().extend_from_slice(match encoding {
        Encoding::Json => b"{}",
        // A map of indefinite length, as all of them.
        Encoding::Cbor => b"\xbf\xff",
    });
    message.finish()
}

fn event_message(event: kinesis::EventEncoder) -> Bytes {
    let headers = headers("event", ":event-type", "SubscribeToShardEvent", event.encoding());
    let mut message = Message::new(&headers, event.bytes());
    event.encode(message.payload());
    message.finish()
}

/// The model knows these exceptions here; whatever is wrong inside is the last. Source: AWS API model,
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
    let mut message = Message::new(&headers("exception", ":exception-type", name, encoding), EXCEPTION_BYTES);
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
