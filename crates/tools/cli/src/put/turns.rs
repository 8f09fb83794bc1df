//! The keys of a `put` without a key option.
//!
//! Each open shard has one partition key, which keeps its lines in order. Its hash key changes about ten times a second,
//! because a stream takes a constant one for a hot key, and does not split its shard. It cannot change with each line:
//! a node writes a partition key under another hash key only after its earlier records.

use super::pace::cost;
use crate::stream::range;
use anabranch_client::proto::Shard;
use anabranch_client::{Client, Producer, UserRecord};
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::sync::watch;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The least cost that is sent under one hash key: a tenth of a second at a shard's default limits.
const RUN_COST_MIN: usize = 100;
/// The cost that a faster shard has accepted recently, divided by this. A throttled shard's demand includes its retries, so
/// one hash key must have well under a sixth of it.
const RUNS: usize = 16;
/// 2^16 divided by the golden ratio. Any few consecutive multiples are spread evenly.
const STEP: u16 = 40_503;

/// The hash keys that the lines of each open shard may have.
type Windows = Vec<RangeInclusive<u128>>;

/// Sends records to the shards in turn.
pub(super) struct Turns {
    listed: watch::Receiver<Windows>,
    windows: Windows,
    next: usize,
    /// The place of the present hash keys in their windows, out of 2^16.
    place: u16,
    /// The cost of the lines with those keys.
    run: usize,
}

/// Lists the shards for [`Turns`].
pub(super) struct Reshards(watch::Sender<Windows>);

impl Turns {
    pub fn new(shards: &[Shard]) -> anyhow::Result<(Self, Reshards)> {
        let windows = windows_of(shards)?;
        let (sender, listed) = watch::channel(windows.clone());
        Ok((Turns { listed, windows, next: 0, place: 0, run: 0 }, Reshards(sender)))
    }

    /// `written` is the cost that the stream has accepted in the last one or two seconds.
    ///
    /// After a reshard, it first flushes `producer`. Otherwise a shard's new key could overtake its old one.
    pub async fn set_keys(&mut self, records: &mut [UserRecord], written: usize, producer: &Producer) {
        if self.listed.has_changed().unwrap_or(false) {
            // The receipts report the failures.
            drop(producer.try_flush().await);
            self.windows = self.listed.borrow_and_update().clone();
        }
        let keyless = records.iter_mut().filter(|record| record.partition_key.is_empty());
        keyless.for_each(|record| self.take_turn(record, written));
    }

    fn take_turn(&mut self, record: &mut UserRecord, written: usize) {
        if self.run >= (RUN_COST_MIN * self.windows.len()).max(written / RUNS) {
            self.place = self.place.wrapping_add(STEP);
            self.run = 0;
        }
        self.run += cost(&record.data);

        let at = self.next % self.windows.len();
        self.next = at + 1;

        let window = &self.windows[at];
        let hash_key = window.start() + ((window.end() - window.start()) >> 16) * u128::from(self.place);
        record.explicit_hash_key = Some(hash_key);
        record.partition_key = at.to_string();
    }
}

impl Reshards {
    /// Runs while `producer` writes. It never returns.
    pub async fn follow(&self, client: &Client, stream: &str, producer: &Producer) {
        let mut stored = 0;
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            let stored_before = std::mem::replace(&mut stored, producer.metrics().records_stored);
            if stored == stored_before {
                continue;
            }
            // After a failure the old keys still work.
            let Ok(shards) = client.list_shards(stream).await else { continue };
            let Ok(windows) = windows_of(&shards) else { continue };
            if *self.0.borrow() != windows {
                self.0.send_replace(windows);
            }
        }
    }
}

fn windows_of(shards: &[Shard]) -> anyhow::Result<Windows> {
    let mut windows = Vec::new();
    for shard in shards.iter().filter(|shard| shard.ending_sequence_number.is_none()) {
        let (start, end) = range(shard)?;
        windows.push(start..=end);
    }
    anyhow::ensure!(!windows.is_empty(), "the stream has no open shard");
    Ok(windows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_client::proto::HashKeyRange;
    use std::collections::HashMap;

    #[test]
    fn a_shard_has_one_partition_key_and_runs_of_hash_keys_inside_it() {
        let ranges = [(0, 0), (1, 1 << 100), ((1 << 100) + 1, u128::MAX)];
        let shards = ranges.map(|(start, end): (u128, u128)| Shard {
            hash_key_range: Some(HashKeyRange { start: start.to_string(), end: end.to_string() }),
            ..Default::default()
        });
        let (mut turns, _) = Turns::new(&shards).expect("open shards");
        let mut by_key = HashMap::<String, Vec<u128>>::new();
        for _ in 0..15_000 {
            let mut record = UserRecord::new("", "line");
            turns.take_turn(&mut record, 3_000 * RUNS);
            by_key.entry(record.partition_key).or_default().extend(record.explicit_hash_key);
        }

        for (at, (start, end)) in ranges.into_iter().enumerate() {
            let hash_keys = &by_key[&at.to_string()];
            assert!(hash_keys.iter().all(|key| (start..=end).contains(key)));
            let runs = hash_keys.chunk_by(|one, other| one == other).count();
            assert_eq!(runs, if start == end { 1 } else { 5 });
        }
    }
}
