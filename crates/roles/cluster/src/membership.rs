//! Changes a group's Raft membership to match the catalog. Runs on the group's leader.
//!
//! The catalog records which replicas join and leave ([`ReplicaState`]). The leader adds, promotes and removes them one
//! step at a time and reports each result. Any later leader may repeat a step.
//!
//! Three rules make a stale view safe. States only advance and ids are never reused, so a stale leader removes nothing
//! that should stay. Before it adds a replica or changes the voters, the leader fetches the latest view, so it cannot
//! re-add a replica whose data is being deleted. Before it reports a removal, it confirms that it still leads.
//!
//! The one exception is a voter of the catalog that becomes an observer again. That is a change of voters too.
//!
//! Each node starts and deletes its own replicas, and the catalog's planner chooses the nodes.

use crate::error::NodeError;
use crate::roles::metadata::{MetadataNode, propose};
use crate::view::ViewWatch;
use anabranch_catalog::{Group as GroupRow, ReplicaJoined, ReplicaLeft, ReplicaState};
use anabranch_consensus::{Group, GroupStatus, MembersError, Progress, Role, TransferError};
use anabranch_runtime::Env;
use anabranch_types::{GroupId, MapVersion, Monotonic, NodeId, ReplicaId, is_majority};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often catch-up progress is checked and a failed step is retried.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A replica within this many entries of the leader may become a voter.
const CAUGHT_UP_ENTRIES: u64 = 256;
/// A learner gets a vote only once it has the entries that the leader had applied one to two of these intervals ago. A
/// count of entries is not enough, because a few large ones take many seconds on a slow link.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);
/// How long a handover may take.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The next thing to do for a group.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    /// Add a replica that the group does not know yet.
    AddLearner(ReplicaId, NodeId),
    /// Make these replicas the voters.
    ChangeVoters(Vec<ReplicaId>),
    /// Transfer leadership to this replica, because the leader is leaving.
    HandOver(ReplicaId),
    /// Remove a leaving non-voter.
    RemoveLearner(ReplicaId),
    /// Report to the catalog that the replica votes.
    ReportJoined(ReplicaId),
    /// Report to the catalog that the replica was removed.
    ReportLeft(ReplicaId),
}

impl Step {
    /// Whether the step may give a replica membership or a vote.
    fn may_add(&self) -> bool {
        match self {
            Step::AddLearner(..) | Step::ChangeVoters(_) => true,
            Step::HandOver(_) | Step::RemoveLearner(_) | Step::ReportJoined(_) | Step::ReportLeft(_) => false,
        }
    }
}

