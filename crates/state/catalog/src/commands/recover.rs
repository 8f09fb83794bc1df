//! Continues groups that have lost their majority from their best survivors. All commands are safe to repeat.

use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::node::{Node, NodeState};
use crate::commands::checks::{Gated, NoGroup, find_group, find_node};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::recovery::{GroupRecovery, LogEnd, RecoveryStage};
use crate::restore::RestoreStage;
use crate::shard_map::ShardMap;
use anabranch_types::{Counter, GroupId, NodeId, ReplicaId, Timestamp, is_majority};
use std::collections::{BTreeMap, BTreeSet};

command! {
    /// Proposed for an operator. Fences the lost nodes and halts the groups. A group's earlier recovery starts over.
    pub struct BeginRecovery -> Result<Recorded, RecoveryError> {
        /// One above [`ShardMap::generation`].
        pub generation: u8,
        pub lost_nodes: BTreeSet<NodeId>,
        /// The nodes from which each group may continue. One without a replica gets an empty one. The group's
        /// replicas on the remaining nodes are retired.
        pub groups: BTreeMap<GroupId, BTreeSet<NodeId>>,
    }
}

command! {
    /// Reported by a survivor's node once the replica has stopped. Only the first report counts.
    #[derive(Copy)]
    pub struct SurvivorStopped -> Result<Recorded, RecoveryError> {
        pub group: GroupId,
        pub generation: u8,
        pub replica: ReplicaId,
        pub end: LogEnd,
    }
}

command! {
    /// Reported by the best survivor's node once its log has the new membership and generation. The other survivors are
    /// retired only now, so that they remain if that node fails. One stays as the [`ShardMap::fallback`].
    #[derive(Copy)]
    pub struct ResumeGroup -> Result<Recorded, RecoveryError> {
        pub group: GroupId,
        pub generation: u8,
        pub newest_arrival: Option<Timestamp>,
    }
}

command! {
    /// Proposed before a group raises its generation above that of objects in the tier. Later recoveries and restores
    /// then take a higher one.
    #[derive(Copy)]
    pub struct TakeGeneration -> Result<Recorded, RecoveryError> {
        pub generation: u8,
    }
}

command_errors! {
    RecoveryError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// Only [`RecoverCatalog`](crate::RecoverCatalog) recovers the metadata group.
        3 => NoGroup,
        4 => NoNode,
        /// The catalog's state forbids the step.
        #[error("cannot recover: {reason}")]
        5 => Invalid {
            reason: String,
        },
    }
}

pub(super) const OUTDATED: &str = "the cluster has changed meanwhile: run the command again";

pub(super) fn require(holds: bool, reason: &str) -> Result<(), RecoveryError> {
    if holds { Ok(()) } else { Err(RecoveryError::Invalid { reason: reason.to_owned() }) }
}

impl Gated for TakeGeneration {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecoveryError> {
        require(self.generation < Counter::GENERATION_MAX, "no recovery generation is left")?;
        if self.generation > edit.catalog().map.generation() {
            edit.change_recovery(|recovery| recovery.generation = self.generation);
        }
        Ok(edit.recorded())
    }
}

impl BeginRecovery {
    /// # Errors
    /// The rejection that a catalog with this `map` would return, except for its feature level.
    pub fn check(&self, map: &ShardMap) -> Result<(), RecoveryError> {
        require(
            self.generation < Counter::GENERATION_MAX,
            "only the last recovery generation is left, which a restore needs: use `anabranch backup salvage`",
        )?;
        require(self.generation.checked_sub(1) == Some(map.generation()), OUTDATED)?;
        // A continued import would leave a gap where the group has lost chunks.
        require(
            map.restore().is_none_or(|restore| restore.stage != RestoreStage::Importing),
            "a restore is unfinished: run `anabranch backup cancel-restore` first",
        )?;
        for node in &self.lost_nodes {
            find_node(map, *node)?;
        }
        let catalog = find_group(map, GroupId::METADATA)?;
        require(
            is_majority(catalog.members(), |member| !self.lost_nodes.contains(&member.node)),
            "the catalog has no majority without these nodes: stop them, and run the command again",
        )?;
        self.check_groups(map)
    }

    pub(super) fn check_groups(&self, map: &ShardMap) -> Result<(), RecoveryError> {
        for (&group, nodes) in &self.groups {
            let row = map.group(group).filter(|_| group != GroupId::METADATA).ok_or(NoGroup { group })?;
            require(!nodes.is_empty() && nodes.is_disjoint(&self.lost_nodes), OUTDATED)?;
            for &node in nodes {
                let own = row.replicas.iter().find(|own| own.node == node);
                let is_deleting = own.is_some_and(|own| !own.state.is_running()) && own != map.fallback(group);
                require(find_node(map, node)?.state != NodeState::Lost && !is_deleting, OUTDATED)?;
            }
        }
        Ok(())
    }

