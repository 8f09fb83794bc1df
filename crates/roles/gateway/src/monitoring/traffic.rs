//! Turns each call into samples of the `AWS/Kinesis` metrics. Shard-level samples also go to the shard meters.

use crate::gateway::Gateway;
use crate::records::send::SentPart;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{NodeError, ReadReply, RecordResult};
use anabranch_metric_store::{KinesisMetric as Metric, Minute, Scope};
use anabranch_service::{Operation, SubscribeToShardEvent};
use anabranch_types::{ConsumerArn, Monotonic, ShardId, ShardMetric};

/// The counts of one PutRecord or PutRecords call.
pub(crate) struct PutMeter {
    started: Monotonic,
    total: u64,
    bytes: u64,
    stored: u64,
    /// Records that an earlier call stored. They are successful, but not incoming.
    repeated: u64,
    throttled: u64,
    is_invalid: bool,
}

impl PutMeter {
    pub fn start(gateway: &Gateway, records: usize) -> Self {
        PutMeter {
            started: gateway.env.clock.monotonic(),
            total: records as u64,
            bytes: 0,
            stored: 0,
            repeated: 0,
            throttled: 0,
            is_invalid: false,
        }
    }

    /// The call then counts like one that was found invalid before it began.
    pub fn mark_invalid(&mut self) {
        self.is_invalid = true;
    }

    pub fn count_repeated(&mut self, result: RecordResult) {
        self.repeated += u64::from(matches!(result, RecordResult::Repeated { .. }));
    }

    /// No shard counts them, because more shards would not help.
    fn count_overloaded(&mut self, records: u64) {
        self.throttled += records;
        anabranch_cluster::metrics::overload_throttled(records);
    }

    /// Counts records that were throttled at the stream's cap.
    pub fn count_capped(&mut self, records: u64) {
        self.throttled += records;
    }

    /// Counts one group's share of the call.
    pub fn count(&mut self, gateway: &Gateway, map: &StreamMap, part: &SentPart) {
        let mut results = match &part.results {
            Ok(results) => results.iter(),
            Err(error) if error.is_overloaded() => return self.count_overloaded(part.records.len() as u64),
            Err(_) => return,
        };

        for of_shard in part.records.chunk_by(|one, next| one.shard == next.shard) {
            let mut bytes = 0;
            let mut stored = 0;
            let mut throttled = 0;
            for (record, result) in of_shard.iter().zip(&mut results) {
                match result {
                    RecordResult::Stored { .. } => {
                        bytes += record.counted_bytes;
                        stored += 1;
                    }
                    RecordResult::Throttled { .. } => throttled += 1,
                    RecordResult::Repeated { .. } => self.repeated += 1,
                    RecordResult::Settled | RecordResult::Closed | RecordResult::Misrouted | RecordResult::TooOld => {}
                }
            }
            let samples = [
                (ShardMetric::IncomingBytes, bytes),
                (ShardMetric::IncomingRecords, stored),
                (ShardMetric::WriteProvisionedThroughputExceeded, throttled),
            ];
            record_shard(gateway, map, of_shard[0].shard, &samples);

            self.bytes += bytes;
            self.stored += stored;
            self.throttled += throttled;
        }
    }

    /// Records the call at the stream level.
    pub fn finish(self, gateway: &Gateway, map: &StreamMap, operation: Operation) {
        if self.is_invalid {
            record_rejected_put(gateway, map);
            return;
        }

        let [total, bytes, stored, throttled] =
            [self.total, self.bytes, self.stored, self.throttled].map(|count| count as f64);
        let successful = (stored + self.repeated as f64).min(total - throttled);
        let latency = millis_since(gateway, self.started);
        let success = successful.min(1.0);
        let own: &[_] = if operation == Operation::PutRecord {
            &[(Metric::PutRecordBytes, bytes), (Metric::PutRecordLatency, latency), (Metric::PutRecordSuccess, success)]
        } else {
            &[
                (Metric::PutRecordsBytes, bytes),
                (Metric::PutRecordsLatency, latency),
                (Metric::PutRecordsSuccess, success),
                (Metric::PutRecordsTotal, total),
                (Metric::PutRecordsSuccessful, successful),
                (Metric::PutRecordsThrottled, throttled),
                (Metric::PutRecordsFailed, total - successful - throttled),
            ]
        };
        let shared =
            [(Metric::IncomingBytes, bytes), (Metric::IncomingRecords, stored), (Metric::WriteThrottled, throttled)];
        let samples = shared.into_iter().chain(own.iter().copied());
        gateway.options.metrics.record(&map.stream.name, Scope::Stream, samples, Minute::of(gateway.now()));
    }
}

