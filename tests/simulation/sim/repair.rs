//! The faults that the cluster must repair by itself (docs/internals/design/recovery.md#repair).

use crate::cluster::Cluster;
use crate::operator::member_at;
use crate::plan::Plan;
use crate::run::until;
use crate::store::Corruption;
use anabranch_catalog::ShardMap;
use anabranch_types::GroupId;

/// The members of a fully replicated group.
const MEMBERS: usize = 3;

impl Cluster {
    /// Corrupts the node's first replica whose group is fully replicated, if it has one.
    pub fn corrupt_store(&self, number: usize, corruption: Corruption) {
        let Some(map) = self.newest_map() else { return };
        let is_full = |id: &GroupId| map.group(*id).is_some_and(|group| group.members().count() >= MEMBERS);
        if let Some(group) = groups_on(&map, number).into_iter().find(is_full) {
            tracing::info!(node = number, %group, ?corruption, "a store becomes corrupt");
            self.nodes[number - 1].directory.corrupt(group, corruption);
        }
    }

    /// Whether a node that stays down loses its replicas. Each group needs a free node for that.
    pub fn replaces_dead_node(&self, plan: &Plan) -> bool {
        plan.replace_down_after.is_some() && self.staying().count() > MEMBERS
    }
}

/// Runs until the node, which is down, is a member of no data group.
///
/// # Errors
/// The time ran out, or [`Cluster::step`] failed.
pub fn wait_for_replacement(cluster: &mut Cluster, plan: &Plan, number: usize) -> anyhow::Result<()> {
    until(cluster, "the replicas of the dead node are replaced", plan.liveness, |cluster| {
        cluster.newest_map().is_some_and(|map| groups_on(&map, number).is_empty())
    })
}

/// The data groups that have a member on the node.
fn groups_on(map: &ShardMap, number: usize) -> Vec<GroupId> {
    let Some(node) = member_at(map, number) else { return Vec::new() };
    let groups = map.groups().filter(|group| group.members().any(|member| member.node == node.id));
    groups.map(|group| group.id).filter(|id| *id != GroupId::METADATA).collect()
}
