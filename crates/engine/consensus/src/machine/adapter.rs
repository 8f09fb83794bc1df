//! Implements openraft's state machine on a [`Machine`].
//!
//! To openraft, a snapshot is just a flush: it only needs to know how much of the log the durable state covers before
//! it purges. The copy that another replica receives is created on demand (`snapshot/outgoing.rs`) and covers at least
//! that much.

use crate::error::MachineError;
use crate::log::codec::{decode_membership, encode_membership, from_raft_log_id, to_raft_log_id};
use crate::log::storage::read_committed;
use crate::machine::pages::Pages;
use crate::machine::{AppliedState, CheckpointJob, Committed, Machine, Payload};
use crate::metrics;
use crate::raft_types::{RaftLogId, RaftMembership, RaftStoredMembership, RaftTypes};
use crate::snapshot::Outgoing;
use anabranch_walog::GroupLog;
use futures::{Stream, TryStreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::time::Instant;

/// The maximum number of entries per [`Machine::apply`]. Bounds the memory of a batch.
const APPLY_ENTRIES_MAX: usize = 256;
/// The approximate maximum of command bytes per [`Machine::apply`].
const APPLY_BYTES_MAX: usize = 4 << 20;
/// Batches that weigh more are applied on the blocking pool (see [`Machine::weight_bytes`]).
///
/// Up to this weight, an apply copies the bytes at most once and inserts 100 to 200 rows, which takes a fraction of a
/// millisecond. Moving it to the pool would cost every replica two thread switches and delay the leader's response.
/// Only tiny puts from about a thousand concurrent callers would produce enough rows to take longer.
const APPLY_INLINE_BYTES: usize = 128 << 10;
/// A longer batch is not weighed, because that would take too long for an async task.
const WEIGHED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone)]
pub(crate) enum SnapshotData {
    /// In the machine's own state on disk.
    Flushed,
    /// In this directory, received from another replica, complete and durable.
    Received(PathBuf),
}

/// The machine, shared between openraft's apply task and snapshot builds.
pub(crate) struct MachineAdapter {
    machine: Arc<Mutex<Box<dyn Machine>>>,
    log: GroupLog,
    /// The state reported to openraft as durable. Never moves backwards.
    durable: Arc<Mutex<AppliedState>>,
    /// `None` if the node does not transfer snapshots.
    outgoing: Option<Arc<Outgoing>>,
}

impl MachineAdapter {
    pub(crate) fn new(machine: Box<dyn Machine>, log: GroupLog) -> Self {
        let durable = Arc::new(Mutex::new(machine.applied()));
        MachineAdapter { machine: Arc::new(Mutex::new(machine)), log, durable, outgoing: None }
    }

    pub(crate) fn applied(&self) -> AppliedState {
        self.machine.lock().applied()
    }

    /// Returns a function that begins a checkpoint in a directory. The function returns the current applied state, the
    /// bytes that the job will flush, and the job.
    pub(crate) fn copies(&self) -> impl Fn(PathBuf) -> (AppliedState, u64, CheckpointJob) + Send + Sync + use<> {
        let machine = Arc::clone(&self.machine);
        move |dir| {
            let mut machine = machine.lock();
            (machine.applied(), machine.unflushed_bytes(), machine.begin_checkpoint(dir))
        }
    }

    pub(crate) fn pages(&self) -> Option<Arc<dyn Pages>> {
        self.machine.lock().pages()
    }

    /// Lets `outgoing` limit what flushes report to openraft.
    pub(crate) fn with_outgoing(self, outgoing: Option<Arc<Outgoing>>) -> Self {
        MachineAdapter { outgoing, ..self }
    }

    /// Whether an async task may apply `entries`, whose commands have `bytes`.
    fn is_quick(&self, entries: &[Committed], bytes: usize) -> bool {
        if bytes > WEIGHED_BYTES_MAX {
            return false;
        }
        let commands = || {
            entries.iter().filter_map(|entry| match &entry.payload {
                Payload::Command(command) => Some(command),
                Payload::Blank | Payload::Membership(_) => None,
            })
        };
        let machine = self.machine.lock();
        if machine.may_stall() || commands().any(|command| machine.may_be_slow(command)) {
            return false;
        }
        commands().map(|command| machine.plain_bytes(command)).sum::<usize>() <= APPLY_INLINE_BYTES
            || commands().map(|command| machine.weight_bytes(command)).sum::<usize>() <= APPLY_INLINE_BYTES
    }

    /// openraft saves the commit mark before each apply. A group that was removed from the log has none.
    fn is_past_commit_mark(&self, batch: &Batch) -> bool {
        let (Some(last), Some(mark)) = (batch.entries.last(), self.log.state().committed) else { return false };
        last.id.index > mark.index && last.id.term >= mark.term
    }

