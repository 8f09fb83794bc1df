//! One replica of a replication group.
//!
//! A proposal passes through openraft, which appends it with `log/storage.rs`, replicates it with `network.rs` and
//! applies it with `machine/adapter.rs`.

mod barrier;
pub(crate) mod config;
pub(crate) mod confirmations;
pub(crate) mod fork;
pub(crate) mod headway;
mod members;
mod pacer;
mod read_heartbeats;
pub(crate) mod status;
mod takeover;

use crate::error::{LogFull, ProposeError, StartError};
use crate::group::config::GroupOptions;
use crate::group::confirmations::Confirmations;
use crate::group::read_heartbeats::ReadHeartbeats;
use crate::group::status::GroupStatus;
use crate::log::in_flight::{Admission, InFlight};
use crate::log::pending_purge::PendingPurge;
use crate::log::retention::Retention;
use crate::log::storage::{FULL_RETRY, LogStorage};
use crate::machine::Machine;
use crate::machine::adapter::MachineAdapter;
use crate::network::Network;
use crate::network::commit_delay::AwaitedCommits;
use crate::raft_types::{Command, CommittedLeader, Member, RaftTypes};
use crate::replica::repeats::Repeats;
use crate::slow_disk::{AppendSyncs, VoteSyncs};
use crate::snapshot::{Incoming, Outgoing, clear};
use crate::trace::{Spans, TracingResponder};
use anabranch_types::{GroupId, Monotonic, NodeId, ReplicaId};
use anabranch_walog::{GroupLog, LogError, LogId};
use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::{Raft, ServerState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The result of a command that was committed and applied.
#[derive(Debug, Clone)]
pub struct Proposed {
    pub index: u64,
    /// What the machine returned for it.
    pub outcome: Bytes,
}

/// A running replica. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    id: GroupId,
    replica: ReplicaId,
    raft: Raft<RaftTypes, MachineAdapter>,
    log: GroupLog,
    /// See [`LogStorage::forked_at`].
    forked: Option<LogId>,
    in_flight: InFlight,
    read_heartbeats: Arc<ReadHeartbeats>,
    repeats: Arc<Repeats>,
    pending_purge: PendingPurge,
    awaited_commits: AwaitedCommits,
    /// `None` unless the log is kept for lagging voters.
    retention: Option<Arc<Retention>>,
    vote_syncs: Arc<VoteSyncs>,
    append_syncs: AppendSyncs,
    stopping: Arc<watch::Sender<bool>>,
    /// Both are `None` if the node does not transfer snapshots.
    outgoing: Option<Arc<Outgoing>>,
    incoming: Option<Arc<Incoming>>,
}

/// Purges the corrupt entries that the machine has flushed, and fails if other corruption remains. A later entry may be
/// committed, so a replica must never cut it off and vote.
pub async fn check_log(log: &GroupLog, flushed: Option<LogId>) -> Result<(), String> {
    if let Some(flushed) = flushed.filter(|_| !log.holes().is_empty()) {
        let log = log.clone();
        let purged = anabranch_runtime::blocking(move || log.purge_holes(flushed)).await;
        purged.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    }
    log.quarantine().map_or(Ok(()), |quarantine| Err(quarantine.to_string()))
}

impl Group {
    /// Starts the replica. It reapplies the entries since the machine's last flush and then joins elections. `replica`
    /// must be the id that wrote the log and the machine.
    ///
    /// # Errors
    /// [`StartError`] if the options are invalid, the log or state is unreadable, or the log is quarantined (D3).
    pub fn start(
        id: GroupId,
        replica: ReplicaId,
        log: GroupLog,
        machine: Box<dyn Machine>,
        options: &GroupOptions,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(Self::start_raft(id, replica, log, machine, options, None))
    }

