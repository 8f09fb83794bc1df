//! Names the records that a restore lets expire, although the source still served them.
//!
//! A backup holds no running time, so restored records expire by their timestamps alone.

use crate::error::BackupError;
use crate::job::Job;
use crate::manifest::{Manifest, State, stream_of};
use crate::restore::RestoreOptions;
use anabranch_types::Timestamp;
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MAX};
use std::collections::BTreeSet;
use std::time::Duration;

const HOUR_SECONDS: u64 = 3_600;

/// Whether no `--min-retention` keeps a record that `retention` lets expire. None arrived after `newest`.
pub(crate) fn is_too_old(newest: Timestamp, retention: Duration, now: Timestamp) -> bool {
    retention >= RETENTION_MAX || newest < now.minus(RETENTION_MAX)
}

/// The advice for records that have expired in a restore.
pub(crate) fn remedy(is_too_old: bool) -> &'static str {
    if is_too_old {
        "no retention period keeps records that are older than a year"
    } else {
        "to keep them, delete the stream and restore it with --stream and --min-retention"
    }
}

impl Job<'_> {
    /// Returns the streams whose expiring records are [too old](is_too_old).
    pub(crate) fn announce_expiry(
        &self,
        manifest: &Manifest,
        state: &State,
        options: &RestoreOptions,
    ) -> Result<BTreeSet<String>, BackupError> {
        let now = self.env.clock.wall();
        let original = options.new_name.as_ref().and(options.streams.first());
        let mut too_old = BTreeSet::new();
        for (uid, image) in &state.streams {
            let map = stream_of(*uid, image)?;
            let retention = map.stream.retention.max(options.retention_min);
            let horizon = now.minus(retention);
            // The manifest has no shard's first arrival, so this is a lower bound.
            let positions = manifest.streams.get(uid).into_iter().flat_map(|records| records.shards.values());
            let starts =
                positions.clone().map(|position| position.visible_from.max(map.stream.created).min(position.arrival));
            let Some(oldest) = starts.min().filter(|oldest| *oldest < horizon) else { continue };
            let newest = positions.map(|position| position.arrival).fold(oldest, Timestamp::max).min(horizon);

            let needed = Duration::from_millis(now.millis_since(oldest)) + RETENTION_DEFAULT;
            let advice = if is_too_old(newest, retention, now) {
                too_old.insert(map.stream.name.to_string());
                remedy(true).to_owned()
            } else {
                let effect = if needed > RETENTION_MAX { "those of the last year" } else { "them for another day" };
                let hours = needed.min(RETENTION_MAX).as_secs().div_ceil(HOUR_SECONDS);
                format!("a restore with --min-retention {hours} keeps {effect}")
            };
            (self.report)(&format!(
                "any records of {} that arrived from {} to {} expire in this restore: {advice}",
                original.map_or(map.stream.name.as_str(), String::as_str),
                oldest.to_rfc3339(),
                newest.to_rfc3339(),
            ));
        }
        Ok(too_old)
    }
}
