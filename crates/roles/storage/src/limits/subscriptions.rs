//! Tracks subscriptions at a group's leader: one per consumer and shard, each with a read budget (D6).
//!
//! The state is in memory only. A new leader learns of subscriptions from their reads. If two claim the same slot, the
//! one that began later wins. The rules follow SubscribeToShard in the Kinesis API reference.

use anabranch_cluster::{NodeError, SubscriptionRead};
use anabranch_limiter::{Bucket, ShardLimits, TokenBucket};
use anabranch_shard::ShardNo;
use anabranch_types::limits::SUBSCRIPTION_TAKEOVER_AFTER;
use anabranch_types::{MapVersion, Monotonic, RequestId, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::time::Duration;

/// An unused slot is dropped after twice the lifetime of a subscription.
const IDLE_EXPIRY: Duration = Duration::from_secs(600);

/// One slot per consumer and shard.
#[derive(Default)]
pub(crate) struct Subscriptions {
    term_state: Mutex<TermState>,
}

/// Reset in every new term, because another replica may have led in between.
#[derive(Default)]
struct TermState {
    term: u64,
    slots: HashMap<(ShardNo, MapVersion), Slot>,
}

/// A consumer's current subscription to a shard.
struct Slot {
    subscription: RequestId,
    /// When it began, by its gateway's clock.
    begun_at: Timestamp,
    /// When another subscription may take over. An estimate if this one began under another leader.
    free_at: Monotonic,
    /// Whether it began under this leader.
    began_here: bool,
    bytes: Option<TokenBucket>,
    used: Monotonic,
}

impl Slot {
    fn of(read: &SubscriptionRead, bytes: Option<TokenBucket>, now: Monotonic, wall: Timestamp) -> Self {
        let age = if read.begins { Duration::ZERO } else { Duration::from_millis(wall.millis_since(read.begun)) };
        Slot {
            subscription: read.subscription,
            begun_at: read.begun,
            free_at: now.plus(SUBSCRIPTION_TAKEOVER_AFTER).minus(age),
            began_here: read.begins,
            bytes,
            used: now,
        }
    }

    /// Checks that `read` holds this slot or may take it over.
    fn check(&self, read: &SubscriptionRead, now: Monotonic) -> Result<(), NodeError> {
        if self.subscription == read.subscription {
            return Ok(());
        }
        if read.begins {
            let retry_after = self.free_at.saturating_sub(now);
            return if retry_after.is_zero() { Ok(()) } else { Err(NodeError::SubscriptionInUse { retry_after }) };
        }
        let is_later = (read.begun, read.subscription.0) > (self.begun_at, self.subscription.0);
        if is_later && !self.began_here { Ok(()) } else { Err(NodeError::SubscriptionTakenOver) }
    }
}

impl Subscriptions {
    fn in_term(&self, term: u64) -> MutexGuard<'_, TermState> {
        let mut term_state = self.term_state.lock();
        if term_state.term < term {
            *term_state = TermState { term, slots: HashMap::new() };
        }
        term_state
    }

    /// Checks that the subscription could claim its slot, without claiming it: its first read may still fail.
    ///
    /// # Errors
    /// Those of [`Subscriptions::claim`].
    pub fn check(&self, term: u64, shard: ShardNo, read: &SubscriptionRead, now: Monotonic) -> Result<(), NodeError> {
        let term_state = self.in_term(term);
        term_state.slots.get(&(shard, read.consumer)).map_or(Ok(()), |slot| slot.check(read, now))
    }

    /// Whether the subscription has claimed its slot in `term` and still has it.
    pub fn holds(&self, term: u64, shard: ShardNo, read: &SubscriptionRead) -> bool {
        let term_state = self.in_term(term);
        term_state.slots.get(&(shard, read.consumer)).is_some_and(|slot| slot.subscription == read.subscription)
    }

    /// Claims or renews the subscription's slot. The consumer's byte budget carries over on a takeover, and starts
    /// full when `limits` changes its rate.
    ///
    /// # Errors
    /// [`NodeError::SubscriptionInUse`] if it begins too soon after another subscription.
    /// [`NodeError::SubscriptionTakenOver`] if another one has taken the slot.
    pub fn claim(
        &self,
        term: u64,
        shard: ShardNo,
        read: &SubscriptionRead,
        now: Monotonic,
        wall: Timestamp,
        limits: Option<ShardLimits>,
    ) -> Result<(), NodeError> {
        let mut term_state = self.in_term(term);
        let key = (shard, read.consumer);
        let rate = limits.map(|limits| limits.consumer_read_bytes_per_second);
        let full = || rate.map(|rate| TokenBucket::new(rate, now));

        let Some(slot) = term_state.slots.get_mut(&key) else {
            term_state.slots.retain(|_, slot| now < slot.used + IDLE_EXPIRY);
            term_state.slots.insert(key, Slot::of(read, full(), now, wall));
            return Ok(());
        };

        slot.check(read, now)?;
        if slot.subscription != read.subscription {
            *slot = Slot::of(read, slot.bytes.take(), now, wall);
        }
        if slot.bytes.as_ref().map(TokenBucket::rate) != rate {
            slot.bytes = full();
        }
        slot.used = now;
        Ok(())
    }

    /// Admits a read unless the consumer's budget is in debt.
    ///
    /// # Errors
    /// [`NodeError::Throttled`] if it is.
    pub fn admit(&self, shard: ShardNo, consumer: MapVersion, now: Monotonic) -> Result<(), NodeError> {
        let mut term_state = self.term_state.lock();
        let bytes = term_state.slots.get_mut(&(shard, consumer)).and_then(|slot| slot.bytes.as_mut());
        bytes
            .map_or(Ok(()), |bytes| bytes.ready(now))
            .map_err(|exceeded| NodeError::Throttled { bucket: Bucket::ReadBytes, retry_after: exceeded.retry_after })
    }

    /// Charges the bytes that a read returned. The budget may go into debt.
    pub fn charge(&self, shard: ShardNo, consumer: MapVersion, bytes: u64, now: Monotonic) {
        let mut term_state = self.term_state.lock();
        if let Some(bucket) = term_state.slots.get_mut(&(shard, consumer)).and_then(|slot| slot.bytes.as_mut()) {
            bucket.charge(bytes, now);
        }
    }

    /// Drops the slots of deleted shards.
    pub fn retain(&self, exists: impl Fn(ShardNo) -> bool) {
        self.term_state.lock().slots.retain(|(shard, _), _| exists(*shard));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: ShardNo = ShardNo(1);
    const WALL: Timestamp = Timestamp::from_millis(1_742_000_000_000);

    fn at(seconds: u64) -> Monotonic {
        Monotonic::from_secs(1_000 + seconds)
    }

    /// A read of subscription `id`, which began `begun_s` seconds into the test.
    fn read(id: u128, begun_s: u64, begins: bool) -> SubscriptionRead {
        let begun = WALL.plus(Duration::from_secs(begun_s));
        SubscriptionRead { consumer: MapVersion(7), subscription: RequestId(id), begun, begins }
    }

    fn claim(all: &Subscriptions, term: u64, read: SubscriptionRead, seconds: u64) -> Result<(), String> {
        let wall = WALL.plus(Duration::from_secs(seconds));
        all.claim(term, SHARD, &read, at(seconds), wall, Some(ShardLimits::default()))
            .map_err(|error| error.to_string())
    }

    const TAKEN_OVER: &str = "another subscription of the consumer has taken over";

    fn in_use(seconds: u64) -> String {
        format!("the consumer has a subscription, retry after {:?}", Duration::from_secs(seconds))
    }

    #[test]
    fn a_second_subscription_is_rejected_for_five_seconds_and_then_takes_over() {
        let all = Subscriptions::default();
        assert_eq!(claim(&all, 1, read(1, 0, true), 0), Ok(()));
        assert_eq!(claim(&all, 1, read(1, 0, true), 1), Ok(()), "a retry");
        assert_eq!(claim(&all, 1, read(2, 4, true), 4), Err(in_use(1)));
        assert_eq!(claim(&all, 1, read(1, 0, false), 4), Ok(()));
        assert_eq!(claim(&all, 1, read(2, 5, true), 5), Ok(()));
        assert_eq!(claim(&all, 1, read(1, 0, false), 5), Err(TAKEN_OVER.to_owned()));
        assert_eq!(claim(&all, 1, read(2, 5, false), 5), Ok(()));
        assert_eq!(claim(&all, 1, read(1, 0, true), 9), Err(in_use(1)), "the first is treated like any new one");
    }

    #[test]
    fn checking_a_new_subscription_does_not_end_the_current_one() {
        let all = Subscriptions::default();
        let check = |id| all.check(1, SHARD, &read(id, 5, true), at(5)).map_err(|error| error.to_string());
        assert_eq!(claim(&all, 1, read(1, 0, true), 0), Ok(()));
        assert_eq!([check(2), check(3)], [Ok(()), Ok(())]);
        assert_eq!(claim(&all, 1, read(1, 0, false), 5), Ok(()), "the first continues");
        assert_eq!(claim(&all, 1, read(3, 5, true), 5), Ok(()));
        assert_eq!(claim(&all, 1, read(2, 5, true), 5), Err(in_use(5)));
        assert_eq!([check(2), check(3)], [Err(in_use(5)), Ok(())], "the third may retry");
    }

    #[test]
    fn a_slot_is_held_from_its_claim_until_a_takeover_or_a_new_term() {
        let all = Subscriptions::default();
        let holds = |term, id| all.holds(term, SHARD, &read(id, 0, false));
        assert!(!holds(1, 1));
        assert_eq!(claim(&all, 1, read(1, 0, true), 0), Ok(()));
        assert_eq!([holds(1, 1), holds(1, 2)], [true, false]);
        assert_eq!(claim(&all, 1, read(2, 5, true), 5), Ok(()));
        assert_eq!([holds(1, 1), holds(1, 2), holds(2, 2)], [false, true, false]);
    }

    #[test]
    fn consumers_and_shards_are_independent() {
        let all = Subscriptions::default();
        let other = SubscriptionRead { consumer: MapVersion(8), ..read(2, 0, true) };
        assert_eq!(claim(&all, 1, read(1, 0, true), 0), Ok(()));
        assert_eq!(claim(&all, 1, other, 0), Ok(()));
        assert!(all.claim(1, ShardNo(2), &read(3, 0, true), at(0), WALL, None).is_ok());
    }

    #[test]
    fn a_new_leader_keeps_the_subscription_that_began_last() {
        let all = Subscriptions::default();
        assert_eq!(claim(&all, 1, read(1, 0, true), 0), Ok(()));
        assert_eq!(claim(&all, 1, read(2, 5, true), 5), Ok(()));
        assert_eq!(claim(&all, 2, read(1, 0, false), 6), Ok(()), "the new leader has not seen the other");
        assert_eq!(claim(&all, 2, read(2, 5, false), 6), Ok(()));
        assert_eq!(claim(&all, 2, read(1, 0, false), 6), Err(TAKEN_OVER.to_owned()));
        assert_eq!(claim(&all, 2, read(3, 7, true), 7), Err(in_use(3)), "it began two seconds ago");
        assert_eq!(claim(&all, 2, read(3, 10, true), 10), Ok(()));
    }

    #[test]
    fn a_clock_that_runs_ahead_does_not_win_a_slot_back() {
        let all = Subscriptions::default();
        assert_eq!(claim(&all, 1, read(1, 30, true), 0), Ok(()));
        assert_eq!(claim(&all, 1, read(2, 6, true), 6), Ok(()));
        assert_eq!(claim(&all, 1, read(1, 30, false), 6), Err(TAKEN_OVER.to_owned()));
    }

    #[test]
    fn the_read_budget_belongs_to_the_consumer_and_survives_a_takeover() {
        let all = Subscriptions::default();
        let (consumer, mebibyte) = (MapVersion(7), 1024 * 1024);
        claim(&all, 1, read(1, 0, true), 0).expect("the first");
        all.admit(SHARD, consumer, at(0)).expect("nothing was read");
        all.charge(SHARD, consumer, 14 * mebibyte, at(0));
        claim(&all, 1, read(2, 5, true), 5).expect("five seconds later");
        let throttled = all.admit(SHARD, consumer, at(5)).expect_err("12 MiB of debt, 10 paid");
        assert!(matches!(throttled, NodeError::Throttled { retry_after, .. } if retry_after.as_millis() == 1_000));
        all.admit(SHARD, consumer, at(7)).expect("it is paid");
        all.charge(SHARD, consumer, 99 * mebibyte, at(7));
        all.claim(1, SHARD, &read(2, 5, false), at(7), WALL, None).expect("it holds the slot");
        all.charge(SHARD, consumer, 99 * mebibyte, at(7));
        all.admit(SHARD, consumer, at(7)).expect("the limits were lifted");
    }

    #[test]
    fn slots_of_deleted_shards_and_idle_slots_are_dropped() {
        let all = Subscriptions::default();
        claim(&all, 1, read(1, 0, true), 0).expect("the first");
        let other = SubscriptionRead { consumer: MapVersion(8), ..read(2, 0, true) };
        claim(&all, 1, other, 600).expect("another consumer");
        assert_eq!(all.term_state.lock().slots.len(), 1, "ten minutes were enough");
        all.retain(|shard| shard != SHARD);
        assert_eq!(all.term_state.lock().slots.len(), 0);
    }
}
