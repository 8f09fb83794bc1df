//! The replicated state of all consumer groups, and the rules of each command.

use crate::command::{Change, Command, LeaseError, Release};
use crate::group::{Checkpoint, Epoch, Group, GroupKey, Lease, Position, Start, WorkerId};
use crate::limits::{GROUPS_MAX, GROUPS_PER_STREAM_MAX, LEASE_TIME_DEFAULT, WORKERS_MAX};
use crate::rows::{RowChange, RowKey, encode};
use anabranch_types::{MapVersion, ShardId};
use std::collections::BTreeMap;
use std::time::Duration;

/// All consumer groups.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Leases {
    pub(crate) groups: BTreeMap<GroupKey, Group>,
    /// The source of group ids, worker ids, epochs and revisions. It outlives groups, so a deleted group's epochs stay
    /// fenced when its name is used again.
    pub(crate) last_id: u64,
}

impl Leases {
    /// Applies a command to one group and appends the changed rows. Returns the worker that the command proves alive.
    ///
    /// # Errors
    /// When the command is rejected. Nothing has changed then.
    pub fn apply(
        &mut self,
        key: &GroupKey,
        command: Command,
        rows: &mut Vec<RowChange>,
    ) -> Result<Option<WorkerId>, LeaseError> {
        let id_before = self.last_id;
        let rows_before = rows.len();
        if let Command::Join { create: Some((start, map_version)), .. } = &command
            && !self.groups.contains_key(key)
        {
            self.create(key, start, *map_version, rows)?;
        }

        let is_delete = command == Command::Delete;
        let group = self.groups.get_mut(key).ok_or(LeaseError::GroupNotFound)?;
        let applied = Edit::new(key, group, &mut self.last_id, rows).apply(command);
        debug_assert!(
            applied.is_ok() || (self.last_id == id_before && rows.len() == rows_before),
            "a rejected command changes nothing"
        );
        let worker = applied?;

        if self.last_id != id_before {
            rows.push((encode(&RowKey::LastId), Some(encode(&self.last_id))));
            rows.push((encode(&RowKey::Group(key.clone())), (!is_delete).then(|| encode(&self.groups[key]))));
        }
        if is_delete {
            self.groups.remove(key);
        }
        Ok(worker)
    }

    /// Ends every membership, and continues the ids above `last_id`. Lost entries may have issued lower ones.
    pub fn fence(&mut self, last_id: u64, rows: &mut Vec<RowChange>) {
        self.last_id = self.last_id.max(last_id);
        for (key, group) in &mut self.groups {
            for worker in group.workers.keys().copied().collect::<Vec<_>>() {
                Edit::new(key, group, &mut self.last_id, rows).remove_worker(worker);
            }
            rows.push((encode(&RowKey::Group(key.clone())), Some(encode(&*group))));
        }
        rows.push((encode(&RowKey::LastId), (self.last_id > 0).then(|| encode(&self.last_id))));
    }

    /// Increases whenever a worker's assignment may have changed. A plain checkpoint leaves it as it is.
    pub fn revision(&self) -> u64 {
        self.last_id
    }

    fn create(
        &mut self,
        key: &GroupKey,
        start: &Start,
        map_version: MapVersion,
        rows: &mut Vec<RowChange>,
    ) -> Result<(), LeaseError> {
        if self.groups.len() >= GROUPS_MAX || self.groups_of(key.stream).count() >= GROUPS_PER_STREAM_MAX {
            return Err(LeaseError::TooManyGroups);
        }
        self.last_id += 1;
        let group = self.groups.entry(key.clone()).or_insert(Group {
            id: self.last_id,
            generation: 0,
            start_time: None,
            lease_time: LEASE_TIME_DEFAULT,
            workers: BTreeMap::new(),
            map_version,
            plan: 0,
            revision: 0,
            leases: BTreeMap::new(),
        });
        Edit::new(key, group, &mut self.last_id, rows).reset(start, map_version);
        Ok(())
    }
}

/// Changes one group and records its lease rows. Taking an id marks the group's own row as changed.
struct Edit<'a> {
    key: &'a GroupKey,
    group: &'a mut Group,
    last_id: &'a mut u64,
    /// The value of `last_id` when the edit began.
    id_before: u64,
    rows: &'a mut Vec<RowChange>,
}

impl<'a> Edit<'a> {
    fn new(key: &'a GroupKey, group: &'a mut Group, last_id: &'a mut u64, rows: &'a mut Vec<RowChange>) -> Self {
        Edit { key, group, id_before: *last_id, last_id, rows }
    }

    fn apply(&mut self, command: Command) -> Result<Option<WorkerId>, LeaseError> {
        match command {
            Command::Join { name, lease_time, .. } => return self.join(name, lease_time).map(Some),
            Command::Checkpoint { shard, epoch, checkpoint, release } => {
                return self.checkpoint(shard, epoch, checkpoint, release);
            }
            Command::Leave(worker) => self.remove_worker(worker),
            Command::Adjust { plan, .. } if plan != self.group.plan => return Err(LeaseError::StalePlan),
            Command::Adjust { map_version, changes, .. } => {
                changes.into_iter().for_each(|change| self.change(change));
                self.supersede_plans(map_version);
            }
            Command::Reset(start, map_version) => self.reset(&start, map_version),
            Command::Delete => self.reset(&Start::Oldest, self.group.map_version),
        }
        Ok(None)
    }

    fn next_id(&mut self) -> u64 {
        *self.last_id += 1;
        self.group.revision = *self.last_id;
        *self.last_id
    }

