//! Reads of the consumer groups.

use crate::command::LeaseError;
use crate::group::{Group, GroupKey, Lease, WorkerId};
use crate::leases::Leases;
use anabranch_types::{ShardId, StreamUid};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The leases of one worker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// [`Group::id`].
    pub group_id: u64,
    /// [`Group::generation`].
    pub generation: u64,
    /// [`Group::lease_time`].
    pub lease_time: Duration,
    /// In shard order.
    pub leases: Vec<(ShardId, Lease)>,
}

impl Assignment {
    /// Differs between two assignments exactly if the worker must be notified. Checkpoints do not count.
    pub fn fingerprint(&self) -> Vec<u64> {
        let leases = self.leases.iter().map(|(_, lease)| lease.epoch.0 << 1 | u64::from(lease.is_revoked));
        [self.generation, self.lease_time.as_millis() as u64].into_iter().chain(leases).collect()
    }
}

/// One line in a list of groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSummary {
    pub key: GroupKey,
    /// [`Group::generation`].
    pub generation: u64,
    pub workers: u32,
}

impl Leases {
    /// Finds a group.
    ///
    /// # Errors
    /// [`LeaseError::GroupNotFound`].
    pub fn group(&self, key: &GroupKey) -> Result<&Group, LeaseError> {
        self.groups.get(key).ok_or(LeaseError::GroupNotFound)
    }

    /// The groups of one stream, or of all streams.
    pub fn list(&self, stream: Option<StreamUid>) -> Vec<GroupSummary> {
        let summary = |(key, group): (&GroupKey, &Group)| GroupSummary {
            key: key.clone(),
            generation: group.generation,
            workers: group.workers.len() as u32,
        };
        match stream {
            Some(stream) => self.groups_of(stream).map(summary).collect(),
            None => self.groups.iter().map(summary).collect(),
        }
    }

    /// The current leases of a worker.
    ///
    /// # Errors
    /// When the group or the worker does not exist.
    pub fn assignment(&self, key: &GroupKey, worker: WorkerId) -> Result<Assignment, LeaseError> {
        let group = self.group_with(key, worker)?;
        let leases = group.leases_of(worker);
        Ok(Assignment { group_id: group.id, generation: group.generation, lease_time: group.lease_time, leases })
    }

    /// Finds the group of a worker.
    ///
    /// # Errors
    /// When the group or the worker does not exist.
    pub fn group_with(&self, key: &GroupKey, worker: WorkerId) -> Result<&Group, LeaseError> {
        let group = self.group(key)?;
        if group.workers.contains_key(&worker) { Ok(group) } else { Err(LeaseError::WorkerNotFound) }
    }

    pub(crate) fn groups_of(&self, stream: StreamUid) -> impl Iterator<Item = (&GroupKey, &Group)> {
        let first = GroupKey { stream, name: String::new() };
        self.groups.range(first..).take_while(move |(key, _)| key.stream == stream)
    }
}
