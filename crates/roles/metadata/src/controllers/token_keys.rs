//! Rotates the keys that encrypt tokens.

use crate::metadata::Metadata;
use crate::propose::propose;
use anabranch_catalog::{RotateTokenKey, TokenSecret};
use std::time::Duration;

/// The age at which a key is replaced. Tokens live for minutes, so any longer period works. A day limits the number of
/// tokens per key.
const ROTATE_AFTER: Duration = Duration::from_secs(24 * 3600);
/// How often the key's age is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(600);

/// A secret from the node's random source.
pub(crate) fn new_secret(metadata: &Metadata) -> TokenSecret {
    let mut bytes = [0; 32];
    metadata.env.random.fill(&mut bytes);
    TokenSecret::new(bytes)
}

/// Rotates once a day, until the node stops.
pub(crate) async fn rotate_daily(metadata: Metadata) {
    loop {
        metadata.env.sleep(POLL_INTERVAL).await;
        rotate_aged(&metadata).await;
    }
}

async fn rotate_aged(metadata: &Metadata) {
    let now = metadata.env.clock.wall();
    // A key with a future date would not be replaced until then.
    let proven = metadata.env.wall.timeline(&*metadata.env.clock).proven().min(now);
    let aged = metadata.view.load().keys.as_ref().is_some_and(|keys| proven > keys.current.created.plus(ROTATE_AFTER));
    if aged && metadata.group.is_leader() {
        let command = RotateTokenKey { secret: new_secret(metadata), now };
        match propose(&metadata.group, &command).await {
            Ok(Ok(rotated)) => tracing::info!(key = rotated.id, "token key rotated"),
            Ok(Err(rejection)) => tracing::warn!(%rejection, "failed to rotate the token key"),
            Err(error) => tracing::warn!(%error, "failed to rotate the token key"),
        }
    }
}
