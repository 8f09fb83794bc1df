//! Rejects puts that were routed under an earlier record distribution. A later attempt may have stored their records in
//! other shards (I13).
//!
//! The leader checks its view of the catalog, and trusts it as `plaintext.rs` does: from the stream's latest retention
//! change on. See docs/internals/design/records.md#idempotent-puts.

use crate::hosted_group::HostedGroup;
use crate::set_retention::set_retention;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{ClusterView, NewRetention, NodeError, PutRequest, RoutedBy};
use anabranch_types::{MapVersion, StreamUid};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::RwLock;

/// How long a lookup waits for this node's view to reach the gateway's.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);

/// The version of each stream at which this replica has completed [`fence`].
///
/// An entry of puts holds the read lock from its last [`check`] until it is applied, so no fence overtakes it.
pub(crate) type RoutingFences = RwLock<BTreeMap<StreamUid, MapVersion>>;

fn routing_of(request: &PutRequest) -> Option<(StreamUid, RoutedBy)> {
    Some((request.items.first()?.shard.stream, request.routed_by?))
}

/// The leader must have applied the entries of its predecessors, and must propose in the same term.
///
/// # Errors
/// [`NodeError::stale_routing`] if the distribution has changed since `request` was routed, or if this node's view is
/// too old to rule that out.
pub(super) fn check(host: &HostedGroup, request: &PutRequest) -> Result<(), NodeError> {
    let (Some(view), Some((uid, routed))) = (host.view(), routing_of(request)) else { return Ok(()) };
    let fence = host.shared().state.read().stream(uid).map_or(0, |stream| stream.retention_change);
    let own = view.load().map.stream(uid).map(|map| RoutedBy::of(map));
    let newest = own.filter(|own| own.version > routed.version).unwrap_or(routed);
    let is_current = newest.version.0 >= fence && newest.distribution == routed.distribution;
    if is_current { Ok(()) } else { Err(NodeError::stale_routing()) }
}

/// Returns once every put of an earlier distribution than that of `lookup` is applied here, or never will be. Writes
/// one entry per version of the stream, which binds later leaders.
pub(super) async fn fence(host: &HostedGroup, lookup: &PutRequest) -> Result<(), NodeError> {
    let (Some(view), Some((uid, routed))) = (host.view(), routing_of(lookup)) else { return Ok(()) };
    if host.puts().routing.read().await.get(&uid) >= Some(&routed.version) {
        return Ok(());
    }

    let view = view.wait_within(VIEW_TIMEOUT, |view: &ClusterView| view.map.version() >= routed.version).await;
    let Some(map) = view.and_then(|view| view.map.stream(uid).cloned()) else {
        return Err(NodeError::unavailable("the leader lacks the stream's latest settings"));
    };

    let mut fences = host.puts().routing.write().await;
    if fences.get(&uid) < Some(&routed.version) {
        log_fence(host, &map).await?;
        fences.retain(|uid, _| host.shared().state.read().stream(*uid).is_some());
        fences.insert(uid, map.stream.version);
    }
    Ok(())
}

/// Writes the stream's version to the group's log, so that [`check`] rejects older routing on every later leader.
///
/// The entry is a retention change, whose number is the version that [`check`] reads. It repeats the retention that the
/// stream has at this version, so it can safely supersede an earlier change.
async fn log_fence(host: &HostedGroup, map: &StreamMap) -> Result<(), NodeError> {
    let retention = map.stream.target_retention();
    set_retention(host, NewRetention { stream: map.stream.uid, retention, change: map.stream.version }).await
}
