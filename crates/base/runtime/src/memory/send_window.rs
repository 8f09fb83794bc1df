//! Lets the large records of one connection take turns.
//!
//! A batch shrinks as its account fills, but never below one record. HTTP/2 interleaves the messages of all its streams,
//! so on a slow link, one record of each of many shards would fill the account before any has arrived. The reads of
//! the remaining shards would then evict their own connection.

use super::MemoryBudget;
use anabranch_types::Holder;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The records with a turn may take their account's allowance divided by this. That is a third of the account's limit
/// for a connection that is alone, so other readers of the stream keep their full batches.
const WINDOW_DIVISOR: usize = 2;
/// A full window still admits this many bytes per second, because its records may wait for calls that the client does
/// not read. A faster link drains them, so they do not add up.
const OVERFLOW_BYTES_PER_SECOND: u32 = 64 << 10;

/// The large records that one connection is sending. Clones share them.
///
/// Each account has its own line, because a proxy's connection carries the calls of many clients.
#[derive(Debug, Clone, Default)]
pub struct SendWindow(Arc<Mutex<BTreeMap<Holder, Weak<Mutex<Line>>>>>);

impl SendWindow {
    /// Adds a call that sends the records of one shard, which are charged to `memory`.
    pub fn sender(&self, memory: MemoryBudget) -> Sender {
        let mut lines = self.0.lock();
        let line = lines.get(&memory.holder).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::default();
            lines.retain(|_, line| line.strong_count() > 0);
            lines.insert(memory.holder.clone(), Arc::downgrade(&line));
            line
        });
        Sender { line, memory, expected_bytes: None, ticket: None, sent: None }
    }
}

#[derive(Debug, Default)]
struct Line {
    /// The sum of all reservations.
    bytes: usize,
    /// The ticket of the newest reservation while that lasts, and the time from which it holds up nobody.
    newest: Option<(u64, Instant)>,
    /// The size of the last large record, as an estimate for a sender that has none.
    last_record_bytes: Option<usize>,
    waiting: BTreeMap<u64, Arc<Notify>>,
    next_ticket: u64,
}

impl Line {
    fn issue_ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket
    }

    /// The time until which a record of `bytes` must wait, unless a reservation ends. `None` if it may go.
    ///
    /// One record at a time may exceed the window. So a record of any size is sent, and the calls that are read go on
    /// beside those that are not.
    fn closed_until(&self, bytes: usize, window_bytes: usize) -> Option<Instant> {
        let (_, until) = self.newest?;
        (self.bytes + bytes > window_bytes && Instant::now() < until).then_some(until)
    }

    fn wake_first(&self) {
        if let Some(first) = self.waiting.values().next() {
            first.notify_one();
        }
    }
}

/// One call's share in a [`SendWindow`]. It has one turn at a time, so a call that is not read holds one large record.
#[derive(Debug)]
pub struct Sender {
    line: Arc<Mutex<Line>>,
    memory: MemoryBudget,
    /// Set if its next record is probably large.
    expected_bytes: Option<usize>,
    /// Its place in the line. It outlasts a wait that is cancelled for a heartbeat.
    ticket: Option<u64>,
    /// Cancelled once its last turn has ended.
    sent: Option<CancellationToken>,
}

impl Sender {
    /// Waits until the next read may begin. If a large record is expected, it returns the room for that. Cancel-safe.
    pub async fn wait(&mut self) -> Option<Reservation> {
        if let Some(sent) = &self.sent {
            sent.cancelled().await;
            self.sent = None;
        }
        let bytes = self.expected_bytes?;

        let ticket = *self.ticket.get_or_insert_with(|| self.line.lock().issue_ticket());
        let waiter = Waiter::enter(Arc::clone(&self.line), ticket);
        loop {
            match self.try_reserve(ticket, bytes) {
                Ok(reservation) => return Some(reservation),
                Err(Some(until)) => drop(timeout_at(until, waiter.woken.notified()).await),
                Err(None) => waiter.woken.notified().await,
            }
        }
    }

