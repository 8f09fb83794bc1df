//! Decides whether a stream descends from the one in an earlier backup
//! (docs/internals/design/backup.md#lost-histories).
//!
//! A recovery or a restored disk can undo a reshard, a trim or an expiry, and still keep each shard's last record.

use anabranch_catalog::{Shard, StreamMap};
use anabranch_types::{Counter, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The facts about a stream that only a loss of data can undo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// Two restores of one disk give the same uid to different streams.
    created: Timestamp,
    shards: BTreeMap<ShardId, ShardHistory>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct ShardHistory {
    created_s: u64,
    /// The records below it are trimmed.
    kept_from: Counter,
    /// The records that arrived earlier have expired. Only the shard's group knows it, so an image has the epoch.
    horizon: Timestamp,
}

impl History {
    pub fn of(map: &StreamMap) -> Self {
        let entry = |&Shard { id, created_s, .. }: &Shard| {
            (id, ShardHistory { created_s, kept_from: map.stream.kept_from(id), horizon: Timestamp::EPOCH })
        };
        History { created: map.stream.created, shards: map.shards().iter().map(entry).collect() }
    }

    /// Whether reshards, trims and the removal of expired shards can lead from `earlier` to this.
    pub fn descends_from(&self, earlier: &History) -> bool {
        // The newest shard is open, so it is never removed. Later shards have higher ids.
        let newest = earlier.shards.keys().next_back();
        let continues = |(id, own): (&ShardId, &ShardHistory)| match earlier.shards.get(id) {
            Some(known) => own.created_s == known.created_s && own.kept_from >= known.kept_from,
            None => Some(id) > newest,
        };
        self.created == earlier.created && self.shards.keys().next_back() >= newest && self.shards.iter().all(continues)
    }

    pub fn keep_horizons_of(&mut self, earlier: &History) {
        for (shard, known) in &earlier.shards {
            self.raise_horizon(*shard, known.horizon);
        }
    }

    pub fn horizon(&self, shard: ShardId) -> Timestamp {
        self.shards.get(&shard).map_or(Timestamp::EPOCH, |known| known.horizon)
    }

    pub fn raise_horizon(&mut self, shard: ShardId, horizon: Timestamp) {
        if let Some(known) = self.shards.get_mut(&shard) {
            known.horizon = known.horizon.max(horizon);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each shard has an id, a creation second, and the log index from which it keeps records.
    fn history(shards: &[(u32, u64, u64)]) -> History {
        let entry = |&(id, created_s, index): &(u32, u64, u64)| {
            (ShardId(id), ShardHistory { created_s, kept_from: Counter::new(0, index, 0), horizon: Timestamp::EPOCH })
        };
        History { created: Timestamp::from_millis(1), shards: shards.iter().map(entry).collect() }
    }

    #[test]
    fn a_stream_descends_from_its_earlier_states_and_from_no_later_one() {
        let states = [
            history(&[(0, 10, 0)]),
            history(&[(0, 10, 5)]),
            history(&[(0, 10, 5), (1, 20, 0), (2, 20, 0)]),
            history(&[(0, 10, 9), (1, 20, 0), (2, 20, 7)]),
            history(&[(1, 20, 0), (2, 20, 7)]),
            // An aborted reshard has used two ids.
            history(&[(1, 20, 0), (2, 20, 7), (5, 30, 0)]),
            history(&[(5, 30, 0)]),
        ];
        for (place, own) in states.iter().enumerate() {
            for (other, earlier) in states.iter().enumerate() {
                assert_eq!(own.descends_from(earlier), other <= place, "state {place} from state {other}");
            }
        }
    }

    #[test]
    fn a_reshard_that_reuses_the_ids_of_a_lost_one_is_another_history() {
        let lost = history(&[(0, 10, 0), (1, 20, 0), (2, 20, 0)]);
        assert!(!history(&[(0, 10, 0), (1, 30, 0), (2, 30, 0)]).descends_from(&lost));
        assert!(!history(&[(0, 10, 0), (1, 30, 0), (2, 30, 0), (3, 40, 0)]).descends_from(&lost));
    }

    #[test]
    fn another_stream_with_the_same_uid_is_another_history() {
        let lost = history(&[(0, 10, 0)]);
        assert!(!History { created: Timestamp::from_millis(2), ..lost.clone() }.descends_from(&lost));
    }

    #[test]
    fn a_horizon_only_rises_and_passes_to_the_next_image() {
        let mut earlier = history(&[(0, 10, 0)]);
        earlier.raise_horizon(ShardId(0), Timestamp::from_millis(7));
        earlier.raise_horizon(ShardId(0), Timestamp::from_millis(3));

        let mut later = history(&[(0, 10, 0), (1, 20, 0)]);
        later.keep_horizons_of(&earlier);
        assert_eq!([0, 1].map(|id| later.horizon(ShardId(id)).as_millis()), [7, 0]);
    }
}
