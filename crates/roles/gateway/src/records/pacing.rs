//! Sends each replication group only as many bytes as it commits in about a second and a half.
//!
//! Whether the network, a disk or a CPU is the limit, more would only queue until it times out. The excess is rejected
//! here, before it has used any of them.

use anabranch_cluster::{NodeError, RateWindow};
use anabranch_types::GroupId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// The latency of puts under overload. It is longer than an election, and than a few syncs of a slow disk.
const TARGET: Duration = Duration::from_millis(1_500);
const WINDOW_BYTES_MIN: usize = 256 << 10;
const FIRST_WINDOW: RateWindow = RateWindow::new(2 * WINDOW_BYTES_MIN, WINDOW_BYTES_MIN..=usize::MAX);
/// A put of this age shows that the rate has fallen, before any reply does.
const LATE_AFTER: Duration = Duration::from_secs(2);
/// The measured rate is forgotten after a pause of this length.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long a put waits for the window. That absorbs a burst or an election.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The same once the group is known to be overloaded. Waiting puts hold memory.
const OVERLOAD_WAIT_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct Pacing(Mutex<HashMap<GroupId, Arc<GroupPacing>>>);

struct GroupPacing {
    state: Mutex<State>,
    /// Orders the puts that wait.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

struct State {
    window: RateWindow,
    in_flight_bytes: usize,
    /// The start of each put in flight, by its number.
    begun: BTreeMap<u64, Instant>,
    next_number: u64,
    /// A running total.
    stored_bytes: usize,
    finished_at: Instant,
    overloaded_until: Instant,
    /// Whether the last put failed for another reason than overload.
    is_failing: bool,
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
    /// Waits up to `within` until `group` can accept a put of `bytes`. An idle group accepts any size. Cancel-safe.
    ///
    /// # Errors
    /// [`NodeError::overloaded`], or another `Unavailable` if the group's puts are failing.
    pub async fn admit(&self, group: GroupId, bytes: usize, within: Duration) -> Result<Slot, NodeError> {
        let pacing = Arc::clone(self.0.lock().entry(group).or_insert_with(GroupPacing::new));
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
            let mut state = pacing.state.lock();
            state.overloaded_until = Instant::now() + WAIT_MAX;
            if state.is_failing {
                return NodeError::Unavailable { reason: format!("group {group} is not responding") };
            }
            NodeError::overloaded()
        })
    }
}

impl GroupPacing {
    fn new() -> Arc<Self> {
        let now = Instant::now();
        let state = State {
            window: FIRST_WINDOW,
            in_flight_bytes: 0,
            begun: BTreeMap::new(),
            next_number: 0,
            stored_bytes: 0,
            finished_at: now,
            overloaded_until: now,
            is_failing: false,
        };
        Arc::new(GroupPacing { state: Mutex::new(state), turn: tokio::sync::Mutex::new(()), freed: Notify::new() })
    }

    fn try_admit(self: &Arc<Self>, bytes: usize) -> Option<Slot> {
        let now = Instant::now();
        let mut state = self.state.lock();
        if now - state.finished_at >= IDLE_MAX {
            state.window = FIRST_WINDOW;
        }
        let is_late = state.begun.values().next().is_some_and(|oldest| now - *oldest >= LATE_AFTER);
        let window_bytes = if is_late { WINDOW_BYTES_MIN } else { state.window.bytes() };
        if state.in_flight_bytes >= window_bytes {
            return None;
        }
        let number = state.next_number;
        state.next_number += 1;
        state.begun.insert(number, now);
        state.in_flight_bytes += bytes;
        Some(Slot {
            group: Arc::clone(self),
            number,
            bytes,
            stored_before: state.stored_bytes,
            is_stored: false,
            queued_bytes: state.in_flight_bytes,
        })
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
        let took = state.begun.remove(&self.number).map_or(Duration::ZERO, |begun| now - begun);
        state.in_flight_bytes -= self.bytes;
        state.finished_at = now;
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
        let pacing = &Pacing::default();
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
    async fn a_load_within_the_capacity_is_never_throttled() {
        assert_eq!(offer(19).await.len(), 60 * 19);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_group_delays_no_other_and_recovers_with_its_puts() {
        let pacing = Pacing::default();
        let large = pacing.admit(GROUP, 10 << 20, Duration::ZERO).await.unwrap();
        assert!(pacing.admit(GROUP, 1, Duration::MAX).await.is_err_and(|error| error.is_overloaded()));
        assert!(pacing.admit(GroupId(2), 1, Duration::ZERO).await.is_ok());
        drop(large);
        assert!(pacing.admit(GROUP, 1, Duration::ZERO).await.is_ok());
    }
}
