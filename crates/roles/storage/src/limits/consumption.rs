//! Reads a shard's recent writes back from the store. A new leader starts its budgets from them, so that a failover
//! neither doubles a budget nor throttles every client (D6).

use crate::error::store_failed;
use crate::shared_state::SharedState;
use anabranch_cluster::NodeError;
use anabranch_limiter::{Consumed, ShardBudget, ShardLimits};
use anabranch_shard::{ChunkError, ChunkKey, ShardNo};
use anabranch_store::{Direction, Family, StoreError};
use anabranch_types::{Counter, Timestamp};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

/// Older writes do not affect a budget.
const LOOKBACK: Duration = ShardBudget::LOOKBACK;
/// The scan ends once it has found this many seconds of a limit. A shard accepts that much within [`LOOKBACK`] only if
/// its limits were higher, and counting all of it could block the shard for minutes.
const COUNTED_SECONDS_MAX: u64 = 4;

/// Whether anything was written to `shard` within [`LOOKBACK`] before `now`.
pub(crate) fn is_recent(shared: &SharedState, shard: ShardNo, now: Timestamp) -> bool {
    let state = shared.state.read();
    let newest = state.shard_by_no(shard).and_then(|shard| shard.newest);
    newest.is_some_and(|newest| newest.arrival.plus(LOOKBACK) > now)
}

/// The writes within [`LOOKBACK`], oldest first. Blocks on the store.
///
/// A record stamped after `now`, by a clock that was ahead, counts as arriving now.
///
/// The scan stops at the first instant whose writes alone exhaust `limits`, because earlier ones hardly matter. This
/// also bounds the scan after a clock was ahead, when many records share one timestamp.
///
/// Corruption ends the scan too. A budget that is too generous for a moment is better than a shard that takes no puts.
///
/// # Errors
/// [`NodeError`] if the store cannot be read.
pub(crate) fn recent_writes(
    shared: &SharedState,
    shard: ShardNo,
    now: Timestamp,
    limits: &ShardLimits,
) -> Result<Vec<Consumed>, NodeError> {
    let Some(plan) = shared.state.read().read_plan(shard, Counter::ZERO) else { return Ok(Vec::new()) };
    // Skip expired records.
    let since = now.minus(LOOKBACK).max(plan.visible_from);

    let mut by_moment: BTreeMap<Timestamp, Consumed> = BTreeMap::new();
    let mut bytes = 0_u64;
    let mut records = 0_u64;
    // Returns whether older chunks still matter.
    let mut count = |key: &[u8], value: &[u8]| -> Result<bool, ChunkError> {
        let arrival = ChunkKey::decode(key)?.arrival;
        // Arrival times never decrease within a shard.
        if arrival < since {
            return Ok(false);
        }

        let moment = arrival.min(now);
        let consumed = by_moment.entry(moment).or_default();
        consumed.ago = Duration::from_millis(now.millis_since(moment));
        let mut expanded = Vec::new();
        let mut visible = plan.open_compressed(key, value)?;
        if visible.is_none()
            && let Some(mut chunk) = plan.open(key, value, &mut expanded)?
        {
            visible = chunk.split_while(|_| true)?;
        }

        if let Some(chunk) = visible {
            consumed.write_bytes += chunk.counted_bytes();
            consumed.write_records += chunk.record_count() as u64;
            bytes += chunk.counted_bytes();
            records += chunk.record_count() as u64;
        }
        let seconds = (bytes / limits.write_bytes_per_second).max(records / limits.write_records_per_second);
        Ok(seconds < COUNTED_SECONDS_MAX && !consumed.uses_up_writes(limits))
    };

    let mut keep_scanning = Ok(true);
    // Scan backwards: finding the first record of the window would take many seeks.
    for step in plan.steps.iter().rev() {
        let family = Family::Bucket(step.bucket.0);
        let scanned = shared.store.scan(family, &step.from, &step.to, Direction::Descending, &mut |key, value| {
            keep_scanning = count(key, value);
            if matches!(keep_scanning, Ok(true)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        match scanned {
            Ok(()) | Err(StoreError::UnknownBucket { .. }) => {}
            Err(StoreError::Corrupt { .. }) => break,
            Err(error) => return Err(store_failed(error)),
        }
        if !matches!(keep_scanning, Ok(true)) {
            break;
        }
    }
    Ok(by_moment.into_values().collect())
}
