//! A survivor's steps in the recovery of its group (docs/internals/design/recovery.md#recovery-in-place). Each can be
//! repeated.

pub(crate) mod facts;
mod resend;

use crate::error::{HostError, OpenError};
use crate::hosted_group::{HostParts, HostedGroup};
use crate::hosting::{Hosting, HostingError};
use crate::machine::applied_in;
use crate::split::is_overruled;
use crate::stopped;
use anabranch_catalog::{
    Command, EXHAUSTED_LOG_INDEX, Group as GroupRow, GroupRecovery, LogEnd, RecoveryError, Replica, ResumeGroup,
    ShardMap, SurvivorStopped,
};
use anabranch_cluster::propose;
use anabranch_consensus::{AppliedState, discard_overruled, first_term_of, force_membership};
use anabranch_store::{Batch, Family, Store};
use anabranch_types::{GroupId, ReplicaId, Timestamp};
use anabranch_walog::LogId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A fallback's term is this far below the best survivor's, so that any complete copy of that survivor is newer.
const FALLBACK_TERMS: u64 = 1_000_000;

/// The fallbacks that this process need not open again, by group and generation.
pub(crate) type FlushedFallbacks = Mutex<BTreeSet<(GroupId, u8)>>;

impl Hosting {
    /// Takes this node's next step for each group that is being recovered.
    pub(crate) async fn recover(&self, map: &ShardMap) {
        for row in map.groups() {
            let Some(recovery) = map.recovery(row.id).filter(|_| !self.storage.seeds.is_running(row.id)) else {
                continue;
            };
            if let Some(running) = self.storage.hosted(row.id).map(|host| host.group().replica_id())
                && running < recovery.replica
            {
                self.replicas.remove(row.id, running);
                self.storage.halt(row.id).await;
            }

            let Some(&own) = row.replica_on(self.node).filter(|_| map.is_halted(row.id)) else { continue };
            if !self.storage.stopped.contains(own.id)
                && let Err(error) = self.take_step(row, own, recovery, map).await
            {
                match error.corruption() {
                    Some(reason) => self.storage.stopped.insert(row.id, own.id, &reason),
                    None => tracing::warn!(group = %row.id, %error, "a step of the recovery failed; will retry"),
                }
            }
        }
    }

