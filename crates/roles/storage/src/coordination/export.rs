//! Serves a snapshot of all tables and consumer groups in pages, for a backup.
//!
//! The pages come from one snapshot. A scan of the live state could miss both the lease of a finished shard and those of
//! its children.

use crate::backup::PAGE_BYTES;
use crate::error::unknown;
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, pack};
use anabranch_types::Monotonic;
use bytes::Bytes;
use parking_lot::Mutex;
use std::time::Duration;

/// How long a snapshot is kept for its next page.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// The newest snapshot that has pages left: its id, its bytes, and the time until which it is kept.
pub(super) type HeldSnapshot = Mutex<Option<(u128, Bytes, Monotonic)>>;

/// Serves [`anabranch_cluster::BackupCall::ExportCoordination`].
pub(crate) async fn export(host: &HostedGroup, id: u128, offset: u64) -> Result<Bytes, NodeError> {
    let held = &host.coordination()?.snapshot;
    let snapshot = if offset == 0 {
        host.read_barrier().await?;
        let shared = host.shared();
        let memory = host.options().memory.clone();
        let no_memory = |bytes: usize| {
            NodeError::unavailable(format!(
                "the tables' leader has no {} MiB of memory free to export them. Retry, or raise memory.budget_bytes",
                bytes.div_ceil(1 << 20)
            ))
        };
        let encoded = anabranch_runtime::blocking(move || {
            shared.coordination.read().encode_snapshot(|bytes| memory.charge(bytes).map_err(|_| no_memory(bytes)))
        });
        let (bytes, charge) = encoded.await.map_err(unknown)??;
        Some(charge.hold(bytes))
    } else {
        held.lock().take_if(|(held, ..)| *held == id).map(|(_, snapshot, _)| snapshot)
    };
    let Some(snapshot) = snapshot else { return Ok(pack(&None::<u64>, &[])) };

    let start = usize::try_from(offset).unwrap_or(usize::MAX).min(snapshot.len());
    let end = snapshot.len().min(start + PAGE_BYTES);
    if end < snapshot.len() {
        *held.lock() = Some((id, snapshot.clone(), host.monotonic() + KEPT_FOR));
    }
    Ok(pack(&Some(snapshot.len() as u64), &snapshot[start..end]))
}

/// Frees the snapshot of a backup that has stopped.
pub(super) fn drop_abandoned(host: &HostedGroup) {
    if let Ok(coordination) = host.coordination() {
        coordination.snapshot.lock().take_if(|(.., until)| *until <= host.monotonic());
    }
}
