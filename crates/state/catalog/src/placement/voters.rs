//! Chooses the number of the catalog's voters.

use super::{PlacementOptions, group_size};
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::majority;
use std::collections::BTreeMap;

const LARGE_VOTERS: usize = 5;

/// The number of the catalog's voters. A cluster with five metadata nodes gets at least five, unless one zone would
/// then have a majority that it lacks with the configured number.
pub(super) fn voters_wanted(map: &ShardMap, options: &PlacementOptions) -> usize {
    let least = group_size(options.metadata_voters);
    let staying = || map.nodes().filter(|node| node.state.keeps_replicas() && !node.roles.is_gateway_only());

    let mut domains: BTreeMap<_, usize> = BTreeMap::new();
    for node in staying().filter(|node| node.roles.has(NodeRole::Metadata)) {
        *domains.entry((&node.zone, node.zone.is_empty().then_some(node.id))).or_default() += 1;
    }

    let survives_zone =
        |voters: usize| domains.values().map(|nodes| (majority(voters) - 1).min(*nodes)).sum::<usize>() >= voters;
    let has_nodes = domains.values().sum::<usize>() >= LARGE_VOTERS;
    if has_nodes && (survives_zone(LARGE_VOTERS) || !survives_zone(least)) { least.max(LARGE_VOTERS) } else { least }
}
