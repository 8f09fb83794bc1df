//! Gathers the puts that wait for a group into entries of its log.
//!
//! An entry costs its group the same messages, wakeups and fdatasyncs whether it holds one call or
//! fifty. So while a group has [`ENTRIES_MAX`] entries with puts on their way, small puts wait, and go
//! as one entry once one of those is done or [`FULL_BATCH_BYTES`] wait. An idle group waits for nothing,
//! large puts neither, and the busier a group is, the less a call costs it.
//!
//! While a disk hangs, puts wait for longer than their callers do, who pay for their memory. So a put that is
//! not on its way into the log goes with its caller, and a group that stands still takes no more.

use crate::hosted_group::HostedGroup;
use crate::metrics;
use crate::put::admission::{self, AdmittedPut};
use anabranch_cluster::NodeError;
use anabranch_consensus::Admission;
use anabranch_runtime::OnFailure;
use anabranch_shard::{PUT_RECORDS_MAX, RequestOutcome, decode_put_outcome};
use anabranch_types::RequestId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

/// Entries with puts that a group has on their way before others wait: one is written while the other
/// is on its way between nodes.
const ENTRIES_MAX: usize = 2;
/// Data and key bytes that wait no longer: beside them, what an entry costs by itself is little.
const FULL_BATCH_BYTES: u64 = 128 << 10;
/// With so many entries on their way, puts wait however many have gathered, and go as fewer and larger ones.
/// Of [`FULL_BATCH_BYTES`] each they are more than a disk writes until one of them is done.
const FULL_ENTRIES_MAX: usize = 32;
/// A group with all of those on their way stands still when none of them is done for so long: many times what
/// an entry takes, more than a new leader takes.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// Data and key bytes of an entry of several calls. Larger entries cost a byte no less, and hold up
/// what comes behind them.
const BATCH_BYTES_MAX: u64 = 1 << 20;

/// What became of a put: the entry that holds it, and its outcome there.
pub(crate) type PutResult = Result<(u64, RequestOutcome), NodeError>;

/// The puts of one group that wait for an entry.
#[derive(Default)]
pub(crate) struct PutBatches {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// While any wait, [`ENTRIES_MAX`] entries or more are on their way.
    waiting: VecDeque<QueuedPut>,
    /// Data and key bytes of those.
    waiting_bytes: u64,
    in_flight: usize,
    /// When an entry was done last, or the first of those on their way began, in time since node start.
    last_progress: Duration,
}

struct QueuedPut {
    /// Its caller has it: what nobody waits for holds no memory.
    put: Weak<AdmittedPut>,
    request: RequestId,
    /// Data and key bytes.
    bytes: u64,
    records: u64,
    command_bytes_max: usize,
    reply: oneshot::Sender<PutResult>,
}

/// The right to have an entry on its way. Whoever lets it go lets others have it.
struct InFlightSlot {
    host: Arc<HostedGroup>,
}

/// Refuses more puts while the group stands still. Its leader may have been replaced and not know: a disk that hangs
/// takes no vote for the next one. So callers look for that one.
///
/// # Errors
/// `NotLeader` then.
pub(crate) fn check_not_stalled(host: &HostedGroup) -> Result<(), NodeError> {
    let state = host.batches.state.lock();
    let stalled_for = host.env.clock.monotonic().saturating_sub(state.last_progress);
    if state.in_flight >= FULL_ENTRIES_MAX && stalled_for >= STALLED_AFTER {
        return Err(NodeError::NotLeader { group: host.id(), leader: None });
    }
    Ok(())
}

/// Proposes `put` with others or alone; answers once it is durable on a majority and applied here.
/// The future may be dropped, and the put with it: the outcome is unknown then, to its caller and to nobody else.
///
/// # Errors
/// `NotLeader` and `Unavailable` when it was certainly not written, `Unknown` when it may have been.
pub(crate) async fn propose(host: &Arc<HostedGroup>, put: &Arc<AdmittedPut>) -> PutResult {
    let (reply, receiver) = oneshot::channel();
    if let Some((slot, alone)) = enqueue(host, QueuedPut::new(put, reply)) {
        write(host, alone).await;
        drop(slot);
    }
    receiver.await.unwrap_or_else(|_| Err(NodeError::Unknown { reason: "the group stops".to_owned() }))
}

/// Adds a put to those that wait, or answers the entry to be written now: of this put alone, since
/// nothing waits while another entry may begin.
fn enqueue(host: &Arc<HostedGroup>, put: QueuedPut) -> Option<(InFlightSlot, Vec<QueuedPut>)> {
    let mut state = host.batches.state.lock();
    if state.in_flight == 0 {
        state.last_progress = host.env.clock.monotonic();
    }
    if state.in_flight < ENTRIES_MAX || (state.waiting.is_empty() && put.bytes >= FULL_BATCH_BYTES) {
        state.in_flight += 1;
        return Some((InFlightSlot { host: Arc::clone(host) }, vec![put]));
    }
    state.waiting_bytes += put.bytes;
    state.waiting.push_back(put);
    if state.is_due(state.in_flight) {
        state.in_flight += 1;
        let batch = state.next_batch();
        drop(state);
        InFlightSlot { host: Arc::clone(host) }.spawn_writer(batch);
    }
    None
}

