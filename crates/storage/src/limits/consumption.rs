//! What a shard took lately, read back from what was applied: a new leader's budgets
//! begin there, so that failover neither doubles a budget nor throttles everyone (D6).

use crate::error::store_failed;
use crate::shared_state::SharedState;
use anabranch_cluster::NodeError;
use anabranch_limiter::{Consumed, ShardBudget, ShardLimits};
use anabranch_shard::{ChunkError, ChunkKey, ShardNo};
use anabranch_store::{Direction, Family, StoreError};
use anabranch_types::{Counter, Timestamp, record_bytes};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

/// How far back consumption matters.
const LOOKBACK: Duration = ShardBudget::LOOKBACK;

/// Whether anything was written to `shard` within [`LOOKBACK`] before `now`.
pub(crate) fn is_recent(shared: &SharedState, shard: ShardNo, now: Timestamp) -> bool {
    let state = shared.state.read();
    let newest = state.shard_by_no(shard).and_then(|shard| shard.newest);
    newest.is_some_and(|newest| newest.arrival.plus(LOOKBACK) > now)
}

/// The writes within [`LOOKBACK`], oldest first. Blocks on the store. What is stamped later than `now`, by a
/// clock that was ahead, counts as if it came now: nobody knows when it did.
///
/// Once so much came at one moment that it used up `limits`, what was before hardly matters. That bounds the look
/// back also after a clock was ahead: all that a shard takes until that time is stamped with it.
///
/// # Errors
/// [`NodeError`] when what is stored cannot be read.
pub(crate) fn recent_writes(
    shared: &SharedState,
    shard: ShardNo,
    now: Timestamp,
    limits: &ShardLimits,
) -> Result<Vec<Consumed>, NodeError> {
    let Some(plan) = shared.state.read().read_plan(shard, Counter::ZERO) else { return Ok(Vec::new()) };
    // Of what has expired there are no records.
    let since = now.minus(LOOKBACK).max(plan.visible_from);
    let mut by_moment: BTreeMap<Timestamp, Consumed> = BTreeMap::new();
    // Whether what is older matters, too.
    let mut count = |key: &[u8], value: &[u8]| -> Result<bool, ChunkError> {
        let arrival = ChunkKey::decode(key)?.arrival;
        // Arrivals never go back within a shard.
        if arrival < since {
            return Ok(false);
        }
        let moment = arrival.min(now);
        let consumed = by_moment.entry(moment).or_default();
        consumed.ago = Duration::from_millis(now.millis_since(moment));
        for record in plan.open(key, Bytes::copy_from_slice(value))? {
            let record = record?;
            consumed.write_bytes += record_bytes(record.partition_key.as_deref(), &record.data);
            consumed.write_records += 1;
        }
        Ok(!consumed.uses_up_writes(limits))
    };
    let mut keep_scanning = Ok(true);
    // Back from the newest record: to search for the first one takes many looks into the store.
    for step in plan.steps.iter().rev() {
        let family = Family::Bucket(step.bucket.0);
        let scanned = shared.store.scan(family, &step.from, &step.to, Direction::Descending, &mut |key, value| {
            keep_scanning = count(key, value);
            if matches!(keep_scanning, Ok(true)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        match scanned {
            Ok(()) | Err(StoreError::UnknownBucket { .. }) => {}
            Err(error) => return Err(store_failed(error)),
        }
        if !matches!(keep_scanning, Ok(true)) {
            break;
        }
    }
    keep_scanning.map_err(|error| NodeError::Corrupt { reason: error.to_string() })?;
    Ok(by_moment.into_values().collect())
}
