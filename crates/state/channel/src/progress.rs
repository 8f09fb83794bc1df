//! How far one channel has delivered its stream.

use anabranch_types::{Counter, ShardEpoch, StreamUid, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChannelKey {
    pub stream: StreamUid,
    pub id: u128,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub totals: Totals,
    /// One shard that cannot be delivered now, and why.
    pub failure: Option<(ShardEpoch, String)>,
    /// By epoch, because a salvaged stream can use the id of a lost shard again.
    pub cursors: BTreeMap<ShardEpoch, Cursor>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Random, and new with each change. A change must name the version that it replaces.
    pub version: u64,
    /// Every record below this counter is delivered or has expired.
    pub next: Counter,
    /// The other records arrived at this time or later. Counters have gaps, so only a time reveals an expiry.
    pub since: Timestamp,
    pub stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    Reading,
    /// The next records belong in the objects of this range, which may exist already.
    Uploading(Range),
    /// The shard is sealed and has no more records.
    Finished,
}

/// Consecutive records of a shard, from its cursor on. It determines the keys of their objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The cursor's `next` after the upload.
    pub next: Counter,
    /// The cursor's `since` after the upload.
    pub since: Timestamp,
    /// When the first record arrived.
    pub arrival: Timestamp,
    /// Random, so that a restored cluster never uses a key of the original for other records.
    pub token: u64,
    /// The number of records in each [`Object`](crate::Object).
    pub counts: [u64; 2],
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    pub records: u64,
    pub bytes: u64,
    pub objects: u64,
    pub dead_letters: u64,
    /// Only the records that were read can be counted.
    pub expired_records: u64,
    /// A period that covers the arrival of all records that expired before their delivery.
    pub expired: Option<(Timestamp, Timestamp)>,
}

impl Cursor {
    /// The loss to report if the records that arrived before `horizon` are gone.
    pub fn expiry(&self, horizon: Timestamp) -> Totals {
        let is_overtaken = self.stage != Stage::Finished && self.since < horizon;
        Totals { expired: is_overtaken.then_some((self.since, horizon)), ..Totals::default() }
    }
}

impl Totals {
    /// Whether no count is below that of `earlier`, and the period of expired records contains its period.
    pub(crate) fn covers(&self, earlier: Totals) -> bool {
        let contains = |(start, end)| self.expired.is_some_and(|own| own.0 <= start && end <= own.1);
        self.records >= earlier.records
            && self.bytes >= earlier.bytes
            && self.objects >= earlier.objects
            && self.dead_letters >= earlier.dead_letters
            && self.expired_records >= earlier.expired_records
            && earlier.expired.is_none_or(contains)
    }

    pub fn include(&mut self, more: Totals) {
        self.records = self.records.saturating_add(more.records);
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.objects = self.objects.saturating_add(more.objects);
        self.dead_letters = self.dead_letters.saturating_add(more.dead_letters);
        self.expired_records = self.expired_records.saturating_add(more.expired_records);
        self.expired = self.expired.into_iter().chain(more.expired).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    }
}
