//! Uploads bad objects again, while their records are still on disk.
//!
//! Nothing replaces an object that may have the only copy of a visible record, unless an operator has given that up.

use super::damage::Stored;
use super::lookup::Lookup;
use super::objects::{Fault, READ_BACK_BYTES};
use super::upload::add_local_records;
use super::{OBJECT_BYTES_MAX, Tier, TierReplica};
use crate::metrics;
use anabranch_shard::{ObjectBuilder, ObjectHeader, ObjectSearch, Target, counter_after};
use anabranch_types::{Counter, RecordMark, Timestamp};
use std::ops::Range;

/// A call ends after about so many bytes, and the next one continues.
const CALL_BYTES: u64 = 128 << 20;

/// Consecutive objects to replace.
struct BadObjects {
    numbers: Range<u64>,
    /// The last record before them.
    previous: Option<RecordMark>,
    last: RecordMark,
    /// Set for one object whose header is intact.
    header: Option<ObjectHeader>,
}

/// Replaces the object with the record of `lookup`, and the lost ones next to it. Returns their bytes before compression,
/// and the counter after their records. Restored disks have no record after `on_disk`, so the rest stays unreadable.
///
/// # Errors
/// [`Fault::Unreadable`] has the released records that must be restored or given up first.
pub(super) async fn repair(
    replica: TierReplica<'_>,
    tier: &Tier,
    lookup: &Lookup,
    reason: &str,
    on_disk: Option<RecordMark>,
) -> Result<(u64, Counter), Fault> {
    if !tier.status.may_write() {
        return Err(Fault::Unreachable("the leader may not write to the tier; see `anabranch health`".to_owned()));
    }
    let mut bad = find(tier, lookup).await?;
    let shortened = on_disk.filter(|last| last.counter < bad.last.counter);
    bad.last = shortened.unwrap_or(bad.last);
    let _slot = tier.uploads.acquire().await.expect("the semaphore is never closed");
    let charge = tier.memory.charge(tier.object_bytes as usize + READ_BACK_BYTES);
    let _charge = charge.map_err(|spent| spent.to_string())?;
    replica.read_barrier().await.map_err(|error| error.to_string())?;
    let visible = first_visible(replica, lookup, &bad).ok_or_else(|| "the shard has moved".to_owned())?;
    let earlier_bytes = bytes_before(tier, lookup, &bad).await?;

    // Only the lost headers had the ranges. Each object now takes as many records as any can, so the last ones may be empty.
    let mut previous = bad.previous;
    let mut bytes = 0;
    for number in bad.numbers.clone() {
        let is_done = if previous == Some(bad.last) { shortened.is_some() } else { bytes >= CALL_BYTES };
        if is_done {
            break;
        }
        let name = tier.objects.name(lookup.key, &lookup.row, number);
        if shortened.is_some() && !matches!(tier.objects.get(&name.key(), 0..1).await, Ok(None)) {
            return Err(Fault::Unreachable(format!(
                "{reason}, and the disks have only some of the records. Restore {}, or move it out of the tier",
                name.key()
            )));
        }
        let mut builder = ObjectBuilder::new(name, previous, earlier_bytes + bytes);
        if number == bad.numbers.start {
            add_released_records(tier, &visible, &bad, reason, &mut builder).await?;
        }
        let from = counter_after(previous).max(counter_after(visible.row.released));
        let bytes_max = (number + 1 < bad.numbers.end).then_some(OBJECT_BYTES_MAX);
        let built = add_local_records(replica, lookup.key, builder, (from, bad.last), bytes_max).await;
        let object = built.map_err(|error| error.to_string())?;

        tier.objects.upload(&object).await.map_err(|error| error.to_string())?;
        metrics::tier_repairs().increment(1);
        tracing::warn!(key = name.key(), reason, "uploaded an object to the tier again");
        previous = Some(object.header.last());
        bytes += object.plain_bytes;
    }
    Ok((bytes, counter_after(previous)))
}

