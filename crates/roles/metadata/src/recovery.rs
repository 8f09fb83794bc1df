//! Finds the groups that cannot continue without some lost nodes, and their survivors.

pub(crate) mod catalog;
mod newer;

use anabranch_catalog::{
    BeginRecovery, Group, NodeRole, NodeState, RecoveryError, Replica, ReplicaCondition, ShardMap,
};
use anabranch_cluster::{GroupReport, confirmed_leader};
use anabranch_types::{GroupId, NodeId, is_majority};
use std::collections::{BTreeMap, BTreeSet};

/// Why no recovery can begin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryRejected {
    #[error("there never was a node {0}: see `anabranch node ls`")]
    NoNode(NodeId),
    #[error("node {0} responds, so it is not lost: see `anabranch health`")]
    Responds(NodeId),
    #[error("node {node} has a replica of group {group} and does not respond: start it, or add it to --lost-nodes")]
    Silent { group: GroupId, node: NodeId },
    #[error(
        "the last replica of group {group}, on node {node}, is corrupt and cannot start. Save its records with \
         `anabranch backup salvage`, and then pass --discard-corrupt to continue without them"
    )]
    Corrupt { group: GroupId, node: NodeId },
    #[error(
        "group {0} stays stopped, because no node is free for its empty replica: add a storage node, and run the \
         command again"
    )]
    NoFreeNode(GroupId),
    #[error(
        "group {0} has no usable replica, and no restored node is free for an empty one: restore other copies, or use \
         `anabranch backup salvage`"
    )]
    NoFreeRestoredNode(GroupId),
    #[error(
        "the catalog does not respond: see `anabranch health`. If most of its voters are gone for ever, add them all \
         to --lost-nodes"
    )]
    CatalogMayReturn,
    #[error("node {0} runs an older build: upgrade it, or use `anabranch backup salvage`")]
    OlderBuild(NodeId),
    #[error("node {0} has a later catalog: run the command there, or add it to --lost-nodes if it is gone")]
    LaterCatalog(NodeId),
    #[error(
        "other nodes were restored, but node {0} is not marked: stop it, and run `anabranch group recover --restored \
         DIR` on its directory"
    )]
    Unmarked(NodeId),
    #[error(
        "the latest surviving catalog lacks {what}, which node {node} has in group {group}. A recovery could delete \
         records, so nothing was changed. Keep every data directory, and use `anabranch backup salvage`"
    )]
    StaleCatalog { node: NodeId, group: GroupId, what: String },
    #[error("{0}: run the command again")]
    Interrupted(String),
    #[error(transparent)]
    Catalog(#[from] RecoveryError),
}

/// An operator's request, with the state of the cluster.
pub struct RecoveryPlanner<'a> {
    pub map: &'a ShardMap,
    /// The reports of the nodes that respond.
    pub reports: &'a BTreeMap<NodeId, Vec<GroupReport>>,
    /// Nodes that the catalog has as lost need not be named.
    pub lost_nodes: &'a BTreeSet<NodeId>,
    /// Whether a group whose survivors are all corrupt continues empty.
    pub discards_corrupt: bool,
}

