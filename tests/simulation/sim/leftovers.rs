//! Checks that splits and retirements leave nothing behind.

use crate::cluster::Cluster;
use crate::plan::Plan;
use crate::run::until;
use anabranch_catalog::ShardMap;
use anabranch_shard::{Parents, Shard, ShardState};
use anabranch_types::GroupId;
use anyhow::Context;

/// Runs until nodes store only the catalog's groups, and those have no shard of another group or of a deleted stream.
///
/// # Errors
/// Names what was left when the time ran out, or [`Cluster::step`] failed.
pub fn check_each_shard_has_one_group(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let mut left = None;
    let cleared = until(cluster, "splits have left nothing behind", plan.liveness, |cluster| {
        left = cluster.newest_map().map(|map| leftovers(cluster, &map));
        left.as_ref().is_some_and(Vec::is_empty)
    });
    cleared.with_context(|| left.unwrap_or_default().join("\n"))
}

fn leftovers(cluster: &Cluster, map: &ShardMap) -> Vec<String> {
    let mut found: Vec<String> = map.retired_groups().map(|group| format!("the catalog keeps {group:?}")).collect();
    for node in cluster.staying() {
        for group in node.directory.groups().into_iter().filter(|group| *group != GroupId::METADATA) {
            let place = format!("group {group} on node {}", node.number);
            if map.group(group).is_none() {
                found.push(format!("{place} is not in the catalog"));
            }
            for stored in node.directory.shards(group) {
                let id = stored.epoch.shard;
                let stream = map.stream(stored.stream);
                let owner = stream.and_then(|stream| stream.shard(id)).map(|shard| shard.group);
                if stream.is_none() || (owner != Some(group) && !is_unused_child(&stored)) {
                    found.push(format!("{place} has {id} of stream {}, which belongs to {owner:?}", stored.stream));
                }
            }
        }
    }
    found
}

/// A reshard that is aborted, or that moves a child to another group, leaves that child unused.
pub fn is_unused_child(stored: &Shard) -> bool {
    stored.parents != Parents::None && stored.state == ShardState::Open && stored.newest.is_none()
}
