//! Reads a replica's files for a limited time, at a limited rate.

use super::position::Place;
use crate::error::corrupt;
use crate::hosted_group::HostedGroup;
use crate::metrics;
use anabranch_cluster::NodeError;
use anabranch_store::{Store, StoreError};
use std::num::NonZeroU64;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The bytes that are read between two pauses.
const PIECE_BYTES: u64 = 1 << 20;
/// How long one read keeps a file open. A dropped file keeps its disk space for that long.
const OPEN_MAX: Duration = Duration::from_secs(4);

/// How long `bytes` take at `bytes_per_second`.
pub(super) fn time_for(bytes: u64, bytes_per_second: NonZeroU64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / bytes_per_second.get() as f64)
}

/// Reads from `place` to the end of its column family, or for [`OPEN_MAX`]. Returns where to continue, or `None` at the
/// end of the replica. `None` for `bytes_per_second` means full speed.
///
/// # Errors
/// The replica is stopping, unreadable for now, or corrupt. The last two are logged, and the replica reports corruption
/// from then on.
pub(super) async fn read_on(
    host: &HostedGroup,
    place: Place,
    bytes_per_second: Option<NonZeroU64>,
) -> Result<Option<Place>, NodeError> {
    let _open = host.erasure().open_files.read().await;
    let shared = host.shared();
    let store = Arc::clone(&shared.store);
    let (pieces, mut received) = mpsc::channel(1);
    let read = host.read_store(&shared, move || read_pieces(&*store, place, &pieces));

    let pause = move |bytes: u64| bytes_per_second.map_or(Duration::ZERO, |rate| time_for(bytes, rate));
    let pace = async move {
        let until = host.monotonic() + OPEN_MAX;
        // Opening the files counts as a piece.
        host.env().sleep(pause(PIECE_BYTES)).await;
        while let Some(bytes) = received.recv().await {
            host.env().sleep(pause(bytes)).await;
            if host.monotonic() >= until {
                break;
            }
        }
    };

    match host.env().tasks.until_stopped(futures::future::join(read, pace)).await {
        Some((Err(NodeError::Unavailable(reason)), ())) => {
            tracing::warn!(group = %host.id(), reason = reason.to_string(), "cannot verify the files of a replica; will retry");
            Err(NodeError::Unavailable(reason))
        }
        Some((next, ())) => next,
        None => Err(NodeError::unavailable("the replica is stopping")),
    }
}

/// Reads until the column family ends or `pieces` closes. Waits for `pieces` to accept the size of each piece.
fn read_pieces(store: &dyn Store, place: Place, pieces: &mpsc::Sender<u64>) -> Result<Option<Place>, NodeError> {
    let is_accepted = |bytes: u64| {
        metrics::scrubbed_bytes().increment(bytes);
        pieces.blocking_send(bytes).is_ok()
    };

    let mut bytes = 0;
    let scrubbed = store.scrub(place.family(), &place.key, &mut |key, value| {
        bytes += (key.len() + value.len()) as u64;
        if bytes < PIECE_BYTES || is_accepted(std::mem::take(&mut bytes)) {
            return ControlFlow::Continue(());
        }
        ControlFlow::Break(())
    });
    if bytes > 0 {
        is_accepted(bytes);
    }

    match scrubbed {
        Ok(Some(key)) => Ok(Some(Place { key, ..place })),
        Ok(None) | Err(StoreError::UnknownBucket { .. }) => Ok(place.next_bucket(&store.buckets())),
        Err(error @ StoreError::Corrupt { .. }) => Err(corrupt(error)),
        // Unlike a failed read for a client, this is no reason to transfer leadership.
        Err(error) => Err(NodeError::unavailable(error)),
    }
}
