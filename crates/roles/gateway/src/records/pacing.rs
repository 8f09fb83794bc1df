//! Tracks the puts in flight to each replication group, and limits them by two rules.
//!
//! - A [`BacklogPermit`] counts a put's plain bytes, also while it waits for a slot or for a new shard map. A stalled
//!   group gets a bounded share, so that it cannot use up the memory that puts to other groups need (D16).
//! - A [`Slot`] counts the bytes sent, during the call to the leader. A group gets only as many as it commits in about
//!   a second and a half. Whether the network, a disk or a CPU is the limit, more would only queue until it times out.
//!
//! The streams that hold the most yield first. Neither rule limits a stream that is within its [fair part](Holdings).

mod holdings;

use anabranch_cluster::{NodeError, RateWindow};
use anabranch_runtime::{Holding, Pressure, PressureKind};
use anabranch_types::{GroupId, Holder};
use holdings::Holdings;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// A group is stalled once a put has waited this long, which is longer than a leader election takes.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The latency of puts under overload. It is longer than an election, and than a few syncs of a slow disk.
const TARGET: Duration = Duration::from_millis(1_500);
const WINDOW_BYTES_MIN: usize = 256 << 10;
const FIRST_WINDOW: RateWindow = RateWindow::new(2 * WINDOW_BYTES_MIN, WINDOW_BYTES_MIN..=usize::MAX);
/// A put that has been in flight this long shows that the rate has fallen, so the window drops to its minimum.
const LATE_AFTER: Duration = Duration::from_secs(2);
/// A group is slow once a put has been in flight this long. It is throttled while the open calls hold too much memory.
const SLOW_AFTER: Duration = Duration::from_millis(400);
const QUIET_BYTES_MAX: usize = 32 << 10;
/// Streams that hold little may together exceed the memory limit by the limit divided by this.
const RESERVE_DIVISOR: usize = 4;
/// The measured rate is forgotten after a pause of this length.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long a put waits for the window. That absorbs a burst or an election.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The same once the group is known to be overloaded. Waiting puts hold memory.
const OVERLOAD_WAIT_MAX: Duration = Duration::from_millis(250);

pub(crate) struct Pacing {
    groups: Mutex<HashMap<GroupId, Arc<GroupPacing>>>,
    /// The record bytes of all open calls. A call holds all of its memory until its slowest part ends.
    calls: Mutex<Holdings>,
    bytes_max: usize,
    pressure: Pressure,
}

/// Counts a call's records until it is dropped.
pub(crate) struct OpenCall<'a> {
    pacing: &'a Pacing,
    holder: Holder,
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
    /// The same bytes by stream.
    senders: Holdings,
    /// The bytes of all puts that have stored a record. Its growth during a put gives the group's rate.
    stored_bytes: usize,
    finished_at: Instant,
    overloaded_until: Instant,
    /// The group counts as slow until then, even if no put in flight is old enough to show it.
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
    holder: Holder,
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
    pub fn new(bytes_max: usize, pressure: Pressure) -> Self {
        Pacing { groups: Mutex::default(), calls: Mutex::default(), bytes_max, pressure }
    }

    pub fn open_call(&self, holder: Holder, bytes: usize) -> OpenCall<'_> {
        self.calls.lock().add(&holder, bytes);
        OpenCall { pacing: self, holder, bytes }
    }

    /// Whether the open calls of `holder` are within its fair part of the reserve, so that a shortage is not its fault.
    fn holds_little(&self, holder: &Holder) -> bool {
        self.calls.lock().is_within_part(holder, 0, self.bytes_max / RESERVE_DIVISOR)
    }

    /// Whether the open calls hold so much memory that none should wait.
    pub fn is_short(&self) -> bool {
        self.calls.lock().total() > self.bytes_max
    }

    /// Whether a put to `group` has just been slow, or has failed.
    pub fn is_slow(&self, group: GroupId) -> bool {
        let pacing = self.of(group);
        let state = pacing.state.lock();
        state.is_failing || state.is_slow(Instant::now())
    }

    fn of(&self, group: GroupId) -> Arc<GroupPacing> {
        Arc::clone(self.groups.lock().entry(group).or_insert_with(GroupPacing::new))
    }

    /// Adds a put to the backlog of `group`.
    ///
    /// # Errors
    /// `Unavailable` if the group is stalled and the put would exceed its limit.
    pub fn enter(&self, group: GroupId, holder: &Holder, plain_bytes: usize) -> Result<BacklogPermit, NodeError> {
        let now = Instant::now();
        let pacing = self.of(group);
        let backlog = &mut pacing.state.lock().backlog;
        if backlog.oldest_age(now) >= STALLED_AFTER
            && backlog.bytes + plain_bytes > self.bytes_max
            && !self.holds_little(holder)
        {
            let reason = format!("group {group} is not responding and already has {} bytes in flight", backlog.bytes);
            return Err(NodeError::unavailable(reason));
        }
        Ok(BacklogPermit { group: Arc::clone(&pacing), number: backlog.add(plain_bytes, now), plain_bytes })
    }

    /// Waits up to `within` until `group` can accept a put of `bytes`. An idle group accepts any size. Cancel-safe.
    ///
    /// # Errors
    /// [`NodeError::overloaded`], or another `Unavailable` if the group's puts are failing.
    pub async fn admit(
        &self,
        group: GroupId,
        holder: &Holder,
        bytes: usize,
        within: Duration,
    ) -> Result<Slot, NodeError> {
        let pacing = self.of(group);
        if self.is_short() && pacing.is_slow_for(bytes) && !self.holds_little(holder) {
            return Err(self.reject(group, || self.calls.lock().list()));
        }

        if let Some(slot) = pacing.overtake(holder, bytes) {
            return Ok(slot);
        }

        let is_overloaded = Instant::now() < pacing.state.lock().overloaded_until;
        let admitted = async {
            let _turn = pacing.turn.lock().await;
            loop {
                if let Some(slot) = pacing.try_admit(holder, bytes) {
                    return slot;
                }
                pacing.freed.notified().await;
            }
        };
        let wait_max = if is_overloaded { OVERLOAD_WAIT_MAX } else { WAIT_MAX };
        timeout(wait_max.min(within), admitted).await.map_err(|_| {
            pacing.state.lock().overloaded_until = Instant::now() + WAIT_MAX;
            self.reject(group, || pacing.state.lock().senders.list())
        })
    }

    fn reject(&self, group: GroupId, holdings: impl FnOnce() -> Vec<Holding>) -> NodeError {
        if self.of(group).state.lock().is_failing {
            return NodeError::unavailable(format!("group {group} is not responding"));
        }
        self.pressure.note(PressureKind::Rejected, holdings);
        NodeError::overloaded()
    }
}

