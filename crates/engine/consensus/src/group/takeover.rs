//! Inspects the log of a running replica, and makes that replica the only member without a majority.

use crate::group::Group;
use crate::log::codec::{decode_entry, to_raft_log_id};
use crate::log::forced::sole_member;
use crate::machine::replay::BATCH_BYTES;
use crate::raft_types::{Command, RaftEntry, RaftVote};
use anabranch_types::NodeId;
use anabranch_walog::LogId;
use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::EntryPayload;
use openraft::entry::RaftEntry as _;
use openraft::raft::AppendEntriesRequest;
use std::io;

/// No replica has this id.
const NO_LEADER: u64 = 0;

/// Enables elections again, also if the takeover is dropped.
struct ElectionPause<'a>(&'a Group);

impl Drop for ElectionPause<'_> {
    fn drop(&mut self) {
        self.0.raft.runtime_config().elect(true);
    }
}

impl Group {
    pub fn log_end(&self) -> Option<LogId> {
        let state = self.log.state();
        state.last.or(state.purged)
    }

    /// Whether the log has this entry, or may have purged it.
    pub fn may_have_entry(&self, id: LogId) -> bool {
        self.log.id_and_kind(id.index).is_some_and(|(own, _)| own == id)
            || self.log.state().purged.is_some_and(|purged| id.index <= purged.index && id <= purged)
    }

    /// Visits the commands after index `applied` with their indexes, committed or not, and returns the end of the log.
    /// It blocks.
    ///
    /// # Errors
    /// An entry cannot be read, or `visit` has failed.
    pub fn visit_unapplied(
        &self,
        applied: Option<u64>,
        visit: &mut dyn FnMut(u64, &Bytes) -> io::Result<()>,
    ) -> io::Result<Option<LogId>> {
        let Some(end) = self.log_end() else { return Ok(None) };
        let mut next = applied.map_or(0, |index| index + 1);
        while next <= end.index {
            let entries = self.log.read(next..end.index + 1, BATCH_BYTES).map_err(io::Error::other)?;
            next = entries.last().ok_or_else(|| io::Error::other(format!("log entry {next} is missing")))?.id.index + 1;
            for entry in entries {
                let index = entry.id.index;
                if let EntryPayload::Normal(command) = decode_entry(entry)?.payload {
                    visit(index, &command.bytes)?;
                }
            }
        }
        Ok(Some(end))
    }

    /// Appends `commands` and a membership of this replica alone, as if a leader of at least `term` had sent them. The
    /// replica then elects itself, which commits its whole log.
    ///
    /// Returns false, and appends nothing, if the log no longer ends at `end`.
    ///
    /// # Errors
    /// The replica has stopped, or has met a higher term.
    pub fn take_over(
        &self,
        node: NodeId,
        term: u64,
        end: LogId,
        commands: Vec<Bytes>,
    ) -> BoxFuture<'_, io::Result<bool>> {
        Box::pin(async move {
            self.raft.runtime_config().elect(false);
            let _pause = ElectionPause(self);
            let term = term.max(self.term() + 1);
            // A leader appends until it is deposed, even without a majority.
            self.receive(term, None, Vec::new()).await?;
            if self.log_end() != Some(end) {
                return Ok(false);
            }

            let commands = commands.into_iter().map(|bytes| EntryPayload::Normal(Command::from(bytes)));
            // After a torn write, the replica must not lead without the commands.
            let payloads = commands.chain([EntryPayload::Membership(sole_member(self.replica, node)?)]);
            let entry = |(index, payload)| RaftEntry::new(to_raft_log_id(LogId { term, index }), payload);
            let entries = (end.index + 1..).zip(payloads).map(entry).collect();
            self.receive(term, Some(end), entries).await?;
            self.raft.trigger().elect(false).await.map_err(io::Error::other)?;
            Ok(true)
        })
    }

    async fn receive(&self, term: u64, previous: Option<LogId>, entries: Vec<RaftEntry>) -> io::Result<()> {
        let vote = RaftVote::new_committed(term, NO_LEADER);
        let request =
            AppendEntriesRequest { vote, prev_log_id: previous.map(to_raft_log_id), entries, leader_commit: None };
        let response = self.raft.append_entries(request).await.map_err(io::Error::other)?;
        response.map(drop).map_err(|_| io::Error::other("the replica has met another leader meanwhile"))
    }
}
