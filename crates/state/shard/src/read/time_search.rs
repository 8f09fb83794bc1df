//! Finds the start of an AT_TIMESTAMP iterator, or the first visible record, with single-key seeks.
//!
//! Every chunk's key holds its arrival time, which never decreases within a shard. A binary search over counters takes
//! about twenty seeks for a bucket of a million entries.

use crate::chunk_key::{ChunkKey, ShardNo};
use crate::codec::Malformed;
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
use crate::group_state::extent::Extent;
use crate::read::plan::ReadStep;
use anabranch_types::{Counter, Timestamp};
use std::collections::VecDeque;

/// A search in progress. Pass the result of each [`probe`](Self::probe) to [`found`](Self::found) until there are no
/// more, then take the [`result`](Self::result).
#[derive(Debug, Clone)]
pub struct TimeSearch {
    shard: ShardNo,
    at: Timestamp,
    /// The remaining ranges, oldest first. The first is being searched.
    ranges: VecDeque<SearchRange>,
    /// The result if no record arrived at or after `at`.
    otherwise: Counter,
}

/// The result lies in `low..=high`. It is `high` if every lower record is too old.
#[derive(Debug, Clone, Copy)]
struct SearchRange {
    bucket: BucketId,
    low: u64,
    high: u64,
    /// Whether a chunk at or after the time was found.
    hit: bool,
    /// Whether a probe was answered. The first one is at `low`, which settles most searches.
    is_probed: bool,
}

impl TimeSearch {
    /// The next range whose first key is needed. `None` when the search is over.
    pub fn probe(&self) -> Option<ReadStep> {
        let range = self.ranges.front().filter(|range| range.low < range.high)?;
        Some(ReadStep::new(range.bucket, self.shard, range.middle(), Counter::END))
    }

    /// Supplies the first key of the probed range, or `None` if it is empty.
    ///
    /// # Errors
    /// [`Malformed`] if `key` is not a chunk key of the shard. The search is unchanged.
    pub fn found(&mut self, key: Option<&[u8]>) -> Result<(), Malformed> {
        let Some(range) = self.ranges.front_mut() else {
            return Ok(());
        };

        let middle = range.middle().bits();
        match key.map(ChunkKey::decode).transpose()? {
            Some(key) if key.shard != self.shard || key.last.bits() < middle => {
                return Err(Malformed { what: "chunk key of the shard", at: 0 });
            }
            Some(key) if key.arrival < self.at => range.low = key.last.next().bits().min(range.high),
            Some(_) => (range.high, range.hit) = (middle, true),
            None => range.high = middle,
        }

        range.is_probed = true;
        if range.low >= range.high && !range.hit {
            self.ranges.pop_front();
        }
        Ok(())
    }

    /// At or below the first record that arrived at or after the time, above every earlier one;
    /// LATEST when there is no such record.
    pub fn result(&self) -> Counter {
        match self.ranges.front() {
            Some(range) => Counter::from_bits(range.low).expect("bounds of a bucket have 63 bits"),
            None => self.otherwise,
        }
    }
}

impl SearchRange {
    /// The part of `extent` at or above `from`.
    fn of(extent: Extent, from: Counter) -> Self {
        let low = extent.first.max(from).bits();
        let high = extent.last.next().bits();
        SearchRange { bucket: extent.bucket, low, high, hit: false, is_probed: false }
    }

    /// The midpoint, rounded down to the start of a log entry, because a shard's chunks in one entry share their
    /// arrival time.
    fn middle(&self) -> Counter {
        let middle = if self.is_probed { (self.low + (self.high - self.low) / 2) & !0xffff } else { self.low };
        Counter::from_bits(middle.max(self.low)).expect("bounds of a bucket have 63 bits")
    }
}

impl GroupState {
    /// Begins the search for the first record of `shard` that arrived at or after `at` and is
    /// visible; none when the group has no such shard.
    pub fn time_search(&self, shard: ShardNo, at: Timestamp) -> Option<TimeSearch> {
        let found = self.shard_by_no(shard)?;
        let at = at.max(self.visible_from(found));
        if let Some(cut) = found.cut.filter(|cut| at <= cut.arrival) {
            // A read from here starts with the oldest record, and reports the gap before it.
            return Some(TimeSearch { shard, at, ranges: VecDeque::new(), otherwise: cut.counter });
        }
        let extents = self.extents_to_read(found).filter(|extent| extent.arrival >= at);
        let ranges = extents.map(|extent| SearchRange::of(extent, Counter::ZERO)).collect();
        Some(TimeSearch { shard, at, ranges, otherwise: self.latest() })
    }

    /// Begins a search that skips the expired records of `shard` at or above `from`. Its result is at or below the
    /// first visible one. It probes only buckets that have expired in part. `None` if the group has no such shard.
    pub fn horizon_search(&self, shard: ShardNo, from: Counter) -> Option<TimeSearch> {
        let found = self.shard_by_no(shard)?;
        let at = self.visible_from(found);

        let mut ranges = VecDeque::new();
        let mut otherwise = from;
        for extent in self.extents_to_read(found).filter(|extent| extent.last >= from && extent.arrival >= at) {
            if self.buckets.get(extent.bucket).is_none_or(|bucket| bucket.first_arrival >= at) {
                break;
            }
            ranges.push_back(SearchRange::of(extent, from));
            otherwise = extent.last.next();
        }
        Some(TimeSearch { shard, at, ranges, otherwise })
    }
}
