//! Creates this node's replica of a split's child.
//!
//! The seed is a fork of the parent's store that follows the parent's log. All slow work thus precedes the freeze, which
//! waits only for the child's log. A seed is attempted once, and only the catalog has its files deleted (D8).

use super::{SeedProgress, is_pending_child};
use crate::hosted_group::{HostParts, HostedGroup};
use crate::hosting::{FilesError, Hosting};
use crate::machine::{ShardMachine, applied_in};
use crate::shared_state::{CurrentState, SharedState};
use anabranch_catalog::{GroupSplit, Replica, ShardMap};
use anabranch_consensus::{Fork, Group, Machine, replay};
use anabranch_runtime::{OnFailure, blocking};
use anabranch_shard::{Split, SplitStage};
use anabranch_store::Store;
use anabranch_types::GroupId;
use anabranch_walog::LogId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A seed writes the parent's records a second time, so it does not wait longer for the freeze.
const FOLLOW_MAX: Duration = Duration::from_secs(120);
/// Bounds the entries that are copied during the freeze.
const FLUSH_BYTES: u64 = 4 << 20;
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long the child's other replicas wait for its first leader.
const FIRST_ELECTION: Duration = Duration::from_secs(1);

/// The children whose seed this process has begun, and whether its task still owns their files.
#[derive(Default)]
pub(crate) struct Seeds(Mutex<BTreeMap<GroupId, bool>>);

impl Seeds {
    pub fn is_running(&self, child: GroupId) -> bool {
        self.0.lock().get(&child) == Some(&true)
    }
}

/// A complete replica of the child that serves no calls yet.
pub(crate) struct Seed {
    pub group: Group,
    pub current: Arc<CurrentState>,
    pub parts: HostParts,
}

impl Hosting {
    /// Starts a task for each new split of a group that runs here.
    pub(crate) fn start_seeds(&self, map: &Arc<ShardMap>) {
        let mut seeds = self.storage.seeds.0.lock();
        seeds.retain(|child, is_running| *is_running || is_pending_child(map, *child));
        for split in map.splits() {
            let child = split.child.id;
            let Some(&own) = split.child.replica_on(self.node).filter(|_| !seeds.contains_key(&child)) else {
                continue;
            };
            let Some(parent) = self.storage.hosted(split.parent) else { continue };
            seeds.insert(child, true);
            parent.splits().report(child, SeedProgress::Forking);

            let hosting = self.clone();
            let split = split.clone();
            let map = Arc::clone(map);
            self.env.tasks.spawn("seed", OnFailure::ShutDown, async move {
                match hosting.seed(&parent, &split, own, &map).await {
                    Ok(seed) => {
                        // A recovery must be able to open the parent's store.
                        drop(parent);
                        hosting.await_catalog(seed).await;
                    }
                    Err(error) => {
                        tracing::debug!(group = %split.parent, %child, %error, "a split gets no seed from this node");
                        parent.splits().report(child, SeedProgress::Failed(error.to_string()));
                    }
                }
                hosting.storage.seeds.0.lock().insert(child, false);
            });
        }
    }

    async fn seed(
        &self,
        parent: &HostedGroup,
        split: &GroupSplit,
        own: Replica,
        map: &ShardMap,
    ) -> Result<Seed, FilesError> {
        let child = split.child.id;
        parent.check_writable()?;
        self.check_space_for_halves(parent, map)?;
        if let Some(failure) = parent.report().failure {
            return Err(failure.into());
        }
        let source = parent.shared();
        self.files.fork(Arc::clone(&source.store), child).await?;
        let parts = self.files.open(&split.child, own, map).await?;
        let store = Arc::clone(&parts.store);
        let home = parts.home.clone();
        let machine = blocking(move || ShardMachine::open(store, home)).await??;

        let mut flushed = machine.applied().last;
        let stopping = parent.env().tasks.stopping();
        let mut machine = tokio::select! {
            biased;
            () = stopping.cancelled() => return Err("the replica has stopped".into()),
            followed = follow(parent, &source, child, machine) => followed?,
            Err(error) = keep_flushed(parent, &parts.store, &mut flushed) => return Err(error),
            _ = self.view.wait_within(FOLLOW_MAX, |view| !is_pending_child(&view.map, child)) => {
                return Err(format!("the group was not frozen within {FOLLOW_MAX:?}").into());
            }
        };
        machine.current().stopwatch.continue_from(parent.stopwatch());
        let (flushed, last) = flushed.zip(machine.applied().last).ok_or("the group has no entries")?;
        let members = split.child.replicas.iter().map(|replica| (replica.id, replica.node)).collect();
        let leader = split.child.replicas[child.0 as usize % split.child.replicas.len()].id;
        let command = Split::Adopt.encode();
        parent.group().fork_log(Fork { log: parts.log.clone(), leader, flushed, last, command, members }).await?;
        let log = parts.log.clone();
        let machine = blocking(move || replay(&log, &mut machine, &mut |_| true).map(|_| machine)).await??;
        parent.splits().report(child, SeedProgress::Complete);
        tracing::debug!(group = %split.parent, %child, index = last.index, "seeded the child of a split");
        if own.id == leader {
            // The other members run by the time of the verdict. A failed attempt to reach them would delay the next.
            tokio::select! {
            biased;
            () = stopping.cancelled() => return Err("the replica has stopped".into()),
            _ = parent.group().wait_status(|_| parent.frozen_for() != Some(child)) => {}
            _ = self.view.wait(|view| !is_pending_child(&view.map, child)) => {}
            }
            if parent.split_stage(child) == Some(SplitStage::Cancelled) {
                return Err("the split has ended".into());
            }
        }
        let current = machine.current();
        let group =
            Group::start_fork(own.id, parts.log.clone(), Box::new(machine), &self.storage.group_options).await?;
        self.replicas.insert(Arc::new(group.clone()));
        Ok(Seed { group, current, parts })
    }

