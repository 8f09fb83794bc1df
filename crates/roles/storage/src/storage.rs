//! The storage role of a node: all groups it hosts.

use crate::config::StorageOptions;
use crate::coordination;
use crate::error::{GroupStopped, HostError, unknown};
use crate::hosted_group::{HostParts, HostedGroup};
use crate::limits::loads;
use crate::local_replica::LocalReplica;
use crate::maintenance::{flush_largest, receipts};
use crate::scrub::verification::Verifications;
use crate::split::seed::{Seed, Seeds};
use crate::stopped::{self, StoppedReplicas};
use crate::tier::Tier;
use crate::usage::ShardTraffic;
use crate::{create_shards, drop_stream, locate, maintenance, metrics, put, read, scrub, seal, set_retention};
use anabranch_catalog::{Ending, ReplicaCondition};
use anabranch_cluster::{
    Attempt, ExpiryCall, ExpiryReply, FeedId, FeedPoll, FeedReply, GrantedRead, GroupReport, LeaderRead, NewRetention,
    NewShards, NodeError, NodeUsage, PutReply, PutRequest, ReadGrant, ReadReply, ReadRequest, ReadStart, Router,
    ShardBacklog, ShardKey, SplitCall, SplitVerdict, StateHash, StorageNode, StoredShards, StreamLoad, TierCall,
    TierReply, TrimCall, UsageDetail, WallTimes,
};
use anabranch_consensus::{Confirmation, GroupOptions};
use anabranch_metric_store::{Minute, decode, encode};
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{Counter, GroupId, NodeId, RecordMark, ReplicaId, ShardId, StreamUid, is_majority};
use anabranch_walog::GroupLog;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long the tasks of a removed replica may take to stop.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The running replicas.
type Groups = RwLock<BTreeMap<GroupId, Arc<HostedGroup>>>;

/// The data groups that this node hosts.
pub struct Storage {
    groups: Arc<Groups>,
    pub(crate) stopped: Arc<StoppedReplicas>,
    verifications: Arc<Verifications>,
    options: StorageOptions,
    pub(crate) group_options: GroupOptions,
    pub(crate) seeds: Seeds,
    pub(crate) flushed_fallbacks: crate::recovery::FlushedFallbacks,
    /// Set once leadership has been handed over for shutdown.
    is_stopping: AtomicBool,
    env: Env,
}

impl Storage {
    /// A role that hosts nothing yet. Its tasks end with `env`.
    pub fn new(env: Env, options: StorageOptions, group_options: GroupOptions) -> Self {
        let groups = Arc::default();
        let flusher = flush_largest::run(Arc::clone(&groups), env.clone(), options.clone());
        env.tasks.spawn("flush_largest", OnFailure::ShutDown, flusher);
        let receipts = receipts::run(Arc::clone(&groups), env.clone(), options.clone());
        env.tasks.spawn_until_stopped("receipts", OnFailure::ShutDown, receipts);

        Storage {
            groups,
            stopped: Arc::default(),
            verifications: Arc::default(),
            options,
            group_options,
            seeds: Seeds::default(),
            flushed_fallbacks: Default::default(),
            is_stopping: AtomicBool::new(false),
            env,
        }
    }

    /// Opens and starts a replica, and begins serving it. `router` is used to query other nodes' clocks and replicas.
    /// Tasks spawned in the result's `env` end with the replica.
    ///
    /// # Errors
    /// [`HostError`] if the replica does not start.
    pub async fn host(&self, parts: HostParts, router: Router) -> Result<Arc<HostedGroup>, HostError> {
        let env = self.env.in_group("replica");
        let log = parts.log.clone();
        let store = Arc::clone(&parts.store);
        let has_other_members = parts.initial_members.is_empty();

        let router = Arc::new(router);
        let options = self.options.clone();
        let started = HostedGroup::start(parts, Arc::downgrade(&router), env, options, &self.group_options);
        let host = match started.await {
            Ok(host) => Arc::new(host),
            Err(error) if stopped::is_corrupt(&log, &*store) => {
                if has_other_members {
                    log.abandon_holes();
                }
                return Err(HostError::Corrupt(Box::new(error)));
            }
            Err(error) => return Err(error),
        };

        self.serve(&host, log, router);
        Ok(host)
    }

    /// Like [`Storage::host`] for the child of a split, which is already running.
    pub(crate) fn host_seed(&self, seed: Seed, router: Router) -> Arc<HostedGroup> {
        let Seed { group, current, parts } = seed;
        let router = Arc::new(router);
        let env = self.env.in_group("replica");
        let tip_from = current.load().published();
        let options = self.options.clone();
        let replica =
            LocalReplica::new(group, current, tip_from, parts.writable, Arc::downgrade(&router), env, options);

        let host = Arc::new(HostedGroup::new(replica));
        self.serve(&host, parts.log, router);
        host
    }

