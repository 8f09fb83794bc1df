//! One replica of a data group on this node, with its state, budgets and share of the log.

use crate::config::StorageOptions;
use crate::coordination::Coordination;
use crate::error::{HostError, corrupt, join_failed, unknown};
use crate::limits::budgets::Budgets;
use crate::limits::consumption;
use crate::limits::loads::Loads;
use crate::limits::subscriptions::Subscriptions;
use crate::machine::ShardMachine;
use crate::maintenance::erase::ErasureRequest;
use crate::put::batches::PutBatches;
use crate::put::plaintext::PlaintextFence;
use crate::put::routing::RoutingFences;
use crate::queues::LedQueues;
use crate::read::barrier::LastBarrier;
use crate::read::tip::Tip;
use crate::shared_state::{CurrentState, SharedState};
use crate::split::Splits;
use crate::tier::extension::{Unlisted, suspect_restore};
use crate::usage::Traffic;

use anabranch_catalog::ReplicaCondition;
use anabranch_cluster::{GroupReport, MemberReport, NodeError, Router, ShardKey, Writable};
use anabranch_consensus::{BarrierError, Group, GroupOptions, ProposeError, TransferError};
use anabranch_runtime::{Env, OnFailure};
use anabranch_shard::{Init, Outcome, ShardNo};
use anabranch_store::{Store, StoreProvider};
use anabranch_types::{GroupId, NodeId, ReplicaId, ShardLimits, StreamUid};
use anabranch_walog::GroupLog;
use bytes::Bytes;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// How long a replica may take to replay its log and find its leader.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a leadership transfer may take.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

pub struct HostedGroup {
    pub(crate) group: Group,
    pub(crate) current: Arc<CurrentState>,
    pub(crate) tip: Tip,
    pub(crate) last_barrier: LastBarrier,
    pub(crate) budgets: Arc<Budgets>,
    pub(crate) loads: Loads,
    pub(crate) traffic: Traffic,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) batches: PutBatches,
    pub(crate) plaintext: PlaintextFence,
    pub(crate) routing: RoutingFences,
    /// Set only in the coordination group.
    pub(crate) coordination: OnceLock<Coordination>,
    pub(crate) queues: LedQueues,
    pub(crate) splits: Splits,
    pub(crate) unlisted: Unlisted,
    /// Wakes the tick task when the catalog has a new trim.
    pub(crate) trim_due: Notify,
    pub(crate) erasure: ErasureRequest,
    pub(crate) writable: Writable,
    /// Reaches the other replicas. It is weak, because the router holds this node's storage role.
    pub(crate) router: Weak<Router>,
    /// Whether the log's disk was stalled at the last check.
    pub(crate) log_hangs: AtomicBool,
    /// This group's part of the node's memory for receipts.
    pub(crate) receipt_bytes_max: AtomicU64,
    pub(crate) env: Env,
    pub(crate) options: StorageOptions,
}

/// The inputs for starting a replica.
pub struct HostParts {
    pub group: GroupId,
    /// The first members of a new group, including this replica. Empty when joining an existing group, whose leader
    /// sends the membership.
    pub initial_members: Vec<(ReplicaId, NodeId)>,
    pub replica: ReplicaId,
    pub log: GroupLog,
    /// Its applied state.
    pub store: Arc<dyn Store>,
    /// Where snapshots are installed. `None` if the replica never receives any.
    pub home: Option<Arc<dyn StoreProvider>>,
    /// Whether the node accepts writes.
    pub writable: Writable,
}

impl HostedGroup {
    /// Opens and starts the replica, and sets the policy of a new group.
    ///
    /// Waits until a single-replica group is ready. A larger group may need replicas that have not started yet.
    ///
    /// # Errors
    /// [`HostError`] if the state cannot be read or the group does not start.
    pub(crate) async fn start(
        parts: HostParts,
        router: Weak<Router>,
        env: Env,
        options: StorageOptions,
        group_options: &GroupOptions,
    ) -> Result<Self, HostError> {
        let HostParts { group: id, initial_members, replica, log, store, home, writable } = parts;
        let opened = anabranch_runtime::blocking(move || ShardMachine::open(store, home)).await;
        let opened = opened.map_err(|error| HostError::Init { group: id, reason: error.to_string() })?;
        let machine = opened.map_err(|source| HostError::Open { group: id, source })?;
        let current = machine.current();
        // Everything applied from here on is at the tip.
        let tip = Tip::new(current.load().published());

        let group = Group::start(id, replica, log, Box::new(machine), group_options).await?;
        if !initial_members.is_empty() {
            group.bootstrap(&initial_members).await?;
        }
        if group.is_alone().await {
            group.wait_ready(READY_TIMEOUT).await?;
        }

        let host = HostedGroup { tip, ..HostedGroup::new(group, current, writable, router, env, options) };
        host.init().await?;
        suspect_restore(&host);
        Ok(host)
    }