/// A step failed and will be retried.
#[derive(Debug, thiserror::Error)]
enum StepFailed {
    #[error(transparent)]
    Members(#[from] MembersError),
    #[error(transparent)]
    Transfer(#[from] TransferError),
    #[error("failed to report to the catalog: {0}")]
    Report(#[from] NodeError),
    #[error("the catalog rejected the report: {0}")]
    Rejected(String),
}

/// The applied index at the last two samples, which are [`CAUGHT_UP_WITHIN`] apart.
#[derive(Default)]
struct RecentIndexes {
    sampled_at: Monotonic,
    older: Option<u64>,
    newer: Option<u64>,
}

impl RecentIndexes {
    fn sample(&mut self, now: Monotonic, applied: impl FnOnce() -> Option<u64>) {
        if now >= self.sampled_at + CAUGHT_UP_WITHIN {
            *self = RecentIndexes { sampled_at: now, older: self.newer, newer: applied() };
        }
    }

    /// Removes the progress of the learners that lack the older index, so that they get no vote.
    fn without_late_learners(&self, mut status: GroupStatus) -> GroupStatus {
        status.progress.retain(|other| status.voters.contains(&other.replica) || other.matched_index >= self.older);
        status
    }
}

/// Reconciles the membership of `group` whenever this replica leads. It runs until it is dropped.
pub fn reconcile_members(
    group: Group,
    view: ViewWatch,
    metadata: Arc<dyn MetadataNode>,
    env: Env,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut changes = view.changes();
        let mut recent = RecentIndexes::default();
        loop {
            tokio::select! {
                () = env.tick(POLL_INTERVAL) => {}
                Ok(()) = changes.changed() => {}
            }

            recent.sample(env.clock.monotonic(), || group.status().applied_index);
            let status = || recent.without_late_learners(group.status());
            loop {
                let step = step_now(status, &view, || metadata.version(), || confirm_leadership(&group)).await;
                let step = match step {
                    Ok(Some(step)) => step,
                    Ok(None) => break,
                    Err(error) => {
                        tracing::info!(group = %group.id(), %error, "cannot confirm the next membership step; will retry");
                        break;
                    }
                };

                let executed = execute(&group, &step, &*metadata).await;
                match executed {
                    Ok(()) => tracing::info!(group = %group.id(), ?step, "membership step completed"),
                    Err(error) => {
                        tracing::info!(group = %group.id(), ?step, %error, "membership step failed; will retry");
                        break;
                    }
                }

                if let Step::ReportJoined(replica) | Step::ReportLeft(replica) = step {
                    tokio::select! {
                        () = env.sleep(POLL_INTERVAL) => {}
                        _ = view.wait(|view| is_recorded(view.map.group(group.id()), replica)) => {}
                    }
                }
            }
        }
    })
}

/// The next step, confirmed as the module's rules require.
///
/// A step that adds needs the latest view and an unchanged term. A removal is reported only if `still_leads` succeeds,
/// because another leader may have made the replica a voter.
async fn step_now(
    status: impl Fn() -> GroupStatus,
    view: &ViewWatch,
    newest_version: impl AsyncFnOnce() -> Result<MapVersion, NodeError>,
    still_leads: impl AsyncFnOnce() -> Result<(), NodeError>,
) -> Result<Option<Step>, NodeError> {
    let next = || {
        let status = status();
        view.load().map.group(status.group).and_then(|row| next_step(row, &status))
    };
    let term = status().term;
    let step = next();

    if matches!(step, Some(Step::ReportLeft(_))) {
        still_leads().await?;
        return Ok(next().filter(|now| step.as_ref() == Some(now) && status().term == term));
    }

    if !step.as_ref().is_some_and(Step::may_add) {
        return Ok(step);
    }
    #[cfg(feature = "planted-bugs")]
    if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::AddsByOldView) {
        return Ok(step);
    }

    let version = newest_version().await?;
    let is_newest = view.load().map.version() >= version;
    let step = next();
    Ok(step.filter(|_| is_newest && status().term == term))
}

/// Confirms that this replica led at the time of the call.
async fn confirm_leadership(group: &Group) -> Result<(), NodeError> {
    group.read_barrier().await.map_err(NodeError::unavailable)
}

/// Whether the catalog has recorded the report about `replica`.
fn is_recorded(row: Option<&GroupRow>, replica: ReplicaId) -> bool {
    row.and_then(|row| row.replica(replica)).is_none_or(|replica| !replica.state.is_changing())
}

async fn execute(group: &Group, step: &Step, metadata: &dyn MetadataNode) -> Result<(), StepFailed> {
    let id: GroupId = group.id();
    match step {
        Step::AddLearner(replica, node) => group.add_learner(*replica, *node).await?,
        Step::ChangeVoters(voters) => group.change_voters(voters).await?,
        Step::HandOver(to) => group.transfer_leader(*to, HANDOVER_TIMEOUT).await?,
        Step::RemoveLearner(replica) => group.remove_learner(*replica).await?,
        Step::ReportJoined(replica) => {
            let outcome = propose(metadata, &ReplicaJoined { group: id, replica: *replica }).await?;
            outcome.map_err(|rejection| StepFailed::Rejected(rejection.to_string()))?;
        }
        Step::ReportLeft(replica) => {
            let outcome = propose(metadata, &ReplicaLeft { group: id, replica: *replica }).await?;
            outcome.map_err(|rejection| StepFailed::Rejected(rejection.to_string()))?;
        }
    }
    Ok(())
}

