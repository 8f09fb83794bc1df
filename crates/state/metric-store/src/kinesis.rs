//! The metrics of the `AWS/Kinesis` namespace. Their keys can be built without allocating.

use crate::metric::{Metric, Unit};
use anabranch_types::{AttachmentId, ConsumerName, ShardId, ShardMetric, StreamName};

const NAMESPACE: &str = "AWS/Kinesis";

macro_rules! kinesis_metrics {
    ($($metric:ident = ($name:literal, $unit:ident);)*) => {
        /// A metric name in `AWS/Kinesis`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum KinesisMetric { $(#[doc = concat!("`", $name, "`.")] $metric,)* }

        impl KinesisMetric {
            pub(crate) fn name(self) -> &'static str {
                match self { $(Self::$metric => $name,)* }
            }

            pub(crate) fn unit(self) -> Unit {
                match self { $(Self::$metric => Unit::$unit,)* }
            }
        }
    };
}

// Source: Kinesis Data Streams developer guide, monitoring with CloudWatch.
kinesis_metrics! {
    IncomingBytes = ("IncomingBytes", BYTES);
    IncomingRecords = ("IncomingRecords", COUNT);
    OutgoingBytes = ("OutgoingBytes", BYTES);
    OutgoingRecords = ("OutgoingRecords", COUNT);
    IteratorAge = ("IteratorAgeMilliseconds", MILLISECONDS);
    WriteThrottled = ("WriteProvisionedThroughputExceeded", COUNT);
    ReadThrottled = ("ReadProvisionedThroughputExceeded", COUNT);
    PutRecordBytes = ("PutRecord.Bytes", BYTES);
    PutRecordLatency = ("PutRecord.Latency", MILLISECONDS);
    PutRecordSuccess = ("PutRecord.Success", COUNT);
    PutRecordsBytes = ("PutRecords.Bytes", BYTES);
    PutRecordsLatency = ("PutRecords.Latency", MILLISECONDS);
    PutRecordsSuccess = ("PutRecords.Success", COUNT);
    PutRecordsTotal = ("PutRecords.TotalRecords", COUNT);
    PutRecordsSuccessful = ("PutRecords.SuccessfulRecords", COUNT);
    PutRecordsFailed = ("PutRecords.FailedRecords", COUNT);
    PutRecordsThrottled = ("PutRecords.ThrottledRecords", COUNT);
    GetRecordsBytes = ("GetRecords.Bytes", BYTES);
    GetRecordsRecords = ("GetRecords.Records", COUNT);
    GetRecordsIteratorAge = ("GetRecords.IteratorAgeMilliseconds", MILLISECONDS);
    GetRecordsLatency = ("GetRecords.Latency", MILLISECONDS);
    GetRecordsSuccess = ("GetRecords.Success", COUNT);
    DeliveryFreshness = ("DeliveryToS3.DataFreshness", SECONDS);
    DeliveryBytesOut = ("DeliveryToS3.BytesOut", BYTES);
    DeliveryRecords = ("DeliveryToS3.RecordCount", COUNT);
    DeliverySuccessfulRecords = ("DeliveryToS3.SuccessfulRecordCount", COUNT);
    DeliveryFailedRecords = ("DeliveryToS3.FailedRecordCount", COUNT);
    DeliveryExpiredRecords = ("DeliveryToS3.ExpiredRecordCount", COUNT);
    DeliverySuccess = ("DeliveryToS3.DeliverySuccess", COUNT);
    SubscribeRateExceeded = ("SubscribeToShard.RateExceeded", COUNT);
    SubscribeSuccess = ("SubscribeToShard.Success", COUNT);
    EventBytes = ("SubscribeToShardEvent.Bytes", BYTES);
    EventRecords = ("SubscribeToShardEvent.Records", COUNT);
    EventMillisBehindLatest = ("SubscribeToShardEvent.MillisBehindLatest", MILLISECONDS);
    EventSuccess = ("SubscribeToShardEvent.Success", COUNT);
    QueueReceived = ("ReceivedQueueRecords", COUNT);
    QueueAcknowledged = ("AcknowledgedQueueRecords", COUNT);
    EmptyReceives = ("EmptyReceives", COUNT);
    QueueVisible = ("VisibleQueueRecords", COUNT);
    QueueInFlight = ("InFlightQueueRecords", COUNT);
    DeadLettersVisible = ("VisibleDeadLetterQueueRecords", COUNT);
    // These names are our own.
    RejectedPuts = ("RejectedPuts", COUNT);
    DeadLettersInFlight = ("InFlightDeadLetterQueueRecords", COUNT);
    DeadLettersReceived = ("ReceivedDeadLetterQueueRecords", COUNT);
    DeadLettersAcknowledged = ("AcknowledgedDeadLetterQueueRecords", COUNT);
    DeadLettersRestored = ("RestoredDeadLetterQueueRecords", COUNT);
    QueueOldestAge = ("OldestQueueRecordAgeMilliseconds", MILLISECONDS);
    QueueRetentionUsed = ("QueueRetentionUsedPercent", PERCENT);
    QueueExpired = ("ExpiredQueueRecords", COUNT);
    DeadLettersExpired = ("ExpiredDeadLetterQueueRecords", COUNT);
    QueueUnreadable = ("UnreadableQueueRecords", COUNT);
}

