//! Leadership transfer and membership changes. All of them run on the leader.
//!
//! The caller moves a replica in three steps, so that each can be observed and retried: add it as a learner, wait until
//! it catches up (`GroupStatus::progress`), and make it a voter.

use crate::error::{MembersError, TransferError};
use crate::group::Group;
use crate::group::status::{GroupStatus, Progress, Role};
use crate::raft_types::{Member, RaftTypes};
use anabranch_types::{NodeId, ReplicaId};
use futures::future::BoxFuture;
use openraft::ChangeMembers;
use openraft::errors::{ClientWriteError, RaftError};
use std::collections::BTreeSet;
use std::time::Duration;

/// A replica that lacks more entries than this counts as behind. During a transfer, proposals block until the target
/// has all entries.
const LAG_ENTRIES_MAX: u64 = 1024;
/// How long a reachable replica may take to catch up with the leader's current log.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

impl Group {
    /// Transfers leadership to `to` and waits until it leads. This replica accepts no proposals once the transfer
    /// begins. The next leader commits earlier ones.
    ///
    /// # Errors
    /// [`TransferError::NotLeader`], [`TransferError::Behind`] or [`TransferError::NotVoter`] if nothing was done.
    /// [`TransferError::Failed`] if the transfer began and `to` does not lead within `timeout`. The group then elects a
    /// leader, possibly this replica again.
    pub fn transfer_leader(&self, to: ReplicaId, timeout: Duration) -> BoxFuture<'_, Result<(), TransferError>> {
        Box::pin(async move {
            let status = self.status();
            if status.role != Role::Leader {
                return Err(TransferError::NotLeader { leader: status.leader });
            }
            if to == self.replica_id() {
                return Ok(());
            }
            if !status.voters.contains(&to) {
                return Err(TransferError::NotVoter { replica: to });
            }
            if let Some(lag_entries) = lag_of(&status, to) {
                return Err(TransferError::Behind { replica: to, lag_entries });
            }

            // Replication to a replica that just returned may not have resumed. The group would have no leader until it
            // does.
            let has_caught_up = |now: &GroupStatus| {
                now.role != Role::Leader || progress_of(now, to).is_some_and(|to| to.matched_index >= status.last_index)
            };
            let Ok(now) = tokio::time::timeout(CATCH_UP_TIMEOUT, self.wait_status(has_caught_up)).await else {
                let lag_entries = progress_of(&self.status(), to).map_or(u64::MAX, |to| to.lag_entries);
                return Err(TransferError::Behind { replica: to, lag_entries });
            };
            let status = now.unwrap_or_else(|stopped| *stopped);
            if status.role != Role::Leader {
                return Err(TransferError::NotLeader { leader: status.leader });
            }

            let failed = |leader| TransferError::Failed { replica: to, leader };
            self.raft().trigger().transfer_leader(to.0).await.map_err(|_| failed(None))?;
            let this = self.replica_id();
            let term = status.term;
            let next = self.wait_status(|now| now.term > term && now.leader.is_some());
            match tokio::time::timeout(timeout, next).await {
                Ok(Ok(next)) if next.leader == Some(to) => Ok(()),
                Ok(Ok(next)) => Err(failed(next.leader)),
                Ok(Err(_)) => Err(failed(None)),
                Err(_) => Err(failed(self.status().leader.filter(|leader| *leader != this))),
            }
        })
    }

    /// Gives up leadership before a shutdown. Tries the voters in turn: responsive ones first, then by lag. Returns
    /// when another replica leads, no candidate is left, or `timeout` expires.
    pub fn hand_over(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let status = self.status();
            if status.role != Role::Leader {
                return;
            }
            let mut successors = status.progress;
            successors.retain(|other| status.voters.contains(&other.replica));
            successors.sort_by_key(|other| (!other.is_responsive(), other.lag_entries));
            if tokio::time::timeout(timeout, self.hand_over_to_first_of(&successors, timeout)).await.is_err() {
                tracing::warn!(group = %self.id(), ?timeout, "leadership transfer timed out");
            }
        })
    }

    async fn hand_over_to_first_of(&self, successors: &[Progress], timeout: Duration) {
        for successor in successors {
            // If the previous transfer failed and this replica was re-elected, it does not know its followers' progress
            // yet.
            let is_heard = |now: &GroupStatus| {
                now.role != Role::Leader
                    || progress_of(now, successor.replica).is_some_and(|successor| successor.matched_index.is_some())
            };
            drop(tokio::time::timeout(CATCH_UP_TIMEOUT, self.wait_status(is_heard)).await);
            match self.transfer_leader(successor.replica, timeout).await {
                Ok(()) => tracing::info!(group = %self.id(), to = %successor.replica, "leadership transferred"),
                Err(error) => tracing::warn!(group = %self.id(), %error, "leadership transfer failed"),
            }
            if self.status().role != Role::Leader {
                return;
            }
        }
    }

    /// Adds a learner on `node`. Returns once the change is committed, without waiting for the learner to catch up.
    /// Idempotent.
    ///
    /// # Errors
    /// [`MembersError`].
    pub async fn add_learner(&self, replica: ReplicaId, node: NodeId) -> Result<(), MembersError> {
        let added = self.raft().add_learner(replica.0, Member { node }, false).await;
        added.map(drop).map_err(members_error)
    }

    /// Removes a learner. Succeeds if the group does not know the replica.
    ///
    /// # Errors
    /// [`MembersError`], with [`MembersError::Rejected`] for a voter.
    pub async fn remove_learner(&self, replica: ReplicaId) -> Result<(), MembersError> {
        let gone = ChangeMembers::RemoveNodes(BTreeSet::from([replica.0]));
        self.raft().change_membership(gone, false).await.map(drop).map_err(members_error)
    }

    /// Replaces the voters with `voters` through a joint membership. Other voters are removed and learners stay. If the
    /// change is interrupted, the joint membership remains until the call is repeated.
    ///
    /// # Errors
    /// [`MembersError::Behind`] if a new voter has not caught up, since it would delay or block commits. Otherwise see
    /// [`MembersError`].
    pub async fn change_voters(&self, voters: &[ReplicaId]) -> Result<(), MembersError> {
        let status = self.status();
        if status.role != Role::Leader {
            return Err(MembersError::NotLeader { leader: status.leader });
        }
        for replica in voters.iter().filter(|replica| !status.voters.contains(replica)) {
            if let Some(lag_entries) = lag_of(&status, *replica) {
                return Err(MembersError::Behind { replica: *replica, lag_entries });
            }
        }
        let voters: BTreeSet<u64> = voters.iter().map(|replica| replica.0).collect();
        self.raft().change_membership(voters, false).await.map(drop).map_err(members_error)
    }
}

