//! Batches the puts of one group into log entries.
//!
//! An entry costs the same messages, wakeups and fdatasyncs whether it holds one call or fifty. Small puts therefore
//! queue, and leave as one entry when the [`Pipeline`] allows it or [`FULL_BATCH_BYTES`] are queued. Puts to an idle
//! group and large puts do not wait. A busy group pauses briefly between entries to collect more puts.
//!
//! A put's memory is charged to its caller, and a stalled disk can outlast the caller. A queued put is therefore
//! dropped with its caller, and a stalled group accepts no more puts.

use crate::error::{corrupt, unknown};
use crate::hosted_group::HostedGroup;
use crate::metrics;
use crate::put::admission::{self, AdmittedPut};
use crate::put::replication_lag::ReplicationLag;
use crate::put::{plaintext, routing};
use anabranch_cluster::{Attempt, NodeError};
use anabranch_consensus::{Admission, Pipeline, Spans};
use anabranch_runtime::OnFailure;
use anabranch_shard::{FROZEN_OUTCOME, PUT_RECORDS_MAX, RequestOutcome, decode_put_outcome};
use anabranch_types::{Monotonic, RequestId};
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

/// A batch of this many data and key bytes is sent at once. The fixed cost of its entry is negligible.
const FULL_BATCH_BYTES: u64 = 128 << 10;
/// With this many entries in flight even full batches wait, and grow larger. That is more than a disk writes within the
/// latency of one entry.
const FULL_ENTRIES_MAX: usize = 32;
/// A group with [`FULL_ENTRIES_MAX`] entries in flight is stalled if none completes for this long. This is far longer
/// than an entry takes, and longer than an election.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// New puts are throttled while an entry has waited this long for the followers. Gateways aim at half of it.
const LAG_MAX: Duration = Duration::from_secs(3);
/// Maximum data and key bytes of a batch. Larger entries are no cheaper per byte and delay later ones.
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// Fewer callers are usually Produce lanes, which batch by themselves. A pause would only delay their records.
const LINGER_PUTS_MIN: usize = 8;
/// A shorter pause between entries is skipped, because timers have this resolution.
const LINGER_MIN: Duration = Duration::from_millis(1);
/// Bounds the latency that waiting adds on a slow disk.
const LINGER_MAX: Duration = Duration::from_millis(4);

/// The index of the entry that holds a put, and the put's outcome.
pub(crate) type PutResult = Result<(u64, RequestOutcome), NodeError>;

/// The puts of one group that wait for an entry.
#[derive(Default)]
pub(crate) struct PutBatches {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Non-empty only while an entry is in flight.
    waiting: VecDeque<QueuedPut>,
    /// Data and key bytes in `waiting`.
    waiting_bytes: u64,
    in_flight: Pipeline,
    /// The round trip to a majority, read once per batch.
    round_trip: Duration,
    /// When an entry last completed, or the group stopped being idle.
    last_progress: Monotonic,
    lag: ReplicationLag,
}

struct QueuedPut {
    /// Owned by the caller, so that an abandoned put holds no memory.
    put: Weak<AdmittedPut>,
    request: RequestId,
    /// Data and key bytes.
    bytes: u64,
    records: u64,
    command_bytes_max: usize,
    caller: Spans,
    reply: oneshot::Sender<PutResult>,
}

/// Permission to have one entry in flight. Dropping it starts the next batch if one is due.
struct InFlightSlot {
    host: Arc<HostedGroup>,
    /// The size of its batch.
    puts: usize,
}

/// Rejects puts while the group is stalled, so that callers look for another leader. This replica may have been
/// replaced without knowing it, because a stalled disk cannot persist a vote.
///
/// # Errors
/// `NotLeader` if the group is stalled, and [`NodeError::overloaded`] if it only waits for its followers.
pub(crate) fn check_backlog(host: &HostedGroup, attempt: Attempt) -> Result<(), NodeError> {
    let now = host.monotonic();
    let mut state = host.puts().batches.state.lock();
    let lag = state.lag.at(now, || host.group().status());
    let is_stalled =
        state.in_flight.rounds() >= FULL_ENTRIES_MAX && now.saturating_sub(state.last_progress) >= STALLED_AFTER;
    if (lag >= LAG_MAX && attempt == Attempt::First) || (is_stalled && !lag.is_zero()) {
        return Err(NodeError::overloaded());
    }
    if is_stalled {
        return Err(NodeError::NotLeader { group: host.id(), leader: None });
    }
    Ok(())
}

/// Proposes `put`, alone or in a batch. Returns once it is durable on a majority and applied here.
///
/// Dropping the future leaves this put's outcome unknown and does not affect other puts.
///
/// # Errors
/// `NotLeader` or `Unavailable` if the put was certainly not written, `Unknown` if it may have been.
pub(crate) async fn propose(host: &Arc<HostedGroup>, put: &Arc<AdmittedPut>) -> PutResult {
    let (reply, receiver) = oneshot::channel();
    if let Some((slot, alone)) = enqueue(host, QueuedPut::new(put, reply)) {
        write(host, alone).await;
        drop(slot);
    }
    receiver.await.unwrap_or_else(|_| Err(unknown("the group is stopping")))
}

