//! The base of a hosted group. The tier and the queues each get a narrower interface to it.
//!
//! It proposes entries, passes barriers and reads the applied state. The state of puts, limits, splits, erasure and
//! coordination is out of its reach.

use crate::config::StorageOptions;
use crate::error::{corrupt, join_failed, unknown};
use crate::expiry::stopwatch::Stopwatch;
use crate::read::tip::Tip;
use crate::shared_state::{CurrentState, SharedState};
use crate::split::WriteGate;
use crate::tier::extension::Unlisted;
use crate::usage::Traffic;
use anabranch_cluster::{NodeError, Router, ViewWatch, Writable};
use anabranch_consensus::{BarrierError, Confirmation, Group, ProposeError, TransferError};
use anabranch_runtime::{Env, OnFailure};
use anabranch_shard::Outcome;
use anabranch_types::{Counter, GroupId, Monotonic, ReplicaId, StreamUid};
use bytes::Bytes;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a leadership transfer may take.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's replica of a group: its Raft handle and its applied state.
pub struct LocalReplica {
    group: Group,
    current: Arc<CurrentState>,
    tip: Tip,
    traffic: Traffic,
    gate: WriteGate,
    unlisted: Unlisted,
    writable: Writable,
    /// Weak, because the router holds this node's storage role.
    router: Weak<Router>,
    env: Env,
    options: StorageOptions,
}

impl LocalReplica {
    /// `group` must apply its entries to `current`. The records from `tip_from` on are at the tip.
    pub(crate) fn new(
        group: Group,
        current: Arc<CurrentState>,
        tip_from: Counter,
        writable: Writable,
        router: Weak<Router>,
        env: Env,
        options: StorageOptions,
    ) -> Self {
        current.stopwatch.start(&env.clock, current.load().state.read().ticks());
        LocalReplica {
            group,
            current,
            tip: Tip::new(tip_from),
            traffic: Traffic::default(),
            gate: WriteGate::default(),
            unlisted: Unlisted::default(),
            writable,
            router,
            env,
            options,
        }
    }

    pub(crate) fn id(&self) -> GroupId {
        self.group.id()
    }

    /// The replica's Raft handle.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// The environment for tasks that must end with the replica.
    pub fn env(&self) -> &Env {
        &self.env
    }

    pub(crate) fn options(&self) -> &StorageOptions {
        &self.options
    }

    pub(crate) fn tip(&self) -> &Tip {
        &self.tip
    }

    pub(crate) fn stopwatch(&self) -> &Stopwatch {
        &self.current.stopwatch
    }

    pub(crate) fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    pub(crate) fn gate(&self) -> &WriteGate {
        &self.gate
    }

    pub(crate) fn unlisted(&self) -> &Unlisted {
        &self.unlisted
    }

    /// The applied state. Read related values from one result, because a snapshot replaces it.
    pub(crate) fn shared(&self) -> Arc<SharedState> {
        self.current.load()
    }

    /// Reaches the other replicas. `None` if this one is not being served.
    pub(crate) fn router(&self) -> Option<Arc<Router>> {
        self.router.upgrade()
    }

    pub(crate) fn view(&self) -> Option<&ViewWatch> {
        self.options.view.as_ref()
    }

    pub(crate) fn monotonic(&self) -> Monotonic {
        self.env.clock.monotonic()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.group.is_leader()
    }

    /// Fails fast on a follower.
    pub(crate) fn check_leader(&self) -> Result<(), NodeError> {
        if self.group.is_leader() { Ok(()) } else { Err(self.not_leader(self.group.status().leader)) }
    }

    /// Rejects the commands of clients while there is no disk space, or while a recovered group has only one copy. Ticks
    /// and drops skip this check, because they free space (D3).
    pub(crate) fn check_writable(&self) -> Result<(), NodeError> {
        self.check_recovered()?;
        self.check_space()
    }

    /// Like `check_writable`, but lets consumers use the space that puts must leave free.
    pub(crate) fn check_coordination_writable(&self) -> Result<(), NodeError> {
        self.check_recovered()?;
        self.writable.check_coordination()?;
        self.group.check_space().map_err(NodeError::full)
    }

    fn check_recovered(&self) -> Result<(), NodeError> {
        if self.view().is_some_and(|view| view.load().map.is_recovering(self.id())) {
            let reason =
                format!("group {} is being recovered, and accepts writes once it has a second replica", self.id());
            return Err(NodeError::unavailable(reason));
        }
        Ok(())
    }

    pub(crate) fn check_space(&self) -> Result<(), NodeError> {
        self.writable.check()?;
        self.group.check_space().map_err(NodeError::full)
    }

    /// Proposes a command other than Put. It must either free space or have passed `check_writable`.
    pub(crate) async fn propose(&self, command: Bytes) -> Result<Outcome, NodeError> {
        let proposed = self.when_thawed(|| self.group.propose_freeing(command.clone())).await?;
        Outcome::decode(&proposed.outcome).map_err(corrupt)
    }

