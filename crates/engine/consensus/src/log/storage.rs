//! Implements openraft's log storage on a group's part of the shared log.

use crate::log::codec::{
    KIND_COMMAND, decode_entry, decode_vote, encode_entry, encode_vote, from_raft_log_id, to_raft_log_id,
};
use crate::log::in_flight::Admission;
use crate::raft_types::{RaftEntry, RaftLogId, RaftTypes, RaftVote};
use crate::slow_disk::{AppendSyncs, VoteSyncs};
use crate::trace::Spans;
use anabranch_walog::{Done, Entry, GroupLog, LogError, LogId};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::alias::LogIdOf;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;
use std::vec::IntoIter;
use tokio::sync::{oneshot, watch};

/// The size limit of one log read. Bounds the memory that replication and apply use at a time.
const READ_BYTES_MAX: u64 = 4 << 20;

/// The interval between retries on a full log.
pub(crate) const FULL_RETRY: Duration = Duration::from_millis(100);

/// One group's log. Clones read the same log.
#[derive(Clone)]
pub(crate) struct LogStorage {
    log: GroupLog,
    /// Becomes true when the group is stopping, which ends all waits for space.
    stopping: watch::Receiver<bool>,
    vote_syncs: Arc<VoteSyncs>,
    append_syncs: AppendSyncs,
    forked: Option<LogId>,
}

/// When a request to the log returns.
#[derive(Clone, Copy)]
enum Until {
    /// The log has accepted it. It becomes durable before any later request does.
    Queued,
    Durable,
}

impl LogStorage {
    pub(crate) fn new(
        log: GroupLog,
        stopping: watch::Receiver<bool>,
        vote_syncs: Arc<VoteSyncs>,
        append_syncs: AppendSyncs,
    ) -> Self {
        LogStorage { log, stopping, vote_syncs, append_syncs, forked: None }
    }

    /// Reports the entries up to `forked` as purged. Every member of a fork has them, but its first leader would send them
    /// again while it searches for their positions. They stay on disk until a later flush allows a real purge.
    pub(crate) fn forked_at(self, forked: Option<LogId>) -> Self {
        LogStorage { forked, ..self }
    }

    fn stored_term(&self) -> Option<u64> {
        Some(decode_vote(self.log.state().vote?).ok()?.leader_id.term)
    }

    /// Waits before a retry on a full log. Returns true if the group is stopping.
    ///
    /// openraft treats every storage error as fatal. A full disk is not fatal, so the group stalls until there is
    /// space. Proposers get an error well before that (D3).
    async fn wait_for_space_or_stop(&mut self, reason: &str) -> bool {
        tracing::warn!(group = %self.log.id(), reason, "the group is waiting for space in the log");
        // A dropped sender also means that the group is stopping.
        let stopped = tokio::time::timeout(FULL_RETRY, self.stopping.wait_for(|stopping| *stopping)).await;
        stopped.is_ok()
    }

    /// Repeats `request` while the log is full.
    ///
    /// Always runs on the blocking pool: these requests are rare, and one may have to create a segment.
    async fn retry_while_full(
        &mut self,
        until: Until,
        request: impl Fn(&GroupLog, Done) + Clone + Send + 'static,
    ) -> io::Result<()> {
        loop {
            let (done, mut outcome) = oneshot::channel();
            let log = self.log.clone();
            let request = request.clone();
            let submit = move || request(&log, Box::new(move |result| drop(done.send(result))));
            anabranch_runtime::blocking(submit).await.map_err(io::Error::other)?;
            let outcome = match until {
                // The log reports a rejection before the request returns. A later failure poisons the whole log.
                Until::Queued => outcome.try_recv().unwrap_or(Ok(())),
                Until::Durable => outcome.await.map_err(io::Error::other)?,
            };
            match outcome {
                Err(LogError::Full(reason)) if !self.wait_for_space_or_stop(&reason).await => {}
                response => return response.map_err(log_failed),
            }
        }
    }

    /// Appends inline, or on the blocking pool if the append would wait for the disk.
    async fn submit(&self, entries: Vec<Entry>, done: Done) -> io::Result<()> {
        if !self.log.would_wait(entries.iter().map(|entry| entry.body.len() as u64)) {
            self.log.append_reserved(entries, done);
            return Ok(());
        }
        let log = self.log.clone();
        let submitted = anabranch_runtime::blocking(move || log.append_reserved(entries, done));
        submitted.await.map_err(io::Error::other)
    }
}

/// Reads `start..end` up to a size limit, but at least one entry if there is any. Uncached entries are read on the
/// blocking pool, because a lagging follower needs many of them.
async fn read(log: &GroupLog, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
    if start >= end {
        return Ok(Vec::new());
    }
    let entries = match log.read_cached(start..end, READ_BYTES_MAX).map_err(log_failed)? {
        Some(entries) => entries,
        None => {
            let log = log.clone();
            let read = anabranch_runtime::blocking(move || log.read(start..end, READ_BYTES_MAX));
            read.await.map_err(io::Error::other)?.map_err(log_failed)?
        }
    };
    entries.into_iter().map(decode_entry).collect()
}

