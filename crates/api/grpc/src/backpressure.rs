//! Slows a Produce stream when memory is short, by not reading its next message (D16).
//!
//! Credits bound one stream, but the credits of a dozen streams exceed the node's memory. All streams therefore take
//! turns for one share of the budget, which leaves the rest to other requests. A stream gets its turn for a whole
//! message, because streams that each held part of a message could wait for each other forever.
//!
//! The unread bytes of a waiting stream fill its HTTP/2 window and are not charged, so only some streams may wait.

use crate::charged_body::CallMemory;
use anabranch_runtime::{Env, SLOW_AFTER};
use anabranch_types::{Monotonic, StreamName};
use futures::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The budget divided by this is the share in message bytes. A byte is charged twice, so they take half of the budget,
/// which is two thirds of what one user may have.
const SHARE_DIVISOR: u64 = 4;
/// The share divided by this is what the producers of one data stream leave to the others, in case it is throttled.
const RESERVE_DIVISOR: usize = 4;
/// The pending bytes that a stream may have without a turn, so that a light producer never queues behind heavy ones.
const EXEMPT_BYTES: usize = 128 << 10;
/// The pause between attempts to charge an exhausted budget.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// What the Produce streams of a node share.
#[derive(Debug, Clone)]
pub(crate) struct ProduceShare {
    bytes: Arc<Semaphore>,
    /// What each data stream with producers may still take of `bytes`.
    quotas: Arc<Mutex<BTreeMap<StreamName, Weak<Semaphore>>>>,
    quota_bytes: usize,
    waits: Arc<Semaphore>,
}

impl ProduceShare {
    pub fn new(budget_bytes: u64, waits: Arc<Semaphore>) -> Self {
        let bytes_max = (budget_bytes / SHARE_DIVISOR).min(u32::MAX.into()) as usize;
        let quota_bytes = bytes_max - bytes_max / RESERVE_DIVISOR;
        ProduceShare { bytes: Arc::new(Semaphore::new(bytes_max)), quotas: Arc::default(), quota_bytes, waits }
    }

    fn quota_of(&self, stream: StreamName) -> Arc<Semaphore> {
        let mut quotas = self.quotas.lock();
        if let Some(quota) = quotas.get(&stream).and_then(Weak::upgrade) {
            return quota;
        }
        quotas.retain(|_, quota| quota.strong_count() > 0);
        let quota = Arc::new(Semaphore::new(self.quota_bytes));
        quotas.insert(stream, Arc::downgrade(&quota));
        quota
    }

    fn try_take(&self, quota: &Arc<Semaphore>, bytes: u32) -> Option<Held> {
        let quota = Arc::clone(quota).try_acquire_many_owned(bytes).ok()?;
        Some(Held { quota, share: Arc::clone(&self.bytes).try_acquire_many_owned(bytes).ok()? })
    }

    /// The part of the share that a stream needs for `bytes` of messages.
    fn needed_for(&self, bytes: usize) -> usize {
        bytes.saturating_sub(EXEMPT_BYTES).min(self.quota_bytes)
    }
}

/// The same number of bytes from a data stream's quota and from the share.
struct Held {
    quota: OwnedSemaphorePermit,
    share: OwnedSemaphorePermit,
}

/// Decides when one stream reads. It must be polled after the stream's batches finish, to return their share.
pub(crate) struct Backpressure {
    share: ProduceShare,
    memory: CallMemory,
    env: Env,
    /// How long the budget may stay exhausted before the stream ends.
    wait_max: Duration,
    held: Held,
    turn: Turn,
    /// While the budget is exhausted: the permission to wait, and when the wait began.
    shortage: Option<(OwnedSemaphorePermit, Monotonic)>,
    pause: Option<BoxFuture<'static, ()>>,
}

