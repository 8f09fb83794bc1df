//! The scrub: slowly reads every block of this node's replicas, to find corruption before a reader needs the data.
//!
//! One pass takes the groups in order. Its position is saved, so a pass continues after a restart.

mod position;
mod reader;
pub(crate) mod verification;

use self::position::{Place, Position};
use crate::metrics;
use crate::storage::Storage;
use anabranch_runtime::{Env, blocking};
use anabranch_types::GroupId;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The scrub stays out of the way of a start for this long.
const START_DELAY: Duration = Duration::from_secs(5);
/// After a pass the scrub rests as long as this many bytes would take, so that a small node is mostly idle.
const REST_BYTES: u64 = 16 << 30;

#[derive(Debug, Clone)]
pub struct ScrubOptions {
    /// The read rate over all replicas, in uncompressed bytes.
    pub bytes_per_second: NonZeroU64,
    /// The file that holds the position. Its directory must exist.
    pub position_file: PathBuf,
}

impl ScrubOptions {
    /// The default rate: a tebibyte in three days.
    pub const BYTES_PER_SECOND: u64 = 4 << 20;

    /// The pause between two passes.
    pub fn rest(&self) -> Duration {
        reader::time_for(REST_BYTES, self.bytes_per_second)
    }
}

/// Scrubs the replicas of `storage` until the future is dropped. They must have started.
pub(crate) async fn run(storage: Arc<Storage>, options: ScrubOptions, env: Env) {
    // Export the count before the first pass ends, which can take days.
    metrics::scrub_passes().increment(0);
    env.sleep(START_DELAY).await;

    let fs = Arc::clone(&env.fs);
    let file = options.position_file.clone();
    let mut position = blocking(move || Position::load(&*fs, &file)).await.ok().flatten().unwrap_or_default();
    loop {
        let next = step(&storage, &options, position).await;
        let has_finished = next.is_none();
        position = next.unwrap_or_default();

        let fs = Arc::clone(&env.fs);
        let file = options.position_file.clone();
        let saved = position.clone();
        if let Ok(Err(error)) = blocking(move || saved.save(&*fs, &file)).await {
            tracing::debug!(%error, "cannot save the position of the scrub");
        }

        if has_finished {
            metrics::scrub_passes().increment(1);
            tracing::debug!("the scrub has read every replica");
            env.sleep(options.rest()).await;
        }
    }
}

/// Reads on from `position`. Returns the next position, or `None` at the end of the pass.
async fn step(storage: &Storage, options: &ScrubOptions, position: Position) -> Option<Position> {
    let host = storage.first_hosted_from(position.group)?;
    let group = host.id();
    let place = if group == position.group { position.place } else { Place::default() };
    if !host.report().condition.is_corrupt() {
        match reader::read_on(&host, place.clone(), Some(options.bytes_per_second)).await {
            Ok(Some(place)) => return Some(Position { group, place }),
            Err(_) if host.env().tasks.is_stopping() => return Some(Position { group, place }),
            // The next pass tries again.
            Ok(None) | Err(_) => {}
        }
    }
    Some(Position { group: GroupId(group.0.checked_add(1)?), place: Place::default() })
}