fn progress_of(status: &GroupStatus, replica: ReplicaId) -> Option<&Progress> {
    status.progress.iter().find(|progress| progress.replica == replica)
}

/// The lag of `replica` in entries, if it counts as behind.
fn lag_of(status: &GroupStatus, replica: ReplicaId) -> Option<u64> {
    let progress = progress_of(status, replica);
    let lag_entries = progress.map_or(u64::MAX, |progress| progress.lag_entries);
    let is_far_behind = |progress: &Progress| progress.matched_index.is_none() || progress.needs_snapshot;
    (lag_entries > LAG_ENTRIES_MAX || progress.is_none_or(is_far_behind)).then_some(lag_entries)
}

fn members_error(error: RaftError<RaftTypes, ClientWriteError<RaftTypes>>) -> MembersError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            MembersError::NotLeader { leader: forward.leader_id.map(ReplicaId) }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            MembersError::Rejected { reason: error.to_string() }
        }
        RaftError::APIError(ClientWriteError::PreconditionFailed(error)) => {
            MembersError::Rejected { reason: error.to_string() }
        }
        RaftError::APIError(discarded @ ClientWriteError::LogEntryDiscarded(_)) => {
            MembersError::Unknown { reason: discarded.to_string() }
        }
        RaftError::Fatal(fatal) => MembersError::Unknown { reason: fatal.to_string() },
    }
}