    pub(crate) fn propose_failed(&self, error: ProposeError) -> NodeError {
        match error {
            ProposeError::NotLeader { leader } => self.not_leader(leader),
            ProposeError::LogFull(full) => NodeError::full(full),
            ProposeError::Unknown { reason } => NodeError::Unknown { reason },
        }
    }

    pub(crate) async fn read_barrier(&self) -> Result<(), NodeError> {
        self.group.read_barrier().await.map_err(|error| self.barrier_failed(error))
    }

    /// See [`Group::leader_barrier`].
    pub(crate) async fn leader_barrier(&self, carried: Option<Confirmation>) -> Result<(), NodeError> {
        self.group.leader_barrier(carried).await.map_err(|error| self.barrier_failed(error))
    }

    fn barrier_failed(&self, error: BarrierError) -> NodeError {
        match error {
            BarrierError::NotLeader { leader } => self.not_leader(leader),
            BarrierError::Unavailable { reason } => NodeError::Unknown { reason },
        }
    }

    pub(crate) async fn transfer_leader(&self, to: ReplicaId) -> Result<(), NodeError> {
        self.group.transfer_leader(to, HANDOVER_TIMEOUT).await.map_err(|error| match error {
            TransferError::NotLeader { leader } => self.not_leader(leader),
            rejected @ (TransferError::Behind { .. } | TransferError::NotVoter { .. }) => {
                NodeError::unavailable(rejected)
            }
            failed @ TransferError::Failed { .. } => unknown(failed),
        })
    }

    /// Runs the blocking `read` against the store of `shared`.
    ///
    /// A failing disk may report its error long after the caller has timed out. A separate task therefore awaits `read`
    /// and handles the failure, even if the caller is cancelled. A stopping replica does not wait for that task.
    ///
    /// # Errors
    /// The errors of `read`. [`NodeError::Corrupt`] if the store cannot be read and no other replica takes over.
    pub(crate) async fn read_store<T, L>(&self, shared: &Arc<SharedState>, read: L) -> Result<T, NodeError>
    where
        T: Send + 'static,
        L: FnOnce() -> Result<T, NodeError> + Send + 'static,
    {
        let (reply, receiver) = oneshot::channel();
        let group = self.group.clone();
        let shared = Arc::clone(shared);
        self.env.tasks.spawn_until_stopped("store_read", OnFailure::ShutDown, async move {
            // The caller may have been cancelled.
            let _ = reply.send(read_or_hand_over(&group, &shared, read).await);
        });

        let found = receiver.await.unwrap_or_else(|_| Err(unknown("the replica is stopping")));
        if matches!(found, Err(NodeError::Corrupt { .. })) {
            self.check_leader()?;
        }
        found
    }

    /// The bytes of each stream's records in this replica, before compression. Reads only memory.
    pub fn stream_bytes(&self) -> Vec<(StreamUid, u64)> {
        self.shared().state.read().stream_bytes()
    }

    /// The size of the replica's SST files and memtables. Reads only memory.
    pub fn disk_bytes(&self) -> u64 {
        self.shared().store.disk_bytes()
    }

    fn not_leader(&self, leader: Option<ReplicaId>) -> NodeError {
        let leader = leader.and_then(|leader| self.group.status().node_of(leader));
        NodeError::NotLeader { group: self.id(), leader }
    }
}

/// Runs `read`, and hands over leadership if it fails, so that the caller can retry on an intact replica (I2).
///
/// Corruption triggers one handover and is then reported until a repair, which keeps leadership away from this replica.
/// Other failures, such as running out of file descriptors, may be transient and are not recorded.
async fn read_or_hand_over<T, L>(group: &Group, shared: &SharedState, read: L) -> Result<T, NodeError>
where
    T: Send + 'static,
    L: FnOnce() -> Result<T, NodeError> + Send + 'static,
{
    let found = anabranch_runtime::blocking(read).await.map_err(|error| join_failed(&error)).flatten();
    let (is_corrupt, next, reason) = match found {
        Err(NodeError::CorruptRecords { next, reason }) => (true, Some(next), reason),
        Err(NodeError::Corrupt { reason }) => (true, None, reason),
        Err(NodeError::Unknown { reason }) => (false, None, reason),
        found => return found,
    };

    let offer = || async {
        let id = group.id();
        let replica = group.replica_id();
        tracing::error!(group = %id, %replica, reason, "cannot read stored records; another replica should lead");
        group.hand_over(HANDOVER_TIMEOUT).await;
        reason.clone()
    };
    if is_corrupt {
        shared.faults().corruption.get_or_init(offer).await;
    } else {
        offer().await;
    }

    Err(match next {
        Some(next) => NodeError::CorruptRecords { next, reason },
        None => NodeError::Corrupt { reason },
    })
}
