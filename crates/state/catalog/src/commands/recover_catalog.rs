//! Continues the catalog from one survivor, and begins the recovery of the other groups.

use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::commands::checks::{Gated, find_group, find_node};
use crate::commands::declare::command;
use crate::commands::recover::{BeginRecovery, OUTDATED, RecoveryError, require};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::recovery::CatalogRecovery;
use crate::restore::RestoreStage;
use crate::shard_map::ShardMap;
use anabranch_types::{Counter, GroupId, NodeId};

command! {
    /// Appended by the survivor together with its forced membership. The other survivors become observers.
    pub struct RecoverCatalog -> Result<Recorded, RecoveryError> {
        pub survivor: NodeId,
        pub recovery: CatalogRecovery,
        /// In the same generation.
        pub others: BeginRecovery,
    }
}

impl RecoverCatalog {
    /// # Errors
    /// The rejection that a catalog with this `map` would return, except for its feature level.
    pub fn check(&self, map: &ShardMap) -> Result<(), RecoveryError> {
        let generation = self.recovery.generation;
        let first = map.generation() + 1;
        let range = format!(
            "generation {generation} is not between {first} and 126: check the clock, and pass --generation or use \
             `anabranch backup salvage`"
        );
        require((first..Counter::GENERATION_MAX).contains(&generation), &range)?;
        require(
            map.restore().is_none_or(|restore| restore.stage != RestoreStage::Importing),
            "a restore is unfinished: use `anabranch backup salvage`",
        )?;

        for node in &self.others.lost_nodes {
            find_node(map, *node)?;
        }
        require(self.others.generation == generation && !self.others.lost_nodes.contains(&self.survivor), OUTDATED)?;
        require(
            find_group(map, GroupId::METADATA)?.replica_on(self.survivor).is_some(),
            "the node with the latest catalog has left the cluster: use `anabranch backup salvage`",
        )?;
        self.others.check_groups(map)
    }
}

impl Gated for RecoverCatalog {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecoveryError> {
        let map = edit.catalog().shard_map();
        self.check(&map)?;
        let replicas = find_group(&map, GroupId::METADATA)?.replicas.iter();
        let replicas = replicas.filter(|own| !self.others.lost_nodes.contains(&own.node)).map(|&own| match own.state {
            ReplicaState::Retired => own,
            _ if own.node == self.survivor => Replica { state: ReplicaState::Member, ..own },
            _ => Replica { state: ReplicaState::Observer, ..own },
        });

        edit.skip_ids();
        edit.put_group(Group { id: GroupId::METADATA, replicas: replicas.collect(), replacement: None });
        // A lost restore may have taken a folder back, so its grace period starts again.
        for folder in map.tier_garbage().keys() {
            edit.put_tier_garbage(*folder, None);
        }
        self.others.begin(edit, &map);
        edit.change_recovery(|recovery| recovery.catalog = Some(self.recovery));
        Ok(edit.recorded())
    }
}
