//! The four token buckets of one shard.

use crate::token_bucket::{RateExceeded, TokenBucket};
use anabranch_types::limits::GET_RECORDS_BYTES_MAX;
use anabranch_types::{Monotonic, ShardLimits};
use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

/// The limit that a throttled call has met.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Bucket {
    WriteBytes,
    WriteRecords,
    ReadBytes,
    ReadCalls,
    /// The node's concurrent scans, which all its shards share.
    DiskReads,
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Bucket::WriteBytes => "write bytes per second",
            Bucket::WriteRecords => "write records per second",
            Bucket::ReadBytes => "read bytes per second",
            Bucket::ReadCalls => "read calls per second",
            Bucket::DiskReads => "concurrent disk reads",
        })
    }
}

/// A limit of the shard is exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{bucket} exceeded, retry after {retry_after:?}")]
pub struct Exceeded {
    /// The exceeded limit. If there are several, the one with the longest wait.
    pub bucket: Bucket,
    /// The time until the same request would be admitted, if nothing else is charged.
    pub retry_after: Duration,
}

/// A shard's usage at one past moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Consumed {
    pub ago: Duration,
    pub write_bytes: u64,
    pub write_records: u64,
    pub read_bytes: u64,
    pub read_calls: u64,
}

impl Consumed {
    /// Whether these writes alone would exhaust a full budget.
    pub fn uses_up_writes(&self, limits: &ShardLimits) -> bool {
        self.write_bytes >= limits.write_bytes_per_second.get()
            || self.write_records >= limits.write_records_per_second.get()
    }
}

/// The remaining read and write capacity of one shard (I8). It lives in the leader's memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardBudget {
    write_bytes: TokenBucket,
    write_records: TokenBucket,
    read_bytes: TokenBucket,
    read_calls: TokenBucket,
    /// What pollers have read beyond the limit. Follow calls may read as much, even if the pollers want more.
    owed_to_follow: u64,
    /// Whether a Follow call has wanted to read since the last poll.
    is_followed: bool,
}

/// How far a Follow call is behind. It waits for the byte limit, whereas a poller is rejected. So without a rule it
/// would always come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Following {
    /// It reads no faster than the shard is written, so it needs to leave no room.
    AtTip,
    /// It gets what the pollers leave. If they want everything, it gets half.
    NearTip,
    /// The same, but it gets only a fifth.
    Searching,
}

impl ShardBudget {
    /// Creates a full budget.
    pub fn new(limits: &ShardLimits, now: Monotonic) -> Self {
        ShardBudget::of(limits, |rate| TokenBucket::new(rate, now))
    }

    /// The history that [`ShardBudget::rebuilt`] needs: one second to fill a bucket and one second to use it.
    pub const LOOKBACK: Duration = Duration::from_secs(2);

    /// Rebuilds a shard's budget after a leader change. `consumed` is its usage within [`ShardBudget::LOOKBACK`],
    /// oldest first.
    ///
    /// The buckets start empty, because the earlier balance is unknown. A shard at its limit therefore gets no new
    /// burst from each leader (I8). A shard that was idle for a second in that time gets the same balance as with the
    /// old leader. Older debt is forgiven.
    pub fn rebuilt(limits: &ShardLimits, consumed: impl IntoIterator<Item = Consumed>, now: Monotonic) -> Self {
        let mut budget = ShardBudget::of(limits, |rate| TokenBucket::empty(rate, now));
        let mut ago = ShardBudget::LOOKBACK;
        for event in consumed {
            budget.earn(ago.saturating_sub(event.ago));
            budget.write_bytes.charge(event.write_bytes, now);
            budget.write_records.charge(event.write_records, now);
            budget.read_bytes.charge(event.read_bytes, now);
            budget.read_calls.charge(event.read_calls, now);
            ago = event.ago;
        }
        budget.earn(ago);
        budget
    }

    /// Whether its buckets have the rates of `limits`.
    pub fn has_limits(&self, limits: &ShardLimits) -> bool {
        self.write_bytes.rate() == limits.write_bytes_per_second
            && self.write_records.rate() == limits.write_records_per_second
            && self.read_bytes.rate() == limits.read_bytes_per_second
            && self.read_calls.rate() == limits.read_calls_per_second
    }

