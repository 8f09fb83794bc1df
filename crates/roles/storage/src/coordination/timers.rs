//! The leader's own writes: it assigns and expires leases, and removes expired items.

use super::renewals::with_coordinator;
use crate::expiry::{WaitTimes, wait_times};
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, ViewWatch, lineage};
use anabranch_consensus::Headway;
use anabranch_coordination::{Command, Request, encode};
use anabranch_lease::{Change, Command as LeaseCommand, Coordinator, GroupKey};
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
    let mut planned_term = None;
    let mut headway = Headway::default();
    loop {
        let shared = host.shared();
        let mut revisions = shared.coordination.lease_revisions();

        // Only this task starts the coordinator again, so it never forgets an expiry that is still being proposed.
        let term = host.is_leader().then(|| host.group().term());
        if std::mem::replace(&mut planned_term, term) != term
            && let Ok(coordination) = host.coordination()
        {
            *coordination.renewals.coordinator.lock() = Coordinator::default();
        }
        if term.is_some()
            && let Err(error) = plan(host, &view, host.group().has_advanced(&mut headway)).await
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
async fn plan(host: &HostedGroup, view: &ViewWatch, is_serving: bool) -> Result<(), NodeError> {
    let map = Arc::clone(&view.load().map);
    if map.is_restoring() {
        // Older commands import a group before its stream, and a plan would delete it.
        return Ok(());
    }

    let find = |stream| map.stream(stream).or_else(|| map.hidden_stream(stream));
    let changed_at = |stream| find(stream).map_or(map.version(), |found| found.stream.version);
    let shards = |stream| find(stream).map(|found| lineage(found));
    let renewals = &host.coordination()?.renewals;
    let _planning = renewals.planning.lock().await;
    let plans = with_coordinator(host, |coordinator, leases| {
        let now = host.monotonic();
        if is_serving {
            coordinator.note_serving(leases, now);
        }
        coordinator.plan(leases, map.version(), changed_at, shards, now)
    });

    let proposals = plans.await?.into_iter().map(|(key, command)| async move {
        submit(host, Command::Lease(key.clone(), command.clone())).await.map(|()| log(&key, &command))
    });
    // An error must not end the wait for the others, which may still be applied.
    let results = futures::future::join_all(proposals).await;
    renewals.coordinator.lock().finish_plan();
    results.into_iter().collect()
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
