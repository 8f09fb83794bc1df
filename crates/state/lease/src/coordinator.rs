//! The leader's volatile state: renewal and handover deadlines, and the plans that follow from them.

use crate::assignment::balance;
use crate::command::{Change, Command};
use crate::group::{Epoch, Group, GroupKey, WorkerId};
use crate::leases::Leases;
use crate::limits::HANDOVER_TIME;
use crate::lineage::ShardInfo;
use anabranch_types::{MapVersion, Monotonic, ShardId, StreamUid};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A shorter gap in service is no outage, whatever the lease time.
const OUTAGE_MIN: Duration = Duration::from_millis(500);
/// Nor is one below the lease time divided by this. Workers renew three times in a lease time, so they outlast it.
const OUTAGE_DIVISOR: u32 = 4;
/// How often outages restart one deadline. Without a limit, a flapping cluster would keep a dead worker permanently.
const RESTARTS_MAX: u8 = 3;

/// Valid for one Raft term. A new leader starts empty, which gives every worker and handover a full lease time.
///
/// All times are monotonic. They decide only when a lease moves; epochs alone fence its earlier owners.
#[derive(Debug, Default)]
pub struct Coordinator {
    groups: BTreeMap<u64, Deadlines>,
    /// Deadlines pass by this time, so none passes during an outage.
    served_at: Monotonic,
    /// The workers that the unfinished plan removes.
    expiring: BTreeSet<WorkerId>,
}

#[derive(Debug, Default)]
struct Deadlines {
    workers: BTreeMap<WorkerId, Deadline>,
    handovers: BTreeMap<(ShardId, Epoch), Handover>,
    /// The group revision and stream version that were last found to need no plan.
    settled: Option<(u64, MapVersion)>,
}

#[derive(Debug, Clone, Copy)]
struct Deadline {
    at: Monotonic,
    restarts: u8,
}

/// A revoked lease that its owner has not released yet.
#[derive(Debug, Clone, Copy)]
struct Handover {
    deadline: Deadline,
    began: Monotonic,
    /// The owner cannot extend the deadline beyond this time after `began`.
    limit: Duration,
}

/// The worker's removal may be in the log already, so no renewal can hold. Renew again after
/// [`Coordinator::finish_plan`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiring;

impl Coordinator {
    /// Extends all leases of a worker by the group's lease time. Does nothing if it is not a member.
    ///
    /// # Errors
    /// [`Expiring`] if the unfinished plan removes the worker.
    pub fn renew(&mut self, leases: &Leases, key: &GroupKey, worker: WorkerId, now: Monotonic) -> Result<(), Expiring> {
        if self.expiring.contains(&worker) {
            return Err(Expiring);
        }
        if let Ok(group) = leases.group_with(key, worker) {
            self.groups.entry(group.id).or_default().workers.insert(worker, Deadline::new(group, now));
        }
        Ok(())
    }

    /// Gives the owner of a revoked lease another lease time, within the handover's limit. Only a checkpoint of that
    /// lease may call this. A renewal does not show that the worker still processes the shard.
    pub fn extend_handover(&mut self, leases: &Leases, key: &GroupKey, lease: (ShardId, Epoch), now: Monotonic) {
        let Ok(group) = leases.group(key) else { return };
        if let Some(handover) = self.handover(group, lease) {
            let at = (now + group.lease_time).min(handover.began + handover.limit);
            if at > handover.deadline.at {
                handover.deadline = Deadline { at, restarts: 0 };
            }
        }
    }

    /// Raises the limit of the handovers that wait for `worker`.
    pub fn prolong_handovers(&mut self, leases: &Leases, key: &GroupKey, worker: WorkerId, limit: Duration) {
        let Ok(group) = leases.group(key) else { return };
        for (shard, lease) in group.leases_of(worker) {
            if let Some(handover) = self.handover(group, (shard, lease.epoch)) {
                handover.limit = handover.limit.max(limit);
            }
        }
    }

    fn handover(&mut self, group: &Group, lease: (ShardId, Epoch)) -> Option<&mut Handover> {
        self.groups.get_mut(&group.id)?.handovers.get_mut(&lease)
    }

    /// Records that workers can renew and checkpoint now. A long gap since the last call was an outage, after which
    /// every worker and handover gets a full lease time, as after a failover.
    pub fn note_serving(&mut self, leases: &Leases, now: Monotonic) {
        let gap = now.saturating_sub(self.served_at);
        self.served_at = now;
        if gap < OUTAGE_MIN {
            return;
        }

        for group in leases.groups.values().filter(|group| gap >= group.lease_time / OUTAGE_DIVISOR) {
            if let Some(deadlines) = self.groups.get_mut(&group.id) {
                deadlines.restart(now + group.lease_time);
            }
        }
    }

    /// Records that each command of the last plan is applied, or can no longer be applied in this term.
    pub fn finish_plan(&mut self) {
        self.expiring.clear();
    }

    /// The commands to propose now. `shards` lists a stream's shards at `map_version`, or `None` if it is deleted.
    /// `changed_at` returns a version that differs after each change of the stream, including its deletion.
    ///
    /// Call [`Coordinator::finish_plan`] once their results are known.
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
            let mut changes = deadlines.overdue(self.served_at);
            self.expiring.extend(changes.iter().filter_map(|change| match change {
                Change::Expire(worker) => Some(*worker),
                _ => None,
            }));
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
        let deadline = |known: Option<&Deadline>| known.copied().unwrap_or(Deadline::new(group, now));
        self.workers = group.workers.keys().map(|worker| (*worker, deadline(self.workers.get(worker)))).collect();
        let revoked = group.leases().filter(|(_, lease)| lease.is_revoked).map(|(shard, lease)| (shard, lease.epoch));
        let new = Handover { deadline: Deadline::new(group, now), began: now, limit: HANDOVER_TIME };
        self.handovers = revoked.map(|lease| (lease, self.handovers.get(&lease).copied().unwrap_or(new))).collect();
    }

    fn restart(&mut self, at: Monotonic) {
        let all = self.workers.values_mut().chain(self.handovers.values_mut().map(|handover| &mut handover.deadline));
        for deadline in all.filter(|deadline| deadline.restarts < RESTARTS_MAX) {
            deadline.at = deadline.at.max(at);
            deadline.restarts += 1;
        }
    }

    fn overdue(&self, now: Monotonic) -> Vec<Change> {
        let workers = self.workers.iter().filter(|(_, deadline)| deadline.at <= now);
        let handovers = self.handovers.iter().filter(|(_, handover)| handover.deadline.at <= now);
        let seized = handovers.map(|((shard, epoch), _)| Change::Seize(*shard, *epoch));
        workers.map(|(worker, _)| Change::Expire(*worker)).chain(seized).collect()
    }
}

impl Deadline {
    fn new(group: &Group, now: Monotonic) -> Deadline {
        Deadline { at: now + group.lease_time, restarts: 0 }
    }
}
