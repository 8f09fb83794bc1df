//! Flushes the largest group when memory for unflushed state runs low.
//!
//! All stores of a node share that memory. Flushing only the largest produces a few large files instead of many small
//! ones that need compaction (docs/internals/design/storage.md#the-store).

use crate::config::StorageOptions;
use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use anabranch_runtime::Env;
use anabranch_types::GroupId;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Upper bound of how fast state grows. There is no need to check before the threshold can be reached.
const BYTES_PER_MILLISECOND_MAX: u64 = 256 << 10;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Flushes the largest group whenever all groups together hold `flush_after_bytes`. Runs until the node stops.
pub(crate) async fn run(groups: Arc<RwLock<BTreeMap<GroupId, Arc<HostedGroup>>>>, env: Env, options: StorageOptions) {
    let StorageOptions { flush_after_bytes, flush_check_interval: check_interval, .. } = options;
    let mut left_bytes = flush_after_bytes;
    loop {
        let fills_within = Duration::from_millis(left_bytes / BYTES_PER_MILLISECOND_MAX);
        if !env.after(fills_within.clamp(CHECK_INTERVAL_MIN.min(check_interval), check_interval)).await {
            return;
        }

        let hosts: Vec<_> = groups.read().values().cloned().collect();
        let sizes = hosts.iter().map(|host| (unflushed_bytes(host), host));
        let total_bytes = sizes.clone().map(|(bytes, _)| bytes).sum();
        options.unflushed_bytes.store(total_bytes, Ordering::Relaxed);
        left_bytes = flush_after_bytes.saturating_sub(total_bytes);
        if left_bytes > 0 {
            continue;
        }

        if let Some((_, largest)) = sizes.max_by_key(|(bytes, _)| *bytes).filter(|(_, host)| flush_fits_on_disk(host)) {
            largest.group().request_flush().await;
        }
    }
}

/// The bytes that a flush would write now.
pub(crate) fn unflushed_bytes(replica: &LocalReplica) -> u64 {
    replica.shared().store.unflushed_bytes()
}

pub(crate) fn flush_fits_on_disk(replica: &LocalReplica) -> bool {
    replica.env().disk_space.fits_flush(unflushed_bytes(replica))
}
