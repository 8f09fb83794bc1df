//! Tracks the puts in flight to each replication group, and limits them by two rules.
//!
//! - A [`BacklogPermit`] counts a put's plain bytes, also while it waits for a slot or for a new shard map. A stalled
//!   group gets a bounded share, so that it cannot use up the memory that puts to other groups need (D16).
//! - A [`Slot`] counts the bytes sent, during the call to the leader. A group gets only as many as it commits in about
//!   a second and a half. Whether the network, a disk or a CPU is the limit, more would only queue until it times out.

use anabranch_cluster::{NodeError, RateWindow};
use anabranch_types::GroupId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// A group is stalled once a put has waited this long, which is longer than a leader election takes.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The latency of puts under overload. It is longer than an election, and than a few syncs of a slow disk.
const TARGET: Duration = Duration::from_millis(1_500);
const WINDOW_BYTES_MIN: usize = 256 << 10;
const FIRST_WINDOW: RateWindow = RateWindow::new(2 * WINDOW_BYTES_MIN, WINDOW_BYTES_MIN..=usize::MAX);
/// A put of this age shows that the rate has fallen, before any reply does.
const LATE_AFTER: Duration = Duration::from_secs(2);
/// A group with a put of this age gets no more while the open calls hold too much memory.
const SLOW_AFTER: Duration = Duration::from_millis(400);
const QUIET_BYTES_MAX: usize = 32 << 10;
/// The measured rate is forgotten after a pause of this length.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long a put waits for the window. That absorbs a burst or an election.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The same once the group is known to be overloaded. Waiting puts hold memory.
const OVERLOAD_WAIT_MAX: Duration = Duration::from_millis(250);

pub(crate) struct Pacing {
    groups: Mutex<HashMap<GroupId, Arc<GroupPacing>>>,
    /// The record bytes of all open calls. A call holds all of its memory until its slowest part ends.
    call_bytes: AtomicUsize,
    bytes_max: usize,
}

/// Counts a call's records until it is dropped.
pub(crate) struct OpenCall<'a> {
    pacing: &'a Pacing,
    bytes: usize,
}

struct GroupPacing {
    state: Mutex<State>,
    /// Orders the puts that wait.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

struct State {
    window: RateWindow,
    /// The puts with a [`BacklogPermit`].
    backlog: InFlight,
    /// The puts with a [`Slot`].
    sent: InFlight,
    /// A running total.
    stored_bytes: usize,
    finished_at: Instant,
    overloaded_until: Instant,
    /// Bridges the time until the next put is old enough to show that the group is still slow.
    slow_until: Instant,
    /// Whether the last put failed for another reason than overload.
    is_failing: bool,
}

#[derive(Default)]
struct InFlight {
    bytes: usize,
    /// The start of each put, by its number.
    begun: BTreeMap<u64, Instant>,
    next_number: u64,
}

/// A put's share of the backlog, until it is dropped.
pub(crate) struct BacklogPermit {
    group: Arc<GroupPacing>,
    number: u64,
    plain_bytes: usize,
}

/// A put's share of the window, until it is dropped.
pub(crate) struct Slot {
    group: Arc<GroupPacing>,
    number: u64,
    bytes: usize,
    stored_before: usize,
    is_stored: bool,
    /// The bytes of this put and of those ahead of it.
    pub queued_bytes: usize,
}

impl Pacing {
    /// `bytes_max` bounds the backlog of each stalled group. Once all open calls together exceed it, slow groups are
    /// throttled at once, so that memory remains for other requests.
    pub fn new(bytes_max: usize) -> Self {
        Pacing { groups: Mutex::default(), call_bytes: AtomicUsize::new(0), bytes_max }
    }

    pub fn open_call(&self, bytes: usize) -> OpenCall<'_> {
        self.call_bytes.fetch_add(bytes, Ordering::Relaxed);
        OpenCall { pacing: self, bytes }
    }

    fn of(&self, group: GroupId) -> Arc<GroupPacing> {
        Arc::clone(self.groups.lock().entry(group).or_insert_with(GroupPacing::new))
    }

    /// Adds a put to the backlog of `group`.
    ///
    /// # Errors
    /// `Unavailable` if the group is stalled and the put would exceed its limit.
    pub fn enter(&self, group: GroupId, plain_bytes: usize) -> Result<BacklogPermit, NodeError> {
        let now = Instant::now();
        let pacing = self.of(group);
        let backlog = &mut pacing.state.lock().backlog;
        if backlog.oldest_age(now) >= STALLED_AFTER && backlog.bytes + plain_bytes > self.bytes_max {
            let reason = format!("group {group} is not responding and already has {} bytes in flight", backlog.bytes);
            return Err(NodeError::unavailable(reason));
        }
        Ok(BacklogPermit { group: Arc::clone(&pacing), number: backlog.add(plain_bytes, now), plain_bytes })
    }