    /// A linked file is freed only when both halves have copied their part of it. Earlier splits may still owe copies.
    fn check_space_for_halves(&self, parent: &HostedGroup, map: &ShardMap) -> Result<(), FilesError> {
        let copied_bytes = |host: Arc<HostedGroup>| {
            if host.id() == parent.id() || host.splits().needs_log() {
                return host.disk_bytes();
            }
            host.shared().garbage_bytes.load(Ordering::Relaxed)
        };
        let needed: u64 = map.data_groups().filter_map(|group| self.storage.hosted(group.id)).map(copied_bytes).sum();
        match self.env.disk_space.free_for_puts() {
            Some(free) if free < needed => {
                let missing = (needed - free).div_ceil(1 << 20);
                Err(format!("the disk lacks {missing} MiB for both halves: enlarge it, or move a replica away").into())
            }
            _ => Ok(()),
        }
    }

    /// Serves the child once the catalog commits the split.
    async fn await_catalog(&self, seed: Seed) {
        let group = seed.group.clone();
        let child = group.id();
        let decided = self.view.wait(|view| !is_pending_child(&view.map, child));
        let view = self.env.tasks.until_stopped(decided).await;
        let is_placed = view.filter(|view| !view.map.is_halted(child)).is_some_and(|view| {
            let own = view.map.group(child).and_then(|row| row.replica_on(self.node));
            own.is_some_and(|own| own.id == group.replica_id())
        });
        if !is_placed {
            self.replicas.remove(child, group.replica_id());
            return group.shutdown().await;
        }

        let host = self.storage.host_seed(seed, self.router.clone());
        self.connect(&host);
        tracing::info!(group = %child, replica = %group.replica_id(), "replica started");
        self.env.after(FIRST_ELECTION).await;
        group.enable_elections();
    }
}

/// Applies the parent's entries to `machine`, a copy of `source`, up to the `Freeze`.
async fn follow(
    parent: &HostedGroup,
    source: &Arc<SharedState>,
    child: GroupId,
    mut machine: ShardMachine,
) -> Result<ShardMachine, FilesError> {
    loop {
        // Read before the state. If that is not frozen, this index is below the `Freeze`.
        let applied = parent.group().status().applied_index.unwrap_or_default();
        if !Arc::ptr_eq(source, &parent.shared()) {
            return Err("the replica fell behind and has received a snapshot".into());
        }

        let frozen_at = {
            let state = source.state.read();
            match state.split_stage(child) {
                None => None,
                Some(SplitStage::Frozen) => Some(state.applied()),
                Some(SplitStage::Finished | SplitStage::Cancelled) => return Err("the split has ended".into()),
            }
        };

        let group = parent.group().clone();
        let index = frozen_at.unwrap_or(applied);
        machine = blocking(move || group.apply_to(&mut machine, index).map(|()| machine)).await??;
        if frozen_at.is_some() {
            // The child's log must continue from the same entry on every node.
            let is_exact = machine.applied().last.map(|last| last.index) == frozen_at;
            return if is_exact { Ok(machine) } else { Err("the copy was taken after the freeze".into()) };
        }

        parent.splits().report(child, SeedProgress::Following(applied));
        let more = parent.group().wait_status(|status| status.applied_index > Some(applied));
        more.await.map_err(|_| "the replica has stopped")?;
    }
}

/// Flushes `store` as it grows. It durably has at least the entries up to `flushed`.
async fn keep_flushed(
    parent: &HostedGroup,
    store: &Arc<dyn Store>,
    flushed: &mut Option<LogId>,
) -> Result<Infallible, FilesError> {
    loop {
        parent.env().sleep(FLUSH_CHECK_INTERVAL).await;
        if store.unflushed_bytes() >= FLUSH_BYTES {
            parent.check_writable()?;
            let store = Arc::clone(store);
            let flush = move || -> Result<_, FilesError> {
                let applied = applied_in(&*store)?;
                store.flush()?;
                Ok(applied.last)
            };
            *flushed = blocking(flush).await??;
        }
    }
}
