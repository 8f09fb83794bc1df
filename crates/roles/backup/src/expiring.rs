//! Names the records that a restore lets expire, although the source still served them.
//!
//! A backup holds no running time, so restored records expire by their timestamps alone.

use crate::error::BackupError;
use crate::job::Job;
use crate::manifest::{Manifest, State, stream_of};
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MAX};
use std::time::Duration;

const HOUR_SECONDS: u64 = 3_600;

impl Job<'_> {
    pub(crate) fn announce_expiry(
        &self,
        manifest: &Manifest,
        state: &State,
        retention_min: Duration,
    ) -> Result<(), BackupError> {
        let now = self.env.clock.wall();
        for (uid, image) in &state.streams {
            let map = stream_of(*uid, image)?;
            let horizon = now.minus(map.stream.retention.max(retention_min));
            // The manifest has no shard's first arrival, so this is a lower bound.
            let positions = manifest.streams.get(uid).into_iter().flat_map(|records| records.shards.values());
            let starts = positions.map(|position| position.visible_from.max(map.stream.created).min(position.arrival));
            let Some(oldest) = starts.min().filter(|oldest| *oldest < horizon) else { continue };

            let needed = Duration::from_millis(now.millis_since(oldest)) + RETENTION_DEFAULT;
            let effect = if needed > RETENTION_MAX { "the last year of them" } else { "them for another day" };
            (self.report)(&format!(
                "the source still served any records of {} from {} to {}, which expire here by their timestamps: \
                 a restore with --min-retention {} keeps {effect}",
                map.stream.name,
                oldest.to_rfc3339(),
                horizon.to_rfc3339(),
                needed.min(RETENTION_MAX).as_secs().div_ceil(HOUR_SECONDS),
            ));
        }
        Ok(())
    }
}
