//! The split controller. Runs each recorded split in its parent group, and records that group's verdict.
//!
//! It never decides a split itself. The parent stores its verdict, so a new leader of the catalog gets the same one.

use crate::metadata::MetadataService;
use crate::propose::propose;
use anabranch_catalog::{CancelSplit, CommitSplit, GroupSplit};
use anabranch_cluster::{NodeError, SplitCall, SplitVerdict};
use anabranch_types::{GroupId, Monotonic};
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often to check for leadership. A catalog change triggers a check at once.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a call looks for the parent's leader.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The least time between the starts of two calls. Clients may be waiting for the next one.
const CALL_INTERVAL: Duration = Duration::from_millis(100);
/// A split without a verdict is then cancelled, because it keeps its parent from being repaired.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(120);
/// How often the failed calls of one split are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const REASON_CHARS_MAX: usize = 300;

/// Runs splits while this replica leads, until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut changes = metadata.view.changes();
    let mut running = FuturesUnordered::new();
    let mut busy = BTreeSet::new();
    loop {
        if metadata.group.is_leader() {
            let view = metadata.view.load();
            for split in view.map.splits().filter(|split| busy.insert(split.child.id)) {
                let child = split.child.id;
                tracing::info!(group = %split.parent, %child, shards = split.shards.len(), "group split begun");
                running.push(settle(&service, split.parent, child));
            }
        }
        tokio::select! {
            Some(child) = running.next() => drop(busy.remove(&child)),
            () = metadata.env.tick(POLL_INTERVAL) => {}
            Ok(()) = changes.changed() => {}
        }
    }
}

/// Returns `child` once its split has ended, or another replica leads.
async fn settle(service: &MetadataService, parent: GroupId, child: GroupId) -> GroupId {
    let metadata = &service.metadata;
    let clock = &metadata.env.clock;
    let cancel_at = clock.monotonic() + SPLIT_TIMEOUT;
    let mut next_log = Monotonic::ZERO;
    while metadata.group.is_leader() {
        // A verdict from a halted group may not survive its recovery.
        let view = metadata.view.wait(|view| !view.map.is_halted(parent)).await;
        let Some(split) = view.map.split_of(parent).filter(|split| split.child.id == child) else { break };
        let now = clock.monotonic();
        let may_run = now < cancel_at && split.recovered_in == 0;
        let call = if may_run { SplitCall::Run(child) } else { SplitCall::Cancel(child) };
        if let Err(error) = step(service, split, call).await
            && now >= next_log
        {
            tracing::warn!(group = %parent, %child, %error, "a step of a group split failed; will retry");
            next_log = now + LOG_INTERVAL;
        }
        metadata.env.sleep((now + CALL_INTERVAL).saturating_sub(clock.monotonic())).await;
    }
    child
}

/// Calls the parent, and records its verdict if it has one.
async fn step(service: &MetadataService, split: &GroupSplit, call: SplitCall) -> Result<(), NodeError> {
    let metadata = &service.metadata;
    let GroupSplit { parent: group, recovered_in, .. } = *split;
    let child = split.child.id;
    let deadline = metadata.env.clock.monotonic() + CALL_TIMEOUT;
    let verdict = service.router.call(group, deadline, move |node| async move { node.split(group, call).await });
    let recorded = match verdict.await? {
        SplitVerdict::Pending => Ok(()),
        SplitVerdict::Finished => propose(&metadata.group, &CommitSplit { child, recovered_in }).await?.map(|_| {
            tracing::info!(%group, %child, "group split committed");
        }),
        SplitVerdict::Cancelled { reason } => {
            let reason = reason.chars().take(REASON_CHARS_MAX).collect();
            let cancel = CancelSplit { child, recovered_in, reason, now: metadata.env.now() };
            propose(&metadata.group, &cancel).await?.map(|_| {
                tracing::warn!(%group, %child, reason = cancel.reason, "group split cancelled");
            })
        }
    };
    recorded.map_err(|rejection| NodeError::Unknown { reason: rejection.to_string() })
}
