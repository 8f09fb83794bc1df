//! Decides whether a group needs a tick.

use anabranch_shard::{Bucket, GroupState, Shard};
use anabranch_types::Timestamp;
use std::collections::BTreeSet;

/// Whether a tick at `now` would hide a record, drop a bucket or evict receipts.
///
/// An idle group proposes nothing otherwise. The tick that hides the last record of an extent also removes it, so a
/// bucket that stays for another stream's longer retention needs no further tick.
pub(crate) fn is_due(state: &GroupState, now: Timestamp) -> bool {
    let last = state.trim_clock();
    if state.policy().is_none() || now <= last {
        return false;
    }
    let horizon = now.minus(state.kept_for());
    if state.has_expired_receipts(now) || state.buckets().any(|bucket| bucket.last_arrival < horizon) {
        return true;
    }
    // An idle stream can have all its records in the tier, and no bucket.
    let hides_tiered = |shard: &Shard| {
        let (Some(row), Some(stream)) = (&shard.tier, state.stream(shard.stream)) else { return false };
        row.since < now.minus(stream.retention)
            && row.uploaded.is_some_and(|end| end.arrival >= state.visible_from(shard))
    };
    if state.shards().any(hides_tiered) {
        return true;
    }
    let retentions: BTreeSet<_> = state.streams().map(|stream| stream.retention).collect();
    retentions.into_iter().any(|retention| {
        let (shown, left) = (last.minus(retention), now.minus(retention));
        let hides = |bucket: &Bucket| bucket.first_arrival < left && bucket.last_arrival >= shown;
        state.buckets().any(hides)
    })
}
