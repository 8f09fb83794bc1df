//! Rejects a sequence number that a client has invented with a future time.
//!
//! It does not check that the number belongs to the requested stream or shard.

use super::get_shard_iterator::locate;
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_cluster::ReadStart;
use anabranch_service::{ApiError, RequestContext};
use anabranch_types::{Counter, SequenceNumber, Timestamp};
use std::time::Duration;

/// How far a number's time may be ahead of this gateway's clock without a lookup. The check exists only because AWS
/// rejects invented numbers. Reading past the newest record is harmless, so the bound is generous to wrong clocks.
const ARRIVAL_AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);

/// Whether `number` can have been issued. A wrong clock gives real records a future time, so the shard's leader decides
/// about such a number.
pub(crate) async fn is_genuine(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    number: SequenceNumber,
) -> Result<bool, ApiError> {
    if has_arrived(number, gateway.now()) {
        return Ok(true);
    }
    let Some(shard) = map.shard(number.epoch.shard).filter(|shard| shard.epoch() == number.epoch) else {
        return Ok(false);
    };
    let arrival = Timestamp::from_millis(number.arrival_s.saturating_mul(1_000));
    let first = locate(gateway, context, map, shard, ReadStart::AtTimestamp(arrival)).await?;
    let tip = locate(gateway, context, map, shard, ReadStart::Latest).await?;
    Ok((first..tip).contains(&number.counter))
}

/// Whether `number` can have been issued by `now`. A shard's starting and ending numbers always pass: they belong to no
/// record, and a shard's creation second can be ahead of every clock. So does a continuation, which has no time.
fn has_arrived(number: SequenceNumber, now: Timestamp) -> bool {
    let of_no_record = number.counter == Counter::ZERO || number.counter == Counter::END || number.is_between_records();
    of_no_record || number.arrival_s <= now.plus(ARRIVAL_AHEAD_MAX).as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::{ShardEpoch, ShardId};

    const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_999);

    fn number(counter: Counter, ahead_s: u64) -> SequenceNumber {
        let epoch = ShardEpoch { created_s: 1_741_000_000, shard: ShardId(0) };
        SequenceNumber { epoch, counter, arrival_s: NOW.as_secs() + ahead_s }
    }

    #[test]
    fn a_record_may_have_arrived_by_a_clock_that_is_a_day_ahead() {
        let arrived = |ahead_s| has_arrived(number(Counter::new(0, 7, 0), ahead_s), NOW);
        assert!(arrived(0) && arrived(86_400));
        assert!(!arrived(86_401));
    }

    #[test]
    fn the_ends_of_a_shard_need_not_have_arrived() {
        assert!(has_arrived(number(Counter::ZERO, 90_000), NOW));
        assert!(has_arrived(number(Counter::END, 90_000), NOW));
    }
}
