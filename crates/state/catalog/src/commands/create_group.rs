//! Creates a data group.

use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::commands::checks::{Gated, check_active, find_node};
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use anabranch_types::{GroupId, NodeId};

command! {
    /// Proposed by the placement controller after nodes have joined. The group starts with one member, and gains more
    /// through placement. Streams that are created later get shards in it.
    #[derive(Copy)]
    pub struct CreateGroup -> Result<GroupCreated, CreateGroupError> {
        /// The target node, which must be active.
        pub node: NodeId,
        /// The number of data groups that the proposer saw. This makes a retry fail instead of creating a second group.
        pub known: u32,
    }
}

encoded! {
    #[derive(Copy)]
    pub struct GroupCreated {
        /// Its id, never used before.
        pub group: GroupId,
    }
}

command_errors! {
    CreateGroupError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoNode,
        /// New replicas go to active nodes only.
        4 => NodeState,
        /// The number of groups has changed, perhaps through an earlier attempt.
        #[error("there are {there} data groups, not {known}")]
        5 => Count {
            /// The number that the proposer saw.
            known: u32,
            /// The number of data groups.
            there: u32,
        },
    }
}

impl Gated for CreateGroup {
    fn change(self, edit: &mut Edit<'_>) -> Result<GroupCreated, CreateGroupError> {
        let map = edit.catalog().shard_map();
        check_active(find_node(&map, self.node)?)?;
        let there = map.data_groups().count();
        let there = u32::try_from(there).expect("group ids are 32 bits wide");
        if there != self.known {
            return Err(CreateGroupError::Count { known: self.known, there });
        }
        let replica = Replica { id: edit.take_replica_id(), node: self.node, state: ReplicaState::Member };
        let group = edit.take_group_id();
        edit.put_group(Group { id: group, replicas: vec![replica], replacement: None });
        Ok(GroupCreated { group })
    }
}
