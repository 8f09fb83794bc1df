//! Checks the positions that readers bring back.
//!
//! A restored disk issues its counters again, so a position from before the restore can lie above newer records. No
//! other position is moved back over a record (I5).

use super::get_shard_iterator::locate;
use crate::gateway::Gateway;
use crate::tokens::iterator::Position;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::ReadStart;
use anabranch_service::{ApiError, RequestContext};
use anabranch_types::{Counter, SequenceNumber};

/// The first counter to read for a reader that continues at `next`, which is that of `number` or the one after it.
pub(crate) async fn from_number(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    number: SequenceNumber,
    next: Counter,
) -> Result<Counter, ApiError> {
    if number.counter == Counter::ZERO || number.counter == Counter::END {
        return Ok(next);
    }
    let unread_from = number.arrived_before();
    let start = unread_from.map_or(ReadStart::Latest, |unread_from| ReadStart::Resume { next, unread_from });
    Ok(Box::pin(locate(gateway, context, map, shard, start)).await?.min(next))
}

/// The first counter to read for an iterator. A restore restarts the gateways, so only an iterator from before this
/// gateway's start needs a check.
pub(super) async fn from_iterator(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    position: &Position,
) -> Result<Counter, ApiError> {
    let uptime = gateway.env.clock.monotonic().saturating_sub(gateway.started);
    if position.issued.plus(uptime) >= gateway.now() || position.next == Counter::END {
        return Ok(position.next);
    }

    // The iterator's time is not from the clock that dates the records, so only its counter can prove a restore.
    let find = |start| Box::pin(locate(gateway, context, map, shard, start));
    if position.next <= find(ReadStart::Latest).await? {
        return Ok(position.next);
    }
    Ok(find(ReadStart::AtTimestamp(position.issued)).await?.min(position.next))
}
