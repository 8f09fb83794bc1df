//! The duties of a node that has no tier in its configuration, in a cluster that has had one.

use super::release::changed_settings;
use super::{ROUND, TierReplica, live_stream};
use crate::hosting::Hosting;
use crate::storage::Storage;
use anabranch_catalog::{LeaveTier, ShardMap};
use anabranch_cluster::propose;
use anabranch_shard::Shard;
use anabranch_types::{Counter, Timestamp};

pub(super) async fn run(hosting: &Hosting) {
    hosting.view.wait(|view| view.map.tier().is_some()).await;
    loop {
        let view = hosting.view.load();
        if view.map.tier_without(hosting.node).is_some()
            && let Err(error) = propose(&*hosting.metadata, &LeaveTier { node: hosting.node }).await
        {
            tracing::debug!(%error, "failed to record that this node has no tier; will retry");
        }

        // A group that missed the end of a stream's tiering would keep sizing its buckets by the local retention.
        let hosts = Vec::from_iter(view.map.data_groups().filter_map(|group| hosting.storage.hosted(group.id)));
        for host in hosts {
            let replica = host.for_tier();
            if replica.is_leader() {
                let steps = changed_settings(&replica.shared().state.read(), &view.map);
                let _retried = replica.propose(steps).await;
            }
        }
        hosting.env.tick(ROUND).await;
    }
}

impl Storage {
    /// Whether a stream uploads, or a replica here has records that only the tier holds. Objects that only wait for their
    /// deletion count until the tier is turned off.
    pub fn needs_tier(&self, map: &ShardMap) -> bool {
        let mut streams = map.streams().chain(map.hidden_streams());
        let mut replicas = map.data_groups().filter_map(|group| self.hosted(group.id));
        map.is_tier_used()
            && (streams.any(|of| of.stream.tiering.local_retention().is_some())
                || (map.active_tier().is_some() && !map.tier_garbage().is_empty())
                || replicas.any(|replica| has_objects(replica.for_tier(), map)))
    }
}

fn has_objects(replica: TierReplica<'_>, map: &ShardMap) -> bool {
    let shared = replica.shared();
    let state = shared.state.read();
    let counts = |shard: &Shard| match map.active_tier() {
        Some(_) => shard.tier.as_ref().is_some_and(|row| row.deleted < row.next),
        None => state.released_target(shard, Counter::ZERO, Timestamp::EPOCH).is_some(),
    };
    state.shards().any(|shard| counts(shard) && live_stream(map, shard.stream).is_some())
}