    fn of(limits: &ShardLimits, bucket: impl Fn(NonZeroU64) -> TokenBucket) -> Self {
        ShardBudget {
            write_bytes: bucket(limits.write_bytes_per_second),
            write_records: bucket(limits.write_records_per_second),
            read_bytes: bucket(limits.read_bytes_per_second),
            read_calls: bucket(limits.read_calls_per_second),
            owed_to_follow: 0,
            is_followed: false,
        }
    }

    /// Admits all records of a request or none.
    ///
    /// # Errors
    /// [`Exceeded`] if a write limit is exceeded. Nothing is charged then.
    pub fn admit_write(&mut self, bytes: u64, records: u64, now: Monotonic) -> Result<(), Exceeded> {
        let ready =
            [(Bucket::WriteBytes, self.write_bytes.ready(now)), (Bucket::WriteRecords, self.write_records.ready(now))];
        longest_wait(ready)?;
        self.write_bytes.charge(bytes, now);
        self.write_records.charge(records, now);
        Ok(())
    }

    /// Charges a write unconditionally, which may put the buckets into debt.
    pub fn charge_write(&mut self, bytes: u64, records: u64, now: Monotonic) {
        self.write_bytes.charge(bytes, now);
        self.write_records.charge(records, now);
    }

    /// Refunds an admitted write that never reached the log.
    pub fn refund_write(&mut self, bytes: u64, records: u64) {
        self.write_bytes.refund(bytes);
        self.write_records.refund(records);
    }

    /// Admits one read call if a call is available and the byte bucket is not in debt.
    ///
    /// # Errors
    /// [`Exceeded`] if a read limit is exceeded. Nothing is charged then.
    pub fn admit_read_call(&mut self, now: Monotonic) -> Result<(), Exceeded> {
        // A poller that retries without a pause would otherwise be there before a waiting Follow call.
        let kept = if self.is_followed && self.owed_to_follow > 0 { self.read_bytes.rate().get() / 8 } else { 0 };
        let bytes = self.read_bytes.ready_above(kept, now);
        longest_wait([(Bucket::ReadBytes, bytes), (Bucket::ReadCalls, self.read_calls.ready(now))])?;
        self.read_calls.charge(1, now);
        self.is_followed = false;
        Ok(())
    }

    /// Admits a read of a Follow call. It costs no call, and leaves three quarters of the burst to the pollers.
    ///
    /// # Errors
    /// [`Exceeded`] if it must wait for the byte limit.
    pub fn admit_following_read(&mut self, following: Following, now: Monotonic) -> Result<(), Exceeded> {
        let rate = self.read_bytes.rate().get();
        self.is_followed = true;
        if self.read_bytes.ready_above(rate - 1, now).is_ok() {
            self.owed_to_follow = 0;
        }
        let kept = if following == Following::AtTip || self.owed_to_follow > 0 { 0 } else { rate / 4 * 3 };
        let exceeded = |RateExceeded { retry_after }| Exceeded { bucket: Bucket::ReadBytes, retry_after };
        self.read_bytes.ready_above(kept, now).map_err(exceeded)
    }

    /// Charges the bytes of an admitted read, which may put the bucket into debt. A poll has no `following`.
    pub fn charge_read_bytes(&mut self, bytes: u64, following: Option<Following>, now: Monotonic) {
        self.read_bytes.charge(bytes, now);
        let owed = self.owed_to_follow;
        self.owed_to_follow = match following {
            None if self.read_bytes.ready(now).is_ok() => owed,
            None => owed.saturating_add(bytes).min(GET_RECORDS_BYTES_MAX),
            Some(Following::AtTip | Following::NearTip) => owed.saturating_sub(bytes),
            Some(Following::Searching) => owed.saturating_sub(bytes.saturating_mul(4)),
        };
    }

    fn earn(&mut self, elapsed: Duration) {
        for bucket in [&mut self.write_bytes, &mut self.write_records, &mut self.read_bytes, &mut self.read_calls] {
            bucket.earn(elapsed);
        }
    }
}

