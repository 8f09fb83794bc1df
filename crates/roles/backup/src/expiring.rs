//! Keeps the time from a backup to its restore from ageing the records
//! (docs/internals/design/retention.md#running-time).

use crate::call::Call;
use crate::error::BackupError;
use crate::job::Job;
use crate::manifest::{Manifest, Records, State, stream_of};
use crate::node::Node;
use crate::restore::RestoreOptions;
use anabranch_catalog::{RESTORE_GAP_LEVEL, Stream};
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MAX};
use anabranch_types::{StreamUid, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

const HOUR_SECONDS: u64 = 3_600;

/// The time to which the records of each stream have aged, and the feature level. A node of 0.7.0 reports neither.
pub(crate) async fn ages(node: &dyn Node) -> Result<(BTreeMap<StreamUid, Timestamp>, u16), BackupError> {
    match node.query(Call::ExportAges, &[]).await {
        Err(BackupError::UnknownCall(_)) => Ok((BTreeMap::new(), 0)),
        reply => Ok(reply?.0),
    }
}

impl Records {
    /// The time from which the records age again after a restore of the backup that began at `created`.
    pub fn age_from(&self, stream: &Stream, created: Timestamp) -> Timestamp {
        self.aged_to.unwrap_or_else(|| {
            // A shard that served records beyond their retention had a delay, which its horizon bounds.
            let horizons = self.shards.values().map(|position| position.visible_from);
            let delayed = horizons.filter(|horizon| stream.created.max(*horizon).plus(stream.retention) < created);
            delayed.map(|horizon| horizon.plus(stream.retention)).fold(created, Timestamp::min)
        })
    }
}

impl Job<'_> {
    /// Names the records that expire at once in a cluster below [`RESTORE_GAP_LEVEL`].
    pub(crate) fn announce_expiry(
        &self,
        manifest: &Manifest,
        state: &State,
        options: &RestoreOptions,
    ) -> Result<(), BackupError> {
        let now = self.env.clock.wall();
        let original = options.new_name.as_ref().and(options.streams.first());
        for (uid, image) in &state.streams {
            let map = stream_of(*uid, image)?;
            let horizon = now.minus(map.stream.retention.max(options.retention_min));
            // The manifest has no shard's first arrival, so this is a lower bound.
            let positions = manifest.streams.get(uid).into_iter().flat_map(|records| records.shards.values());
            let starts = positions.map(|position| position.visible_from.max(map.stream.created).min(position.arrival));
            let Some(oldest) = starts.min().filter(|oldest| *oldest < horizon) else { continue };

            let needed = Duration::from_millis(now.millis_since(oldest)) + RETENTION_DEFAULT;
            let hours = needed.as_secs().div_ceil(HOUR_SECONDS);
            let alternative =
                if needed > RETENTION_MAX { String::new() } else { format!(", or with --min-retention {hours}") };
            self.warn(format!(
                "any records of {} that arrived before {} expire in this restore, because the cluster is below feature \
                 level {RESTORE_GAP_LEVEL}. To keep them, restore the stream after `anabranch upgrade finish`{alternative}",
                original.map_or(map.stream.name.as_str(), String::as_str),
                horizon.to_rfc3339(),
            ));
        }
        Ok(())
    }
}