    async fn start_raft(
        id: GroupId,
        replica: ReplicaId,
        log: GroupLog,
        machine: Box<dyn Machine>,
        options: &GroupOptions,
        forked: Option<LogId>,
    ) -> Result<Self, StartError> {
        let mut config = options.raft_config(&format!("group-{id}"))?;
        Arc::make_mut(&mut config).enable_elect = forked.is_none();

        let unreadable = |reason: String| StartError::Unreadable { group: id, reason };
        let flushed = machine.applied().last;
        check_log(&log, flushed).await.map_err(unreadable)?;
        let machine = MachineAdapter::new(machine, log.clone());
        let transfers = Self::open_snapshots(id, replica, &log, &machine, options).await;
        let (outgoing, incoming) = transfers.map_err(|error| unreadable(error.to_string()))?.unzip();

        let confirmations = Confirmations::new();
        let pending_purge = PendingPurge::new(options.purge_wait_max, options.entries_kept_by_raft());
        let awaited_commits = AwaitedCommits::default();
        let (stopping, stopped) = watch::channel(false);
        let vote_syncs = VoteSyncs::new(id, replica, options);
        let append_syncs = AppendSyncs::default();
        let network = Network {
            group: id,
            replica,
            confirmations: confirmations.clone(),
            transport: Arc::clone(&options.transport),
            vote_syncs: Arc::clone(&vote_syncs),
            append_timeout: options.append_timeout,
            heartbeat_timeout: options.heartbeat_timeout(),
            pending_purge: pending_purge.clone(),
            awaited_commits: awaited_commits.clone(),
            outgoing: outgoing.as_ref().map(Arc::downgrade).unwrap_or_default(),
        };

        let storage =
            LogStorage::new(log.clone(), stopped, Arc::clone(&vote_syncs), append_syncs.clone()).forked_at(forked);
        let raft = Raft::new(replica.0, config, network, storage, machine.with_outgoing(outgoing.clone()));
        let raft = raft.await.map_err(|error| unreadable(error.to_string()))?;
        vote_syncs.set_metrics(raft.server_metrics());
        if let Some(outgoing) = &outgoing {
            let metrics = raft.metrics();
            outgoing.set_leads(Box::new(move || metrics.borrow_watched().state == ServerState::Leader));
        }

        let group = Group {
            id,
            replica,
            raft,
            repeats: Arc::new(Repeats::new(log.clone(), options.heartbeat)),
            log,
            forked,
            in_flight: options.in_flight.clone(),
            read_heartbeats: ReadHeartbeats::new(replica, confirmations, options),
            pending_purge,
            awaited_commits,
            retention: Retention::of(options),
            vote_syncs,
            append_syncs,
            stopping: Arc::new(stopping),
            outgoing,
            incoming,
        };
        group.start_pacer(options);
        Ok(group)
    }

    /// Removes leftover snapshot files, and creates the sender and the receiver. `None` if snapshots are off.
    async fn open_snapshots(
        id: GroupId,
        replica: ReplicaId,
        log: &GroupLog,
        machine: &MachineAdapter,
        options: &GroupOptions,
    ) -> std::io::Result<Option<(Arc<Outgoing>, Arc<Incoming>)>> {
        let Some(snapshots) = &options.snapshots else { return Ok(None) };
        let applied_index = machine.applied().last.map(|last| last.index);
        let to_clear = snapshots.clone();
        let cleared = anabranch_runtime::blocking(move || clear(&to_clear, id, applied_index)).await;
        let staged = cleared.map_err(std::io::Error::other)??;

        let copies = Box::new(machine.copies());
        let pages = machine.pages();
        let sender = Outgoing::new(id, replica, snapshots.clone(), log.clone(), copies, pages.clone());
        let receiver = Incoming::new(id, replica, snapshots.clone(), Arc::clone(&options.transport), staged, pages);
        Ok(Some((Arc::new(sender), Arc::new(receiver))))
    }