/// Queues `put`, or returns it with a slot if the caller should write it now as an entry of its own.
fn enqueue(host: &Arc<HostedGroup>, put: QueuedPut) -> Option<(InFlightSlot, Vec<QueuedPut>)> {
    let mut state = host.puts().batches.state.lock();
    if state.in_flight.rounds() == 0 {
        state.last_progress = host.monotonic();
    } else if state.waiting.is_empty() {
        state.round_trip = host.group().round_trip();
    }

    if state.waiting.is_empty() && (put.bytes >= FULL_BATCH_BYTES || state.in_flight.is_due(1, state.round_trip)) {
        state.in_flight.begin(1);
        return Some((InFlightSlot { host: Arc::clone(host), puts: 1 }, vec![put]));
    }

    state.waiting_bytes += put.bytes;
    state.waiting.push_back(put);
    start_due_batch(host, state);
    None
}

fn start_due_batch(host: &Arc<HostedGroup>, mut state: MutexGuard<'_, State>) {
    let Some(batch) = state.due_batch() else {
        debug_assert!(
            state.waiting.is_empty() || state.in_flight.rounds() > 0,
            "puts wait only for an entry in flight"
        );
        return;
    };
    state.in_flight.begin(batch.len());
    drop(state);
    InFlightSlot { host: Arc::clone(host), puts: batch.len() }.spawn_writer(batch);
}

impl QueuedPut {
    fn new(put: &Arc<AdmittedPut>, reply: oneshot::Sender<PutResult>) -> Self {
        QueuedPut {
            put: Arc::downgrade(put),
            request: put.request.request_id,
            bytes: put.bytes(),
            records: put.records(),
            command_bytes_max: put.command_bytes_max(),
            caller: Spans::current(),
            reply,
        }
    }

    /// The put, unless its caller was cancelled.
    fn put(&self) -> Option<Arc<AdmittedPut>> {
        if self.reply.is_closed() { None } else { self.put.upgrade() }
    }
}

impl InFlightSlot {
    /// Writes batches in a separate task, so that cancelling one caller does not cancel the others' puts.
    fn spawn_writer(mut self, first: Vec<QueuedPut>) {
        let tasks = self.host.env().tasks.clone();
        tasks.spawn("puts", OnFailure::ShutDown, async move {
            let mut next = Some(first);
            while let Some(batch) = next {
                let env = self.host.env();
                let bytes = batch.iter().map(|put| put.bytes).sum();
                let puts = batch.len();
                let started = env.clock.monotonic();
                write(&self.host, batch).await;

                match linger(puts, bytes, env.clock.monotonic().saturating_sub(started)) {
                    Some(pause) => env.sleep(pause).await,
                    // Let the tasks that are ready add their puts. This takes no time on an idle node.
                    None => tokio::task::yield_now().await,
                }
                next = self.next_batch();
            }
        });
    }

    /// The batch that is due now that this slot's entry has completed.
    fn next_batch(&mut self) -> Option<Vec<QueuedPut>> {
        let mut state = self.host.puts().batches.state.lock();
        state.in_flight.end(self.puts);
        let batch = state.due_batch();
        self.puts = batch.as_ref().map_or(0, Vec::len);
        state.in_flight.begin(self.puts);
        batch
    }
}

/// How long to wait for more puts after an entry of `puts` and `bytes` that completed in `took`.
///
/// Its callers usually send their next puts at once. Without a pause, those just miss the next entry and wait for all
/// of it, and the callers stay split into two halves that take turns.
fn linger(puts: usize, bytes: u64, took: Duration) -> Option<Duration> {
    let pause = (took / 2).min(LINGER_MAX);
    (puts >= LINGER_PUTS_MIN && bytes < FULL_BATCH_BYTES && pause >= LINGER_MIN).then_some(pause)
}

impl Drop for InFlightSlot {
    fn drop(&mut self) {
        let mut state = self.host.puts().batches.state.lock();
        if self.host.env().tasks.is_stopping() {
            state.waiting.clear();
            state.waiting_bytes = 0;
        }
        state.in_flight.end(self.puts);
        start_due_batch(&self.host, state);
    }
}

impl State {
    /// The next batch, if it should be sent now.
    fn due_batch(&mut self) -> Option<Vec<QueuedPut>> {
        let is_full = self.waiting_bytes >= FULL_BATCH_BYTES && self.in_flight.rounds() < FULL_ENTRIES_MAX;
        if is_full || self.in_flight.is_due(self.waiting.len(), self.round_trip) { self.next_batch() } else { None }
    }

