//! Renews the leases of workers in the leader's memory (I7).
//!
//! A call renews when it arrives, because its commit or barrier can take longer than the lease has left. A call of a
//! worker whose expiry is already proposed waits for the result, so no reply confirms a lease that is about to end.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::NodeError;
use anabranch_coordination::Reply;
use anabranch_lease::{Command, Coordinator, Epoch, GroupKey, Lease, Leases, Release, WorkerId};
use anabranch_types::ShardId;
use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct Renewals {
    pub coordinator: Mutex<Coordinator>,
    /// Held from the start of a plan until its results are known.
    pub planning: tokio::sync::Mutex<()>,
}

/// The parts of a command for a consumer group that decide whose leases it renews.
pub(super) struct LeaseWrite {
    key: GroupKey,
    checkpoint: Option<(ShardId, Epoch, Release)>,
}

impl LeaseWrite {
    pub fn new(key: GroupKey, command: &Command) -> LeaseWrite {
        let checkpoint = match *command {
            Command::Checkpoint { shard, epoch, release, .. } => Some((shard, epoch, release)),
            _ => None,
        };
        LeaseWrite { key, checkpoint }
    }

    /// Renews the owner of a checkpoint's lease, and extends its handover. A checkpoint under an earlier epoch renews no
    /// worker.
    pub async fn arrive(&self, host: &HostedGroup) -> Result<(), NodeError> {
        #[cfg(feature = "planted-bugs")]
        if is_bug_planted() {
            return Ok(());
        }
        let Some(worker) = self.lease(host).await.and_then(|lease| lease.owner) else { return Ok(()) };
        renew(host, &self.key, worker).await?;
        self.extend_handover(host).await
    }

    /// Renews the worker that `reply` proves alive, and reports a checkpoint's lease as revoked if it has ended since.
    /// That happens if the reply is the stored one of an earlier attempt.
    pub async fn complete(&self, host: &HostedGroup, reply: &mut Reply) -> Result<(), NodeError> {
        let (Reply::Done(Some(worker)) | Reply::Revoked(worker)) = *reply else { return Ok(()) };
        #[cfg(feature = "planted-bugs")]
        if is_bug_planted() {
            let renew = |coordinator: &mut Coordinator, leases: &Leases| {
                coordinator.renew(leases, &self.key, worker, host.monotonic())
            };
            return with_coordinator(host, renew).await.map(drop);
        }
        renew(host, &self.key, worker).await?;
        self.extend_handover(host).await?;

        let keeps_lease = matches!(self.checkpoint, Some((_, _, Release::Keep)));
        if keeps_lease && self.lease(host).await.is_none() {
            *reply = Reply::Revoked(worker);
        }
        Ok(())
    }

    async fn extend_handover(&self, host: &HostedGroup) -> Result<(), NodeError> {
        let Some((shard, epoch, _)) = self.checkpoint else { return Ok(()) };
        let extend = |coordinator: &mut Coordinator, leases: &Leases| {
            coordinator.extend_handover(leases, &self.key, (shard, epoch), host.monotonic());
        };
        with_coordinator(host, extend).await
    }

    async fn lease(&self, host: &HostedGroup) -> Option<Lease> {
        let (shard, epoch, _) = self.checkpoint?;
        host.shared().coordination.with(|state| state.leases().group(&self.key).ok()?.held(shard, epoch)).await
    }
}

/// Afterwards the worker is no member, or stays one for a lease time.
pub(super) async fn renew(host: &HostedGroup, key: &GroupKey, worker: WorkerId) -> Result<(), NodeError> {
    let attempt =
        || with_coordinator(host, |coordinator, leases| coordinator.renew(leases, key, worker, host.monotonic()));
    if attempt().await?.is_ok() {
        return Ok(());
    }

    let _between_plans = host.coordination()?.renewals.planning.lock().await;
    // Only a replica that stops leaves a plan unfinished.
    attempt().await?.map_err(|_| NodeError::unavailable("the replica is stopping"))
}

pub(super) async fn with_coordinator<T>(
    host: &HostedGroup,
    work: impl FnOnce(&mut Coordinator, &Leases) -> T,
) -> Result<T, NodeError> {
    let coordinator = &host.coordination()?.renewals.coordinator;
    Ok(host.shared().coordination.with(|state| work(&mut coordinator.lock(), state.leases())).await)
}

#[cfg(feature = "planted-bugs")]
fn is_bug_planted() -> bool {
    anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ExpiresConfirmedLease)
}