    /// Sets the initial members of a new group. Call it on one member, or on all with the same `members`. Does nothing
    /// if the replica already has a log.
    ///
    /// # Errors
    /// [`StartError::Bootstrap`] if openraft rejects the members.
    pub fn bootstrap<'a>(&'a self, members: &'a [(ReplicaId, NodeId)]) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            let failed = |reason: String| StartError::Bootstrap { group: self.id, reason };
            if self.raft.is_initialized().await.map_err(|error| failed(error.to_string()))? {
                return Ok(());
            }
            let members: BTreeMap<u64, Member> =
                members.iter().map(|(replica, node)| (replica.0, Member { node: *node })).collect();
            match self.raft.initialize(members).await {
                // `NotAllowed` means that another member initialized the group first.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(error) => Err(failed(error.to_string())),
            }
        })
    }

    /// Waits until the group has a leader and this replica has reapplied everything from before its start. A replica
    /// without peers elects itself immediately.
    ///
    /// # Errors
    /// [`StartError::Unreadable`] if that takes longer than `timeout`.
    pub fn wait_ready(&self, timeout: Duration) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            let recovered = self.raft.wait_for_recovery(Some(timeout)).await;
            recovered.map(drop).map_err(|error| StartError::Unreadable { group: self.id, reason: error.to_string() })
        })
    }

    /// Appends `command` and returns once it is durable on a majority (D2) and applied locally. Waits for admission
    /// first. Dropping the future leaves the outcome unknown.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] or [`ProposeError::LogFull`] if it was not appended. [`ProposeError::Unknown`] if it
    /// may have been.
    pub async fn propose(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        let admission = self.admit(command.len()).await?;
        self.write(command, admission, None, Spans::current()).await
    }

    /// Waits for in-flight capacity for a command of up to `bytes_max`. For callers that build the command only after
    /// admission. Cancel-safe.
    ///
    /// # Errors
    /// [`LogFull`] if the log is full.
    pub async fn admit(&self, bytes_max: usize) -> Result<Admission, LogFull> {
        let admission = self.in_flight.admit(bytes_max).await;
        // Checked after the wait, because an admitted command is appended even if the log fills up later.
        self.check_space()?;
        Ok(admission)
    }

    /// Like [`Group::propose`], but uses an `admission` from [`Group::admit`], which must cover the command.
    ///
    /// The command is appended only in `term`. No other leader's entry can then lie between it and the state that the
    /// caller checked in that term, even if this replica was deposed and re-elected meanwhile.
    ///
    /// The proposal's stages appear as children of `callers`.
    ///
    /// # Errors
    /// Those of [`Group::propose`], except [`ProposeError::LogFull`].
    pub async fn propose_admitted(
        &self,
        command: Bytes,
        admission: Admission,
        term: u64,
        callers: Spans,
    ) -> Result<Proposed, ProposeError> {
        let admission = admission.shrunk_to(command.len());
        self.write(command, admission, Some(term), callers).await
    }

    /// Like [`Group::propose`], for the few commands that free space. They use the reserve of a full log.
    ///
    /// # Errors
    /// Those of [`Group::propose`], except [`ProposeError::LogFull`].
    pub async fn propose_freeing(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        let admission = self.in_flight.admit(command.len()).await;
        self.write(command, admission, None, Spans::current()).await
    }

    async fn write(
        &self,
        command: Bytes,
        admission: Admission,
        term: Option<u64>,
        callers: Spans,
    ) -> Result<Proposed, ProposeError> {
        let unknown = |reason: String| ProposeError::Unknown { reason };
        let (responder, response) = ProgressResponder::complete_only();
        let proposal = callers.begin_proposal(self.id, command.len());
        let responder = TracingResponder::new(responder, proposal.clone());
        let command = Command { bytes: command, admission: Some(admission), proposal };

        let mut request = self.raft.write(command).responder(responder);
        if let Some(term) = term {
            request = request.with_leader(CommittedLeader::new(term));
        }
        request.await.map_err(|fatal| unknown(fatal.to_string()))?;

        match response.await.map_err(|_| unknown("the replica has stopped".to_owned()))? {
            Ok(response) => Ok(Proposed { index: response.log_id.index, outcome: response.data }),
            Err(ClientWriteError::ForwardToLeader(forward)) => {
                Err(ProposeError::NotLeader { leader: forward.leader_id.map(ReplicaId) })
            }
            Err(error) => Err(unknown(error.to_string())),
        }
    }

    /// Checks that the log accepts new commands. Commands that free space skip this check and use the reserve. An
    /// admitted proposal that still finds the log full waits for space.
    ///
    /// # Errors
    /// [`LogFull`] if the log is full.
    pub fn check_space(&self) -> Result<(), LogFull> {
        self.log.check_space().map_err(|error| LogFull { reason: error.to_string() })
    }

    /// Notifies the follower on `node` of the commit of `index` without the usual delay, because a reader awaits it there.
    pub fn hurry_commit(&self, node: NodeId, index: u64) {
        self.awaited_commits.raise(node, index);
    }

    /// Whether the log's disk hangs (see [`GroupLog::hangs`]).
    ///
    /// A leader keeps its role in that case, because heartbeats need no disk. It accepts commands up to the in-flight
    /// limit and can still transfer leadership.
    pub fn log_hangs(&self, now: Monotonic) -> bool {
        self.log.hangs(now)
    }

    /// Requests a flush of the machine and a purge of the flushed entries, without waiting for either. Watch
    /// [`GroupStatus::flushed_index`] for completion.
    pub async fn request_flush(&self) {
        if let Err(error) = self.raft.trigger().snapshot().await {
            tracing::warn!(group = %self.id, %error, "cannot request a flush: the group has stopped");
        }
    }

    /// Whether the shared log needs this group to flush, so that it can be purged (see
    /// [`GroupLog::is_under_pressure`]).
    pub fn log_is_under_pressure(&self) -> bool {
        self.log.is_under_pressure()
    }

    /// Whether the log has all entries, so that a new replica would replay them instead of getting a snapshot.
    pub fn has_whole_log(&self) -> bool {
        self.log.state().purged.max(self.forked).is_none()
    }

    /// Requests a purge of the first entry. It takes effect only after a flush.
    pub async fn purge_first_entry(&self) {
        if let Err(error) = self.raft.trigger().purge_log(0).await {
            tracing::debug!(group = %self.id, %error, "cannot request a purge: the group has stopped");
        }
    }

    /// Purges the entries kept for followers if the log is long, except for those that a lagging voter needs and that
    /// fit. If the log is under pressure, a slow follower delays the purge only briefly and then gets a snapshot (D3).
    /// Also removes a partly pulled snapshot that replication has overtaken, and frees unneeded cached entries.
    ///
    /// Call it periodically, even on idle groups.
    pub async fn reclaim_log_space(&self) {
        let status = self.status();
        let matched = status.progress.iter().filter(|other| other.is_responsive()).map(|other| other.matched_index);
        if let Some(unneeded) = matched.fold(status.applied_index, Ord::min) {
            self.log.release_cached(unneeded);
        }

        if let Some(incoming) = &self.incoming {
            incoming.remove_passed(status.applied_index).await;
        }
        if let Some(outgoing) = &self.outgoing {
            outgoing.catch_up.lock().observe(status.last_index, &status.progress);
        }

        let purged = self.log.state().purged.max(self.forked).map(|id| id.index);
        let is_long = self.log.is_long();
        let first = purged.map_or(0, |purged| purged + 1);
        let purgeable = match &self.retention {
            Some(retention) => retention.purgeable(&status, first, is_long, |next| self.log.can_keep(next)),
            None => status.flushed_index.filter(|_| is_long),
        };
        let wanted = purgeable.filter(|upto| *upto >= first);
        debug_assert!(wanted <= status.flushed_index, "only flushed entries are purged (I1)");
        if let Some(upto) = self.pending_purge.request(purged, wanted, self.log.is_under_pressure())
            && let Err(error) = self.raft.trigger().purge_log(upto).await
        {
            tracing::warn!(group = %self.id, %error, "cannot request a purge: the group has stopped");
        }

        if let Some(retention) = &self.retention {
            retention.report(&status).await;
        }
    }

    /// Deletes the snapshots that this replica keeps for others, which link to the files that its store had then.
    pub async fn discard_snapshots(&self) {
        if let Some(outgoing) = &self.outgoing {
            outgoing.discard().await;
        }
    }

    /// Whether a follower makes progress with a snapshot of this replica, or with the entries after it. Relies on
    /// periodic calls of [`Group::reclaim_log_space`].
    pub fn is_sending_snapshot(&self) -> bool {
        self.outgoing.as_ref().is_some_and(|outgoing| outgoing.is_in_use())
    }

    /// Whether a snapshot is partly pulled, or being installed.
    pub fn is_receiving_snapshot(&self) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| incoming.has_files())
    }

    /// Admits `bytes` of entries from the leader. Unlike [`Group::admit`], it waits while the log is full, because
    /// there is no client to report that to.
    ///
    /// # Errors
    /// The reason, if the log has failed or the replica is stopping.
    pub(crate) async fn admit_replicated(&self, bytes: usize) -> Result<Admission, String> {
        let mut stopping = self.stopping.subscribe();
        loop {
            let admission = self.in_flight.admit(bytes).await;
            match self.log.check_space() {
                Ok(()) => {
                    self.in_flight.log_has_space();
                    return Ok(admission);
                }
                Err(LogError::Full(_)) if self.in_flight.admit_into_full_log(bytes) => return Ok(admission),
                Err(LogError::Full(reason)) => {
                    drop(admission);
                    tracing::warn!(group = %self.id, reason, "replication is waiting for space in the log");
                }
                Err(error) => return Err(error.to_string()),
            }
            if tokio::time::timeout(FULL_RETRY, stopping.wait_for(|stopping| *stopping)).await.is_ok() {
                return Err("it is shutting down".to_owned());
            }
        }
    }

    pub(crate) fn raft(&self) -> &Raft<RaftTypes, MachineAdapter> {
        &self.raft
    }

    pub(crate) fn outgoing(&self) -> Option<&Arc<Outgoing>> {
        self.outgoing.as_ref()
    }

    pub(crate) fn incoming(&self) -> Option<&Arc<Incoming>> {
        self.incoming.as_ref()
    }

    pub(crate) fn retention(&self) -> Option<&Retention> {
        self.retention.as_deref()
    }

    pub(crate) fn repeats(&self) -> &Repeats {
        &self.repeats
    }

    pub(crate) fn vote_syncs(&self) -> &VoteSyncs {
        &self.vote_syncs
    }

    pub(crate) fn append_syncs(&self) -> &AppendSyncs {
        &self.append_syncs
    }

    pub fn replica_id(&self) -> ReplicaId {
        self.replica
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Whether this replica is the only voter. Unlike [`Group::status`], this reflects a membership that was just set.
    pub async fn is_alone(&self) -> bool {
        let this = self.replica.0;
        let is_only_voter =
            self.raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([this]));
        is_only_voter.await.unwrap_or(false)
    }

    /// Whether this replica believes that it is the leader.
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    /// The current term. A leader's budgets and caches are valid for one term.
    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    pub fn status(&self) -> GroupStatus {
        GroupStatus::of(self.id, self.replica, &self.raft.metrics().borrow_watched())
    }

    /// As [`GroupLog::body_bytes`].
    pub fn entry_bytes(&self, indexes: std::ops::Range<u64>) -> u64 {
        self.log.body_bytes(indexes)
    }

    /// Waits until the status satisfies `wanted`. Cancel-safe.
    ///
    /// # Errors
    /// The final status, if the replica stops first.
    pub async fn wait_status(&self, wanted: impl Fn(&GroupStatus) -> bool) -> Result<GroupStatus, Box<GroupStatus>> {
        let mut receiver = self.raft.metrics();
        loop {
            let status = GroupStatus::of(self.id, self.replica, &receiver.borrow_and_update());
            if wanted(&status) {
                return Ok(status);
            }
            if status.failure.is_some() || receiver.changed().await.is_err() {
                return Err(Box::new(status));
            }
        }
    }

    /// Waits until the group stops, and returns the reason.
    pub async fn stopped(&self) -> String {
        // The metrics change with every message, but the vote only with elections. All channels close when the group's
        // task ends.
        let mut votes = self.raft.watch_vote_progress();
        while votes.changed().await.is_ok() {}
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "its task ended".to_owned(),
        }
    }

    /// Stops the replica. Acknowledged commands remain in the log.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.stopping.send_replace(true);
            if let Some(incoming) = &self.incoming {
                incoming.stop().await;
            }
            if let Some(outgoing) = &self.outgoing {
                outgoing.stop().await;
            }
            if let Err(error) = self.raft.try_shutdown().await {
                tracing::warn!(group = %self.id, %error, "group did not stop cleanly");
            }
        })
    }
}