impl Metric {
    /// The stored metric that has this one's samples. AWS's scaling utility reads the deprecated `PutRecords.Records`.
    ///
    /// Apply it before a query goes to other nodes, because older ones know only the current name.
    #[must_use]
    pub fn under_current_name(mut self) -> Self {
        if self.namespace == NAMESPACE && self.name == "PutRecords.Records" {
            KinesisMetric::PutRecordsSuccessful.name().clone_into(&mut self.name);
        }
        self
    }
}

impl From<ShardMetric> for KinesisMetric {
    fn from(metric: ShardMetric) -> Self {
        match metric {
            ShardMetric::IncomingBytes => Self::IncomingBytes,
            ShardMetric::IncomingRecords => Self::IncomingRecords,
            ShardMetric::OutgoingBytes => Self::OutgoingBytes,
            ShardMetric::OutgoingRecords => Self::OutgoingRecords,
            ShardMetric::WriteProvisionedThroughputExceeded => Self::WriteThrottled,
            ShardMetric::ReadProvisionedThroughputExceeded => Self::ReadThrottled,
            ShardMetric::IteratorAgeMilliseconds => Self::IteratorAge,
        }
    }
}

/// The part of a stream that a metric describes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Stream,
    Consumer(ConsumerName),
    Shard(ShardId),
}

/// The dimensions of a metric in `AWS/Kinesis`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Stream(StreamName, Scope),
    Queue(AttachmentId, ConsumerName),
}

impl Source {
    /// The inverse of [`Self::metric`].
    pub(crate) fn of(metric: &Metric) -> Option<Self> {
        let (scope, stream) = match metric.dimensions().collect::<Vec<_>>()[..] {
            _ if metric.namespace != NAMESPACE => return None,
            [("StreamName", stream)] => (Scope::Stream, stream),
            [("ConsumerName", name), ("StreamName", stream)] => {
                (Scope::Consumer(ConsumerName::new(name).ok()?), stream)
            }
            [("ShardId", shard), ("StreamName", stream)] => (Scope::Shard(ShardId::parse(shard).ok()?), stream),
            [("QueueId", id), ("QueueName", name)] => {
                return Some(Source::Queue(AttachmentId::parse(id)?, ConsumerName::new(name).ok()?));
            }
            _ => return None,
        };
        Some(Source::Stream(StreamName::new(stream).ok()?, scope))
    }

    pub(crate) fn metric(&self, metric: KinesisMetric) -> Metric {
        let named = |stream: &StreamName| ("StreamName", stream.to_string());
        let dimensions = match self {
            Source::Stream(stream, Scope::Stream) => vec![named(stream)],
            Source::Stream(stream, Scope::Consumer(name)) => vec![("ConsumerName", name.to_string()), named(stream)],
            Source::Stream(stream, Scope::Shard(shard)) => vec![("ShardId", shard.to_string()), named(stream)],
            Source::Queue(id, name) => vec![("QueueId", id.to_string()), ("QueueName", name.to_string())],
        };
        let dimensions = dimensions.into_iter().map(|(name, value)| (name.into(), value)).collect();
        Metric { namespace: NAMESPACE.into(), name: metric.name().into(), dimensions }
    }
}
