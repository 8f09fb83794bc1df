//! Rotates old data keys.
//!
//! A data key has no usage limit (`record_format.rs`). Rotation bounds the data that a leaked key exposes.

use super::data_keys::PlaintextKey;
use crate::gateway::Gateway;
use anabranch_catalog::{RotateDataKey, RotateDataKeyError, StreamKey};
use anabranch_cluster::propose;
use anabranch_runtime::OnFailure;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a data key encrypts new records.
pub(super) const ROTATION_PERIOD: Duration = Duration::from_secs(30 * 24 * 3600);

/// Starts a background rotation if `stored` is old. Puts keep using the key meanwhile. A failed rotation is retried
/// when the key is next unwrapped.
pub(super) fn replace_when_old(gateway: &Gateway, key: &Arc<PlaintextKey>, stored: &StreamKey) {
    let now = gateway.now();
    let is_due = now >= stored.created.plus(ROTATION_PERIOD);
    if !is_due || key.is_being_replaced.swap(true, Ordering::Relaxed) {
        return;
    }
    let metadata = Arc::clone(&gateway.metadata);
    let kms = Arc::clone(&gateway.options.kms);
    let uid = key.stream;
    let replaced = key.id;
    let master = stored.wrapped.master.clone();
    gateway.env.tasks.spawn("rotate-data-key", OnFailure::Log, async move {
        let wrapped = match kms.generate_data_key(&master, uid).await {
            Ok(wrapped) => wrapped,
            Err(error) => {
                tracing::warn!(stream = %uid, %error, "failed to rotate a data key");
                return;
            }
        };
        match propose(&*metadata, &RotateDataKey { uid, replaced, wrapped, now }).await {
            Ok(Ok(_)) => tracing::info!(stream = %uid, %replaced, "rotated a data key"),
            Ok(Err(error @ RotateDataKeyError::KeyLimit { .. })) => {
                tracing::warn!(stream = %uid, %error, "cannot rotate a data key: move the producers to a new stream");
            }
            // Usually another gateway rotated it first.
            Ok(Err(rejection)) => {
                tracing::debug!(stream = %uid, %rejection, "the catalog rejected a data key rotation")
            }
            Err(error) => tracing::warn!(stream = %uid, %error, "failed to rotate a data key"),
        }
    });
}
