//! One replica of a replication group.

mod barrier;
pub(crate) mod config;
pub(crate) mod confirmations;
mod members;
pub(crate) mod start_guard;
pub(crate) mod status;

use crate::error::{LogFull, ProposeError, StartError};
use crate::group::config::GroupOptions;
use crate::group::confirmations::Confirmations;
use crate::group::start_guard::StartGuard;
use crate::group::status::GroupStatus;
use crate::log::in_flight::{Admission, InFlight};
use crate::log::pending_purge::PendingPurge;
use crate::log::storage::{FULL_RETRY, LogStorage};
use crate::machine::Machine;
use crate::machine::adapter::MachineAdapter;
use crate::network::Network;
use crate::raft_types::{Command, Member, RaftTypes};
use crate::snapshot::{Incoming, Outgoing, clear};
use anabranch_types::{GroupId, NodeId, ReplicaId};
use anabranch_walog::{GroupLog, LogError};
use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::{Raft, ServerState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A command was committed and applied.
#[derive(Debug, Clone)]
pub struct Proposed {
    /// Where it stands in the log.
    pub index: u64,
    /// What the machine answered.
    pub outcome: Bytes,
}

/// A running replica. Cheap to clone.
pub struct Group<M: Machine> {
    id: GroupId,
    replica: ReplicaId,
    raft: Raft<RaftTypes, MachineAdapter<M>>,
    log: GroupLog,
    in_flight: InFlight,
    guard: StartGuard,
    confirmations: Confirmations,
    pending_purge: PendingPurge,
    /// How long a read waits for a majority that follows this replica.
    lease: Duration,
    stopping: Arc<watch::Sender<bool>>,
    /// Both are none on a node that moves no snapshots.
    outgoing: Option<Arc<Outgoing>>,
    incoming: Option<Arc<Incoming>>,
}

impl<M: Machine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Group {
            id: self.id,
            replica: self.replica,
            raft: self.raft.clone(),
            log: self.log.clone(),
            in_flight: self.in_flight.clone(),
            guard: self.guard,
            confirmations: self.confirmations.clone(),
            pending_purge: self.pending_purge.clone(),
            lease: self.lease,
            stopping: Arc::clone(&self.stopping),
            outgoing: self.outgoing.clone(),
            incoming: self.incoming.clone(),
        }
    }
}

impl<M: Machine> Group<M> {
    /// Starts the replica: applies again what the machine lost since its last flush, then takes
    /// part in elections. `replica` must be the one its log and machine were written by.
    ///
    /// # Errors
    /// [`StartError`] when the options do not fit together, log or state cannot be read, or the
    /// log is quarantined: what is left of it is not to be trusted (D3).
    pub async fn start(
        id: GroupId,
        replica: ReplicaId,
        log: GroupLog,
        machine: M,
        options: &GroupOptions,
    ) -> Result<Self, StartError> {
        let config = options.raft_config(&format!("group-{id}"))?;
        let unreadable = |reason: String| StartError::Unreadable { group: id, reason };
        if let Some(quarantine) = log.quarantine() {
            return Err(unreadable(quarantine.to_string()));
        }
        let has_voted = log.state().vote.is_some();
        let guard = if has_voted { StartGuard::after_restart(options.election_max) } else { StartGuard::none() };
        let machine = MachineAdapter::new(machine);
        let (mut outgoing, mut incoming) = (None, None);
        if let Some(snapshots) = &options.snapshots {
            let applied_index = machine.applied().last.map(|last| last.index);
            let to_clear = snapshots.clone();
            let cleared = anabranch_runtime::blocking(move || clear(&to_clear, id, applied_index)).await;
            let staged = cleared.map_err(std::io::Error::other).flatten();
            let staged = staged.map_err(|error| unreadable(error.to_string()))?;
            let copies = Box::new(machine.copies());
            outgoing = Some(Arc::new(Outgoing::new(id, replica, snapshots.clone(), log.clone(), copies)));
            let transport = Arc::clone(&options.transport);
            incoming = Some(Arc::new(Incoming::new(id, replica, snapshots.clone(), transport, staged)));
        }
        let confirmations = Confirmations::new();
        let pending_purge = PendingPurge::new(options.purge_wait_max, options.kept_entries);
        let network = Network {
            group: id,
            replica,
            confirmations: confirmations.clone(),
            transport: Arc::clone(&options.transport),
            guard,
            append_timeout: options.append_timeout,
            pending_purge: pending_purge.clone(),
            outgoing: outgoing.clone(),
        };
        let (stopping, stopped) = watch::channel(false);
        let storage = LogStorage::new(log.clone(), stopped);
        let raft = Raft::new(replica.0, config, network, storage, machine.with_outgoing(outgoing.clone()));
        let raft = raft.await.map_err(|error| unreadable(error.to_string()))?;
        if let Some(outgoing) = &outgoing {
            let metrics = raft.metrics();
            outgoing.set_leads(Box::new(move || metrics.borrow_watched().state == ServerState::Leader));
        }
        let in_flight = options.in_flight.clone();
        let stopping = Arc::new(stopping);
        let lease = options.election_max;
        Ok(Group {
            id,
            replica,
            raft,
            log,
            in_flight,
            guard,
            confirmations,
            pending_purge,
            lease,
            stopping,
            outgoing,
            incoming,
        })
    }

