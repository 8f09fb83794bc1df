//! Requests and responses of the operations on registered consumers (enhanced fan-out).

use crate::records::{ChildShard, IteratorStart, Record};
use anabranch_types::{ConsumerArn, ConsumerName, SequenceNumber, StreamArn, StreamName, Tags, Timestamp};

/// Where a consumer stands in its life. Source: AWS API model, shape ConsumerStatus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerStatus {
    /// It can subscribe to shards. Consumers here have no other status: they are registered, and
    /// gone, when the call returns.
    Active,
}

impl ConsumerStatus {
    /// As the protocol spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            ConsumerStatus::Active => "ACTIVE",
        }
    }
}

/// One consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// Its stream, its name, and the second of its creation.
    pub arn: ConsumerArn,
    /// Where it stands in its life.
    pub status: ConsumerStatus,
    /// When it was registered.
    pub created: Timestamp,
}

/// By ARN, by the ARN of its stream and its name, or by all, which must then agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerSelector {
    /// `ConsumerARN`
    pub arn: Option<ConsumerArn>,
    /// `StreamARN`
    pub stream: Option<StreamArn>,
    /// `ConsumerName`
    pub name: Option<ConsumerName>,
}

impl ConsumerSelector {
    /// The name of the consumer's stream, wherever the request says it.
    pub fn stream_name(&self) -> Option<&StreamName> {
        let stream = self.arn.as_ref().map(|arn| &arn.stream).or(self.stream.as_ref());
        stream.map(|stream| &stream.name)
    }
}

/// Forgets a consumer of a stream; its subscriptions end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeregisterStreamConsumer {
    /// Which consumer.
    pub consumer: ConsumerSelector,
}

/// Asks for one consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeStreamConsumer {
    /// Which consumer.
    pub consumer: ConsumerSelector,
}

/// The first page, or where the last page ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerPage {
    /// The first page.
    First {
        /// Tells streams of one name apart by their creation (whole seconds count).
        created: Option<Timestamp>,
    },
    /// A later page.
    Next {
        /// From the page before.
        token: String,
    },
}

/// Asks for a page of a stream's consumers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreamConsumers {
    /// The stream; that of the token where there is one.
    pub stream: StreamArn,
    /// Which page.
    pub page: ConsumerPage,
    /// Consumers on the page, 1..=10,000, 100 when absent.
    pub max_results: Option<usize>,
}

/// A page of consumers, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListStreamConsumersOutput {
    /// The page.
    pub consumers: Vec<Consumer>,
    /// Present when consumers follow the page; valid for 300 s.
    pub next_token: Option<String>,
}

/// Registers a consumer of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterStreamConsumer {
    /// The stream.
    pub stream: StreamArn,
    /// Unique in the stream.
    pub name: ConsumerName,
    /// What is written on it.
    pub tags: Tags,
}

/// Subscribes a registered consumer to a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscribeToShard {
    /// The consumer.
    pub consumer: ConsumerArn,
    /// The shard id as the caller wrote it; an unknown one is the service's error to print.
    pub shard: String,
    /// Where to begin.
    pub start: IteratorStart,
}

/// A slice of the shard, without gaps (I5); without records when there was none for a while.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscribeToShardEvent {
    /// By sequence number.
    pub records: Vec<Record>,
    /// After it the next event begins, and so a new subscription may; absent when a closed shard was
    /// read to its end, with this event.
    pub continuation: Option<SequenceNumber>,
    /// How far the end of this event is behind the newest record; 0 at the tip.
    pub millis_behind_latest: u64,
    /// The children, once `continuation` is absent.
    pub child_shards: Vec<ChildShard>,
}