    /// Waits up to `within` until `group` can accept a put of `bytes`. An idle group accepts any size. Cancel-safe.
    ///
    /// # Errors
    /// [`NodeError::overloaded`], or another `Unavailable` if the group's puts are failing.
    pub async fn admit(&self, group: GroupId, bytes: usize, within: Duration) -> Result<Slot, NodeError> {
        let pacing = self.of(group);
        if self.call_bytes.load(Ordering::Relaxed) > self.bytes_max && pacing.is_slow_for(bytes) {
            return Err(pacing.reject(group));
        }

        let is_overloaded = Instant::now() < pacing.state.lock().overloaded_until;
        let admitted = async {
            let _turn = pacing.turn.lock().await;
            loop {
                if let Some(slot) = pacing.try_admit(bytes) {
                    return slot;
                }
                pacing.freed.notified().await;
            }
        };
        let wait_max = if is_overloaded { OVERLOAD_WAIT_MAX } else { WAIT_MAX };
        timeout(wait_max.min(within), admitted).await.map_err(|_| {
            pacing.state.lock().overloaded_until = Instant::now() + WAIT_MAX;
            pacing.reject(group)
        })
    }
}

impl GroupPacing {
    fn new() -> Arc<Self> {
        let now = Instant::now();
        let state = State {
            window: FIRST_WINDOW,
            backlog: InFlight::default(),
            sent: InFlight::default(),
            stored_bytes: 0,
            finished_at: now,
            overloaded_until: now,
            slow_until: now,
            is_failing: false,
        };
        Arc::new(GroupPacing { state: Mutex::new(state), turn: tokio::sync::Mutex::new(()), freed: Notify::new() })
    }

    /// Whether a put of `bytes` would hold its call's memory for long. Small puts to a quiet group hold too little to
    /// count.
    fn is_slow_for(&self, bytes: usize) -> bool {
        let now = Instant::now();
        let state = self.state.lock();
        let is_quiet = state.sent.bytes + bytes <= QUIET_BYTES_MAX;
        !is_quiet && (state.sent.oldest_age(now) >= SLOW_AFTER || now < state.slow_until)
    }

    fn reject(&self, group: GroupId) -> NodeError {
        if self.state.lock().is_failing {
            return NodeError::unavailable(format!("group {group} is not responding"));
        }
        NodeError::overloaded()
    }

    fn try_admit(self: &Arc<Self>, bytes: usize) -> Option<Slot> {
        let now = Instant::now();
        let mut state = self.state.lock();
        if now - state.finished_at >= IDLE_MAX {
            state.window = FIRST_WINDOW;
        }
        let is_late = state.sent.oldest_age(now) >= LATE_AFTER;
        let window_bytes = if is_late { WINDOW_BYTES_MIN } else { state.window.bytes() };
        if state.sent.bytes >= window_bytes {
            return None;
        }

        let number = state.sent.add(bytes, now);
        Some(Slot {
            group: Arc::clone(self),
            number,
            bytes,
            stored_before: state.stored_bytes,
            is_stored: false,
            queued_bytes: state.sent.bytes,
        })
    }
}

