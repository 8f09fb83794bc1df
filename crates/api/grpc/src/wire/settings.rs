//! Stream settings: mode, record size, retention, encryption key and metrics.

use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::WarmThroughput;
use anabranch_types::{KmsKeyId, RecordDistribution, ShardMetric, ShardMetrics, StreamMode, limits};

const HOUR_SECONDS: i64 = 3_600;

/// Reads the field `mode`. Returns `None` if it is unspecified.
pub(crate) fn mode_in(mode: i32) -> Result<Option<StreamMode>, CallError> {
    match proto::StreamMode::try_from(mode) {
        Ok(proto::StreamMode::Unspecified) => Ok(None),
        Ok(proto::StreamMode::Provisioned) => Ok(Some(StreamMode::Provisioned)),
        Ok(proto::StreamMode::OnDemand) => Ok(Some(StreamMode::OnDemand)),
        Err(_) => Err(CallError::field("mode", "must be PROVISIONED or ON_DEMAND")),
    }
}

pub(crate) fn distribution_in(strategy: i32) -> Result<Option<RecordDistribution>, CallError> {
    match proto::RecordDistributionStrategy::try_from(strategy) {
        Ok(proto::RecordDistributionStrategy::Unspecified) => Ok(None),
        Ok(proto::RecordDistributionStrategy::UserPartitionKey) => Ok(Some(RecordDistribution::UserPartitionKey)),
        Ok(proto::RecordDistributionStrategy::Auto) => Ok(Some(RecordDistribution::Auto)),
        Err(_) => Err(CallError::field("record_distribution_strategy", "must be USER_PARTITION_KEY or AUTO")),
    }
}

pub(crate) fn distribution_out(strategy: RecordDistribution) -> i32 {
    match strategy {
        RecordDistribution::UserPartitionKey => proto::RecordDistributionStrategy::UserPartitionKey.into(),
        RecordDistribution::Auto => proto::RecordDistributionStrategy::Auto.into(),
    }
}

pub(crate) fn mode_out(mode: StreamMode) -> i32 {
    let mode = match mode {
        StreamMode::Provisioned => proto::StreamMode::Provisioned,
        StreamMode::OnDemand => proto::StreamMode::OnDemand,
    };
    mode.into()
}

/// Reads the field `max_record_bytes` and converts it to KiB.
pub(crate) fn record_kib_in(bytes: u64) -> Result<u32, CallError> {
    let fits =
        bytes.is_multiple_of(1_024) && (limits::RECORD_BYTES_DEFAULT..=limits::RECORD_BYTES_MAX).contains(&bytes);
    let kib = u32::try_from(bytes >> 10).ok().filter(|_| fits);
    let rule = "must be a multiple of 1,024 from 1,048,576 to 10,485,760";
    kib.ok_or_else(|| CallError::field("max_record_bytes", rule))
}

/// Reads the field `retention`. The backend checks its range.
pub(crate) fn hours_in(retention: Option<prost_types::Duration>) -> Result<i64, CallError> {
    let whole = retention.filter(|span| span.nanos == 0 && span.seconds % HOUR_SECONDS == 0);
    let hours = whole.map(|span| span.seconds / HOUR_SECONDS);
    hours.ok_or_else(|| CallError::field("retention", "must be a number of whole hours"))
}

pub(crate) fn kms_key_in(id: &str) -> Result<KmsKeyId, CallError> {
    KmsKeyId::new(id).map_err(|_| CallError::field("key_id", "must have 1 to 2,048 characters"))
}

pub(crate) fn metrics_in(metrics: &[i32]) -> Result<ShardMetrics, CallError> {
    if metrics.is_empty() {
        return Err(CallError::field("metrics", "must name at least one metric"));
    }
    let mut named = ShardMetrics::NONE;
    for (at, metric) in metrics.iter().enumerate() {
        let known = ShardMetric::ALL.into_iter().filter(|known| metric_out(*known) == *metric);
        let meant = if *metric == i32::from(proto::ShardMetric::All) { ShardMetrics::ALL } else { known.collect() };
        if meant.is_empty() {
            return Err(CallError::field(format!("metrics[{at}]"), "must be a known metric"));
        }
        named = named | meant;
    }
    Ok(named)
}

pub(crate) fn metrics_out(metrics: ShardMetrics) -> Vec<i32> {
    metrics.iter().map(metric_out).collect()
}

fn metric_out(metric: ShardMetric) -> i32 {
    let metric = match metric {
        ShardMetric::IncomingBytes => proto::ShardMetric::IncomingBytes,
        ShardMetric::IncomingRecords => proto::ShardMetric::IncomingRecords,
        ShardMetric::OutgoingBytes => proto::ShardMetric::OutgoingBytes,
        ShardMetric::OutgoingRecords => proto::ShardMetric::OutgoingRecords,
        ShardMetric::WriteProvisionedThroughputExceeded => proto::ShardMetric::WriteProvisionedThroughputExceeded,
        ShardMetric::ReadProvisionedThroughputExceeded => proto::ShardMetric::ReadProvisionedThroughputExceeded,
        ShardMetric::IteratorAgeMilliseconds => proto::ShardMetric::IteratorAgeMilliseconds,
    };
    metric.into()
}

pub(crate) fn warm_throughput_out(warm: WarmThroughput) -> proto::WarmThroughput {
    proto::WarmThroughput { target_mibps: warm.target_mibps, current_mibps: warm.current_mibps }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_and_metrics_read_back() {
        for mode in StreamMode::ALL {
            assert_eq!(mode_in(mode_out(mode)), Ok(Some(mode)));
        }
        for bits in 1..=ShardMetrics::ALL.to_bits() {
            let metrics = ShardMetrics::from_bits(bits).expect("each bit is a metric");
            assert_eq!(metrics_in(&metrics_out(metrics)), Ok(metrics));
        }
        assert_eq!(metrics_in(&[proto::ShardMetric::All.into()]), Ok(ShardMetrics::ALL));
    }

    #[test]
    fn sizes_and_retentions_are_whole_and_within_bounds() {
        assert_eq!((record_kib_in(1 << 20), record_kib_in(10 << 20)), (Ok(1_024), Ok(10_240)));
        for bytes in [0, (1 << 20) - 1_024, (1 << 20) + 1, (10 << 20) + 1_024, u64::MAX] {
            assert_eq!(record_kib_in(bytes).expect_err("rejected").field, "max_record_bytes");
        }
        let span = |seconds, nanos| Some(prost_types::Duration { seconds, nanos });
        assert_eq!((hours_in(span(86_400, 0)), hours_in(span(-3_600, 0))), (Ok(24), Ok(-1)));
        for retention in [None, span(86_401, 0), span(86_400, 1)] {
            assert_eq!(hours_in(retention).expect_err("rejected").field, "retention");
        }
    }
}
