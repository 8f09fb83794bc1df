//! Prepares the next attempt after a leader has rejected plaintext.
//!
//! Either this node has missed the start of encryption, or the leader's view of the catalog is behind.

use crate::encryption;
use crate::gateway::Gateway;
use anabranch_cluster::{PutRecordIn, PutRequest};
use anabranch_types::Monotonic;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long the leader's view gets to catch up between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// An attempt with less time would probably end with an unknown outcome. The rejection is the better result, because it
/// is certain that nothing was written.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(500);

/// Refreshes the view and returns the request to send instead of `rejected`. Returns `None` if the catalog or the key
/// is unavailable, or if `deadline` is too near.
pub(super) async fn next_attempt(
    gateway: &Gateway,
    rejected: &Arc<PutRequest>,
    deadline: Monotonic,
) -> Option<Arc<PutRequest>> {
    let left = deadline.checked_sub(gateway.env.clock.monotonic() + ATTEMPT_TIME_MIN)?;
    match select(pin!(prepare(gateway, rejected, deadline)), pin!(gateway.env.sleep(left))).await {
        Either::Left((request, _)) => request,
        Either::Right(_) => None,
    }
}

async fn prepare(gateway: &Gateway, rejected: &Arc<PutRequest>, deadline: Monotonic) -> Option<Arc<PutRequest>> {
    gateway.refresh().await.ok()?;
    let map = gateway.view.load().map.stream(rejected.items.first()?.shard.stream).cloned()?;
    if map.active_key().is_none() {
        gateway.env.sleep(RETRY_DELAY).await;
        return Some(Arc::clone(rejected));
    }

    let mut request = PutRequest::clone(rejected);
    for item in request.items.iter_mut().filter(|item| item.records.has_plaintext()) {
        let mut records: Vec<_> = PutRecordIn::unpack(&item.records).collect();
        let plain = records.iter().cloned().enumerate().filter(|(_, record)| record.partition_key.is_some()).collect();
        for (index, encrypted) in encryption::encrypt_records(gateway, &map, plain, deadline).await.ok()? {
            records[index] = encrypted;
        }
        item.records = records.into_iter().collect();
        debug_assert!(!item.records.has_plaintext(), "a put to an encrypted stream is resent without plaintext");
    }
    Some(Arc::new(request))
}
