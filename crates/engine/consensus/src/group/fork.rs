//! Creates a new group whose log continues this one's (docs/internals/design/membership.md#group-splits).
//!
//! Every member writes the same entries from its own copy, so the new group starts without a transfer.

use crate::error::{MachineError, StartError};
use crate::group::Group;
use crate::group::config::GroupOptions;
use crate::log::codec::{decode_vote, encode_entry, encode_vote, to_raft_log_id};
use crate::machine::Machine;
use crate::machine::replay::{BATCH_BYTES, apply_range};
use crate::raft_types::{Command, Member, RaftEntry, RaftMembership, RaftVote};
use anabranch_types::{NodeId, ReplicaId};
use anabranch_walog::{Done, GroupLog, LogError, LogId};
use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::EntryPayload;
use openraft::entry::RaftEntry as _;
use openraft::raft::VoteRequest;
use std::collections::BTreeMap;
use std::io;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// One replica of the new group.
pub struct Fork {
    /// Its log, which is empty.
    pub log: GroupLog,
    /// The first leader, which must be the same on every member. Each stores its vote for it, so it needs no election.
    pub leader: ReplicaId,
    /// Its store durably has the entries up to this one.
    pub flushed: LogId,
    /// The last entry that the groups share. It must be committed.
    pub last: LogId,
    /// The first entry of its own. Its membership is the second.
    pub command: Bytes,
    pub members: Vec<(ReplicaId, NodeId)>,
}

impl Group {
    /// Applies this group's entries up to `index`, which must be committed, to a copy of its machine. Blocks.
    ///
    /// # Errors
    /// An entry is purged, or cannot be read or applied.
    pub fn apply_to(&self, copy: &mut dyn Machine, index: u64) -> Result<(), MachineError> {
        let next = copy.applied().last.map_or(0, |last| last.index + 1);
        apply_range(&self.log, copy, next..index + 1, &mut |_| true)
    }

    /// Writes the log of `fork` durably. It can then start like that of any replica.
    ///
    /// # Errors
    /// An entry is purged, or the log is full or has failed. The fork must then be deleted.
    pub async fn fork_log(&self, fork: Fork) -> io::Result<()> {
        let source = self.log.clone();
        let submitted = anabranch_runtime::blocking(move || fork.write(&source)).await.map_err(io::Error::other)?;
        let Some(last) = submitted? else { return Ok(()) };
        last.await.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    /// Starts a fork for the first time, with a machine that has applied its whole log. The first leader leads at
    /// once, and no replica starts an election before [`Group::enable_elections`].
    ///
    /// # Errors
    /// Those of [`Group::start`].
    pub fn start_fork(
        replica: ReplicaId,
        log: GroupLog,
        machine: Box<dyn Machine>,
        options: &GroupOptions,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async move {
            let forked = machine.applied().last;
            let group = Self::start_raft(log.id(), replica, log, machine, options, forked).await?;
            let started = group.lead_if_first_leader().await;
            started.map_err(|error| StartError::Unreadable { group: group.id, reason: error.to_string() })?;
            Ok(group)
        })
    }

    /// openraft never resumes a stored leadership, because a crash may have lost entries of that term. A new fork has
    /// written none. A request with the stored vote makes it lead, which saves the three syncs of an election.
    async fn lead_if_first_leader(&self) -> io::Result<()> {
        let stored = self.log.state().vote.map(decode_vote).transpose()?;
        if let Some(vote) = stored.filter(|vote| vote.leader_id.voted_for == self.replica.0) {
            self.raft.vote(VoteRequest::new(vote, self.forked.map(to_raft_log_id))).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    pub fn enable_elections(&self) {
        self.raft.runtime_config().elect(true);
    }
}

/// A request that the log has accepted. `None` if it is already durable.
type Submitted = Option<oneshot::Receiver<Result<(), LogError>>>;

impl Fork {
    /// Returns the last request. Requests become durable in order, so they can share a sync.
    fn write(self, source: &GroupLog) -> io::Result<Submitted> {
        let Fork { log, leader, flushed, last, command, members } = self;
        if log.state().last.or(log.state().purged).is_some() {
            return Err(io::Error::other(format!("group {} already has a log", log.id())));
        }

        submit(|done| log.purge(flushed, done))?;
        let mut next = flushed.index + 1;
        while next <= last.index {
            let entries = source.read(next..last.index + 1, BATCH_BYTES).map_err(io::Error::other)?;
            next = entries.last().ok_or_else(|| io::Error::other(format!("log entry {next} is missing")))?.id.index + 1;
            for entry in entries {
                submit(|done| log.append(vec![entry], done))?;
            }
        }

        let members: BTreeMap<_, _> = members.into_iter().map(|(id, node)| (id.0, Member { node })).collect();
        let voters = members.keys().copied().collect();
        let membership = RaftMembership::new(vec![voters], members).map_err(io::Error::other)?;
        let own = [EntryPayload::Normal(Command::from(command)), EntryPayload::Membership(membership)];
        for (payload, index) in own.into_iter().zip(next..) {
            let entry = encode_entry(RaftEntry::new(to_raft_log_id(LogId { index, ..last }), payload));
            submit(|done| log.append(vec![entry], done))?;
        }

        submit(|done| log.save_vote(encode_vote(&RaftVote::new_committed(last.term + 1, leader.0)), done))
    }
}

/// The log reports a rejection before the request returns. A later failure also fails all later requests.
fn submit(request: impl FnOnce(Done)) -> io::Result<Submitted> {
    let (done, mut outcome) = oneshot::channel();
    request(Box::new(move |result| drop(done.send(result))));
    match outcome.try_recv() {
        Ok(result) => result.map(|()| None).map_err(io::Error::other),
        Err(TryRecvError::Empty) => Ok(Some(outcome)),
        Err(closed @ TryRecvError::Closed) => Err(io::Error::other(closed)),
    }
}
