//! Rejects plaintext for an encrypted stream. A gateway sends it if its view of the catalog is stale.
//!
//! The leader's own view can be stale too. The group's replicated state therefore holds the map version of the stream's
//! latest retention change, and the start of encryption is such a change. A leader trusts its view only from that
//! version on. See docs/internals/design/security.md#encryption-at-rest.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, PutItem, PutRequest};
use std::sync::atomic::{AtomicU64, Ordering};

/// A leader's state for [`check`].
#[derive(Default)]
pub(crate) struct PlaintextFence {
    /// The latest term in which this replica has applied the entries of all earlier leaders.
    caught_up_term: AtomicU64,
}

/// Checks that no stream for which `request` has plaintext is encrypted.
///
/// # Errors
/// [`NodeError::plaintext_rejected`] if one is, or if this node's view is too old to show it.
pub(crate) async fn check(host: &HostedGroup, request: &PutRequest) -> Result<(), NodeError> {
    let Some(view) = host.view() else { return Ok(()) };
    catch_up(host).await?;

    let shared = host.shared();
    let state = shared.state.read();
    let view = view.load();
    let is_rejected = |item: &PutItem| {
        let uid = item.shard.stream;
        let is_stale = state.stream(uid).is_some_and(|stream| view.map.version().0 < stream.retention_change);
        let is_encrypted = view.map.stream(uid).is_some_and(|map| map.active_key().is_some());
        (is_stale || is_encrypted) && item.records.has_plaintext()
    };
    if request.items.iter().any(is_rejected) { Err(NodeError::plaintext_rejected()) } else { Ok(()) }
}

/// Waits until this leader has applied the fences that its predecessors wrote. That takes one barrier per term.
pub(super) async fn catch_up(host: &HostedGroup) -> Result<(), NodeError> {
    let term = host.group().term();
    let caught_up_term = &host.puts().plaintext.caught_up_term;
    if caught_up_term.load(Ordering::Acquire) < term {
        host.read_barrier().await?;
        caught_up_term.fetch_max(term, Ordering::Release);
    }
    Ok(())
}