impl RecoveryPlanner<'_> {
    /// The command has no groups if none needs it.
    ///
    /// # Errors
    /// [`RecoveryRejected`] names the next step.
    pub fn plan(&self) -> Result<BeginRecovery, RecoveryRejected> {
        let (command, unplaced) = self.command(self.map.generation() + 1, false)?;
        if let Some(group) = unplaced.first() {
            return Err(RecoveryRejected::NoFreeNode(*group));
        }
        if !command.groups.is_empty() {
            command.check(self.map)?;
        }
        Ok(command)
    }

    /// Also returns the groups that the command leaves out, because they have neither a survivor nor a free node.
    /// On restored disks, every group may have lost its end, so none may be left out.
    fn command(&self, generation: u8, is_restored: bool) -> Result<(BeginRecovery, Vec<GroupId>), RecoveryRejected> {
        if let Some(node) = self.lost_nodes.iter().find(|node| **node >= self.map.next_node()) {
            return Err(RecoveryRejected::NoNode(*node));
        }
        let lost_nodes: BTreeSet<NodeId> =
            self.map.nodes().map(|node| node.id).filter(|id| self.is_lost(*id)).collect();
        if let Some(node) = lost_nodes.iter().find(|node| self.reports.contains_key(node)) {
            return Err(RecoveryRejected::Responds(*node));
        }

        let dead =
            self.map.groups().filter(|group| group.id != GroupId::METADATA && (is_restored || self.is_dead(group)));
        let mut groups = BTreeMap::new();
        let mut unplaced = Vec::new();
        for group in dead {
            let sources = self.sources(group)?;
            if !sources.is_empty() {
                groups.insert(group.id, sources);
            } else if is_restored {
                return Err(RecoveryRejected::NoFreeRestoredNode(group.id));
            } else {
                unplaced.push(group.id);
            }
        }
        Ok((BeginRecovery { generation, lost_nodes, groups }, unplaced))
    }

    fn is_lost(&self, node: NodeId) -> bool {
        self.lost_nodes.contains(&node) || self.map.node(node).is_none_or(|node| node.state == NodeState::Lost)
    }

    fn condition(&self, replica: &Replica) -> ReplicaCondition {
        let mut reports = self.reports.get(&replica.node).into_iter().flatten();
        reports.find(|report| report.replica == replica.id).map(|report| report.condition).unwrap_or_default()
    }

    fn is_gone(&self, replica: &Replica) -> bool {
        self.is_lost(replica.node) || self.condition(replica) == ReplicaCondition::Stopped
    }

    fn is_dead(&self, group: &Group) -> bool {
        if self.map.is_halted(group.id) {
            return group.members().any(|survivor| self.is_gone(survivor));
        }
        // A corrupt replica cannot be copied, so the group would never accept writes.
        let is_stuck = self.map.is_recovering(group.id) && group.members().all(|own| self.condition(own).is_corrupt());
        let lacks_majority = |voters: Vec<&Replica>| !is_majority(voters, |voter| !self.is_gone(voter));
        // A replica that is joining or leaving may or may not have a vote.
        let may_lack_majority = lacks_majority(group.members().collect()) || lacks_majority(group.voters().collect());
        (is_stuck && self.discards_corrupt) || (may_lack_majority && confirmed_leader(self.reports, group).is_none())
    }

    /// The nodes of the group's survivors, or else a node for an empty replica, if one is free.
    fn sources(&self, group: &Group) -> Result<BTreeSet<NodeId>, RecoveryRejected> {
        let copies = group.voters().chain(self.map.fallback(group.id));
        let left: Vec<&Replica> = copies.filter(|replica| !self.is_lost(replica.node)).collect();
        if let Some(silent) = left.iter().find(|replica| !self.reports.contains_key(&replica.node)) {
            return Err(RecoveryRejected::Silent { group: group.id, node: silent.node });
        }
        // A corrupt replica that runs gets its chance first. It serves reads, and its log may fill the new replicas.
        let is_stuck = self.discards_corrupt && self.map.is_recovering(group.id);
        let is_discarded = |own: &Replica| self.is_gone(own) || (is_stuck && self.condition(own).is_corrupt());
        let (corrupt, survivors): (Vec<&Replica>, Vec<&Replica>) = left.into_iter().partition(|own| is_discarded(own));
        let has_member = group.members().any(|member| survivors.contains(&member));
        if let Some(last) = corrupt.first().filter(|_| !has_member && !self.discards_corrupt) {
            return Err(RecoveryRejected::Corrupt { group: group.id, node: last.node });
        }
        if !survivors.is_empty() {
            return Ok(survivors.iter().map(|survivor| survivor.node).collect());
        }
        let active = self.map.active_nodes(NodeRole::Storage).map(|node| node.id);
        let free = active.filter(|node| group.replicas.iter().all(|replica| replica.node != *node));
        let emptiest = free.filter_map(|node| Some((self.reports.get(&node)?.len(), node))).min();
        Ok(emptiest.into_iter().map(|(_, node)| node).collect())
    }
}