fn longest_wait(ready: [(Bucket, Result<(), RateExceeded>); 2]) -> Result<(), Exceeded> {
    let errors = ready.into_iter().filter_map(|(bucket, result)| {
        result.err().map(|RateExceeded { retry_after }| Exceeded { bucket, retry_after })
    });
    errors.max_by_key(|exceeded| exceeded.retry_after).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const START: Monotonic = Monotonic::from_secs(100);

    #[test]
    fn a_write_that_one_bucket_rejects_charges_neither() {
        let mut budget = ShardBudget::new(&ShardLimits::default(), START);
        budget.admit_write(10, 2_000, START).expect("full");
        let before = budget.clone();
        let error = budget.admit_write(10, 1, START).expect_err("records are in debt");
        assert_eq!(error.bucket, Bucket::WriteRecords);
        assert_eq!(budget, before);
    }

    #[test]
    fn the_error_names_the_bucket_and_when_to_retry() {
        let mut budget = ShardBudget::new(&ShardLimits::default(), START);
        budget.admit_write(3 * 1024 * 1024, 1_500, START).expect("full");
        let error = budget.admit_write(1, 1, START).expect_err("both are in debt");
        assert_eq!(error.to_string(), "write bytes per second exceeded, retry after 2.000001s");
    }

    #[test]
    fn a_follower_pays_bytes_and_no_calls() {
        let mut budget = ShardBudget::new(&ShardLimits::default(), START);
        (0..100).for_each(|_| budget.admit_following_read(Following::AtTip, START).expect("no bytes were read"));
        (0..5).for_each(|_| budget.admit_read_call(START).expect("all five calls are left"));
        budget.charge_read_bytes(3 * 1024 * 1024, None, START);
        let error = budget.admit_following_read(Following::AtTip, START).expect_err("1 MiB of debt");
        assert_eq!((error.bucket, error.retry_after.as_millis()), (Bucket::ReadBytes, 500));
    }

    /// Runs a poller and a Follow call for 100 s. The poller wants `poll_bytes` every `interval_ms`, and retries at once.
    /// Returns the bytes per second of both, and the number of throttled polls.
    fn share(poll_bytes: u64, interval_ms: u64, following: Following) -> (u64, u64, u64) {
        let mut budget = ShardBudget::new(&ShardLimits::default(), START);
        let (mut polled, mut followed, mut throttled, mut poll_at, mut follow_at) = (0, 0, 0, 0, START);
        for millis in 0..100_000 {
            let now = START + Duration::from_millis(millis);
            if millis >= poll_at && budget.admit_read_call(now).inspect_err(|_| throttled += 1).is_ok() {
                budget.charge_read_bytes(poll_bytes, None, now);
                polled += poll_bytes;
                poll_at = millis + interval_ms;
            }
            match (now >= follow_at).then(|| budget.admit_following_read(following, now)) {
                Some(Ok(())) => {
                    budget.charge_read_bytes(64 << 10, Some(following), now);
                    followed += 64 << 10;
                }
                Some(Err(exceeded)) => follow_at = now + exceeded.retry_after + Duration::from_millis(5),
                None => {}
            }
        }
        (polled / 100, followed / 100, throttled)
    }

    #[test]
    fn a_search_gets_what_the_pollers_leave_and_throttles_none() {
        for (poll_bytes, interval_ms) in [(100_000, 1_000), (1_000_000, 1_000), (350_000, 200), (1_400_000, 1_000)] {
            let (polled, followed, throttled) = share(poll_bytes, interval_ms, Following::Searching);
            assert_eq!(throttled, 0);
            assert!((2_000_000..2_130_000).contains(&(polled + followed)), "{polled} {followed}");
        }
    }

    #[test]
    fn greedy_pollers_leave_half_to_a_call_near_the_tip_and_a_fifth_to_a_search() {
        for (following, percent) in [(Following::NearTip, 45..55), (Following::Searching, 17..25)] {
            for poll_bytes in [1 << 20, 10 << 20] {
                let (polled, followed, _) = share(poll_bytes, 0, following);
                assert!(percent.contains(&(followed * 100 / (polled + followed))), "{polled} {followed}");
            }
        }
    }

    #[test]
    fn five_calls_a_second_are_admitted_and_a_large_response_is_paid_off() {
        let mut budget = ShardBudget::new(&ShardLimits::default(), START);
        for _ in 0..5 {
            budget.admit_read_call(START).expect("five calls");
        }
        assert_eq!(budget.admit_read_call(START).expect_err("the sixth").bucket, Bucket::ReadCalls);
        let later = START + Duration::from_secs(1);
        budget.admit_read_call(later).expect("a second later");
        budget.charge_read_bytes(10 * 1024 * 1024, None, later);
        let error = budget.admit_read_call(later).expect_err("8 MiB of debt");
        assert_eq!(error.bucket, Bucket::ReadBytes);
        assert_eq!(error.retry_after.as_millis(), 4_000);
    }

    #[test]
    fn a_refunded_write_leaves_the_budget_as_it_was() {
        let mut budget = ShardBudget::new(&ShardLimits::default(), START);
        budget.admit_write(500, 5, START).expect("full");
        budget.refund_write(500, 5);
        assert_eq!(budget, ShardBudget::new(&ShardLimits::default(), START));
    }

    #[test]
    fn ten_thousand_budgets_take_less_than_two_mebibytes() {
        assert!(size_of::<ShardBudget>() * 10_000 < 2 * 1024 * 1024);
    }

    #[test]
    fn a_shard_that_was_idle_has_its_whole_burst_again() {
        let limits = ShardLimits::default();
        assert_eq!(ShardBudget::rebuilt(&limits, [], START), ShardBudget::new(&limits, START));
    }

    proptest! {
        #[test]
        fn a_rebuilt_budget_matches_the_old_leaders_if_it_was_full_a_second_ago(
            writes in prop::collection::vec((1u64..30, 0u64..300_000, 0u64..300), 1..30), rest_ms in 0u64..100,
        ) {
            let limits = ShardLimits::default();
            let mut old = ShardBudget::new(&limits, START);
            let mut now = START;
            let mut taken = Vec::new();
            for (pause_ms, bytes, records) in writes {
                now += Duration::from_millis(pause_ms);
                if old.admit_write(bytes, records, now).is_ok() {
                    taken.push((now, bytes, records));
                }
            }
            now += Duration::from_millis(rest_ms);
            let consumed = taken.iter().map(|&(at, write_bytes, write_records)| Consumed {
                ago: now - at, write_bytes, write_records, ..Consumed::default()
            });
            let new = ShardBudget::rebuilt(&limits, consumed, now);
            old.write_bytes.charge(0, now);
            old.write_records.charge(0, now);
            prop_assert_eq!(new.write_bytes, old.write_bytes);
            prop_assert_eq!(new.write_records, old.write_records);
        }

        #[test]
        fn a_shard_at_its_limit_gets_no_burst_from_the_next_leader(
            pauses_ms in prop::collection::vec(1u64..20, 400..600), bytes in 1_000u64..60_000,
        ) {
            let limits = ShardLimits::default();
            let mut old = ShardBudget::new(&limits, START);
            let mut now = START;
            let mut taken = Vec::new();
            for pause_ms in pauses_ms {
                now += Duration::from_millis(pause_ms);
                // Write until a request is rejected.
                while old.admit_write(bytes, 1, now).is_ok() {
                    taken.push((now, bytes));
                }
            }
            let lately = taken.iter().filter(|(at, _)| now - *at <= ShardBudget::LOOKBACK);
            let consumed = lately.map(|&(at, write_bytes)| Consumed {
                ago: now - at, write_bytes, write_records: 1, ..Consumed::default()
            });
            let mut new = ShardBudget::rebuilt(&limits, consumed, now);
            let mut more = 0;
            while new.admit_write(bytes, 1, now).is_ok() {
                more += 1;
            }
            // Only the debt of one earlier write is forgiven.
            prop_assert!(more <= 2, "{} writes of {} bytes", more, bytes);
        }
    }
}
