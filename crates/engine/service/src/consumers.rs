//! Requests and responses of the operations on registered consumers (enhanced fan-out).

use crate::records::{ChildShard, IteratorStart, Record};
use crate::trim::TrimGap;
use anabranch_memory::Grant;
use anabranch_types::{ConsumerArn, ConsumerName, SequenceNumber, StreamArn, StreamName, Tags, Timestamp};
use bytes::Bytes;
use std::sync::{Arc, OnceLock};

/// A consumer's status. Source: AWS API model, shape ConsumerStatus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerStatus {
    /// It can subscribe to shards. There is no other status, because registration and deregistration complete within
    /// the call.
    Active,
}

impl ConsumerStatus {
    /// The protocol name.
    pub const fn as_str(self) -> &'static str {
        match self {
            ConsumerStatus::Active => "ACTIVE",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// Contains its stream, its name and its creation second.
    pub arn: ConsumerArn,
    pub status: ConsumerStatus,
    /// When it was registered.
    pub created: Timestamp,
}

/// Names a consumer by ARN, or by stream ARN and name. If both are given, they must agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerSelector {
    pub arn: Option<ConsumerArn>,
    pub stream: Option<StreamArn>,
    pub name: Option<ConsumerName>,
}

impl ConsumerSelector {
    /// The name of the consumer's stream, from either ARN.
    pub fn stream_name(&self) -> Option<&StreamName> {
        let stream = self.arn.as_ref().map(|arn| &arn.stream).or(self.stream.as_ref());
        stream.map(|stream| &stream.name)
    }
}

/// Deregisters a consumer and ends its subscriptions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeregisterStreamConsumer {
    pub consumer: ConsumerSelector,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStreamConsumer {
    pub consumer: ConsumerSelector,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerPage {
    First {
        /// Distinguishes streams of the same name by their creation time, compared in whole seconds.
        created: Option<Timestamp>,
    },
    Next {
        /// The previous page's token.
        token: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreamConsumers {
    /// The stream. It must match the token, if there is one.
    pub stream: StreamArn,
    pub page: ConsumerPage,
    /// The page size, 1 to 10,000. Defaults to 100.
    pub max_results: Option<usize>,
}

/// A page of consumers, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreamConsumersOutput {
    pub consumers: Vec<Consumer>,
    /// Present if more consumers follow. Valid for 300 s.
    pub next_token: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterStreamConsumer {
    pub stream: StreamArn,
    /// Unique in the stream.
    pub name: ConsumerName,
    pub tags: Tags,
}

/// Subscribes a registered consumer to a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscribeToShard {
    pub consumer: ConsumerArn,
    /// The unparsed shard id. The service reports an invalid one.
    pub shard: String,
    pub start: IteratorStart,
}

/// Consecutive records of the shard (I5). An idle subscription gets empty events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscribeToShardEvent {
    /// By sequence number.
    pub records: Vec<Record>,
    /// The next event, or a new subscription, continues after this number. Absent in the last event of a closed shard.
    pub continuation: Option<SequenceNumber>,
    /// How far the end of this event is behind the newest record. 0 at the tip.
    pub millis_behind_latest: u64,
    /// The child shards, if `continuation` is absent.
    pub child_shards: Vec<ChildShard>,
    /// Set if the read has passed over trimmed records.
    pub trimmed: Option<TrimGap>,
    /// Set if other subscriptions may get an equal event.
    pub encoded: Option<Arc<EncodedEvent>>,
    /// The memory of the records. Pass it to their message.
    pub grant: Option<Grant>,
}

/// The messages of an event that several subscriptions get. The first to need an encoding stores it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EncodedEvent {
    pub json: OnceLock<Bytes>,
    pub cbor: OnceLock<Bytes>,
}