    pub(super) fn begin(self, edit: &mut Edit<'_>, map: &ShardMap) {
        for node in map.nodes().filter(|node| self.lost_nodes.contains(&node.id)) {
            edit.put_node(Node { state: NodeState::Lost, ..node.clone() });
        }

        let rows = map.groups().filter_map(|group| Some((group, self.groups.get(&group.id)?)));
        let halted: Vec<_> = rows.map(|(group, nodes)| (group.id, self.halt(edit, group, nodes))).collect();
        edit.change_recovery(|recovery| {
            recovery.generation = self.generation;
            recovery.fenced_nodes.retain(|node| map.node(*node).is_some());
            recovery.fenced_nodes.extend(self.lost_nodes);
            recovery.groups.retain(|group, own| own.stage != RecoveryStage::Finished || map.fallback(*group).is_some());
            recovery.groups.extend(halted);
        });
    }

    /// The replicas of lost nodes are forgotten instead of retired. A node that returns would delete a retired
    /// replica's records.
    fn halt(&self, edit: &mut Edit<'_>, group: &Group, nodes: &BTreeSet<NodeId>) -> GroupRecovery {
        let mut replicas = group.replicas.clone();
        replicas.retain(|replica| !self.lost_nodes.contains(&replica.node));
        for replica in &mut replicas {
            replica.state = if nodes.contains(&replica.node) { ReplicaState::Member } else { ReplicaState::Retired };
        }
        for &node in nodes.iter().filter(|node| group.replicas.iter().all(|own| own.node != **node)) {
            replicas.push(Replica { id: edit.take_replica_id(), node, state: ReplicaState::Member });
        }

        let halted = Group { id: group.id, replicas, replacement: None };
        let recovery = halted_recovery(edit, &halted, self.generation);
        edit.put_group(halted);

        // A split stays pending, because only the best survivor knows whether it still has the shards.
        edit.change_groups(|changes| {
            if let Some(split) = changes.splits.get_mut(&group.id) {
                split.recovered_in = self.generation;
                split.child.replicas.retain(|replica| !self.lost_nodes.contains(&replica.node));
            }
        });
        recovery
    }
}

/// The first stage of a recovery from the members of `group`.
pub(super) fn halted_recovery(edit: &mut Edit<'_>, group: &Group, generation: u8) -> GroupRecovery {
    GroupRecovery {
        generation,
        replica: edit.take_replica_id(),
        stage: RecoveryStage::Halted,
        survivors: group.members().map(|member| (member.id, None)).collect(),
        newest_arrival: None,
    }
}

impl Gated for BeginRecovery {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecoveryError> {
        let map = edit.catalog().shard_map();
        let has_begun = |group: &GroupId| map.recovery(*group).is_some_and(|own| own.generation == self.generation);
        if self.groups.keys().all(has_begun) {
            return Ok(edit.recorded());
        }
        self.check(&map)?;
        self.begin(edit, &map);
        Ok(edit.recorded())
    }
}

/// `None` if that attempt has resumed the group, or another has replaced it.
fn halted(map: &ShardMap, group: GroupId, generation: u8) -> Option<GroupRecovery> {
    map.recovery(group).filter(|own| own.generation == generation && own.stage == RecoveryStage::Halted).cloned()
}

impl Gated for SurvivorStopped {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecoveryError> {
        if let Some(mut recovery) = halted(&edit.catalog().map, self.group, self.generation)
            && let Some(end @ None) = recovery.survivors.get_mut(&self.replica)
        {
            *end = Some(self.end);
            edit.put_group_recovery(self.group, recovery);
        }
        Ok(edit.recorded())
    }
}

impl Gated for ResumeGroup {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecoveryError> {
        let map = edit.catalog().shard_map();
        let Some(recovery) = halted(&map, self.group, self.generation) else { return Ok(edit.recorded()) };
        let group = find_group(&map, self.group)?;
        let best = recovery.best_survivor().filter(|best| group.replica(*best).is_some());
        require(best.is_some(), "a survivor has not reported its log")?;

        let replicas = group.replicas.iter().map(|&replica| {
            if Some(replica.id) == best {
                Replica { id: recovery.replica, state: ReplicaState::Member, ..replica }
            } else {
                Replica { state: ReplicaState::Retired, ..replica }
            }
        });
        edit.put_group(Group { id: group.id, replicas: replicas.collect(), replacement: None });

        let copying = GroupRecovery { stage: RecoveryStage::Copying, newest_arrival: self.newest_arrival, ..recovery };
        edit.put_group_recovery(group.id, copying);
        finish_if_copied(edit, group.id);
        Ok(edit.recorded())
    }
}

/// Ends the recovery of a resumed group once it has a second member, or if the cluster is too small for one.
pub(super) fn finish_if_copied(edit: &mut Edit<'_>, group: GroupId) {
    let map = &edit.catalog().map;
    let Some(recovery) = map.recovery(group).filter(|own| own.stage == RecoveryStage::Copying) else { return };
    if !map.is_recovering(group) || map.group(group).is_some_and(|row| row.members().count() > 1) {
        let finished = GroupRecovery { stage: RecoveryStage::Finished, ..recovery.clone() };
        edit.put_group_recovery(group, finished);
    }
}
