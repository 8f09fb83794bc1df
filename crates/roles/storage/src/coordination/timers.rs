//! The leader's own writes: it assigns and expires leases, and removes expired items.

use super::with_coordinator;
use crate::expiry::{WaitTimes, wait_times};
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, ViewWatch, lineage};
use anabranch_coordination::{Command, Request, encode};
use anabranch_lease::{Change, Command as LeaseCommand, GroupKey};
use anabranch_runtime::{GAP_TOLERATED, PROVEN_AFTER};
use anabranch_types::Timestamp;
use std::sync::Arc;
use std::time::Duration;

/// How late a lease can expire, or follow a change of its stream.
const LEASE_CHECK_EVERY: Duration = Duration::from_millis(200);
const ITEM_CHECK_EVERY: Duration = Duration::from_secs(2);

/// Plans after every change of a group, and at intervals. A plan visits every group, so a change of the catalog does
/// not start one.
pub(super) async fn assign_leases(host: &HostedGroup, view: ViewWatch) {
    loop {
        let shared = host.shared();
        let mut revisions = shared.coordination.lease_revisions();
        if host.is_leader()
            && let Err(error) = plan(host, &view).await
        {
            tracing::debug!(%error, "lease plan not applied");
        }
        tokio::select! {
            () = host.env().tick(LEASE_CHECK_EVERY) => {}
            Ok(()) = revisions.changed() => {}
        }
    }
}

/// A new leader may plan before it has applied the whole log. The state machine rejects such a plan as stale.
async fn plan(host: &HostedGroup, view: &ViewWatch) -> Result<(), NodeError> {
    let map = Arc::clone(&view.load().map);
    let now = host.monotonic();
    if map.is_restoring() {
        // Older commands import a group before its stream, and a plan would delete it.
        return Ok(());
    }

    let find = |stream| map.stream(stream).or_else(|| map.hidden_stream(stream));
    let changed_at = |stream| find(stream).map_or(map.version(), |found| found.stream.version);
    let shards = |stream| find(stream).map(|found| lineage(found));
    let plans =
        with_coordinator(host, |coordinator, leases| coordinator.plan(leases, map.version(), changed_at, shards, now))
            .await?;

    let proposals = plans.into_iter().map(|(key, command)| async move {
        submit(host, Command::Lease(key.clone(), command.clone())).await.map(|()| log(&key, &command))
    });
    futures::future::try_join_all(proposals).await.map(drop)
}

fn log(key: &GroupKey, command: &LeaseCommand) {
    let LeaseCommand::Adjust { changes, .. } = command else { return };
    let stream_uid = key.stream.0;
    let group = key.name.as_str();
    for change in changes {
        match change {
            Change::Expire(worker) => tracing::info!(stream_uid, group, worker = worker.0, "worker's leases expired"),
            Change::Seize(shard, _) => tracing::info!(stream_uid, group, %shard, "lease handover timed out"),
            _ => {}
        }
    }
}

/// Items expire by the time that a majority of the nodes has reached, never by one clock (I11). They have no retention,
/// so they wait a day for each gap in the running time.
pub(super) async fn expire_items(host: &HostedGroup) {
    loop {
        host.env().sleep(ITEM_CHECK_EVERY).await;
        super::export::drop_abandoned(host);
        if !host.is_leader() || !has_expired(host, host.env().now()).await {
            continue;
        }
        let Some(WaitTimes { passed: now, .. }) = wait_times(host, PROVEN_AFTER, GAP_TOLERATED).await else { continue };
        while has_expired(host, now).await && submit(host, Command::Expire(now)).await.is_ok() {}
    }
}

async fn has_expired(host: &HostedGroup, now: Timestamp) -> bool {
    host.shared().coordination.with(|state| state.tables().has_expired(now)).await
}

async fn submit(host: &HostedGroup, command: Command) -> Result<(), NodeError> {
    let after = host.shared().coordination.with(|state| state.sequence()).await;
    let request = Request { id: host.env().random.u128(), after, command };
    host.coordination()?.batcher.submit(encode(&request), None).await.map(drop)
}