    fn serve(&self, host: &Arc<HostedGroup>, log: GroupLog, router: Arc<Router>) {
        let env = host.env();
        env.tasks.spawn("flush", OnFailure::ShutDown, maintenance::upkeep(Arc::clone(host)));
        env.tasks.spawn("tick", OnFailure::ShutDown, maintenance::tick(Arc::clone(host)));
        env.tasks.spawn_until_stopped("indexing", OnFailure::ShutDown, maintenance::indexing::run(host.replica()));
        env.tasks.spawn("reclaim", OnFailure::ShutDown, maintenance::reclaim::run(Arc::clone(host)));
        env.tasks.spawn("tier", OnFailure::ShutDown, crate::tier::run(host.replica()));

        self.groups.write().insert(host.id(), Arc::clone(host));
        let watched = Arc::clone(host);
        let groups = Arc::clone(&self.groups);
        let stopped = Arc::clone(&self.stopped);
        env.tasks.spawn("group", OnFailure::ShutDown, async move {
            let _router = router;
            watch(&watched, &log, &groups, &stopped).await
        });
    }

    /// Starts the scrub, if it is enabled. Call it once, after the node's replicas have started.
    pub(crate) fn start_scrub(self: &Arc<Self>) {
        let Some(options) = self.options.scrub.clone() else { return };
        let scrub = scrub::run(Arc::clone(self), options, self.env.clone());
        self.env.tasks.spawn_until_stopped("scrub", OnFailure::Log, scrub);
    }

    /// How long the oldest records in this node's replicas can outlive their retention.
    pub fn expiry_delay(&self) -> Duration {
        let hosts = Vec::from_iter(self.groups.read().values().cloned());
        let delays = hosts.iter().filter_map(|host| {
            let shared = host.shared();
            let state = shared.state.read();
            state.streams().map(|stream| crate::expiry::delay(host, &state, stream)).max()
        });
        delays.max().unwrap_or_default()
    }

    /// The node's object storage, if it has one.
    pub fn own_tier(&self) -> Option<Arc<Tier>> {
        self.options.tier.clone()
    }

    /// The running replica of the lowest group from `first` on.
    pub(crate) fn first_hosted_from(&self, first: GroupId) -> Option<Arc<HostedGroup>> {
        self.groups.read().range(first..).next().map(|(_, host)| Arc::clone(host))
    }

    /// This node's replica of `group`.
    pub fn hosted(&self, group: GroupId) -> Option<Arc<HostedGroup>> {
        self.groups.read().get(&group).cloned()
    }

    /// Stops the replica permanently, without a flush. Its group continues without it.
    pub async fn remove(&self, group: GroupId) {
        let Some(host) = self.groups.write().remove(&group) else { return };
        if let Err(left) = host.env().tasks.shutdown(REMOVE_TIMEOUT).await {
            tracing::warn!(%group, %left, "aborted tasks of a removed replica that did not stop in time");
        }
        metrics::unflushed(group.to_string()).set(0);
        self.options.queues.report(group, 0);
        host.group().shutdown().await;
    }

    /// Stops the replica so that its files can be opened again.
    pub(crate) async fn halt(&self, group: GroupId) {
        let Some(host) = self.hosted(group) else { return };
        self.remove(group).await;
        host.flush().await;
    }

    /// Starts a replica that has no background tasks, and that no call or message reaches. The caller must stop it.
    pub(crate) async fn start_unserved(&self, parts: HostParts) -> Result<HostedGroup, HostError> {
        HostedGroup::start(parts, Weak::new(), self.env.clone(), self.options.clone(), &self.group_options).await
    }

    /// Reports the status of every replica, including those that corruption has stopped.
    pub fn reports(&self) -> Vec<GroupReport> {
        let now = self.env.clock.monotonic();
        let mut reports: Vec<GroupReport> = self.groups.read().values().map(|host| host.report()).collect();
        for report in &mut reports {
            if !report.condition.is_corrupt() && self.verifications.is_verified(report.replica, now) {
                report.condition = ReplicaCondition::Verified;
            }
        }
        reports.extend(self.stopped.reports());
        reports.sort_by_key(|report| report.group);
        reports
    }

    /// Measures the node's free space and its replicas. Call it on a blocking thread.
    pub fn measure(&self, detail: UsageDetail) -> NodeUsage {
        measure(&self.groups, &self.options.shard_traffic, &self.env, detail)
    }

