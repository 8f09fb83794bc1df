//! Removes closed shards whose records have all expired.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::feature_level::FORGET_SHARDS_LEVEL;
use crate::recorded::Recorded;
use crate::stream::StreamMap;
use crate::stream::shard::Shard;
use crate::tier::Tiering;
use anabranch_types::{ShardId, StreamUid, Timestamp};
use std::collections::BTreeSet;

command! {
    /// Proposed by the retention controller with [`StreamMap::expired_shards`]. Idempotent: shards that are already
    /// gone are skipped. It drops no records, which groups do themselves (D8).
    pub struct RemoveShards -> Result<Recorded, RemoveShardsError> {
        pub uid: StreamUid,
        pub shards: Vec<ShardId>,
        /// The time according to a majority of the clocks.
        pub now: Timestamp,
    }
}

command_errors! {
    RemoveShardsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The stream never had such a shard.
        #[error("there never was a shard {shard}")]
        4 => NoShard {
            shard: ShardId,
        },
        /// The shard is open or being prepared.
        #[error("shard {shard} is not closed")]
        5 => NotClosed {
            shard: ShardId,
        },
        /// The shard may have a record that has not expired.
        #[error("shard {shard} is kept until after {until}")]
        6 => Kept {
            shard: ShardId,
            /// The end of its retention.
            until: Timestamp,
        },
    }
}

impl StreamMap {
    /// The closed shards whose records have all expired. ListShards no longer returns them.
    pub fn expired_shards(&self, now: Timestamp) -> Vec<ShardId> {
        let expired = self.shards().iter().filter(|shard| self.kept_until(shard).is_some_and(|until| until < now));
        expired.map(|shard| shard.id).collect()
    }

    /// The last time at which a closed shard can have a readable record.
    fn kept_until(&self, shard: &Shard) -> Option<Timestamp> {
        shard.closed.map(|closed| closed.at.plus(self.stream.max_retention()))
    }
}

impl RemoveShards {
    /// Returns the shards that still exist.
    fn validate(&self, stream: &StreamMap) -> Result<BTreeSet<ShardId>, RemoveShardsError> {
        let mut gone = BTreeSet::new();
        for shard in self.shards.iter().copied() {
            match stream.shard(shard) {
                None if shard >= stream.stream.next_shard => return Err(RemoveShardsError::NoShard { shard }),
                None if stream.has_forgotten(shard) => {}
                None => return Err(RemoveShardsError::NotClosed { shard }),
                Some(found) => {
                    let until = stream.kept_until(found).ok_or(RemoveShardsError::NotClosed { shard })?;
                    if self.now <= until {
                        return Err(RemoveShardsError::Kept { shard, until });
                    }
                    gone.insert(shard);
                }
            }
        }
        Ok(gone)
    }
}

impl Gated for RemoveShards {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RemoveShardsError> {
        let uid = self.uid;
        let catalog = edit.catalog();
        let stream = find_stream(catalog, uid)?;
        let gone = self.validate(&stream)?;
        if gone.is_empty() {
            return Ok(edit.recorded());
        }

        let (removed, left): (Vec<&Shard>, Vec<&Shard>) =
            stream.shards().iter().partition(|shard| gone.contains(&shard.id));
        let mut history = stream.history().cloned().unwrap_or_default();
        let ends = removed.into_iter().filter_map(|shard| shard.closed).map(|closed| closed.at);
        history.removed_until = ends.fold(history.removed_until, Timestamp::max);

        let mut after = stream.with_shards(left.into_iter().copied().collect());
        if catalog.feature_level() >= FORGET_SHARDS_LEVEL {
            after.stream.cuts.retain(|shard, _| stream.shard(*shard).is_some() && !gone.contains(shard));
        }
        edit.replace_stream(&stream, after.with_history(Some(history)));

        if stream.stream.tiering != Tiering::Never {
            gone.into_iter().for_each(|shard| edit.abandon_tier_folders(uid, Some(shard)));
        }
        Ok(edit.recorded())
    }
}