    async fn take_step(
        &self,
        row: &GroupRow,
        own: Replica,
        recovery: &GroupRecovery,
        map: &ShardMap,
    ) -> Result<(), HostingError> {
        let group = row.id;
        let generation = recovery.generation;
        let is_best = recovery.best_survivor() == Some(own.id);
        if !is_best && recovery.survivors.get(&own.id) != Some(&None) {
            return Ok(());
        }

        let parts = self.files.open(row, own, map).await.map_err(HostingError::Files)?;
        let log = parts.log.clone();
        let store = Arc::clone(&parts.store);
        let step = async {
            let flushed = check(&parts).await?;
            if is_best {
                let newest_arrival = self.continue_alone(parts, flushed, recovery, map).await?;
                return Ok(Report::Resume(ResumeGroup { group, generation, newest_arrival }));
            }
            let last = log.state().last.or(log.state().purged).max(flushed);
            let end = last.map(|LogId { term, index }| LogEnd { term, index }).unwrap_or_default();
            Ok(Report::Stopped(SurvivorStopped { group, generation, replica: own.id, end }))
        };

        match step.await {
            Ok(Report::Resume(command)) => self.report(group, &command).await,
            Ok(Report::Stopped(command)) => self.report(group, &command).await,
            Err(error) if stopped::is_corrupt(&log, &*store) => Err(HostError::Corrupt(Box::new(error)).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Runs the replica under its new id until it matches the catalog. Returns the arrival of its newest record.
    async fn continue_alone(
        &self,
        parts: HostParts,
        flushed: Option<LogId>,
        recovery: &GroupRecovery,
        map: &ShardMap,
    ) -> Result<Option<Timestamp>, HostError> {
        let group = parts.group;
        let GroupRecovery { generation, replica, .. } = *recovery;
        let term = first_term_of(generation);
        let host = self.start_alone(parts, flushed, term, replica, map).await?;
        let resent = resend::resend(&host, map, generation).await;
        host.stop_and_flush().await;
        resent.map_err(|error| failed(group, error))?;
        if let Some(index) = first_index(map, group, recovery) {
            let store = Arc::clone(&host.shared().store);
            let skipped = anabranch_runtime::blocking(move || skip_to(&*store, index)).await;
            skipped.map_err(|error| failed(group, error))?.map_err(|source| HostError::Open { group, source })?;
        }

        let newest = host.shared().state.read().shards().filter_map(|shard| Some(shard.newest?.arrival)).max();
        let newest_arrival = newest.map(|time| time.to_rfc3339());
        tracing::warn!(%group, generation, newest_arrival, "the group continues from this replica; later records are lost");
        Ok(newest)
    }

    /// Moves the log of each fallback into its store. The entries would otherwise pin the log that all groups share.
    pub(crate) async fn flush_fallbacks(&self, map: &ShardMap) {
        for row in map.groups() {
            let group = row.id;
            let Some((&own, recovery)) = map.fallback(group).zip(map.recovery(group)) else { continue };
            let key = (group, recovery.generation);
            let is_open = self.storage.hosted(group).is_some() || self.storage.seeds.is_running(group);
            let is_flushed = self.storage.flushed_fallbacks.lock().contains(&key);
            // The end of a split decides whether the log's verdict on it is overruled.
            if own.node != self.node || is_open || is_flushed || map.split_of(group).is_some() {
                continue;
            }

            match self.flush_fallback(row, own, recovery, map).await {
                Ok(()) => tracing::info!(%group, "keeping this replica until the recovered group has a second member"),
                Err(error) if error.corruption().is_some() => {
                    tracing::warn!(%group, %error, "a kept replica is corrupt")
                }
                Err(error) => {
                    tracing::warn!(%group, %error, "failed to flush a kept replica; will retry");
                    continue;
                }
            }
            self.storage.flushed_fallbacks.lock().insert(key);
        }
    }

    async fn flush_fallback(
        &self,
        row: &GroupRow,
        own: Replica,
        recovery: &GroupRecovery,
        map: &ShardMap,
    ) -> Result<(), HostingError> {
        let group = row.id;
        let parts = self.files.open(row, own, map).await.map_err(HostingError::Files)?;
        let log = parts.log.clone();
        let flushed = check(&parts).await?;
        if log.state().last <= log.state().purged {
            return Ok(());
        }
        let term = first_term_of(recovery.generation).saturating_sub(FALLBACK_TERMS);
        let host = self.start_alone(parts, flushed, term, recovery.replica, map).await?;
        host.group().shutdown().await;

        let store = Arc::clone(&host.shared().store);
        let end = log.state().last;
        let (done, purged) = oneshot::channel();
        let purge = anabranch_runtime::blocking(move || -> Result<Option<LogId>, OpenError> {
            let applied = applied_in(&*store)?.last;
            store.flush()?;
            if let Some(applied) = applied {
                log.purge(applied, Box::new(move |result| drop(done.send(result))));
            }
            Ok(applied)
        });
        let applied = purge.await.map_err(|error| failed(group, error))?;
        if applied.map_err(|source| HostError::Open { group, source })? < end {
            return Err(failed(group, "it has not applied its whole log").into());
        }
        Ok(purged.await.map_err(|error| failed(group, error))?.map_err(|error| failed(group, error))?)
    }

    /// Starts the replica unserved, as the only member, which applies its whole log. The caller must stop it.
    async fn start_alone(
        &self,
        parts: HostParts,
        flushed: Option<LogId>,
        term: u64,
        replica: ReplicaId,
        map: &ShardMap,
    ) -> Result<HostedGroup, HostError> {
        let group = parts.group;
        discard_overruled(&parts.log, flushed, |command| is_overruled(map, command))
            .await
            .map_err(|error| failed(group, error))?;
        force_membership(&parts.log, flushed, term, (replica, self.node))
            .await
            .map_err(|error| failed(group, error))?;
        self.storage.start_unserved(HostParts { replica, ..parts }).await
    }

    async fn report(&self, group: GroupId, command: &impl Command<Error = RecoveryError>) -> Result<(), HostingError> {
        let outcome = propose(&*self.metadata, command).await.map_err(|error| failed(group, error))?;
        Ok(outcome.map(drop).map_err(|rejection| failed(group, rejection))?)
    }
}

/// The log index after which a data group continues on restored disks. A repeated step gets the same.
fn first_index(map: &ShardMap, group: GroupId, recovery: &GroupRecovery) -> Option<u64> {
    let catalog = map.catalog_recovery().filter(|own| own.generation == recovery.generation)?;
    let end = recovery.survivors.values().flatten().max()?;
    (map.coordination_group() != Some(group))
        .then(|| end.index.saturating_add(catalog.skipped_entries).min(EXHAUSTED_LOG_INDEX))
}

/// Advances a stopped replica like a snapshot of entries without an effect. Its next start purges the log.
fn skip_to(store: &dyn Store, index: u64) -> Result<(), OpenError> {
    let mut applied = applied_in(store)?;
    let Some(last) = applied.last.as_mut().filter(|last| last.index < index) else { return Ok(()) };
    last.index = index;

    let mut batch = Batch::new();
    batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());
    store.write(batch)?;
    Ok(store.flush()?)
}

enum Report {
    Stopped(SurvivorStopped),
    Resume(ResumeGroup),
}

/// Checks that the replica's log is usable, and returns the last entry in its store.
async fn check(parts: &HostParts) -> Result<Option<LogId>, HostError> {
    let group = parts.group;
    let store = Arc::clone(&parts.store);
    let read = anabranch_runtime::blocking(move || applied_in(&*store).map(|applied| applied.last));
    let flushed =
        read.await.map_err(|error| failed(group, error))?.map_err(|source| HostError::Open { group, source })?;
    anabranch_consensus::check_log(&parts.log, flushed).await.map_err(|reason| failed(group, reason))?;
    Ok(flushed)
}

fn failed(group: GroupId, reason: impl ToString) -> HostError {
    HostError::Init { group, reason: reason.to_string() }
}