/// The next step towards the catalog's membership. `None` if there is nothing to do, a replica is catching up, or this
/// replica does not lead.
fn next_step(row: &GroupRow, status: &GroupStatus) -> Option<Step> {
    if status.role != Role::Leader {
        return None;
    }
    let is_known = |id: ReplicaId| status.members.iter().any(|(known, _)| *known == id);
    let voters: BTreeSet<ReplicaId> = status.voters.iter().copied().collect();
    let unknown = row.replicas.iter().find(|replica| is_staying(replica.state) && !is_known(replica.id));
    if let Some(replica) = unknown {
        return Some(Step::AddLearner(replica.id, replica.node));
    }

    let mut wanted = voters.clone();
    for replica in &row.replicas {
        match replica.state {
            ReplicaState::Joining | ReplicaState::Member if has_caught_up(status, replica.id) => {
                wanted.insert(replica.id);
            }
            ReplicaState::Observer | ReplicaState::Leaving | ReplicaState::Retired => {
                wanted.remove(&replica.id);
            }
            ReplicaState::Joining | ReplicaState::Member => {}
        }
    }
    if wanted.is_empty() {
        return None;
    }
    if !wanted.contains(&status.replica) {
        let mut successors: Vec<&Progress> = status.progress.iter().collect();
        successors.retain(|other| wanted.contains(&other.replica) && voters.contains(&other.replica));
        let next = successors.into_iter().min_by_key(|other| (!other.is_responsive(), other.lag_entries));
        return next.map(|other| Step::HandOver(other.replica));
    }
    if wanted != voters || status.is_joint {
        // Always complete a joint configuration, even without a live majority.
        let may_proceed = status.is_joint || has_live_majority(status, &wanted);
        return may_proceed.then(|| Step::ChangeVoters(wanted.into_iter().collect()));
    }
    if !status.is_committed {
        // Report only committed changes: a report leads to data being deleted.
        return None;
    }

    debug_assert!(
        row.replicas.iter().all(|replica| is_staying(replica.state) || !voters.contains(&replica.id)),
        "I1: a replica loses its vote before it is removed"
    );
    row.replicas.iter().find_map(|replica| match replica.state {
        ReplicaState::Joining if voters.contains(&replica.id) => Some(Step::ReportJoined(replica.id)),
        // A leader with a stale view may have re-added a retired replica.
        ReplicaState::Leaving | ReplicaState::Retired if is_known(replica.id) => Some(Step::RemoveLearner(replica.id)),
        ReplicaState::Leaving => Some(Step::ReportLeft(replica.id)),
        ReplicaState::Joining | ReplicaState::Member | ReplicaState::Observer | ReplicaState::Retired => None,
    })
}

fn is_staying(state: ReplicaState) -> bool {
    match state {
        ReplicaState::Observer | ReplicaState::Joining | ReplicaState::Member => true,
        ReplicaState::Leaving | ReplicaState::Retired => false,
    }
}

/// Whether a majority of `voters` is responsive. The change needs them as soon as it is appended, and the catalog takes
/// seconds to notice a dead node.
fn has_live_majority(status: &GroupStatus, voters: &BTreeSet<ReplicaId>) -> bool {
    let is_live = |id: &&ReplicaId| {
        **id == status.replica || status.progress.iter().any(|other| other.replica == **id && other.is_responsive())
    };
    is_majority(voters, is_live)
}

/// Whether replica `id` is the leader, or is both up to date and responsive.
fn has_caught_up(status: &GroupStatus, id: ReplicaId) -> bool {
    let has_most = |other: &Progress| {
        let lacks_little = !other.needs_snapshot && other.lag_entries <= CAUGHT_UP_ENTRIES;
        other.matched_index.is_some() && lacks_little && other.is_responsive()
    };
    id == status.replica || status.progress.iter().any(|other| other.replica == id && has_most(other))
}

#[cfg(test)]
mod tests;
