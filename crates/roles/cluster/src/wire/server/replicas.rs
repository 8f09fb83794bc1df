//! The replicas of this node, by group and replica id.

use anabranch_consensus::Replica;
use anabranch_types::{GroupId, ReplicaId};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;

/// A table that the storage and metadata roles fill. Clones share it.
#[derive(Clone, Default)]
pub struct Replicas(Arc<RwLock<Table>>);

#[derive(Default)]
struct Table {
    replicas: HashMap<(GroupId, ReplicaId), Arc<dyn Replica>>,
    is_closed: bool,
}

impl Replicas {
    /// Makes `replica` reachable for other nodes.
    pub fn insert(&self, replica: Arc<dyn Replica>) {
        self.0.write().replicas.insert((replica.group(), replica.replica()), replica);
    }

    /// Makes the replica unreachable. Its open append streams end when it stops.
    pub fn remove(&self, group: GroupId, replica: ReplicaId) {
        self.0.write().replicas.remove(&(group, replica));
    }

    /// Makes all current and future replicas unreachable. A removed node must not vote for another node that has yet to
    /// learn of its own removal.
    pub fn close(&self) {
        self.0.write().is_closed = true;
    }

    /// # Errors
    /// If this node has no such replica. Another replica of the same group is no substitute (D14).
    pub(super) fn get(&self, group: u32, replica: u64) -> Result<Arc<dyn Replica>, String> {
        let table = self.0.read();
        if table.is_closed {
            return Err("the receiver has left the cluster".to_owned());
        }
        let found = table.replicas.get(&(GroupId(group), ReplicaId(replica))).cloned();
        found.ok_or_else(|| format!("this node has no replica {replica} of group {group}"))
    }
}