/// Like [`read`], for entries that must exist. Returns the first entry and those after it.
pub(crate) async fn read_committed(
    log: &GroupLog,
    start: u64,
    end: u64,
) -> io::Result<(RaftEntry, IntoIter<RaftEntry>)> {
    let mut page = read(log, start, end).await?.into_iter();
    let first = page.next().ok_or_else(|| io::Error::other(format!("log entry {start} is missing")))?;
    Ok((first, page))
}

/// Converts `range` to half-open bounds.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(n) => *n,
        Bound::Excluded(n) => n + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(n) => n + 1,
        Bound::Excluded(n) => *n,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<RaftTypes> for LogStorage {
    /// Returns the entries to apply, with empty commands. openraft holds any number of them in memory, so the machine's
    /// adapter reads the commands itself, a page at a time.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let log = &self.log;
        futures::stream::iter(start..end).then(move |index| async move {
            match log.id_and_kind(index) {
                Some((id, KIND_COMMAND)) => decode_entry(Entry { id, kind: KIND_COMMAND, body: Bytes::new() }),
                _ => read_committed(log, index, index + 1).await.map(|(entry, _)| entry),
            }
        })
    }

    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<RaftEntry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut next, end) = bounds(&range);
        let mut all = Vec::new();
        loop {
            let page = read(&self.log, next, end).await?;
            let Some(last) = page.last() else { return Ok(all) };
            next = last.log_id.index + 1;
            all.extend(page);
        }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<RaftEntry>, io::Error> {
        read(&self.log, start, end).await
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>, io::Error> {
        self.log.state().vote.map(decode_vote).transpose()
    }
}

impl RaftLogStorage<RaftTypes> for LogStorage {
    type LogReader = LogStorage;