    /// Flushes every group and stops it.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let hosts: Vec<_> = self.groups.read().values().cloned().collect();
            futures::future::join_all(hosts.iter().map(|host| host.stop_and_flush())).await;
        })
    }

    /// Prepares for shutdown by transferring each leadership to the most up-to-date voter. Returns when done or after
    /// `timeout`, in which case the others hold an election.
    ///
    /// From now on `report` fails, so that the node gets no leadership back while it drains.
    pub fn hand_over(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.is_stopping.store(true, Ordering::Relaxed);
            let hosts: Vec<_> = self.groups.read().values().cloned().collect();
            futures::future::join_all(hosts.iter().map(|host| host.group().hand_over(timeout))).await;
        })
    }

    fn host_of(&self, group: GroupId) -> Result<Arc<HostedGroup>, NodeError> {
        self.hosted(group).ok_or(NodeError::NotLeader { group, leader: None })
    }
}

fn measure(groups: &Groups, traffic: &ShardTraffic, env: &Env, detail: UsageDetail) -> NodeUsage {
    let hosts: Vec<_> = groups.read().values().cloned().collect();
    let replicas = hosts.iter().map(|host| host.usage(detail == UsageDetail::Streams)).collect();
    let shards =
        if detail == UsageDetail::Shards { traffic.measure(&hosts, env.clock.monotonic()) } else { Vec::new() };
    NodeUsage { free_bytes: env.disk_space.free_for_puts(), replicas, shards }
}

/// Handles a replica that stops by itself, which means that its log or state failed.
///
/// The node continues if the cause is corruption and the other voters are a majority. Otherwise it shuts down, because
/// a restart may bring the replica back.
async fn watch(
    host: &HostedGroup,
    log: &GroupLog,
    groups: &Groups,
    stopped: &StoppedReplicas,
) -> Result<(), GroupStopped> {
    let Some(reason) = host.env().tasks.until_stopped(host.group().stopped()).await else { return Ok(()) };
    let status = host.group().status();
    let can_continue = is_majority(&status.voters, |voter| **voter != status.replica);
    if !can_continue || !stopped::is_corrupt(log, &*host.shared().store) {
        return Err(GroupStopped { group: host.id(), reason });
    }

    // In this order, so that `Hosting` never sees the replica as missing.
    stopped.insert(host.id(), status.replica, &reason);
    groups.write().remove(&host.id());
    host.env().tasks.stopping().cancel();
    metrics::unflushed(host.id().to_string()).set(0);
    host.options().queues.report(host.id(), 0);
    host.group().shutdown().await;
    Ok(())
}

impl StorageNode for Storage {
    fn put(&self, request: Arc<PutRequest>, attempt: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        Box::pin(async move { put::put(&self.host_of(request.group)?, request, attempt).await })
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(async move { read::read(&*self.host_of(request.group)?, request).await })
    }

    fn read_replica(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(async move { read::read_replica(&*self.host_of(request.group)?, request).await })
    }