impl GroupPacing {
    fn new() -> Arc<Self> {
        let now = Instant::now();
        let state = State {
            window: FIRST_WINDOW,
            backlog: InFlight::default(),
            sent: InFlight::default(),
            senders: Holdings::default(),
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
        !is_quiet && state.is_slow(now)
    }

    /// Admits a put ahead of those that wait, and into a full window, if its stream stays within its part. The larger
    /// streams then wait longer.
    fn overtake(self: &Arc<Self>, holder: &Holder, bytes: usize) -> Option<Slot> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let window_bytes = state.window_bytes(now);
        state.senders.is_within_part(holder, bytes, window_bytes).then(|| self.send(&mut state, holder, bytes, now))
    }

    fn try_admit(self: &Arc<Self>, holder: &Holder, bytes: usize) -> Option<Slot> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let window_bytes = state.window_bytes(now);
        (state.sent.bytes < window_bytes).then(|| self.send(&mut state, holder, bytes, now))
    }

    fn send(self: &Arc<Self>, state: &mut State, holder: &Holder, bytes: usize, now: Instant) -> Slot {
        let number = state.sent.add(bytes, now);
        state.senders.add(holder, bytes);
        debug_assert_eq!(state.senders.total(), state.sent.bytes, "each sent byte has one holder");
        Slot {
            group: Arc::clone(self),
            holder: holder.clone(),
            number,
            bytes,
            stored_before: state.stored_bytes,
            is_stored: false,
            queued_bytes: state.sent.bytes,
        }
    }
}

impl State {
    fn is_slow(&self, now: Instant) -> bool {
        self.sent.oldest_age(now) >= SLOW_AFTER || now < self.slow_until
    }

    fn window_bytes(&mut self, now: Instant) -> usize {
        if now - self.finished_at >= IDLE_MAX {
            self.window = FIRST_WINDOW;
        }
        if self.sent.oldest_age(now) >= LATE_AFTER { WINDOW_BYTES_MIN } else { self.window.bytes() }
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
        let begun = self.begun.remove(&number);
        debug_assert!(begun.is_some(), "a put is removed once");
        debug_assert!(!self.begun.is_empty() || self.bytes == 0, "D16: each put returns the bytes that it added");
        begun
    }

    fn oldest_age(&self, now: Instant) -> Duration {
        self.begun.values().next().map_or(Duration::ZERO, |oldest| now - *oldest)
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.pacing.calls.lock().remove(&self.holder, self.bytes);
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
        state.senders.remove(&self.holder, self.bytes);
        debug_assert_eq!(state.senders.total(), state.sent.bytes, "each sent byte has one holder");

        state.finished_at = now;
        if took >= SLOW_AFTER {
            state.slow_until = now + TARGET;
        }
        if self.is_stored {
            state.stored_bytes += self.bytes;
        }

        // A quick rejection is no measurement of the rate.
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
mod tests;