async fn find(tier: &Tier, Lookup { key, row, target, .. }: &Lookup) -> Result<BadObjects, Fault> {
    let mut search = ObjectSearch::new(row, *target).expect("a check has met the record");

    match tier.objects.search(*key, row, &mut search, |_| {}).await {
        Ok(header) => {
            let numbers = header.name.number..header.name.number + 1;
            Ok(BadObjects { numbers, previous: header.previous, last: header.last(), header: Some(header) })
        }
        Err(Fault::Unreadable { .. }) => {
            let mut numbers = search.candidates();
            let own = numbers.clone().find(|number| row.run_of(*number).source.is_none());
            numbers.start = own.ok_or_else(|| "other records have taken its place".to_owned())?;
            Ok(BadObjects { numbers, previous: search.after(), last: search.through(), header: None })
        }
        Err(fault) => Err(fault),
    }
}

/// Uses the present state, because a release or a trim may have followed `lookup`.
fn first_visible(replica: TierReplica<'_>, lookup: &Lookup, bad: &BadObjects) -> Option<Lookup> {
    let shared = replica.shared();
    let state = shared.state.read();
    let shard = state.shard(lookup.key.stream, lookup.key.shard)?;
    Lookup::of(&state, shard, state.target(shard, counter_after(bad.previous), Timestamp::EPOCH))
}

/// The bytes of all earlier objects. An estimate would not do: a restore finds erased records by these sums.
async fn bytes_before(tier: &Tier, Lookup { key, row, .. }: &Lookup, bad: &BadObjects) -> Result<u64, Fault> {
    if let Some(header) = &bad.header {
        return Ok(header.earlier_bytes);
    }
    if bad.numbers.start == row.first {
        return Ok(row.hidden_bytes);
    }
    let Stored::Intact(header) = tier.objects.header(tier.objects.name(*key, row, bad.numbers.start - 1)).await? else {
        return Ok(row.hidden_bytes);
    };
    Ok(header.earlier_bytes + tier.objects.plain_bytes(&header).await?)
}

/// An object can span two buckets. Its first records then come from its own pages.
async fn add_released_records(
    tier: &Tier,
    visible: &Lookup,
    bad: &BadObjects,
    reason: &str,
    builder: &mut ObjectBuilder,
) -> Result<(), Fault> {
    let Some(released) = visible.row.released else { return Ok(()) };
    if released.counter >= bad.last.counter {
        return Err(Fault::Unreachable("its records have just been released".to_owned()));
    }

    let end = released.counter.next();
    let mut target = visible.target;
    while target.is_reached_by(released) {
        let page = bad.header.as_ref().and_then(|header| Some((header, header.page_of(target)?)));
        let counters = target.from..page.map_or(end, |(_, page)| page.counters().end.min(end));
        let chunks = match page {
            Some((header, page)) => tier.objects.chunks(header, page).await,
            None => Err(Fault::Unreadable { counters: counters.clone(), reason: reason.to_owned() }),
        };

        let first = counters.start.max(page.map_or(Counter::ZERO, |(_, page)| page.counters().start));
        let is_given_up = visible.row.lost_at(first).is_some_and(|lost| lost.end >= counters.end);
        match chunks {
            Ok(_) if page.is_some_and(|(_, page)| page.is_gap()) => builder.add_gap(counters.end.previous()),
            Ok(mut chunks) => {
                chunks.retain(|chunk| chunk.last() < end);
                builder.add(&chunks);
            }
            Err(Fault::Unreadable { .. }) if is_given_up => builder.add_gap(counters.end.previous()),
            Err(Fault::Unreadable { reason, .. }) => {
                return Err(Fault::Unreadable { counters: first..counters.end, reason });
            }
            Err(fault) => return Err(fault),
        }
        target = Target { from: counters.end, ..target };
    }
    Ok(())
}
