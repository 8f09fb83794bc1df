//! Decides which sources keep their series when a table or `/metrics` cannot hold all.
//!
//! Sources in trouble come first, because alerts read their series. The others follow by their recent bytes.

use crate::kinesis::KinesisMetric;
use crate::limits::IDLE_MINUTES;
use crate::metric::{Minute, Unit};

/// A reader that is this far behind is in trouble.
const LAG_MILLIS: f64 = 60_000.0;
/// So is a queue whose oldest record has used this much of the retention period. Its alert fires at twice as much.
const RETENTION_USED_PERCENT: f64 = 25.0;
/// Queues count records, not bytes.
const QUEUE_RECORD_BYTES: f64 = 1_024.0;
/// A level that is not reached again falls by one after this time. Pauses and uneven minutes therefore change no rank.
const LEVEL_MINUTES: u32 = 3;
/// Above every level of bytes.
const PRIORITY: u32 = 64;

/// What some samples show of their source.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    bytes: u64,
    is_trouble: bool,
}

impl Load {
    pub fn and(self, other: Load) -> Load {
        Load { bytes: self.bytes.saturating_add(other.bytes), is_trouble: self.is_trouble || other.is_trouble }
    }
}

/// Distinguishes the series of one source.
pub(crate) trait Member: Copy + PartialEq {
    /// What a sample of `value` shows.
    fn load(self, value: f64) -> Load;
}

/// The metrics of clients have no known meaning, so they all rank alike.
impl Member for Unit {
    fn load(self, _: f64) -> Load {
        Load::default()
    }
}

impl Member for KinesisMetric {
    fn load(self, value: f64) -> Load {
        let bytes = match self {
            Self::IncomingBytes | Self::OutgoingBytes | Self::GetRecordsBytes | Self::EventBytes => value,
            Self::QueueReceived => value * QUEUE_RECORD_BYTES,
            _ => 0.0,
        };
        // A throttled read is no trouble, because eager pollers get many.
        let is_trouble = match self {
            Self::WriteThrottled
            | Self::PutRecordsFailed
            | Self::RejectedPuts
            | Self::QueueExpired
            | Self::DeadLettersExpired
            | Self::QueueUnreadable => value > 0.0,
            Self::PutRecordSuccess => value < 1.0,
            Self::IteratorAge | Self::GetRecordsIteratorAge | Self::EventMillisBehindLatest => value >= LAG_MILLIS,
            Self::QueueRetentionUsed => value >= RETENTION_USED_PERCENT,
            _ => false,
        };
        Load { bytes: bytes as u64, is_trouble }
    }
}

/// The recent loads of a source, or of a whole table.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Activity {
    minute: Minute,
    minute_bytes: u64,
    /// The logarithm to base 4 of the bytes in the minute `peak_at`.
    peak: u32,
    peak_at: Minute,
    troubled_at: Option<Minute>,
}

impl Activity {
    pub fn add(&mut self, load: Load, now: Minute) {
        let earlier_bytes = if self.minute == now { self.minute_bytes } else { 0 };
        self.minute = now;
        self.minute_bytes = earlier_bytes.saturating_add(load.bytes);

        let level = self.minute_bytes.max(1).ilog2() / 2;
        if level >= self.level(now) {
            self.peak = level;
            self.peak_at = now;
        }
        if load.is_trouble {
            self.troubled_at = Some(now);
        }
    }

    fn level(&self, now: Minute) -> u32 {
        self.peak.saturating_sub(self.peak_at.0.abs_diff(now.0) / LEVEL_MINUTES)
    }

    /// The few sources with a large part of `total` count as troubled, so that a wide outage does not hide the busiest.
    pub fn rank(&self, total: &Activity, now: Minute) -> Rank {
        let level = self.level(now);
        let is_troubled = self.troubled_at.is_some_and(|at| at.0.abs_diff(now.0) < IDLE_MINUTES);
        let is_large = level > 0 && level + 1 >= total.level(now);
        Rank(if is_troubled || is_large { PRIORITY + level } else { level })
    }
}

/// A higher rank keeps its series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank(u32);

impl Rank {
    /// Sources of about the same size can be one level apart, and must not displace each other in turn.
    pub fn displaces(self, other: Rank) -> bool {
        self.0 > other.0 + 1
    }
}