    async fn get_log_state(&mut self) -> Result<LogState<RaftTypes>, io::Error> {
        let state = self.log.state();
        let last_purged_log_id = state.purged.max(self.forked).map(to_raft_log_id);
        Ok(LogState { last_purged_log_id, last_log_id: state.last.map(to_raft_log_id).or(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> LogStorage {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> Result<(), io::Error> {
        debug_assert!(self.stored_term() <= Some(vote.leader_id.term), "a replica's term never falls");
        let vote_syncs = Arc::clone(&self.vote_syncs);
        let encoded = encode_vote(vote);
        // The first leader of a fork repeats the vote that is already durable.
        if self.forked.is_some() && self.log.state().vote.as_ref() == Some(&encoded) {
            return Ok(());
        }
        let last = self.get_log_state().await?.last_log_id;
        let sync = self.retry_while_full(Until::Durable, move |log, done| log.save_vote(encoded.clone(), done));
        vote_syncs.save(*vote, last, sync).await
    }

    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> Result<(), io::Error> {
        if let Some(id) = committed {
            self.log.save_committed(from_raft_log_id(&id));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<RaftLogId>, io::Error> {
        Ok(self.log.state().committed.map(to_raft_log_id))
    }

    /// Returns once the entries are queued. `callback` runs after their sync, and only then does this replica count
    /// towards the majority that commits them.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<RaftEntry> = entries.into_iter().collect();
        #[cfg(feature = "planted-bugs")]
        if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::AcknowledgesBeforeDurable) {
            callback.io_completed(Ok(()));
            return self.submit(entries.into_iter().map(encode_entry).collect(), Box::new(|_| {})).await;
        }

        let held = entries.iter().filter_map(held_until_durable).collect();
        let entries: Vec<Entry> = entries.into_iter().map(encode_entry).collect();
        let waiting = Arc::new(Mutex::new(Some((callback, held))));

        self.append_syncs.begin();
        loop {
            let (full_reason, done) = completion_for(&waiting, self.append_syncs.clone());
            self.submit(entries.clone(), done).await?;
            let Some(reason) = full_reason.lock().take() else { return Ok(()) };
            if self.wait_for_space_or_stop(&reason).await {
                if let Some((callback, _)) = waiting.lock().take() {
                    callback.io_completed(Err(log_failed(LogError::Full(reason))));
                }
                return Ok(());
            }
        }
    }

    async fn truncate_after(&mut self, last_kept: Option<LogIdOf<RaftTypes>>) -> Result<(), io::Error> {
        let last_kept = last_kept.as_ref().map(from_raft_log_id);
        self.retry_while_full(Until::Durable, move |log, done| log.truncate_after(last_kept, done)).await
    }

    /// Does not wait for the sync, because openraft neither sends nor handles heartbeats during this call. A purge that
    /// a crash undoes only leaves entries that the flushed state already covers.
    async fn purge(&mut self, upto: LogIdOf<RaftTypes>) -> Result<(), io::Error> {
        let upto = from_raft_log_id(&upto);
        self.retry_while_full(Until::Queued, move |log, done| log.purge(upto, done)).await
    }
}

/// The entry's admission, and the spans that time its sync.
fn held_until_durable(entry: &RaftEntry) -> Option<(Admission, Spans)> {
    match &entry.payload {
        EntryPayload::Normal(command) => Some((command.admission.clone()?, command.proposal.begin_sync())),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

/// The callback of an append, and the admissions and spans to release with it.
type PendingAppend = Arc<Mutex<Option<(IOFlushed<RaftTypes>, Vec<(Admission, Spans)>)>>>;

/// Set if the log rejected an append because it is full.
type FullReason = Arc<Mutex<Option<String>>>;

/// Returns a `Done` that completes `waiting`. On [`LogError::Full`] it sets the [`FullReason`] instead, before the
/// append returns, and leaves `waiting` in place for the retry.
fn completion_for(waiting: &PendingAppend, syncs: AppendSyncs) -> (FullReason, Done) {
    let full_reason = FullReason::default();
    let waiting = Arc::clone(waiting);
    let of_done = Arc::clone(&full_reason);
    let done: Done = Box::new(move |result| match result {
        Err(LogError::Full(reason)) => *of_done.lock() = Some(reason),
        result => {
            let (callback, mut held) = waiting.lock().take().expect("an append completes once");
            // The spans must end before the commit, which the callback can cause on another thread.
            held.iter_mut().for_each(|(_, spans)| *spans = Spans::default());
            syncs.end();
            callback.io_completed(result.map_err(log_failed));
        }
    });
    (full_reason, done)
}

fn log_failed(error: LogError) -> io::Error {
    io::Error::other(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::config::GroupOptions;
    use anabranch_runtime::BlockingInPlace;
    use anabranch_runtime::fs::StdFs;
    use anabranch_types::{GroupId, ReplicaId};
    use anabranch_walog::{LogId, Options, Walog};
    use futures::FutureExt;
    use std::path::Path;

    fn id(index: u64) -> LogId {
        LogId { term: 1, index }
    }

    fn storage_of(walog: &Walog, stopped: watch::Receiver<bool>) -> LogStorage {
        let (group, options) = (GroupId(1), GroupOptions::default());
        let vote_syncs = VoteSyncs::new(group, ReplicaId(1), &options);
        LogStorage::new(walog.group(group), stopped, vote_syncs, AppendSyncs::default())
    }

    /// Opens a log with entries 0 and 1 of group 1. Only entry 1 is cached.
    async fn log_of_two(dir: &Path) -> Walog {
        let options =
            Options { segment_bytes: 256 << 10, entry_bytes_max: 16 << 10, cache_bytes: 1000, ..Options::default() };
        let walog = Walog::open(Arc::new(StdFs), dir, options).expect("the log opens");
        let entry = |index| Entry { id: id(index), kind: KIND_COMMAND, body: vec![0; 1000].into() };
        let (done, written) = oneshot::channel();
        walog.group(GroupId(1)).append(vec![entry(0), entry(1)], Box::new(move |result| drop(done.send(result))));
        written.await.expect("the request completes").expect("written");
        walog
    }

    #[tokio::test]
    async fn entries_that_wait_for_their_apply_hold_no_commands_and_none_is_skipped() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let walog = log_of_two(dir.path()).await;
        let (_stopping, stopped) = watch::channel(false);
        let mut storage = storage_of(&walog, stopped);
        let entries: Vec<_> =
            storage.entries_stream(0..3).await.map(|entry| entry.map(encode_entry).ok()).collect().await;
        let empty = |index| Some(Entry { id: id(index), kind: KIND_COMMAND, body: Bytes::new() });
        assert_eq!(entries, [empty(0), empty(1), None]);
        walog.close();
    }

    #[tokio::test]
    async fn uncached_entries_are_read_on_the_blocking_pool() {
        // In-place blocking work always yields first, which makes the test deterministic.
        let _in_place = BlockingInPlace::on_this_thread();
        let dir = tempfile::tempdir().expect("temporary directory");
        let walog = log_of_two(dir.path()).await;
        let (_stopping, stopped) = watch::channel(false);
        let mut storage = storage_of(&walog, stopped);
        let newest = storage.limited_get_log_entries(1, 2).now_or_never().expect("it is in memory");
        assert_eq!(newest.expect("read").len(), 1);
        let mut both = Box::pin(storage.limited_get_log_entries(0, 2));
        assert!(both.as_mut().now_or_never().is_none(), "the first is on disk only");
        assert_eq!(both.await.expect("read").len(), 2);
        walog.close();
    }
}