impl QueuedPut {
    fn new(put: &Arc<AdmittedPut>, reply: oneshot::Sender<PutResult>) -> Self {
        QueuedPut {
            put: Arc::downgrade(put),
            request: put.request.request_id,
            bytes: put.bytes(),
            records: put.records(),
            command_bytes_max: put.command_bytes_max(),
            reply,
        }
    }

    /// The put, unless its caller has left.
    fn put(&self) -> Option<Arc<AdmittedPut>> {
        if self.reply.is_closed() { None } else { self.put.upgrade() }
    }
}

impl InFlightSlot {
    /// In a task of its own: the puts of several callers end with none of them.
    fn spawn_writer(self, first: Option<Vec<QueuedPut>>) {
        let tasks = self.host.env.tasks.clone();
        tasks.spawn("puts", OnFailure::ShutDown, async move {
            let mut next = first;
            while let Some(batch) = next {
                write(&self.host, batch).await;
                next = self.host.batches.state.lock().next_batch();
            }
        });
    }
}

impl Drop for InFlightSlot {
    fn drop(&mut self) {
        let mut state = self.host.batches.state.lock();
        if self.host.env.tasks.stopping().is_cancelled() {
            state.waiting.clear();
            state.waiting_bytes = 0;
        }
        if !state.is_due(state.in_flight - 1) {
            state.in_flight -= 1;
            return;
        }
        let batch = state.next_batch();
        drop(state);
        InFlightSlot { host: Arc::clone(&self.host) }.spawn_writer(batch);
    }
}

impl State {
    /// Whether what waits is to go now, beside so many entries on their way.
    fn is_due(&self, in_flight: usize) -> bool {
        let is_full = self.waiting_bytes >= FULL_BATCH_BYTES;
        let entries_max = if is_full { FULL_ENTRIES_MAX } else { ENTRIES_MAX };
        !self.waiting.is_empty() && in_flight < entries_max
    }

    /// What goes next of what waits. A request whose repetition waits beside it goes before that one:
    /// apart, the second is answered as the first was, however many of its records that had room for.
    fn next_batch(&mut self) -> Option<Vec<QueuedPut>> {
        self.drop_abandoned();
        let mut batch: Vec<QueuedPut> = vec![self.pop()?];
        let (mut bytes, mut records) = (batch[0].bytes, batch[0].records);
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

    /// Those in front whose callers have left take no room in an entry.
    fn drop_abandoned(&mut self) {
        while self.waiting.front().is_some_and(|put| put.reply.is_closed()) {
            self.pop();
        }
    }

    fn pop(&mut self) -> Option<QueuedPut> {
        let put = self.waiting.pop_front()?;
        self.waiting_bytes -= put.bytes;
        Some(put)
    }
}

/// Writes one entry and tells each caller what became of its put.
async fn write(host: &HostedGroup, mut batch: Vec<QueuedPut>) {
    let bytes_max = batch.iter().map(|put| put.command_bytes_max).sum();
    let reservation = host.group.admit(bytes_max).await;
    // Only now: on a disk that hangs, room takes longer than callers wait. Nothing is written of those who have left.
    let mut puts = Vec::with_capacity(batch.len());
    batch.retain(|waiting| {
        let put = waiting.put();
        let is_live = put.is_some();
        puts.extend(put);
        is_live
    });
    if batch.is_empty() {
        return;
    }
    let outcomes = match reservation {
        Ok(reservation) => propose_entry(host, puts, reservation).await,
        Err(full) => Err(NodeError::Unavailable { reason: full.to_string() }),
    };
    match outcomes {
        Ok((index, outcomes)) => {
            for (put, outcome) in batch.into_iter().zip(outcomes) {
                // A caller may have left in the meantime.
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
) -> Result<(u64, Vec<RequestOutcome>), NodeError> {
    let command = admission::pack(host, puts.iter().map(|put| put.as_ref()));
    let (count, bytes) = (puts.len(), command.len());
    // What is on its way has a copy: the rest is its callers' again.
    drop(puts);
    let proposed = host.group.propose_admitted(command, reservation).await;
    host.batches.state.lock().last_progress = host.env.clock.monotonic();
    let proposed = proposed.map_err(|error| host.propose_failed(error))?;
    metrics::entry_applied(bytes);
    let corrupt = |reason: String| NodeError::Corrupt { reason };
    let outcomes = decode_put_outcome(&proposed.outcome).map_err(|malformed| corrupt(malformed.to_string()))?;
    if outcomes.len() != count {
        return Err(corrupt(format!("{} outcomes of {count} puts in entry {}", outcomes.len(), proposed.index)));
    }
    Ok((proposed.index, outcomes))
}