    fn supersede_plans(&mut self, map_version: MapVersion) {
        self.group.plan = self.next_id();
        self.group.map_version = self.group.map_version.max(map_version);
    }

    fn set(&mut self, shard: ShardId, lease: Option<Lease>) {
        self.rows.push((encode(&RowKey::Lease(self.key.clone(), shard)), lease.as_ref().map(encode)));
        match lease {
            Some(lease) => {
                let before = self.group.leases.insert(shard, lease);
                self.assert_change(before, lease);
            }
            None => _ = self.group.leases.remove(&shard),
        }
    }

    /// The invariants of every change of a lease. They assume nothing about the old lease: a restore imports it with
    /// any epoch and position, and a salvage can replay commands on a store that has lost rows.
    fn assert_change(&self, before: Option<Lease>, after: Lease) {
        let is_grant = after.owner.is_some() && after.owner != before.and_then(|before| before.owner);
        if is_grant {
            debug_assert!(
                after.owner.is_some_and(|owner| self.group.workers.contains_key(&owner)),
                "an owner is a member"
            );
            debug_assert!(after.position != Position::End, "a finished shard is never granted");
            debug_assert!(
                after.epoch.0 == *self.last_id && after.epoch.0 > self.id_before,
                "a grant's epoch is above all that the cluster has issued (I7)"
            );
        }
        debug_assert!(after.owner.is_some() || !after.is_revoked, "only an owner is asked to release a lease");

        // A change between two unowned states is part of a reset, which may move a position back.
        let Some(before) = before.filter(|before| before.owner.is_some() || after.owner.is_some()) else { return };
        debug_assert!(is_grant || after.epoch == before.epoch, "only a grant changes the epoch");
        debug_assert!(
            after.position == Position::End || after.position.rank() >= before.position.rank(),
            "a checkpoint never moves back (I7)"
        );
    }

    fn grant(&mut self, shard: ShardId, position: Position, worker: WorkerId) {
        let epoch = Epoch(self.next_id());
        self.set(shard, Some(Lease { owner: Some(worker), epoch, is_revoked: false, position }));
    }

    fn join(&mut self, name: String, lease_time: Option<Duration>) -> Result<WorkerId, LeaseError> {
        let earlier = self.group.workers.iter().find(|(_, other)| **other == name).map(|(id, _)| *id);
        if earlier.is_none() && self.group.workers.len() >= WORKERS_MAX {
            return Err(LeaseError::TooManyWorkers);
        }
        let worker = WorkerId(self.next_id());
        self.group.workers.insert(worker, name);
        self.group.lease_time = lease_time.unwrap_or(self.group.lease_time);
        if let Some(earlier) = earlier {
            for (shard, lease) in self.group.leases_of(earlier).into_iter().filter(|(_, lease)| !lease.is_revoked) {
                self.grant(shard, lease.position, worker);
            }
            self.remove_worker(earlier);
        }
        Ok(worker)
    }

    fn remove_worker(&mut self, worker: WorkerId) {
        if self.group.workers.remove(&worker).is_some() {
            self.next_id();
            for (shard, lease) in self.group.leases_of(worker) {
                self.set(shard, Some(lease.released()));
            }
        }
    }

    fn checkpoint(
        &mut self,
        shard: ShardId,
        epoch: Epoch,
        checkpoint: Option<Checkpoint>,
        release: Release,
    ) -> Result<Option<WorkerId>, LeaseError> {
        #[cfg(feature = "planted-bugs")]
        let epoch = match self.group.leases.get(&shard) {
            Some(lease) if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::NoFencing) => {
                lease.epoch
            }
            _ => epoch,
        };
        let held = self.group.held(shard, epoch).ok_or(LeaseError::Fenced(shard))?;
        let position = checkpoint.map_or(held.position, Position::Checkpoint);
        if position.rank() < held.position.rank() {
            return Err(LeaseError::Backwards(shard));
        }
        let lease = match release {
            Release::Keep => Lease { position, ..held },
            Release::HandOver => Lease { position, ..held.released() },
            Release::Finish => Lease { position: Position::End, ..held.released() },
        };
        if release != Release::Keep {
            self.next_id();
        }
        self.set(shard, Some(lease));
        Ok(held.owner)
    }

    fn change(&mut self, change: Change) {
        match change {
            Change::Grant(shard, worker) => {
                let lease = self.group.lease(shard);
                if lease.owner.is_none() && lease.position != Position::End && self.group.workers.contains_key(&worker)
                {
                    self.grant(shard, lease.position, worker);
                }
            }
            Change::Revoke(shard, epoch) => {
                if let Some(lease) = self.group.held(shard, epoch) {
                    self.set(shard, Some(Lease { is_revoked: true, ..lease }));
                }
            }
            Change::Seize(shard, epoch) => {
                if let Some(lease) = self.group.held(shard, epoch) {
                    self.set(shard, Some(lease.released()));
                }
            }
            Change::Expire(worker) => self.remove_worker(worker),
            Change::Forget(shard) => self.set(shard, None),
        }
    }

    fn reset(&mut self, start: &Start, map_version: MapVersion) {
        for shard in self.group.leases.keys().copied().collect::<Vec<_>>() {
            self.set(shard, None);
        }
        self.group.generation += 1;
        self.group.start_time = None;
        self.supersede_plans(map_version);
        match start {
            Start::Oldest => {}
            Start::Timestamp(time) => self.group.start_time = Some(*time),
            // A lease implies that the shard's ancestors are finished, so the closed shards need none.
            Start::Latest(tips) => {
                for (shard, tip) in tips {
                    self.set(*shard, Some(Lease::unowned(Position::Counter(*tip))));
                }
            }
        }
    }
}