/// Records a put that is denied or invalid. AWS's own metrics leave those out.
pub(crate) fn record_rejected_put(gateway: &Gateway, map: &StreamMap) {
    let samples = [(Metric::RejectedPuts, 1.0)];
    gateway.options.metrics.record(&map.stream.name, Scope::Stream, samples, Minute::of(gateway.now()));
}

/// Records a read of GetRecords or of a consumer group. `started` is `None` for a long poll, whose
/// duration is not a latency.
pub(crate) fn record_read(
    gateway: &Gateway,
    map: &StreamMap,
    shard: ShardId,
    reply: Result<&ReadReply, &NodeError>,
    started: Option<Monotonic>,
) {
    let throttled = matches!(reply, Err(NodeError::Throttled { .. }));
    record_shard(gateway, map, shard, &[(ShardMetric::ReadProvisionedThroughputExceeded, throttled.into())]);

    let delivered = reply.ok().map(|reply| {
        let bytes = reply.records.counted_bytes();
        let records = reply.records.len() as u64;
        let age = reply.millis_behind_latest;
        let samples = [
            (ShardMetric::OutgoingBytes, bytes),
            (ShardMetric::OutgoingRecords, records),
            (ShardMetric::IteratorAgeMilliseconds, age),
        ];
        record_shard(gateway, map, shard, &samples);
        [(Metric::GetRecordsBytes, bytes), (Metric::GetRecordsRecords, records), (Metric::GetRecordsIteratorAge, age)]
    });

    let samples = [(Metric::ReadThrottled, throttled.into()), (Metric::GetRecordsSuccess, reply.is_ok().into())];
    let samples =
        samples.into_iter().chain(delivered.into_iter().flatten()).map(|(metric, value)| (metric, value as f64));
    let latency = started.map(|started| (Metric::GetRecordsLatency, millis_since(gateway, started)));
    gateway.options.metrics.record(&map.stream.name, Scope::Stream, samples.chain(latency), Minute::of(gateway.now()));
}

pub(crate) fn record_subscribe(gateway: &Gateway, consumer: &ConsumerArn, outcome: &Result<(), NodeError>) {
    let success = matches!(outcome, Ok(()) | Err(NodeError::Throttled { .. }));
    let exceeded = matches!(outcome, Err(NodeError::SubscriptionInUse { .. }));
    record_consumer(
        gateway,
        consumer,
        &[(Metric::SubscribeSuccess, success.into()), (Metric::SubscribeRateExceeded, exceeded.into())],
    );
}

/// Records the next event of a subscription, or the error that ends it.
pub(crate) fn record_event(gateway: &Gateway, consumer: &ConsumerArn, event: Option<&SubscribeToShardEvent>) {
    let Some(event) = event else { return record_consumer(gateway, consumer, &[(Metric::EventSuccess, 0)]) };
    let bytes = event.records.iter().map(|record| (record.data.len() + record.partition_key.len()) as u64);
    let samples = [
        (Metric::EventSuccess, 1),
        (Metric::EventBytes, bytes.sum()),
        (Metric::EventRecords, event.records.len() as u64),
        (Metric::EventMillisBehindLatest, event.millis_behind_latest),
    ];
    record_consumer(gateway, consumer, &samples);
}

fn record_consumer(gateway: &Gateway, consumer: &ConsumerArn, samples: &[(Metric, u64)]) {
    let samples = samples.iter().map(|&(metric, value)| (metric, value as f64));
    let scope = Scope::Consumer(consumer.name.clone());
    gateway.options.metrics.record(&consumer.stream.name, scope, samples, Minute::of(gateway.now()));
}

/// Records the samples whose metrics are enabled.
fn record_shard(gateway: &Gateway, map: &StreamMap, shard: ShardId, samples: &[(ShardMetric, u64)]) {
    let enabled = samples.iter().copied().filter(|(metric, _)| map.shard_metrics().contains(*metric));
    if enabled.clone().next().is_none() {
        return;
    }
    let now = gateway.env.clock.monotonic();
    gateway.meters.sweep(&gateway.view.load().map, now);
    gateway.meters.count(map, shard, enabled.clone(), now);
    let samples = enabled.map(|(metric, value)| (metric.into(), value as f64));
    gateway.options.metrics.record(&map.stream.name, Scope::Shard(shard), samples, Minute::of(gateway.now()));
}

fn millis_since(gateway: &Gateway, started: Monotonic) -> f64 {
    gateway.env.clock.monotonic().saturating_sub(started).as_secs_f64() * 1e3
}