impl InFlight {
    /// Returns the put's number.
    fn add(&mut self, bytes: usize, now: Instant) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.bytes += bytes;
        self.begun.insert(number, now);
        number
    }

    /// Returns the put's start.
    fn remove(&mut self, number: u64, bytes: usize) -> Option<Instant> {
        self.bytes -= bytes;
        self.begun.remove(&number)
    }

    fn oldest_age(&self, now: Instant) -> Duration {
        self.begun.values().next().map_or(Duration::ZERO, |oldest| now - *oldest)
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.pacing.call_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Drop for BacklogPermit {
    fn drop(&mut self) {
        self.group.state.lock().backlog.remove(self.number, self.plain_bytes);
    }
}

impl Slot {
    /// Ends the put. `result` is whether it stored any record.
    pub fn finish(mut self, result: Result<bool, &NodeError>) {
        self.is_stored = matches!(result, Ok(true));
        self.group.state.lock().is_failing = result.is_err_and(|error| !error.is_overloaded());
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let now = Instant::now();
        let mut state = self.group.state.lock();
        let took = state.sent.remove(self.number, self.bytes).map_or(Duration::ZERO, |begun| now - begun);
        state.finished_at = now;
        if took >= SLOW_AFTER {
            state.slow_until = now + TARGET;
        }
        if self.is_stored {
            state.stored_bytes += self.bytes;
        }
        // A quick rejection says nothing about the rate.
        if self.is_stored || took > TARGET {
            let stored_meanwhile = state.stored_bytes - self.stored_before;
            state.window.observe(stored_meanwhile, took, TARGET);
        }
        drop(state);
        self.group.freed.notify_one();
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "time is paused, so a sleep only advances it")]
mod tests {
    use super::*;
    use futures::future::join_all;
    use tokio::time::sleep;

    const PUT_BYTES: usize = 100_000;
    const GROUP: GroupId = GroupId(1);

    /// Offers puts for a minute to a group that commits 20 a second. Returns the latency of each that was admitted.
    async fn offer(per_second: u32) -> Vec<Duration> {
        let pacing = &Pacing::new(usize::MAX);
        let link = &tokio::sync::Mutex::new(());
        let puts = (0..60 * per_second).map(|nth| async move {
            sleep(Duration::from_secs(1) * nth / per_second).await;
            let begun = Instant::now();
            let slot = pacing.admit(GROUP, PUT_BYTES, Duration::MAX).await;
            let slot = slot.inspect_err(|error| assert!(error.is_overloaded())).ok()?;
            let _link = link.lock().await;
            sleep(Duration::from_millis(50)).await;
            slot.finish(Ok(true));
            Some(begun.elapsed())
        });
        tokio::task::unconstrained(join_all(puts)).await.into_iter().flatten().collect()
    }

    #[tokio::test(start_paused = true)]
    async fn an_overloaded_group_stays_busy_and_its_puts_do_not_time_out() {
        for per_second in [40, 200] {
            let latencies = offer(per_second).await;
            assert!((1_200..1_300).contains(&latencies.len()), "{} at {per_second}", latencies.len());
            assert!(latencies.iter().all(|took| *took < Duration::from_secs(4)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_stalled_group_is_limited_in_plain_bytes() {
        let pacing = Pacing::new(100);
        let first = pacing.enter(GROUP, 90).expect("the first");
        sleep(Duration::from_millis(999)).await;
        let second = pacing.enter(GROUP, 90).expect("it is not stalled yet");

        sleep(Duration::from_millis(1)).await;
        let rejection = pacing.enter(GROUP, 90).err();
        assert!(matches!(rejection, Some(NodeError::Unavailable { .. })), "{rejection:?}");
        assert!(pacing.enter(GroupId(2), 90).is_ok(), "another group is unaffected");
        drop(first);
        assert!(pacing.enter(GROUP, 90).is_ok(), "it has responded");

        sleep(STALLED_AFTER).await;
        assert!(pacing.enter(GROUP, 10).is_ok(), "its share is not used up");
        assert!(pacing.enter(GROUP, 11).is_err());
        drop(second);
        assert!(pacing.enter(GROUP, 1_000).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_parked_put_takes_none_of_the_window() {
        let pacing = Pacing::new(0);
        let _parked = pacing.enter(GROUP, 10 << 20).unwrap();
        assert_eq!(pacing.admit(GROUP, 1, Duration::ZERO).await.unwrap().queued_bytes, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_within_the_capacity_is_never_throttled() {
        assert_eq!(offer(19).await.len(), 60 * 19);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_and_busy_group_is_throttled_for_the_memory_of_open_calls() {
        let pacing = Pacing::new(1 << 20);
        let busy = pacing.admit(GROUP, WINDOW_BYTES_MIN, Duration::ZERO).await.unwrap();
        let _quiet = pacing.admit(GroupId(2), 1, Duration::ZERO).await.unwrap();
        let call = pacing.open_call(2 << 20);
        assert!(pacing.admit(GROUP, 1, Duration::MAX).await.is_ok(), "it is not slow yet");
        sleep(SLOW_AFTER).await;
        assert!(pacing.admit(GROUP, 1, Duration::MAX).await.is_err_and(|error| error.is_overloaded()));
        assert!(pacing.admit(GroupId(2), 1, Duration::MAX).await.is_ok());
        drop(busy);
        assert!(pacing.admit(GROUP, PUT_BYTES, Duration::MAX).await.is_err(), "its last put was slow");
        drop(call);
        assert!(pacing.admit(GROUP, PUT_BYTES, Duration::MAX).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_group_delays_no_other_and_recovers_with_its_puts() {
        let pacing = Pacing::new(usize::MAX);
        let large = pacing.admit(GROUP, 10 << 20, Duration::ZERO).await.unwrap();
        assert!(pacing.admit(GROUP, 1, Duration::MAX).await.is_err_and(|error| error.is_overloaded()));
        assert!(pacing.admit(GroupId(2), 1, Duration::ZERO).await.is_ok());
        drop(large);
        assert!(pacing.admit(GROUP, 1, Duration::ZERO).await.is_ok());
    }
}