/// The turn of the message that is arriving.
enum Turn {
    None,
    Awaited(BoxFuture<'static, Held>),
    /// The share is reserved until this timer fires. A slow client must not hold up the others.
    Granted(BoxFuture<'static, ()>),
    /// Only the budget limits the rest of the message.
    Lapsed,
}

impl Backpressure {
    pub fn new(share: ProduceShare, memory: CallMemory, env: Env, wait_max: Duration) -> Self {
        // The open message has a quota of its own, because its data stream is not known yet.
        let quota = Arc::new(Semaphore::new(share.quota_bytes));
        let held = share.try_take(&quota, 0).expect("zero permits are always available");
        Backpressure { share, memory, env, wait_max, held, turn: Turn::None, shortage: None, pause: None }
    }

    /// Waits until the stream may read another frame. `declared` is the length of a message that has begun to arrive.
    pub fn poll_turn(&mut self, cx: &mut Context<'_>, declared: Option<usize>) -> Poll<()> {
        if let Some(stream) = self.memory.take_data_stream() {
            let quota = self.share.quota_of(stream);
            self.held = self.share.try_take(&quota, 0).expect("zero permits are always available");
            self.turn = Turn::None;
        }
        let pending = self.memory.bytes_being_written();
        let needed = self.share.needed_for(pending + declared.unwrap_or(0));
        if let Turn::Granted(timer) = &mut self.turn
            && timer.poll_unpin(cx).is_ready()
        {
            self.turn = Turn::Lapsed;
        }
        // A stream that waits keeps only what its writes will release, or two could wait for each other.
        self.keep(if matches!(self.turn, Turn::Granted(_)) { needed } else { self.share.needed_for(pending) });
        let missing =
            u32::try_from(needed.saturating_sub(self.held.share.num_permits())).expect("the share has 32 bits");
        let more = match &mut self.turn {
            Turn::Granted(_) | Turn::Lapsed => return Poll::Ready(()),
            Turn::None | Turn::Awaited(_) if missing == 0 => None,
            Turn::Awaited(more) => Some(ready!(more.poll_unpin(cx))),
            Turn::None => match self.share.try_take(self.held.quota.semaphore(), missing) {
                Some(more) => Some(more),
                None if self.await_turn(missing) => return self.poll_turn(cx, declared),
                None => None,
            },
        };
        let has_waited = matches!(std::mem::replace(&mut self.turn, Turn::None), Turn::Awaited(_));
        if let Some(more) = more {
            self.held.quota.merge(more.quota);
            self.held.share.merge(more.share);
            if declared.is_some() {
                self.turn = Turn::Granted(self.sleep(SLOW_AFTER));
            }
        }
        if has_waited && declared.is_some() {
            self.memory.await_rest();
        }
        Poll::Ready(())
    }

    /// Joins the queue for `bytes` of the share, unless too many streams wait.
    fn await_turn(&mut self, bytes: u32) -> bool {
        let Ok(permission) = Arc::clone(&self.share.waits).try_acquire_owned() else { return false };
        let quota = Arc::clone(self.held.quota.semaphore());
        let share = Arc::clone(&self.share.bytes);
        self.turn = Turn::Awaited(Box::pin(async move {
            let _permission = permission;
            let quota = quota.acquire_many_owned(bytes).await.expect("the semaphore is never closed");
            Held { quota, share: share.acquire_many_owned(bytes).await.expect("the semaphore is never closed") }
        }));
        // The client is not the one that is slow.
        self.memory.complete();
        true
    }

    fn keep(&mut self, bytes: usize) {
        let surplus = self.held.share.num_permits().saturating_sub(bytes);
        if surplus > 0 {
            drop(self.held.share.split(surplus));
            drop(self.held.quota.split(surplus));
        }
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        let env = self.env.clone();
        Box::pin(async move { env.sleep(span).await })
    }

    /// Ends the turn of a message that has arrived.
    pub fn end_turn(&mut self) {
        self.turn = Turn::None;
    }

    /// Schedules another attempt after a failed charge. Returns false if the stream must end instead.
    pub fn pause(&mut self) -> bool {
        let now = self.env.clock.monotonic();
        if self.shortage.is_none() {
            self.shortage = Arc::clone(&self.share.waits).try_acquire_owned().ok().map(|permission| (permission, now));
        }
        if self.shortage.as_ref().is_none_or(|(_, since)| now >= *since + self.wait_max) {
            self.shortage = None;
            return false;
        }
        self.pause = Some(self.sleep(RETRY_PAUSE));
        // The share does not cover a message whose turn has lapsed, so it stays evictable.
        if !matches!(self.turn, Turn::Lapsed) {
            self.memory.complete();
        }
        true
    }

    /// Waits until the next attempt to charge is due.
    pub fn poll_pause(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            self.pause = None;
            if matches!(self.turn, Turn::Granted(_)) {
                // Passing the turn on would admit every waiting stream, whose partial messages would fill the budget.
                self.turn = Turn::Granted(self.sleep(SLOW_AFTER));
            } else {
                self.keep(self.share.needed_for(self.memory.bytes_being_written()));
            }
        }
        Poll::Ready(())
    }

    /// Ends a shortage, because a charge has succeeded.
    pub fn resume(&mut self) {
        self.shortage = None;
    }
}