    /// Gives a new group its first members. Once for a group's life, on any of them or on all with
    /// the same members; a replica that has a log already keeps it and this does nothing.
    ///
    /// # Errors
    /// [`StartError::Bootstrap`] when openraft refuses the members.
    pub async fn bootstrap(&self, members: &[(ReplicaId, NodeId)]) -> Result<(), StartError> {
        let failed = |reason: String| StartError::Bootstrap { group: self.id, reason };
        if self.raft.is_initialized().await.map_err(|error| failed(error.to_string()))? {
            return Ok(());
        }
        let members: BTreeMap<u64, Member> =
            members.iter().map(|(replica, node)| (replica.0, Member { node: *node })).collect();
        match self.raft.initialize(members).await {
            // Another member was faster and this replica has heard of it.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(failed(error.to_string())),
        }
    }

    /// Waits until somebody leads and this replica has applied everything it had before its
    /// start. A replica without peers elects itself at once instead of waiting for its timeout.
    ///
    /// # Errors
    /// [`StartError::Unreadable`] when that takes longer than `timeout`.
    pub async fn wait_ready(&self, timeout: Duration) -> Result<(), StartError> {
        let failed = |reason: String| StartError::Unreadable { group: self.id, reason };
        if self.is_alone().await && !self.raft.is_leader() {
            self.raft.trigger().elect(false).await.map_err(|error| failed(error.to_string()))?;
        }
        self.raft.wait_for_recovery(Some(timeout)).await.map_err(|error| failed(error.to_string()))?;
        Ok(())
    }

    /// Appends `command`, once it fits what may be in flight and the log has room, and answers once
    /// a majority has it on disk (D2) and it is applied here.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] and [`ProposeError::LogFull`] when it was certainly not appended,
    /// [`ProposeError::Unknown`] when it may have been. Dropping the future leaves the outcome
    /// unknown, too.
    #[tracing::instrument(name = "group.propose", skip_all, fields(group = %self.id, bytes = command.len()))]
    pub async fn propose(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        let admission = self.admit(command.len()).await?;
        self.write(command, admission).await
    }

    /// Room for a command of at most `bytes_max`, once it fits what may be in flight, if the log has room then. For
    /// those who make the command only when its turn has come. Cancel-safe.
    ///
    /// # Errors
    /// [`LogFull`] while the log is full.
    pub async fn admit(&self, bytes_max: usize) -> Result<Admission, LogFull> {
        let admission = self.in_flight.admit(bytes_max).await;
        // After the wait: what is let in now is let in whatever becomes of the log.
        self.check_space()?;
        Ok(admission)
    }

    /// As [`Group::propose`], in room that [`Group::admit`] gave for at least so many bytes: it waits for none.
    ///
    /// # Errors
    /// As [`Group::propose`], but for [`ProposeError::LogFull`].
    #[tracing::instrument(name = "group.propose", skip_all, fields(group = %self.id, bytes = command.len()))]
    pub async fn propose_admitted(&self, command: Bytes, admission: Admission) -> Result<Proposed, ProposeError> {
        let admission = admission.shrunk_to(command.len());
        self.write(command, admission).await
    }

    /// As [`Group::propose`], for the few commands that free space: they use the room that is kept
    /// for them while the log is full.
    ///
    /// # Errors
    /// As [`Group::propose`], but for [`ProposeError::LogFull`].
    pub async fn propose_freeing(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        let admission = self.in_flight.admit(command.len()).await;
        self.write(command, admission).await
    }