    /// Takes the next batch from the queue. A request and its retry go in separate entries, so that the retry gets the
    /// recorded outcome even if the two admitted different records.
    fn next_batch(&mut self) -> Option<Vec<QueuedPut>> {
        self.drop_abandoned();
        let mut batch: Vec<QueuedPut> = vec![self.pop()?];
        let mut bytes = batch[0].bytes;
        let mut records = batch[0].records;
        self.drop_abandoned();
        while let Some(next) = self.waiting.front() {
            bytes += next.bytes;
            records += next.records;
            let is_repeated = batch.iter().any(|put| put.request == next.request);
            if bytes > BATCH_BYTES_MAX || records > u64::from(PUT_RECORDS_MAX) || is_repeated {
                break;
            }
            batch.extend(self.pop());
            self.drop_abandoned();
        }
        Some(batch)
    }

    /// Drops the puts at the front of the queue whose callers were cancelled.
    fn drop_abandoned(&mut self) {
        while self.waiting.front().is_some_and(|put| put.reply.is_closed()) {
            self.pop();
        }
    }

    fn pop(&mut self) -> Option<QueuedPut> {
        let put = self.waiting.pop_front()?;
        self.waiting_bytes -= put.bytes;
        debug_assert!(!self.waiting.is_empty() || self.waiting_bytes == 0, "the byte count follows the queue");
        Some(put)
    }
}

/// Reserves in-flight capacity in the group, proposes one entry and sends each caller its result.
async fn write(host: &HostedGroup, queued: Vec<QueuedPut>) {
    host.wait_thawed().await;
    // Lock before reserving. A fence reserves capacity while it holds this lock, so the other order could deadlock.
    let _fences = host.puts().routing.read().await;
    let bytes_max = queued.iter().map(|put| put.command_bytes_max).sum();
    let reservation = host.group().admit(bytes_max).await;

    // Read before the checks, which hold only in this term: another leader can log a fence.
    let term = host.group().term();
    let caught_up = if host.view().is_some() { plaintext::catch_up(host).await } else { Ok(()) };
    let mut batch = Vec::with_capacity(queued.len());
    let mut puts = Vec::with_capacity(queued.len());
    let mut callers = Spans::default();
    for mut waiting in queued {
        // Drop abandoned puts only now: on a stalled disk the reservation can outlast their callers.
        let Some(put) = waiting.put() else { continue };
        // A fence may have been set while the put was queued.
        if let Err(error) = caught_up.clone().and_then(|()| routing::check(host, &put.request)) {
            let _ = waiting.reply.send(Err(error));
        } else {
            callers.append(&mut waiting.caller);
            batch.push(waiting);
            puts.push(put);
        }
    }
    if batch.is_empty() {
        return;
    }

    let outcomes = match reservation {
        Ok(reservation) => propose_entry(host, puts, reservation, term, callers).await,
        Err(full) => Err(NodeError::unavailable(full)),
    };
    match outcomes {
        Ok((index, outcomes)) => {
            for (put, outcome) in batch.into_iter().zip(outcomes) {
                // The caller may have been cancelled since.
                let _ = put.reply.send(Ok((index, outcome)));
            }
        }
        Err(error) => {
            for put in batch {
                let _ = put.reply.send(Err(error.clone()));
            }
        }
    }
}

async fn propose_entry(
    host: &HostedGroup,
    puts: Vec<Arc<AdmittedPut>>,
    reservation: Admission,
    term: u64,
    callers: Spans,
) -> Result<(u64, Vec<RequestOutcome>), NodeError> {
    let command = admission::pack(host, puts.iter().map(|put| put.as_ref()));
    let count = puts.len();
    let bytes = command.len();
    let plain_bytes = puts.iter().map(|put| put.bytes()).sum();
    // The command holds a copy, so the callers can free their records.
    drop(puts);

    let proposed = host.group().propose_admitted(command, reservation, term, callers).await;
    host.puts().batches.state.lock().last_progress = host.monotonic();
    let proposed = proposed.map_err(|error| host.propose_failed(error))?;
    if proposed.outcome == FROZEN_OUTCOME {
        // A group split froze the group first, so the entry had no effect. Retries wait until the split ends.
        return Err(NodeError::NotLeader { group: host.id(), leader: None });
    }
    metrics::put_entries().increment(1);
    metrics::put_bytes().increment(bytes as u64);
    metrics::put_plain_bytes().increment(plain_bytes);

    let outcomes = decode_put_outcome(&proposed.outcome).map_err(corrupt)?;
    if outcomes.len() != count {
        return Err(corrupt(format!("got {} outcomes for {count} puts in entry {}", outcomes.len(), proposed.index)));
    }
    Ok((proposed.index, outcomes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_entry_of_several_small_puts_delays_the_next() {
        let millis = Duration::from_millis;
        assert_eq!(linger(8, 2048, millis(6)), Some(millis(3)));
        assert_eq!(linger(8, 2048, millis(500)), Some(LINGER_MAX));
        assert_eq!(linger(7, 1024, millis(6)), None, "the group is not busy");
        assert_eq!(linger(8, 2048, millis(1)), None, "the entry was fast");
        assert_eq!(linger(8, 1 << 20, millis(6)), None, "the batch was full");
    }
}
