//! Describes the repairs that a survey shows, for `/status` and the log.

use super::survey::{Survey, describe_group};
use anabranch_catalog::{Group, Replica, ReplicaState};

impl Survey {
    /// One sentence for each group that has a corrupt replica, or is replacing a replica that is down or missing.
    pub fn repairs(&self) -> Vec<String> {
        self.map.groups().filter_map(|group| self.repair_of(group)).collect()
    }

    fn repair_of(&self, group: &Group) -> Option<String> {
        let is_corrupt = |replica: &&Replica| {
            self.report(replica.node, group.id)
                .is_some_and(|own| own.replica == replica.id && own.condition.is_corrupt())
        };
        let corrupt = group.voters().find(is_corrupt);
        let down = group.voters().find(|voter| self.down.contains(&voter.node) || self.is_lost(voter.node));
        let action = match group.changing() {
            Some(_) if !self.has_leader(group) => "waiting for the group to have a leader".to_owned(),
            Some(new) if new.state == ReplicaState::Joining && self.down.contains(&new.node) => {
                format!("waiting for node {}, which is down", new.node)
            }
            Some(new) if new.state == ReplicaState::Joining => format!("copying to node {}", new.node),
            Some(old) => format!("removing the replica on node {}", old.node),
            None if corrupt.is_some() => "waiting for a verified copy and a node for its replacement".to_owned(),
            None => return None,
        };
        let holds_shards = || self.map.holds_shards(group.id);
        let fault = match (corrupt, down) {
            (Some(corrupt), _) => format!("a corrupt replica on node {}", corrupt.node),
            (None, Some(down)) => format!("a replica on node {}, which is down", down.node),
            // A group that is still forming has two members too, but no shards.
            (None, None) if group.members().count() == 2 && holds_shards() => "only two replicas".to_owned(),
            (None, None) => return None,
        };
        Some(format!("{} has {fault}: {action}", describe_group(group.id)))
    }
}