    async fn write(&self, command: Bytes, admission: Admission) -> Result<Proposed, ProposeError> {
        let admission = Some(admission);
        match self.raft.client_write(Command { bytes: command, admission }).await {
            Ok(response) => Ok(Proposed { index: response.log_id.index, outcome: response.data }),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader { leader: forward.leader_id.map(ReplicaId) })
            }
            Err(error) => Err(ProposeError::Unknown { reason: error.to_string() }),
        }
    }

    /// Whether the log takes new commands. Ask before [`Group::propose`], save for the few commands
    /// that free space: those use the room that is kept for them. A proposal that meets a full log
    /// all the same waits until there is room.
    ///
    /// # Errors
    /// [`LogFull`] while the log is full.
    pub fn check_space(&self) -> Result<(), LogFull> {
        self.log.check_space().map_err(|error| LogFull { reason: error.to_string() })
    }

    /// Whether the disk of the log hangs, as [`GroupLog::hangs`] says. A leader goes on to lead then, since heartbeats
    /// need no disk, and takes commands until as many wait for it as may be in flight. It can hand over all the same.
    pub fn log_hangs(&self, now: Duration) -> bool {
        self.log.hangs(now)
    }

    /// Asks for a flush of the machine and a purge of the log it covers. Returns when asked for,
    /// not when done: [`GroupStatus::flushed_index`] tells.
    pub async fn request_flush(&self) {
        if let Err(error) = self.raft.trigger().snapshot().await {
            tracing::warn!(group = %self.id, %error, "cannot request a flush: the group has stopped");
        }
    }

    /// Gives up the entries that are kept for followers only while the log is long. While it is crowded
    /// that does not wait for long for one that lags: it gets a snapshot (D3). To be asked now and then,
    /// also of a group that is idle; does nothing most of the time. What was pulled of a snapshot goes, too, once
    /// the log has brought all that it covers.
    pub async fn reclaim_log_space(&self) {
        let status = self.status();
        if let Some(incoming) = &self.incoming {
            incoming.remove_passed(status.applied_index).await;
        }
        let (purged, flushed) = (self.log.state().purged.map(|id| id.index), status.flushed_index);
        let wanted = flushed.filter(|_| purged < flushed && self.log.is_long());
        let Some(upto) = self.pending_purge.request(purged, wanted, self.log.is_under_pressure()) else { return };
        if let Err(error) = self.raft.trigger().purge_log(upto).await {
            tracing::warn!(group = %self.id, %error, "cannot request a purge: the group has stopped");
        }
    }

    /// Room for entries of `bytes` that another replica leads with: as a proposal finds it on its
    /// leader, but that nobody could be told that the log is full, so that this waits.
    ///
    /// # Errors
    /// Why there will be none.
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

    pub(crate) fn raft(&self) -> &Raft<RaftTypes, MachineAdapter<M>> {
        &self.raft
    }

    pub(crate) fn outgoing(&self) -> Option<&Arc<Outgoing>> {
        self.outgoing.as_ref()
    }

    pub(crate) fn incoming(&self) -> Option<&Arc<Incoming>> {
        self.incoming.as_ref()
    }

    pub(crate) fn guard(&self) -> StartGuard {
        self.guard
    }

    pub(crate) fn confirmations(&self) -> &Confirmations {
        &self.confirmations
    }

    pub(crate) fn lease(&self) -> Duration {
        self.lease
    }

    /// This replica.
    pub fn replica_id(&self) -> ReplicaId {
        self.replica
    }

    /// The group.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Whether the group has this one voter: it needs nobody else to serve. What status tells may be
    /// older than the members that were just given; this is not.
    pub async fn is_alone(&self) -> bool {
        let this = self.replica.0;
        let is_only_voter =
            self.raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([this]));
        is_only_voter.await.unwrap_or(false)
    }

    /// Whether this replica leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    /// The newest term it knows: a leader's budgets and caches hold for one term.
    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// The replica as it is now.
    pub fn status(&self) -> GroupStatus {
        GroupStatus::of(self.id, self.replica, &self.raft.metrics().borrow_watched())
    }

    /// Waits until the status is as `wanted`; the last status when the replica stopped before.
    /// Cancel-safe.
    ///
    /// # Errors
    /// The status in which the replica stopped.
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

    /// Resolves with the reason when the group has stopped by itself.
    pub async fn stopped(&self) -> String {
        // These tell of elections and members only, the others of each entry; both end with the group's task.
        let mut server_metrics = self.raft.server_metrics();
        while server_metrics.changed().await.is_ok() {}
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "its task ended".to_owned(),
        }
    }

    /// Stops the replica. What was acknowledged stands in the log.
    pub async fn shutdown(&self) {
        self.stopping.send_replace(true);
        if let Some(incoming) = &self.incoming {
            incoming.stop().await;
        }
        if let Some(outgoing) = &self.outgoing {
            outgoing.stop().await;
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(group = %self.id, %error, "group did not stop cleanly");
        }
    }
}
