//! Shard-level metrics (enhanced monitoring).

use std::fmt;
use std::ops::{BitOr, Sub};

/// A shard-level metric, with its CloudWatch name. Source: AWS API model, shape MetricsName.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ShardMetric {
    /// Data and key bytes that were written.
    IncomingBytes,
    /// Records that were written.
    IncomingRecords,
    /// Data and key bytes returned by GetRecords.
    OutgoingBytes,
    /// Records returned by GetRecords.
    OutgoingRecords,
    /// Records rejected by the shard's write limits.
    WriteProvisionedThroughputExceeded,
    /// GetRecords calls rejected by the shard's read limits.
    ReadProvisionedThroughputExceeded,
    /// The age of the last record returned by GetRecords.
    IteratorAgeMilliseconds,
}

impl ShardMetric {
    /// All metrics, in the order of the API model.
    pub const ALL: [ShardMetric; 7] = [
        ShardMetric::IncomingBytes,
        ShardMetric::IncomingRecords,
        ShardMetric::OutgoingBytes,
        ShardMetric::OutgoingRecords,
        ShardMetric::WriteProvisionedThroughputExceeded,
        ShardMetric::ReadProvisionedThroughputExceeded,
        ShardMetric::IteratorAgeMilliseconds,
    ];

    /// The name used in the protocol.
    pub const fn as_str(self) -> &'static str {
        match self {
            ShardMetric::IncomingBytes => "IncomingBytes",
            ShardMetric::IncomingRecords => "IncomingRecords",
            ShardMetric::OutgoingBytes => "OutgoingBytes",
            ShardMetric::OutgoingRecords => "OutgoingRecords",
            ShardMetric::WriteProvisionedThroughputExceeded => "WriteProvisionedThroughputExceeded",
            ShardMetric::ReadProvisionedThroughputExceeded => "ReadProvisionedThroughputExceeded",
            ShardMetric::IteratorAgeMilliseconds => "IteratorAgeMilliseconds",
        }
    }

    /// Parses the name used in the protocol.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.as_str() == text)
    }
}

/// A set of metrics. It is one byte, because every read and write checks it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ShardMetrics(u8);

impl ShardMetrics {
    pub const NONE: ShardMetrics = ShardMetrics(0);
    /// All metrics, which the protocol calls `ALL`.
    pub const ALL: ShardMetrics = ShardMetrics((1 << ShardMetric::ALL.len()) - 1);

    pub const fn contains(self, metric: ShardMetric) -> bool {
        self.0 & (1 << metric as u8) != 0
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The metrics in the set, in the order of the API model.
    pub fn iter(self) -> impl Iterator<Item = ShardMetric> {
        ShardMetric::ALL.into_iter().filter(move |metric| self.contains(*metric))
    }

    /// One bit per metric. The first metric is the lowest bit.
    pub const fn to_bits(self) -> u8 {
        self.0
    }

    /// The inverse of [`ShardMetrics::to_bits`]. `None` if an unknown bit is set.
    pub const fn from_bits(bits: u8) -> Option<Self> {
        if bits & !Self::ALL.0 == 0 { Some(ShardMetrics(bits)) } else { None }
    }
}

impl FromIterator<ShardMetric> for ShardMetrics {
    fn from_iter<I: IntoIterator<Item = ShardMetric>>(metrics: I) -> Self {
        metrics.into_iter().fold(Self::NONE, |all, metric| ShardMetrics(all.0 | (1 << metric as u8)))
    }
}

impl BitOr for ShardMetrics {
    type Output = ShardMetrics;

    fn bitor(self, other: ShardMetrics) -> ShardMetrics {
        ShardMetrics(self.0 | other.0)
    }
}

impl Sub for ShardMetrics {
    type Output = ShardMetrics;

    fn sub(self, other: ShardMetrics) -> ShardMetrics {
        ShardMetrics(self.0 & !other.0)
    }
}

impl fmt::Debug for ShardMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_has_what_was_put_in_and_nothing_else() {
        let some: ShardMetrics = [ShardMetric::OutgoingBytes, ShardMetric::IncomingBytes].into_iter().collect();
        assert_eq!(some.iter().collect::<Vec<_>>(), [ShardMetric::IncomingBytes, ShardMetric::OutgoingBytes]);
        assert_eq!(format!("{some:?}"), "{IncomingBytes, OutgoingBytes}");
        assert_eq!(ShardMetrics::ALL.iter().count(), 7);
        assert_eq!((ShardMetrics::ALL - some) | some, ShardMetrics::ALL);
        assert!((some - ShardMetrics::ALL).is_empty() && !some.contains(ShardMetric::IncomingRecords));
    }

    #[test]
    fn names_and_bits_read_back_and_others_are_rejected() {
        for metric in ShardMetric::ALL {
            assert_eq!(ShardMetric::parse(metric.as_str()), Some(metric));
        }
        assert_eq!(ShardMetric::parse("ALL"), None);
        for bits in 0..=u8::MAX {
            assert_eq!(ShardMetrics::from_bits(bits).map(ShardMetrics::to_bits), Some(bits).filter(|bits| *bits < 128));
        }
    }
}
