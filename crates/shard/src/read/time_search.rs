//! Finds the start of an AT_TIMESTAMP iterator with single-key seeks.
//!
//! Every chunk's key holds its arrival time, which never decreases within a shard. A binary search over counters takes
//! about twenty seeks for a bucket of a million entries.

use crate::chunk_key::{ChunkKey, ShardNo};
use crate::codec::Malformed;
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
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
}

impl TimeSearch {
    /// The next range whose first key is needed. `None` when the search is over.
    pub fn probe(&self) -> Option<ReadStep> {
        let range = self.ranges.front().filter(|range| range.low < range.high)?;
        Some(ReadStep {
            bucket: range.bucket,
            from: ChunkKey::seek(self.shard, range.middle()),
            to: ChunkKey::end_of(self.shard),
        })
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
    /// The midpoint, rounded down to the start of a log entry, because a shard's chunks in one entry share their
    /// arrival time.
    fn middle(&self) -> Counter {
        let middle = (self.low + (self.high - self.low) / 2) & !0xffff;
        Counter::from_bits(middle.max(self.low)).expect("bounds of a bucket have 63 bits")
    }
}

impl GroupState {
    /// Begins the search for the first record of `shard` that arrived at or after `at` and is
    /// visible; none when the group has no such shard.
    pub fn time_search(&self, shard: ShardNo, at: Timestamp) -> Option<TimeSearch> {
        let at = at.max(self.visible_from(self.shard_by_no(shard)?));
        let otherwise = self.latest();
        let ranges = self
            .buckets()
            .filter(|bucket| bucket.last_arrival >= at)
            .map(|bucket| SearchRange {
                bucket: bucket.id,
                low: bucket.start.bits(),
                high: bucket.end.min(otherwise).bits(),
                hit: false,
            })
            .collect();
        Some(TimeSearch { shard, at, ranges, otherwise })
    }
}
