//! Finds the shards that another gateway fails to deliver, for example because only it cannot reach the store.

use crate::Delivery;
use crate::limits::STANDBY_INTERVAL;
use anabranch_channel::{ChannelKey, Stage};
use anabranch_types::{Monotonic, ShardId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Standby {
    /// The shards that this node delivers in addition to its own, until it has caught up or fails too.
    pub adopted: BTreeSet<ShardId>,
    /// The versions of the cursors at the last check.
    pub versions: BTreeMap<ShardId, u64>,
    next_check: Monotonic,
}

impl Standby {
    /// While the channel has a failure, adopts each shard that is due and whose cursor has not changed.
    pub async fn check(&mut self, Delivery { gateway, env, .. }: &Delivery, key: ChannelKey) {
        if env.clock.monotonic() < self.next_check {
            return;
        }
        let progress = gateway.channel_progress(key).await.unwrap_or_default();
        self.next_check = env.clock.monotonic() + STANDBY_INTERVAL;
        let earlier = std::mem::take(&mut self.versions);
        let channel = gateway.channel(&gateway.view().load().map, key);
        let Some(channel) = channel.filter(|_| progress.failure.is_some()) else {
            self.adopted.clear();
            return;
        };
        for shard in channel.map.shards() {
            let cursor = progress.cursors.get(&shard.epoch()).copied().unwrap_or_else(|| channel.first_cursor(shard));
            let is_due = match cursor.stage {
                Stage::Reading => cursor.since.plus(channel.settings().freshness) < env.now(),
                Stage::Uploading(_) => true,
                Stage::Finished => false,
            };
            if is_due && earlier.get(&shard.id) == Some(&cursor.version) {
                self.adopted.insert(shard.id);
            }
            self.versions.insert(shard.id, cursor.version);
        }
    }
}