    fn read_or_refer(&self, request: ReadRequest, follower: NodeId) -> BoxFuture<'_, Result<LeaderRead, NodeError>> {
        Box::pin(async move { read::grant::read_or_refer(&*self.host_of(request.group)?, request, follower).await })
    }

    fn read_granted(&self, read: GrantedRead) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(async move { read::follower::read(&*self.host_of(read.request.group)?, read).await })
    }

    fn has_backlog(&self, request: &ReadRequest) -> bool {
        self.hosted(request.group).is_some_and(|host| read::follower::has_backlog(&host, request))
    }

    fn confirmation(&self, group: GroupId) -> Option<Confirmation> {
        self.hosted(group)?.group().confirmation()
    }

    fn grant_read(&self, request: ReadRequest) -> BoxFuture<'_, Result<Option<ReadGrant>, NodeError>> {
        Box::pin(async move { read::grant::grant(&*self.host_of(request.group)?, request).await.map(Some) })
    }

    fn charge_read(&self, request: ReadRequest, bytes: u64) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { read::grant::charge(&*self.host_of(request.group)?, &request, bytes) })
    }

    fn feed(&self, group: GroupId, poll: FeedPoll) -> BoxFuture<'_, Result<Option<FeedReply>, NodeError>> {
        Box::pin(async move { read::feed::poll(&*self.host_of(group)?, poll).await })
    }

    fn wake_feed(&self, group: GroupId, feed: FeedId) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { self.host_of(group).map(|host| host.feeds().wake(feed)) })
    }

    fn locate(&self, group: GroupId, shard: ShardKey, start: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        Box::pin(async move { locate::locate(&*self.host_of(group)?, shard, start).await })
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { create_shards::create_shards(&*self.host_of(group)?, &new).await })
    }

    fn seal(
        &self,
        group: GroupId,
        stream: StreamUid,
        shards: Arc<[ShardId]>,
    ) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        Box::pin(async move { seal::seal(&*self.host_of(group)?, stream, &shards).await })
    }

    fn drop_stream(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { drop_stream::drop_stream(&*self.host_of(group)?, stream).await })
    }

    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { set_retention::set_retention(&*self.host_of(group)?, new).await })
    }

    fn loads(&self, group: GroupId, streams: Arc<[StreamUid]>) -> BoxFuture<'_, Result<Vec<StreamLoad>, NodeError>> {
        Box::pin(async move {
            let host = self.host_of(group)?;
            // Takes time proportional to the number of shards.
            let reported = anabranch_runtime::blocking(move || loads::loads(&host, &streams));
            reported.await.map_err(unknown)?
        })
    }

    fn execute(&self, group: GroupId, request: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move { coordination::execute(&*self.host_of(group)?, request).await })
    }

    fn query(&self, group: GroupId, query: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move { coordination::query(&*self.host_of(group)?, query).await })
    }

    fn backup(&self, group: GroupId, call: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move { crate::backup::serve(&*self.host_of(group)?, &call).await })
    }

    fn queue(&self, group: GroupId, call: Bytes, _waits: bool) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move { crate::queues::serve(self.host_of(group)?.queues(), &call).await })
    }

    fn split(&self, group: GroupId, call: SplitCall) -> BoxFuture<'_, Result<SplitVerdict, NodeError>> {
        Box::pin(async move { crate::split::serve(&self.host_of(group)?, call).await })
    }

    fn backlog(&self, read: ReadRequest) -> BoxFuture<'_, Result<ShardBacklog, NodeError>> {
        Box::pin(async move { crate::read::count::count(&*self.host_of(read.group)?, read).await })
    }

    fn trim(&self, group: GroupId, call: TrimCall) -> BoxFuture<'_, Result<Option<RecordMark>, NodeError>> {
        Box::pin(async move { crate::trim::serve(&*self.host_of(group)?, call).await })
    }

    fn expiry(&self, group: GroupId, call: ExpiryCall) -> BoxFuture<'_, Result<ExpiryReply, NodeError>> {
        Box::pin(crate::expiry::calls::serve(&self.env, self.host_of(group).map(|host| host.replica()), call))
    }

    fn tier(&self, group: GroupId, call: TierCall) -> BoxFuture<'_, Result<TierReply, NodeError>> {
        Box::pin(async move { crate::tier::serve(self.host_of(group)?.for_tier(), call).await })
    }

    fn query_metrics(&self, query: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let store = Arc::clone(&self.options.metrics);
        let now = Minute::of(self.env.now());
        Box::pin(async move {
            let query = decode(&query).map_err(NodeError::unavailable)?;
            // A listing scans every series.
            let reply = anabranch_runtime::blocking(move || encode(&store.query(&query, now)).into());
            reply.await.map_err(unknown)
        })
    }

    fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { self.host_of(group)?.transfer_leader(to).await })
    }

    fn verify(&self, group: GroupId) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move { self.host_of(group).map(|host| self.verifications.request(&host)) })
    }

    fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.hosted(group)?.group().status().leader_node()
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        let is_stopping = self.is_stopping.load(Ordering::Relaxed);
        let stopping = || NodeError::unavailable("the node is stopping");
        Box::pin(std::future::ready(if is_stopping { Err(stopping()) } else { Ok(self.reports()) }))
    }

    fn usage(&self, detail: UsageDetail) -> BoxFuture<'_, Result<NodeUsage, NodeError>> {
        let traffic = Arc::clone(&self.options.shard_traffic);
        let groups = Arc::clone(&self.groups);
        let env = self.env.clone();
        Box::pin(async move {
            let measured = anabranch_runtime::blocking(move || measure(&groups, &traffic, &env, detail));
            measured.await.map_err(unknown)
        })
    }

    fn stored_bytes(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<StoredShards, NodeError>> {
        Box::pin(async move { Ok(self.host_of(group)?.stored_shards(stream).await) })
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        let times = WallTimes::of(&self.env);
        Box::pin(std::future::ready(Ok(times)))
    }

    fn digests(&self, group: GroupId) -> BoxFuture<'_, Result<Vec<StateHash>, NodeError>> {
        Box::pin(std::future::ready(self.host_of(group).map(|host| host.shared().digests.lock().all())))
    }

    fn state_hash(&self, group: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        Box::pin(async move {
            let current = self.host_of(group)?.shared();
            // Takes time proportional to the number of shards and recorded requests.
            let hashed = anabranch_runtime::blocking(move || {
                let state = current.state.read();
                let coordination = current.coordination.read();
                let queues = current.queues.read();
                StateHash {
                    applied: state.applied().max(coordination.applied()).max(queues.applied()),
                    hash: state.hash() ^ coordination.hash() ^ queues.hash(),
                }
            });
            hashed.await.map_err(unknown)
        })
    }
}
