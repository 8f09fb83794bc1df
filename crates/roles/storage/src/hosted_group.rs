//! A group as this node serves it: its replica, and the volatile state of each kind of call.

use crate::config::StorageOptions;
use crate::coordination::Coordination;
use crate::error::HostError;
use crate::limits::budgets::Budgets;
use crate::limits::loads::Loads;
use crate::limits::subscriptions::Subscriptions;
use crate::local_replica::LocalReplica;
use crate::machine::ShardMachine;
use crate::maintenance::erase::ErasureRequest;
use crate::put::Puts;
use crate::queues::LedQueues;
use crate::read::barrier::LastBarrier;
use crate::read::feed::Feeds;
use crate::split::Splits;
use crate::tier::extension::suspect_restore;
use anabranch_catalog::ReplicaCondition;
use anabranch_cluster::{GroupReport, MemberReport, NodeError, Router, Writable};
use anabranch_consensus::{Group, GroupOptions};
use anabranch_runtime::Env;
use anabranch_shard::{Init, Outcome};
use anabranch_store::{Store, StoreProvider};
use anabranch_types::{GroupId, Monotonic, NodeId, ReplicaId};
use anabranch_walog::GroupLog;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// How long a replica may take to replay its log and find its leader.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// A running group. It dereferences to its [`LocalReplica`], which code should take if that is all it needs.
pub struct HostedGroup {
    replica: Arc<LocalReplica>,
    puts: Puts,
    last_barrier: LastBarrier,
    feeds: Feeds,
    budgets: Arc<Budgets>,
    loads: Loads,
    subscriptions: Subscriptions,
    /// Set only in the coordination group.
    coordination: OnceLock<Coordination>,
    queues: Arc<LedQueues>,
    splits: Splits,
    erasure: ErasureRequest,
    log_hangs: AtomicBool,
}

impl Deref for HostedGroup {
    type Target = LocalReplica;

    fn deref(&self) -> &LocalReplica {
        &self.replica
    }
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
        let tip_from = current.load().published();

        let group = Group::start(id, replica, log, Box::new(machine), group_options).await?;
        if !initial_members.is_empty() {
            group.bootstrap(&initial_members).await?;
        }
        if group.is_alone().await {
            group.wait_ready(READY_TIMEOUT).await?;
        }

        let host = HostedGroup::new(LocalReplica::new(group, current, tip_from, writable, router, env, options));
        host.init().await?;
        suspect_restore(host.for_tier());
        Ok(host)
    }

    pub(crate) fn new(replica: LocalReplica) -> Self {
        let puts = Puts::default();
        puts.limit_receipts(replica.options().receipts.bytes_max);

        let replica = Arc::new(replica);
        HostedGroup {
            queues: Arc::new(LedQueues::new(Arc::clone(&replica))),
            replica,
            puts,
            last_barrier: LastBarrier::default(),
            feeds: Feeds::default(),
            budgets: Arc::default(),
            loads: Loads::default(),
            subscriptions: Subscriptions::default(),
            coordination: OnceLock::new(),
            splits: Splits::default(),
            erasure: ErasureRequest::default(),
            log_hangs: AtomicBool::new(false),
        }
    }

    /// Proposes `Init`, unless the group already has a policy.
    async fn init(&self) -> Result<(), HostError> {
        let known = self.shared().state.read().policy().is_some();
        if known || !self.is_leader() {
            return Ok(());
        }
        let failed = |reason: String| HostError::Init { group: self.id(), reason };
        let init = Init { generation: 0, policy: self.options().policy };
        match self.propose(init.encode()).await.map_err(|error| failed(error.to_string()))? {
            Outcome::Initialized { .. } => Ok(()),
            other => Err(failed(format!("{other:?}"))),
        }
    }

    pub(crate) fn replica(&self) -> Arc<LocalReplica> {
        Arc::clone(&self.replica)
    }

    pub(crate) fn puts(&self) -> &Puts {
        &self.puts
    }

    pub(crate) fn last_barrier(&self) -> &LastBarrier {
        &self.last_barrier
    }

    pub(crate) fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    pub(crate) fn budgets(&self) -> &Arc<Budgets> {
        &self.budgets
    }

    pub(crate) fn loads(&self) -> &Loads {
        &self.loads
    }

    pub(crate) fn subscriptions(&self) -> &Subscriptions {
        &self.subscriptions
    }

    pub(crate) fn queues(&self) -> &Arc<LedQueues> {
        &self.queues
    }

    pub(crate) fn splits(&self) -> &Splits {
        &self.splits
    }

    pub(crate) fn erasure(&self) -> &ErasureRequest {
        &self.erasure
    }

    pub(crate) fn coordination(&self) -> Result<&Coordination, NodeError> {
        self.coordination.get().ok_or(NodeError::NotLeader { group: self.id(), leader: None })
    }

    pub(crate) fn start_coordination(&self, coordination: Coordination) {
        self.coordination.get_or_init(|| coordination);
    }

    pub(crate) fn check_log(&self, now: Monotonic) {
        self.log_hangs.store(self.group().log_hangs(now), Ordering::Relaxed);
    }

    /// Whether the log's disk was stalled at the last [`Self::check_log`].
    pub(crate) fn log_hangs(&self) -> bool {
        self.log_hangs.load(Ordering::Relaxed)
    }

    pub(crate) async fn stop_and_flush(&self) {
        self.group().shutdown().await;
        self.flush().await;
    }

    /// A failure loses nothing, because the next start replays the log.
    pub(crate) async fn flush(&self) {
        let shared = self.shared();
        let flushed =
            anabranch_runtime::blocking(move || shared.store.flush().map_err(|error| error.to_string())).await;
        if let Err(error) = flushed.map_err(|error| error.to_string()).flatten() {
            tracing::warn!(group = %self.id(), %error, "failed to flush state at shutdown");
        }
    }

    pub(crate) fn report(&self) -> GroupReport {
        let status = self.group().status();
        let end = status.applied_index.map_or(0, |index| index + 1);
        let oldest_counted = end.saturating_sub(MemberReport::LAG_ENTRIES_MAX);
        let mut report = GroupReport::from(status.clone());
        for member in &mut report.members {
            let Some(progress) = status.progress.iter().find(|other| other.replica == member.replica) else { continue };
            let first_lacking = progress.matched_index.map_or(0, |index| index + 1);
            member.lag_bytes = self.group().entry_bytes(first_lacking.max(oldest_counted)..end);
        }

        let faults = self.shared().faults();
        let earlier = faults.was_corrupt.then_some("found before the last restart");
        let corruption =
            faults.corruption.get().map(String::as_str).or(earlier).map(|reason| format!("corrupt: {reason}"));
        if corruption.is_some() {
            report.condition = ReplicaCondition::Corrupt;
        }
        report.failure = report.failure.or(corruption).or_else(|| faults.checkpoint_failure.get().cloned());
        report.refuses_writes = self.check_space().is_err() || self.log_hangs();
        report
    }
}
