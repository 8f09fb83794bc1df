//! Permits to scan the store, shared by all groups of a node.
//!
//! A consumer that restarts from the beginning reads all its shards at once and can saturate the disk. Its stream
//! leaves slots to the others. With an unbounded wait, callers would time out and join the same queue again.

use anabranch_memory::{Pool, Share};
use anabranch_runtime::PressureKind;
use anabranch_types::{Holder, StreamUid};
use std::time::Duration;

/// After this long a scan returns what it has, to free its permit, and a read waits for a permit as long. Together they
/// stay below the router's two-second attempt timeout.
pub(crate) const SCAN_MAX: Duration = Duration::from_millis(500);

/// Acquires a permit for `stream`, or returns `None` after [`SCAN_MAX`]. Cancel-safe.
pub(crate) async fn next(permits: &Pool, stream: StreamUid) -> Option<Share> {
    let holder = Holder::Stream(stream);
    let permit = tokio::time::timeout(SCAN_MAX, permits.take(holder.clone(), None, 1)).await.ok();
    if permit.is_none() {
        // A stream whose other scans are running is only slowed.
        permits.note(if permits.held_by(&holder) > 0 { PressureKind::Shortened } else { PressureKind::Rejected });
    }
    permit
}
