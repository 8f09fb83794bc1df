//! The periods in which records may have expired before a reader processed them.
//!
//! A gap is no proof of a loss. Counters are not consecutive, and a restart forgets which records have expired.

use super::backlog::CONCURRENT_READS;
use super::describe::{first_record, probe};
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_lease::Position;
use anabranch_service::{ExpiryGap, RequestContext};
use anabranch_types::limits::RETENTION_MIN;
use anabranch_types::{Counter, MapVersion, SequenceNumber, ShardId, Timestamp};
use futures::StreamExt;
use std::time::Duration;

/// The records of a shard that a reader has yet to process.
#[derive(Clone, Copy)]
pub(super) enum Unread {
    After(SequenceNumber),
    /// A shard without a checkpoint, from the counter `from` on. Records that arrived before `since` do not count.
    Unbegun {
        shard: ShardId,
        from: Counter,
        since: Timestamp,
    },
}

impl Unread {
    /// `positions` are those of a consumer group's unfinished shards.
    ///
    /// A group does not store when it started, and records that had expired by then are no loss. None that arrived
    /// after a processed record had. A group without any checkpoint therefore gets no gap.
    pub fn of_group(checkpoints: &[SequenceNumber], positions: &[(ShardId, Position)]) -> Vec<Unread> {
        let of_records =
            checkpoints.iter().filter(|number| number.counter != Counter::ZERO && !number.is_between_records());
        let since = of_records.map(|number| Timestamp::from_millis(number.arrival_s * 1_000)).max();
        let unbegun = positions.iter().filter_map(|&(shard, position)| {
            let from = match position {
                Position::Counter(counter) => counter,
                Position::Timestamp(_) => Counter::ZERO,
                Position::Checkpoint(_) | Position::End => return None,
            };
            Some(Unread::Unbegun { shard, from, since: since? })
        });
        checkpoints.iter().copied().map(Unread::After).chain(unbegun).collect()
    }
}

/// No younger record has ever expired. The catalog does not keep earlier periods.
pub(super) fn shortest_retention(map: &StreamMap) -> Duration {
    if map.stream.retention_changes.last == MapVersion(0) { map.stream.retention } else { RETENTION_MIN }
}

/// By shard. Leaves out the shards that cannot be read.
pub(super) async fn gaps(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    unread: Vec<Unread>,
) -> Vec<ExpiryGap> {
    let checks = futures::stream::iter(unread).map(|unread| gap(gateway, context, map, unread));
    let checked: Vec<_> = checks.buffered(CONCURRENT_READS).collect().await;
    let mut gaps: Vec<ExpiryGap> = checked.into_iter().flatten().collect();
    gaps.sort_by_key(|gap| gap.shard);
    gaps
}

/// The shard decides, not the clock: expiry can be delayed, and a longer retention period brings no record back.
async fn gap(gateway: &Gateway, context: &RequestContext, map: &StreamMap, unread: Unread) -> Option<ExpiryGap> {
    let now = gateway.now();
    let horizon = now.minus(map.stream.retention);
    let latest = now.minus(shortest_retention(map));
    let (id, processed, start) = match unread {
        Unread::After(number) => {
            let start = Timestamp::from_millis(number.arrival_s * 1_000);
            let is_own = map.shard(number.epoch.shard).is_none_or(|shard| shard.epoch() == number.epoch);
            let is_old = start < if number.counter == Counter::ZERO { horizon } else { latest };
            (is_own && is_old).then_some((number.epoch.shard, number.counter, start))?
        }
        Unread::Unbegun { shard, from, since } => {
            let start = map.shard(shard)?.opened.max(since);
            (start < horizon).then_some((shard, from.previous(), start))?
        }
    };
    let has_had_records = matches!(unread, Unread::After(_)) && processed != Counter::ZERO;
    let Some(shard) = map.shard(id) else {
        let has_expired = id < map.shards().last()?.id;
        return has_expired.then_some(ExpiryGap { shard: id, start, end: latest });
    };

    let unread = probe(gateway, context, map, shard, processed.next()).await?;
    // A restart forgets the newest record once all have expired. A checkpoint proves that the shard had some.
    let is_caught_up = unread.newest.map_or(!has_had_records, |newest| newest <= processed);
    if is_caught_up || unread.visible_from <= start {
        return None;
    }

    let reply = first_record(gateway, context, map, shard, processed).await?;
    let is_trimmed = reply.trimmed.is_some() && start >= horizon;
    let end = match reply.records.first() {
        Some(first) if first.counter <= processed.next() => return None,
        Some(first) => first.arrival.min(latest),
        None if reply.millis_behind_latest > 0 => return None,
        None => latest,
    };
    (start < end && !is_trimmed).then_some(ExpiryGap { shard: id, start, end })
}