    /// `group` must apply its entries to `current`.
    pub(crate) fn new(
        group: Group,
        current: Arc<CurrentState>,
        writable: Writable,
        router: Weak<Router>,
        env: Env,
        options: StorageOptions,
    ) -> Self {
        let tip = Tip::new(current.load().published());
        HostedGroup {
            group,
            current,
            tip,
            last_barrier: LastBarrier::default(),
            budgets: Arc::default(),
            loads: Loads::default(),
            traffic: Traffic::default(),
            subscriptions: Subscriptions::default(),
            batches: PutBatches::default(),
            plaintext: PlaintextFence::default(),
            routing: RoutingFences::default(),
            coordination: OnceLock::new(),
            queues: LedQueues::default(),
            splits: Splits::default(),
            unlisted: Unlisted::default(),
            trim_due: Notify::new(),
            erasure: ErasureRequest::default(),
            writable,
            router,
            log_hangs: AtomicBool::new(false),
            receipt_bytes_max: AtomicU64::new(options.receipts.bytes_max),
            env,
            options,
        }
    }

    /// Proposes `Init`, unless the group already has a policy.
    async fn init(&self) -> Result<(), HostError> {
        let known = self.current.load().state.read().policy().is_some();
        if known || !self.group.is_leader() {
            return Ok(());
        }
        let failed = |reason: String| HostError::Init { group: self.id(), reason };
        let init = Init { generation: 0, policy: self.options.policy };
        match self.propose(init.encode()).await.map_err(|error| failed(error.to_string()))? {
            Outcome::Initialized { .. } => Ok(()),
            other => Err(failed(format!("{other:?}"))),
        }
    }

    pub(crate) fn id(&self) -> GroupId {
        self.group.id()
    }

    pub(crate) async fn stop_and_flush(&self) {
        self.group.shutdown().await;
        self.flush().await;
    }

    /// A failure loses nothing, because the next start replays the log.
    pub(crate) async fn flush(&self) {
        let shared = self.current.load();
        let flushed =
            anabranch_runtime::blocking(move || shared.store.flush().map_err(|error| error.to_string())).await;
        if let Err(error) = flushed.map_err(|error| error.to_string()).flatten() {
            tracing::warn!(group = %self.id(), %error, "failed to flush state at shutdown");
        }
    }

    /// Rejects the commands of clients while there is no disk space, or while a recovered group has only one copy. Ticks
    /// and drops skip this check, because they free space (D3).
    pub(crate) fn check_writable(&self) -> Result<(), NodeError> {
        if self.options.view.as_ref().is_some_and(|view| view.load().map.is_recovering(self.id())) {
            let reason =
                format!("group {} is being recovered, and accepts writes once it has a second replica", self.id());
            return Err(NodeError::unavailable(reason));
        }
        self.check_space()
    }

    pub(crate) fn check_space(&self) -> Result<(), NodeError> {
        self.writable.check()?;
        self.group.check_space().map_err(NodeError::unavailable)
    }

    /// The limits of each shard of `stream`, by this node's view of the catalog. `None` if it has none.
    pub(crate) fn limits_of(&self, stream: StreamUid) -> Option<ShardLimits> {
        let own = self.options.view.as_ref().and_then(|view| view.stream_limits(stream));
        own.unwrap_or_default().enforced(self.options.limits)
    }