    async fn apply_batch(&self, batch: Batch) -> io::Result<()> {
        let Batch { entries, responders, bytes } = batch;
        let started = Instant::now();
        let outcomes = if self.is_quick(&entries, bytes) {
            self.machine.lock().apply(entries)
        } else {
            let machine = Arc::clone(&self.machine);
            anabranch_runtime::blocking(move || machine.lock().apply(entries)).await.map_err(io::Error::other)?
        };
        let outcomes = outcomes.map_err(machine_failed)?;
        metrics::apply_seconds().record(started.elapsed());
        assert_eq!(outcomes.len(), responders.len(), "a machine returns one outcome per entry");
        for (responder, outcome) in responders.into_iter().zip(outcomes) {
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Batch {
    entries: Vec<Committed>,
    responders: Vec<Option<ApplyResponder<RaftTypes>>>,
    bytes: usize,
}

impl Batch {
    fn push(&mut self, (entry, responder): EntryResponder<RaftTypes>) {
        let id = from_raft_log_id(&entry.log_id);
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(command) => {
                self.bytes += command.bytes.len();
                Payload::Command(command.bytes)
            }
            EntryPayload::Membership(membership) => Payload::Membership(encode_membership(&membership)),
        };
        debug_assert!(
            self.entries.last().is_none_or(|last| last.id.index + 1 == id.index),
            "entries are applied in order, without gaps (I9)"
        );
        self.entries.push(Committed { id, payload });
        self.responders.push(responder);
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= APPLY_ENTRIES_MAX || self.bytes >= APPLY_BYTES_MAX
    }
}

impl RaftStateMachine<RaftTypes> for MachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Flush;

    async fn applied_state(&mut self) -> Result<(Option<RaftLogId>, RaftStoredMembership), io::Error> {
        to_raft_state(&self.machine.lock().applied())
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<RaftTypes>, io::Error>> + Unpin + Send,
    {
        let entries: Vec<_> = entries.try_collect().await?;
        let end = entries.last().map_or(0, |(last, _)| last.log_id.index + 1);

        let mut page = Vec::new().into_iter();
        let mut batch = Batch::default();
        for (entry, responder) in entries {
            // Except during a start, the commands are still in the log (`LogStorage::entries_stream`).
            let mut entry = page.next().unwrap_or(entry);
            if matches!(&entry.payload, EntryPayload::Normal(command) if command.bytes.is_empty()) {
                (entry, page) = read_committed(&self.log, entry.log_id.index, end).await?;
            }
            batch.push((entry, responder));
            debug_assert!(!self.is_past_commit_mark(&batch), "only committed entries are applied (I5)");
            if batch.is_full() {
                self.apply_batch(std::mem::take(&mut batch)).await?;
            }
        }

        if !batch.entries.is_empty() {
            self.apply_batch(batch).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let machine = Arc::clone(&self.machine);
        let durable = Arc::clone(&self.durable);
        Flush { machine, durable, outgoing: self.outgoing.clone() }
    }

    /// openraft applies nothing during this call and purges the log only afterwards (D4).
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<RaftTypes>,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Received(dir) = data else {
            return Err(io::Error::other("cannot install this replica's own flush as a snapshot"));
        };

        let machine = Arc::clone(&self.machine);
        let installed = anabranch_runtime::blocking(move || {
            let mut machine = machine.lock();
            machine.install(&dir).map(|()| machine.applied())
        });
        let applied = installed.await.map_err(io::Error::other)?.map_err(machine_failed)?;

        if applied.last.map(to_raft_log_id) != meta.last_log_id {
            let last = applied.last;
            let expected = meta.last_log_id;
            return Err(io::Error::other(format!(
                "the installed state covers {last:?}, but its manifest covers {expected:?}"
            )));
        }
        *self.durable.lock() = applied;
        Ok(())
    }

    /// After a transfer, openraft replicates the entries that follow the snapshot returned here. A copy that is newer
    /// than the last flush therefore takes its place, or the receiver would get the entries in between twice.
    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<RaftTypes, SnapshotData>>, io::Error> {
        let flushed = self.durable.lock().clone();
        let exported = self.outgoing.as_ref().and_then(|outgoing| outgoing.exported());
        let durable = exported.filter(|exported| exported.last > flushed.last).unwrap_or(flushed);
        if durable.last.is_none() {
            return Ok(None);
        }
        snapshot_of(&durable).map(Some)
    }
}

/// Builds a snapshot by flushing.
pub(crate) struct Flush {
    machine: Arc<Mutex<Box<dyn Machine>>>,
    durable: Arc<Mutex<AppliedState>>,
    outgoing: Option<Arc<Outgoing>>,
}

impl RaftSnapshotBuilder<RaftTypes> for Flush {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<RaftTypes, SnapshotData>, io::Error> {
        let machine = Arc::clone(&self.machine);
        // A slow apply may hold the lock. The job runs outside it, so applies continue during the flush.
        let job = move || {
            let job = machine.lock().begin_flush();
            job()
        };
        let started = Instant::now();
        let flushed = anabranch_runtime::blocking(job).await.map_err(io::Error::other)?.map_err(machine_failed)?;
        metrics::flush_seconds().record(started.elapsed());

        let last_flushed = flushed.last;
        let reported = match &self.outgoing {
            Some(outgoing) => outgoing.reportable(flushed),
            None => flushed,
        };
        debug_assert!(reported.last <= last_flushed, "openraft may purge only flushed entries (I1)");
        let mut durable = self.durable.lock();
        // A snapshot may have been installed since the flush began.
        if durable.last < reported.last {
            *durable = reported;
        }
        snapshot_of(&durable)
    }
}

fn to_raft_state(state: &AppliedState) -> io::Result<(Option<RaftLogId>, RaftStoredMembership)> {
    let membership = match &state.membership {
        None => RaftStoredMembership::new(None, RaftMembership::default()),
        Some((id, bytes)) => RaftStoredMembership::new(Some(to_raft_log_id(*id)), decode_membership(bytes.clone())?),
    };
    Ok((state.last.map(to_raft_log_id), membership))
}

fn snapshot_of(state: &AppliedState) -> io::Result<SnapshotOf<RaftTypes, SnapshotData>> {
    let (last_log_id, last_membership) = to_raft_state(state)?;
    Ok(openraft::storage::Snapshot {
        meta: openraft::storage::SnapshotMeta { last_log_id, last_membership },
        snapshot: SnapshotData::Flushed,
    })
}

fn machine_failed(error: MachineError) -> io::Error {
    io::Error::other(error.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::FlushJob;
    use anabranch_runtime::fs::StdFs;
    use anabranch_types::GroupId;
    use anabranch_walog::{LogId, Options, Walog};
    use bytes::Bytes;
    use std::path::Path;
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};

    /// Reports the thread of each apply. A command's first byte is its weight in KiB.
    struct Observed {
        threads: mpsc::Sender<ThreadId>,
        is_full: bool,
    }

    impl Machine for Observed {
        fn applied(&self) -> AppliedState {
            AppliedState::default()
        }

        fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Bytes>, MachineError> {
            self.threads.send(thread::current().id()).expect("the test waits");
            Ok(vec![Bytes::new(); entries.len()])
        }

        fn weight_bytes(&self, command: &Bytes) -> usize {
            usize::from(command[0]) << 10
        }

        fn may_stall(&self) -> bool {
            self.is_full
        }

        fn begin_flush(&mut self) -> FlushJob {
            unreachable!("the test only applies")
        }

        fn unflushed_bytes(&self) -> u64 {
            0
        }

        fn begin_checkpoint(&mut self, _dir: PathBuf) -> CheckpointJob {
            unreachable!("the test only applies")
        }

        fn install(&mut self, _dir: &Path) -> Result<(), MachineError> {
            unreachable!("the test only applies")
        }
    }

    /// Each command is its weight and its length, in KiB. A blank entry precedes them.
    async fn is_applied_inline(commands: &[(u8, usize)], is_full: bool) -> bool {
        let (threads, applied_on) = mpsc::channel();
        let dir = tempfile::tempdir().expect("temporary directory");
        let options = Options { segment_bytes: 256 << 10, entry_bytes_max: 16 << 10, ..Options::default() };
        let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("the log opens");
        let adapter = MachineAdapter::new(Box::new(Observed { threads, is_full }), walog.group(GroupId(1)));
        let payloads = commands.iter().map(|(weight, length)| Payload::Command(vec![*weight; length << 10].into()));
        let entry = |(payload, index)| Committed { id: LogId { term: 1, index }, payload };
        let entries: Vec<_> = [Payload::Blank].into_iter().chain(payloads).zip(1..).map(entry).collect();
        let responders = entries.iter().map(|_| None).collect();
        let bytes = commands.iter().map(|(_, length)| length << 10).sum();
        adapter.apply_batch(Batch { entries, responders, bytes }).await.expect("applied");
        walog.close();
        applied_on.try_recv().expect("applied") == thread::current().id()
    }

    #[tokio::test]
    async fn a_blank_entry_that_may_wait_for_a_flush_is_applied_on_the_blocking_pool() {
        assert!(is_applied_inline(&[], false).await);
        assert!(!is_applied_inline(&[], true).await);
    }

    #[tokio::test]
    async fn a_long_batch_is_applied_inline_only_if_it_is_light() {
        assert!(is_applied_inline(&[(64, 512), (64, 512)], false).await);
        assert!(!is_applied_inline(&[(64, 512), (65, 512)], false).await, "it is heavy");
        assert!(!is_applied_inline(&[(1, 512), (1, 513)], false).await, "it is too long to be weighed");
        assert!(!is_applied_inline(&[(1, 512)], true).await, "it may wait for a flush");
    }
}