    /// Requests the turn for a large record that was just read. After `None`, drop the record and [`Sender::wait`].
    pub fn admit(&mut self, bytes: usize, reservation: Option<Reservation>) -> Option<Turn> {
        self.expected_bytes = Some(bytes);
        self.line.lock().last_record_bytes = Some(bytes);
        let mut reservation = reservation.or_else(|| {
            let ticket = *self.ticket.get_or_insert_with(|| self.line.lock().issue_ticket());
            self.try_reserve(ticket, bytes).ok()
        })?;
        reservation.resize(bytes);

        let sent = self.sent.insert(CancellationToken::new()).clone();
        Some(Turn { _held: Arc::new((Some(reservation), sent.drop_guard())) })
    }

    /// Lets the next read begin without a turn, because it may wait long or return little.
    pub fn expect_nothing(&mut self) {
        self.expected_bytes = None;
        self.ticket = None;
    }

    /// Makes the next read wait for a turn, if the connection sends large records at all.
    pub fn expect_like_others(&mut self) {
        self.expected_bytes = self.expected_bytes.or(self.line.lock().last_record_bytes);
    }

    /// The error is the time of the next attempt, or `None` while an earlier ticket waits.
    fn try_reserve(&mut self, ticket: u64, bytes: usize) -> Result<Reservation, Option<Instant>> {
        let window_bytes = self.memory.allowance() / WINDOW_DIVISOR;
        let mut line = self.line.lock();
        if line.waiting.keys().next().is_some_and(|first| *first < ticket) {
            return Err(None);
        }
        if let Some(until) = line.closed_until(bytes, window_bytes) {
            return Err(Some(until));
        }

        line.bytes += bytes;
        line.newest = Some((ticket, Instant::now() + Duration::from_secs(bytes as u64) / OVERFLOW_BYTES_PER_SECOND));
        self.ticket = None;
        Ok(Reservation { line: Arc::clone(&self.line), ticket, bytes })
    }
}

/// Keeps a ticket in the line while its sender is waiting, so that a call that has stopped holds up nobody.
struct Waiter {
    line: Arc<Mutex<Line>>,
    ticket: u64,
    woken: Arc<Notify>,
}

impl Waiter {
    fn enter(line: Arc<Mutex<Line>>, ticket: u64) -> Self {
        let woken = Arc::new(Notify::new());
        line.lock().waiting.insert(ticket, Arc::clone(&woken));
        Waiter { line, ticket, woken }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut line = self.line.lock();
        line.waiting.remove(&self.ticket);
        line.wake_first();
    }
}

/// Room in a [`SendWindow`], until this is dropped.
#[derive(Debug)]
pub struct Reservation {
    line: Arc<Mutex<Line>>,
    ticket: u64,
    bytes: usize,
}

impl Reservation {
    fn resize(&mut self, bytes: usize) {
        let mut line = self.line.lock();
        line.bytes = line.bytes - self.bytes + bytes;
        self.bytes = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut line = self.line.lock();
        line.bytes -= self.bytes;
        line.newest.take_if(|(ticket, _)| *ticket == self.ticket);
        line.wake_first();
    }
}

/// The right to send one large record. It ends when its last clone is dropped.
#[derive(Debug, Clone)]
pub struct Turn {
    _held: Arc<(Option<Reservation>, DropGuard)>,
}

impl Turn {
    /// A turn outside any window, for a call that sends all its shards in order. The future completes at its end.
    pub fn of_own_call() -> (Turn, impl Future<Output = ()>) {
        let sent = CancellationToken::new();
        (Turn { _held: Arc::new((None, sent.clone().drop_guard())) }, sent.cancelled_owned())
    }

    /// Makes `turn` last until the connection has written `bytes`, which end the record's message.
    pub fn hold(turn: Option<Turn>, bytes: Bytes) -> Bytes {
        match turn {
            Some(turn) => Bytes::from_owner(InTurn { bytes, _turn: turn }),
            None => bytes,
        }
    }
}

/// Turns carry no data, so they make no difference between two events.
impl PartialEq for Turn {
    fn eq(&self, _: &Turn) -> bool {
        true
    }
}

impl Eq for Turn {}

/// Its memory is released before its turn, so that the next sender finds the room.
struct InTurn {
    bytes: Bytes,
    _turn: Turn,
}

impl AsRef<[u8]> for InTurn {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests;