    /// Rebuilds the missing budgets of `keys` from their recent writes, including those accepted by earlier leaders
    /// (I8), and applies changed limits. Call it before every put and read.
    pub(crate) async fn ensure_budgets(&self, keys: &[ShardKey]) -> Result<(), NodeError> {
        let known = |shared: &SharedState| -> Vec<(ShardNo, Option<ShardLimits>)> {
            let state = shared.state.read();
            let shards = keys.iter().filter_map(|key| state.shard(key.stream, key.shard));
            shards.map(|shard| (shard.no, self.limits_of(shard.stream))).collect()
        };
        let shards = known(&self.current.load());
        let clock = || self.env.clock.monotonic();
        if shards.len() == keys.len() && self.budgets.update(self.group.term(), shards, clock).is_empty() {
            return Ok(());
        }

        // A new leader may not have applied its predecessor's puts and new shards yet.
        self.leader_barrier().await?;
        let guard = self.budgets.rebuild_lock().await;
        let term = self.group.term();
        let now = self.env.now();
        let begun = self.env.clock.monotonic();
        let shared = self.current.load();
        let budgets = Arc::clone(&self.budgets);
        let missing = budgets.update(term, known(&shared), || begun);

        let (recent, idle): (Vec<_>, Vec<_>) =
            missing.into_iter().partition(|(no, _)| consumption::is_recent(&shared, *no, now));
        idle.into_iter().for_each(|(no, limits)| budgets.init(term, no, &limits, Vec::new(), begun));
        if recent.is_empty() {
            return Ok(());
        }

        // The rebuild continues if the caller is cancelled, so it never has to be repeated.
        let state = Arc::clone(&shared);
        let read = self.read_store(&shared, move || {
            let _guard = guard;
            for (no, limits) in recent {
                budgets.init(term, no, &limits, consumption::recent_writes(&state, no, now, &limits)?, begun);
            }
            Ok(())
        });
        read.await
    }

    /// Frees the budgets and subscriptions of the shards that were dropped or have moved.
    pub(crate) fn forget_absent_shards(&self) {
        let shared = self.current.load();
        let state = shared.state.read();
        self.budgets.retain(|no| state.shard_by_no(no).is_some());
        self.subscriptions.retain(|no| state.shard_by_no(no).is_some());
    }

    /// Proposes a command other than Put. It must either free space or have passed `check_writable`.
    pub(crate) async fn propose(&self, command: Bytes) -> Result<Outcome, NodeError> {
        let proposed = self.when_thawed(|| self.group.propose_freeing(command.clone())).await?;
        Outcome::decode(&proposed.outcome).map_err(corrupt)
    }

    pub(crate) fn propose_failed(&self, error: ProposeError) -> NodeError {
        match error {
            ProposeError::NotLeader { leader } => self.not_leader(leader),
            ProposeError::LogFull(full) => NodeError::unavailable(full),
            ProposeError::Unknown { reason } => NodeError::Unknown { reason },
        }
    }

    /// Fails fast on a follower.
    pub(crate) fn check_leader(&self) -> Result<(), NodeError> {
        if self.group.is_leader() { Ok(()) } else { Err(self.not_leader(self.group.status().leader)) }
    }

    pub(crate) async fn read_barrier(&self) -> Result<(), NodeError> {
        self.group.read_barrier().await.map_err(|error| self.barrier_failed(error))
    }

    /// See [`Group::leader_barrier`].
    pub(crate) async fn leader_barrier(&self) -> Result<(), NodeError> {
        self.group.leader_barrier().await.map_err(|error| self.barrier_failed(error))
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

    /// The replica's Raft handle.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// The bytes of each stream's records in this replica, before compression. Reads only memory.
    pub fn stream_bytes(&self) -> Vec<(StreamUid, u64)> {
        self.current.load().state.read().stream_bytes()
    }

    /// The size of the replica's SST files and memtables. Reads only memory.
    pub fn disk_bytes(&self) -> u64 {
        self.current.load().store.disk_bytes()
    }

    /// The environment for tasks that must end with the replica.
    pub fn env(&self) -> &Env {
        &self.env
    }

    fn not_leader(&self, leader: Option<ReplicaId>) -> NodeError {
        let leader = leader.and_then(|leader| self.group.status().node_of(leader));
        NodeError::NotLeader { group: self.id(), leader }
    }

    pub(crate) fn report(&self) -> GroupReport {
        let status = self.group.status();
        let end = status.applied_index.map_or(0, |index| index + 1);
        let oldest_counted = end.saturating_sub(MemberReport::LAG_ENTRIES_MAX);
        let mut report = GroupReport::from(status.clone());
        for member in &mut report.members {
            let Some(progress) = status.progress.iter().find(|other| other.replica == member.replica) else { continue };
            let first_lacking = progress.matched_index.map_or(0, |index| index + 1);
            member.lag_bytes = self.group.entry_bytes(first_lacking.max(oldest_counted)..end);
        }

        let faults = self.current.load().faults();
        let earlier = faults.was_corrupt.then_some("found before the last restart");
        let corruption =
            faults.corruption.get().map(String::as_str).or(earlier).map(|reason| format!("corrupt: {reason}"));
        if corruption.is_some() {
            report.condition = ReplicaCondition::Corrupt;
        }
        report.failure = report.failure.or(corruption).or_else(|| faults.checkpoint_failure.get().cloned());
        report.refuses_writes = self.check_space().is_err() || self.log_hangs.load(Ordering::Relaxed);
        report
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
