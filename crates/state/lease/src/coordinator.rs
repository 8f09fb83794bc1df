//! The leader's volatile state: renewal and handover deadlines, and the plans that follow from them.

use crate::assignment::balance;
use crate::command::{Change, Command};
use crate::group::{Epoch, Group, GroupKey, WorkerId};
use crate::leases::Leases;
use crate::lineage::ShardInfo;
use anabranch_types::{MapVersion, Monotonic, ShardId, StreamUid};
use std::collections::BTreeMap;

/// Valid for one Raft term. A new leader starts empty, which gives every worker and handover a full lease time.
///
/// All times are monotonic. They decide only when a lease moves; epochs alone provide safety.
#[derive(Debug, Default)]
pub struct Coordinator {
    groups: BTreeMap<u64, Deadlines>,
}

#[derive(Debug, Default)]
struct Deadlines {
    workers: BTreeMap<WorkerId, Monotonic>,
    handovers: BTreeMap<(ShardId, Epoch), Monotonic>,
    /// The group revision and stream version that were last found to need no plan.
    settled: Option<(u64, MapVersion)>,
}

impl Coordinator {
    /// Extends all leases of a worker by the group's lease time. Does nothing if it is not a member.
    pub fn renew(&mut self, leases: &Leases, key: &GroupKey, worker: WorkerId, now: Monotonic) {
        if let Ok(group) = leases.group_with(key, worker) {
            self.groups.entry(group.id).or_default().workers.insert(worker, now + group.lease_time);
        }
    }

    /// The commands to propose now. `shards` lists a stream's shards at `map_version`, or `None` if it is deleted.
    /// `changed_at` returns a version that differs after each change of the stream, including its deletion.
    pub fn plan(
        &mut self,
        leases: &Leases,
        map_version: MapVersion,
        changed_at: impl Fn(StreamUid) -> MapVersion,
        shards: impl Fn(StreamUid) -> Option<Vec<ShardInfo>>,
        now: Monotonic,
    ) -> Vec<(GroupKey, Command)> {
        let mut earlier = std::mem::take(&mut self.groups);
        let mut commands = Vec::new();
        for (key, group) in &leases.groups {
            let deadlines = self.groups.entry(group.id).or_insert(earlier.remove(&group.id).unwrap_or_default());
            let inputs = (group.revision, changed_at(key.stream));
            let is_settled = deadlines.settled == Some(inputs);
            if !is_settled {
                deadlines.track(group, now);
            }
            let mut changes = deadlines.overdue(now);
            if changes.is_empty() && !is_settled && map_version >= group.map_version {
                let Some(shards) = shards(key.stream) else {
                    commands.push((key.clone(), Command::Delete));
                    continue;
                };
                changes.extend(group.obsolete(&shards).into_iter().map(Change::Forget));
                changes.extend(balance(group, &group.readable(&shards)));
                deadlines.settled = changes.is_empty().then_some(inputs);
            }
            if !changes.is_empty() {
                commands.push((key.clone(), Command::Adjust { plan: group.plan, map_version, changes }));
            }
        }
        commands
    }
}

impl Deadlines {
    /// Starts deadlines for new workers and handovers, and drops those that are over.
    fn track(&mut self, group: &Group, now: Monotonic) {
        let deadline = |known: Option<&Monotonic>| known.copied().unwrap_or(now + group.lease_time);
        self.workers = group.workers.keys().map(|worker| (*worker, deadline(self.workers.get(worker)))).collect();
        let revoked = group.leases().filter(|(_, lease)| lease.is_revoked).map(|(shard, lease)| (shard, lease.epoch));
        self.handovers = revoked.map(|lease| (lease, deadline(self.handovers.get(&lease)))).collect();
    }

    fn overdue(&self, now: Monotonic) -> Vec<Change> {
        let workers = self.workers.iter().filter(|(_, deadline)| **deadline <= now);
        let handovers = self.handovers.iter().filter(|(_, deadline)| **deadline <= now);
        let seized = handovers.map(|((shard, epoch), _)| Change::Seize(*shard, *epoch));
        workers.map(|(worker, _)| Change::Expire(*worker)).chain(seized).collect()
    }
}
