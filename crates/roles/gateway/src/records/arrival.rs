//! Checks that a client's sequence number is not from the future.
//!
//! It does not check that the number belongs to the requested stream or shard.

use anabranch_types::{Counter, SequenceNumber, Timestamp};
use std::time::Duration;

/// How far a record's arrival time may be ahead of this gateway's clock. The check exists only because AWS rejects
/// invented numbers. Reading past the newest record is harmless, so the bound is generous to wrong clocks.
const ARRIVAL_AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);

/// Whether `number` can have been issued by `now`. A shard's starting and ending numbers always pass: they belong to no
/// record, and a shard's creation second can be ahead of every clock. So does a continuation, which has no time.
pub(crate) fn has_arrived(number: SequenceNumber, now: Timestamp) -> bool {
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
