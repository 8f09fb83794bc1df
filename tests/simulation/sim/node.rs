//! A simulated node. It wires its roles together as the server does.
//!
//! Clients call the gateway directly. There are no API frontends, configuration, health endpoints or disk space watch.

use crate::bucket::{BUCKET, start_delivery};
use crate::client_port::ClientPort;
use crate::directory::{Directory, Identity, NodeFiles};
use crate::network::{CLIENT_PORT, PEER_PORT, SimulatedListener, SimulatedNetwork, host, peer_address};
use crate::plan::{Plan, START};
use crate::tier::with_tier;
use anabranch_catalog::{FEATURE_LEVEL, NodeAddresses, NodeLimits, SetNodeLimits, UpdateNode, Zone};
use anabranch_cluster::{
    ClockFile, ClusterView, Epochs, JoinNode, JoinReply, JoinRequest, KnownPeers, MetadataNode, MetadataRouter,
    NodeIdentity, PeerLinks, PeerOptions, PeerServer, PeerServices, Peers, Router, SharedSecret, StorageNode,
    ViewWatch, Writable, join, keep_time, reconcile_members,
};
use anabranch_consensus::{Group, GroupOptions, InFlight, SnapshotOptions, Snapshots};
use anabranch_gateway::{AllowAll, AuthorizedGateway, Gateway, GatewayOptions};
use anabranch_kms::KeyFile;
use anabranch_metadata::{CatalogMachine, CatalogStore, FirstNode, Joining, Metadata, announce, announce_limits};
use anabranch_runtime::planted::{Bug, is_planted};
use anabranch_runtime::{Env, OnFailure, SeededRandom, SimulatedClock, Timeline};
use anabranch_shard::Policy;
use anabranch_storage::{Hosting, ScrubOptions, Storage, StorageOptions};
use anabranch_types::{ClusterId, GroupId, NodeId, ReplicaId, RequestId, Timestamp};
use anabranch_walog::{Driver, OnPoison, Options, Step, Walog};
use anyhow::bail;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use turmoil::net::TcpListener;

/// The data groups at bootstrap. More are created as nodes join.
const FIRST_GROUPS: u32 = 1;
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The master key file, in the run's directory.
pub const KEY_FILE: &str = "keys";
const SUBSCRIPTION_DURATION: Duration = Duration::from_secs(2);
/// How often a scheduled clock jump is checked for.
const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Part of the error that a removed node gets.
const NOT_A_MEMBER: &str = "the cluster rejected this node";
/// Part of the error that a restored node gets.
const RESTORED: &str = "restored from an old copy";
/// After this long without writes, the log does its idle work.
const DISK_IDLE_AFTER: Duration = Duration::from_millis(50);

/// A pass of the scrub follows the previous one after 8 s.
const SCRUB_BYTES_PER_SECOND: NonZeroU64 = NonZeroU64::new(2 << 30).expect("it is not zero");
/// Short enough for buckets to be indexed and rewritten during the faults.
const TICK_EVERY: Duration = Duration::from_secs(2);
/// How long the first node holds the cluster at a lower feature level once a stream exists, unless it restarts.
const UPGRADE_AFTER: Duration = Duration::from_secs(2);
/// Such a cluster has no extents before this time of the run. It has grown by then, and its clients have begun.
const EXTENTS_FROM: Duration = Duration::from_secs(20);

/// A node across its restarts. Clones share it.
#[derive(Clone)]
pub struct SimulatedNode {
    /// Counts from 1. The node ID may differ, because the catalog assigns IDs in join order.
    pub number: usize,
    pub plan: Arc<Plan>,
    pub directory: Directory,
    pub port: ClientPort,
    pub network: SimulatedNetwork,
    /// The components of the running process, if it is serving.
    pub serving: Arc<Mutex<Option<Arc<Serving>>>>,
    pub faults: Arc<Mutex<NodeFaults>>,
}

/// The faults of a node other than crashes.
#[derive(Debug, Default)]
pub struct NodeFaults {
    /// Log writes are paused.
    pub is_paused: bool,
    /// The extra latency of each write.
    pub disk_latency: Duration,
    /// The node found its log corrupt or its disk restored, and cannot start.
    pub cannot_start: bool,
    /// The node is to copy its disk between two writes.
    pub takes_image: bool,
    /// The node is being decommissioned.
    pub leaves: bool,
    /// The sum of the wall clock's jumps.
    pub wall_ms: i64,
    /// The node is to follow its wall clock now, as it would after its wait.
    pub accepts_clock: bool,
}

/// The components of a serving node.
pub struct Serving {
    pub env: Env,
    pub node: NodeId,
    pub gateway: Gateway,
    /// A second gateway, since only an authorized one serves tables and consumer groups.
    pub coordination: AuthorizedGateway,
    pub metadata: Metadata,
    pub catalog_store: CatalogStore,
    /// Routes to the catalog's leader.
    pub catalog: MetadataRouter,
    pub router: Router,
    pub storage: Arc<Storage>,
    pub log: Walog,
    /// The split and merge requests that this node received.
    pub reshard_requests: Mutex<BTreeSet<RequestId>>,
}

impl SimulatedNode {
    /// Runs one process of the node, until it fails or the simulator crashes it.
    ///
    /// # Errors
    /// An unexpected failure. After an injected disk failure it waits for the simulator to crash it.
    pub async fn live(self) -> anyhow::Result<()> {
        let life = self.directory.restart();
        tracing::info!(node = self.number, life, "process starts");
        let (env, clock) = self.world(life);
        self.apply_clock_jumps(clock, &env);
        let ended = tokio::select! {
            started = self.start(&env) => match started {
                Ok((listener, serving)) => {
                    if self.plan.has_channel() {
                        start_delivery(&serving);
                    }
                    self.port.clone().serve(listener, serving).await.map_err(Into::into)
                }
                Err(error) => Err(error),
            },
            failure = env.tasks.failure() => Err(failure.into()),
        };
        if self.directory.is_restored() && ended.as_ref().is_err_and(|error| error.to_string().contains(RESTORED)) {
            *self.serving.lock() = None;
            self.faults.lock().cannot_start = true;
        }
        // A removed node that restarts is rejected by the cluster.
        let is_removed = |error: &anyhow::Error| self.faults.lock().leaves && error.to_string().contains(NOT_A_MEMBER);
        let is_expected = ended.as_ref().is_err_and(is_removed) || self.faults.lock().cannot_start;
        if self.directory.disk.is_failed() || is_expected {
            std::future::pending::<()>().await;
        }
        ended
    }

    fn world(&self, life: u64) -> (Env, Arc<SimulatedClock>) {
        let seed = self.plan.seed_for(&format!("node {} life {life}", self.number));
        let random = Arc::new(SeededRandom::new(seed));
        let clock = Arc::new(SimulatedClock::starting_at(self.wall()));
        let env = Env { random, clock: Arc::clone(&clock) as _, ..Env::simulated(START, seed) };
        (env.with_fs(Arc::new(self.directory.disk.clone())), clock)
    }

    /// The time on this node's wall clock.
    fn wall(&self) -> Timestamp {
        self.wall_after(turmoil::sim_elapsed().unwrap_or_default())
    }

    /// The same once the simulation has run for `elapsed`.
    pub fn wall_after(&self, elapsed: Duration) -> Timestamp {
        let steady = START.plus(elapsed + self.plan.wall_ahead[self.number - 1]);
        Timestamp::from_millis(steady.as_millis().saturating_add_signed(self.faults.lock().wall_ms))
    }

    /// Applies injected clock jumps.
    fn apply_clock_jumps(&self, clock: Arc<SimulatedClock>, env: &Env) {
        let (node, task_env, mut known_ms) = (self.clone(), env.clone(), self.faults.lock().wall_ms);
        env.tasks.spawn("wall clock", OnFailure::ShutDown, async move {
            while !task_env.tasks.stopping().is_cancelled() {
                task_env.sleep(CLOCK_POLL_INTERVAL).await;
                let wall_ms = node.faults.lock().wall_ms;
                if wall_ms != known_ms {
                    known_ms = wall_ms;
                    clock.set_wall(node.wall());
                }
                if std::mem::take(&mut node.faults.lock().accepts_clock) {
                    task_env.wall.accept(&*clock);
                }
            }
        });
    }

    async fn start(&self, env: &Env) -> anyhow::Result<(TcpListener, Arc<Serving>)> {
        let work = env.in_group("work");
        let identity = self.identity(env).await?;
        self.directory.unpack_image(&self.dir())?;
        let log = self.open_log(env)?;
        let (store, home) = self.directory.store(GroupId::METADATA);
        let machine = CatalogMachine::open(store, Some(home))?;
        let view = machine.view();
        let catalog_store = machine.store();
        let (links, served) = self.start_peers(&identity, view.clone(), env).await?;
        let options = self.group_options(&links, &work);

        let group = start_metadata_group(&identity, machine, &log, &options).await?;
        links.check_epochs(&view).await?;
        served.replicas.insert(Arc::new(group.clone()));
        let writable = Writable::new();
        let metadata = Metadata::new(group, view.clone(), writable.clone(), work.clone());
        let metadata =
            metadata.with_replace_down_after(self.plan.replace_down_after).with_placement(self.plan.placement());
        self.bootstrap(&identity, &metadata).await?;
        self.wait_for_catalog(&identity, &view, env).await?;

        let storage = Arc::new(Storage::new(work.clone(), self.storage_options(&identity, &view, &work), options));
        let local: Arc<dyn StorageNode> = Arc::clone(&storage) as _;
        let router = Router::for_cluster(identity.node, Arc::clone(&local), links.clone(), view.clone(), work.clone());
        self.keep_time(&view, &work);
        let service = metadata.service(router.clone());
        let own: Arc<dyn MetadataNode> = Arc::new(service.clone());
        let leaders = MetadataRouter::for_cluster(identity.node, Arc::clone(&own), links, view.clone(), work.clone());
        served.storage.started(local);
        served.metadata.started(own);
        let catalog: Arc<dyn MetadataNode> = Arc::new(leaders.clone());
        served.joining.started(joining(&identity, &catalog, &view, &work));
        let members = reconcile_members(metadata.group().clone(), view.clone(), Arc::clone(&catalog), work.clone());
        work.tasks.spawn_until_stopped("membership", OnFailure::ShutDown, members);
        let router_of_catalog = leaders.clone();
        self.announce(&identity, &metadata, leaders, &work).await?;
        let files =
            Arc::new(NodeFiles { directory: self.directory.clone(), log: log.clone(), writable, env: work.clone() });
        let hosting = Hosting {
            node: identity.node,
            storage: Arc::clone(&storage),
            replicas: served.replicas.clone(),
            view: view.clone(),
            metadata: Arc::clone(&catalog),
            router: router.clone(),
            files,
            env: work.clone(),
        };
        hosting.start_all().await?;
        work.tasks.spawn("hosting", OnFailure::ShutDown, hosting.follow());
        metadata.start_controllers(&service).await;
        let options = || gateway_options(env, &self.plan);
        let gateway = || Gateway::new(view.clone(), router.clone(), Arc::clone(&catalog), work.clone(), options());
        let serving = Arc::new(Serving {
            env: env.clone(),
            node: identity.node,
            gateway: gateway(),
            coordination: AuthorizedGateway::new(gateway(), Arc::new(AllowAll)),
            metadata,
            catalog_store,
            catalog: router_of_catalog,
            router,
            storage,
            log,
            reshard_requests: Mutex::default(),
        });
        *self.serving.lock() = Some(Arc::clone(&serving));
        let listener = TcpListener::bind(("0.0.0.0", CLIENT_PORT)).await?;
        tracing::info!(node = self.number, "serves");
        Ok((listener, serving))
    }

    fn keep_time(&self, view: &ViewWatch, env: &Env) {
        let file = ClockFile::new(Arc::clone(&env.fs), self.dir());
        let is_new_cluster = view.load().map.nodes().count() == 1;
        let timeline = file.read().or_else(|| is_new_cluster.then(|| Timeline::at(env.clock.wall())));
        env.wall.resume(&*env.clock, timeline.unwrap_or_default());
        env.tasks.spawn("clock", OnFailure::ShutDown, keep_time(file, view.clone(), env.clone()));
    }

    /// Returns the node's identity. Without one, the first node bootstraps the cluster and the others join it.
    async fn identity(&self, env: &Env) -> anyhow::Result<Identity> {
        if let Some(identity) = self.directory.identity() {
            return Ok(identity);
        }
        let incarnation = self.directory.incarnation(|| env.random.u128());
        let identity = if self.is_founder() {
            let cluster = ClusterId(env.random.u128());
            Identity { cluster, node: NodeId(1), incarnation, metadata_replica: ReplicaId(1) }
        } else {
            let caller = NodeIdentity::joining(incarnation);
            let request = JoinRequest {
                caller,
                addresses: self.addresses()?,
                feature_level: FEATURE_LEVEL,
                roles: Default::default(),
            };
            // Every founding node may have left by the time that a disk is replaced.
            let known = self.plan.nodes + if self.directory.number() > 0 { self.plan.joiners } else { 0 };
            let others = (1..=known).filter(|other| *other != self.number);
            let mut others = others.cycle();
            loop {
                let member = peer_address(others.next().expect("a cluster of several"));
                match join(&member, &request, self.peer_options()?, env, JOIN_TIMEOUT).await {
                    Ok(JoinReply::Welcome(welcome)) => {
                        let (cluster, node, metadata_replica) =
                            (welcome.cluster, welcome.node, welcome.metadata_replica);
                        break Identity { cluster, node, incarnation, metadata_replica };
                    }
                    Ok(JoinReply::Rejected { reason }) => bail!("join rejected: {reason}"),
                    Ok(JoinReply::NoCluster) => {}
                    Err(error) => tracing::info!(%error, "no response from a cluster member; retrying"),
                }
                env.sleep(Duration::from_secs(1)).await;
            }
        };
        self.directory.set_identity(identity);
        Ok(identity)
    }

    /// Whether this is the first node on its first disk.
    fn is_founder(&self) -> bool {
        self.number == 1 && self.directory.number() == 0
    }

    fn addresses(&self) -> anyhow::Result<NodeAddresses> {
        Ok(NodeAddresses::new(&peer_address(self.number), &format!("{}:{CLIENT_PORT}", host(self.number)))?)
    }

    fn peer_options(&self) -> anyhow::Result<PeerOptions> {
        let secret = Some(SharedSecret::new(b"known to every simulated node")?);
        let listens_at = peer_address(self.number);
        Ok(PeerOptions { secret, listens_at, network: Arc::new(self.network.clone()), ..PeerOptions::default() })
    }

    /// The directory on the current disk.
    fn dir(&self) -> PathBuf {
        PathBuf::from(format!("/disk-{}", self.directory.number()))
    }

    fn open_log(&self, env: &Env) -> anyhow::Result<Walog> {
        let options = Options {
            segment_bytes: self.plan.segment_bytes,
            entry_bytes_max: self.plan.segment_bytes / 2,
            batch_bytes_max: self.plan.segment_bytes / 4,
            quota_bytes: 1 << 30,
            lag_bytes_max: self.plan.lag_bytes_max,
            salt: env.random.u64(),
            planted: planted_in_log(),
            on_poison: Some(OnPoison::new(|reason| tracing::info!(reason, "the log failed"))),
            ..Options::default()
        };
        // A log cannot open on a full disk. Assume that the operator freed space before the restart.
        self.directory.disk.set_full(false);
        let dir = self.dir().join("log");
        let is_corrupt = self.directory.disk.is_corrupt(&dir)?;
        let opened = Walog::open_driven(Arc::clone(&env.fs), &dir, options).map_err(anyhow::Error::from);
        let opened = opened.and_then(|(log, driver)| {
            // A quarantined data group stops only its own replica. An intact log must have no quarantine at all.
            let fatal = if is_corrupt {
                log.group(GroupId::METADATA).quarantine()
            } else {
                log.quarantined().into_iter().next()
            };
            match fatal {
                Some(quarantine) => bail!("the log is corrupt: {quarantine}"),
                None => Ok((log, driver)),
            }
        });
        self.faults.lock().cannot_start = is_corrupt && opened.is_err();
        let (log, driver) = opened?;
        let (node, task_env) = (self.clone(), env.clone());
        env.tasks.spawn("log", OnFailure::ShutDown, async move { node.drive_log(driver, &task_env).await });
        Ok(log)
    }

    /// Drives the log's writer with simulated disk latency.
    async fn drive_log(self, mut driver: Driver, env: &Env) -> io::Result<()> {
        let latency_max_ms = self.plan.disk_latency_max.as_millis() as u64;
        let mut worked_at = env.clock.monotonic();
        loop {
            let latency = self.faults.lock().disk_latency;
            env.sleep(latency + Duration::from_millis(1 + env.random.u64() % latency_max_ms)).await;
            if self.faults.lock().is_paused || self.directory.disk.hangs() {
                continue;
            }
            if std::mem::take(&mut self.faults.lock().takes_image) {
                self.directory.take_image(&self.dir())?;
            }
            let now = env.clock.monotonic();
            let is_idle = now.saturating_sub(worked_at) >= DISK_IDLE_AFTER;
            let step = if is_idle { driver.idle() } else { driver.step() };
            if is_idle || step == Step::Wrote {
                worked_at = now;
            }
            if step == Step::Stopped {
                return Err(io::Error::other("the log is poisoned"));
            }
        }
    }

    /// Starts the peer server and creates the links to the other nodes.
    async fn start_peers(
        &self,
        identity: &Identity,
        view: ViewWatch,
        env: &Env,
    ) -> anyhow::Result<(PeerLinks, PeerServices)> {
        let env = env.in_group("peers");
        let Identity { cluster, node, incarnation, .. } = *identity;
        let this = NodeIdentity { cluster, node, incarnation };
        let peers: Arc<dyn Peers> = Arc::new(KnownPeers::new(view));
        let served = PeerServices::default();
        let epochs = Some(Epochs::open(Arc::clone(&env.fs), &self.dir(), incarnation)?);
        let options = PeerOptions { epochs, ..self.peer_options()? };
        let listener = TcpListener::bind(("0.0.0.0", PEER_PORT)).await?;
        let listener = SimulatedListener { listener, network: self.network.clone() };
        let server = PeerServer::new(this, served.clone(), Arc::clone(&peers), options.clone(), env.clone());
        env.tasks.spawn("peer_listener", OnFailure::ShutDown, Arc::new(server).serve(listener));
        Ok((PeerLinks::new(this, peers, options, env), served))
    }

    fn group_options(&self, links: &PeerLinks, env: &Env) -> GroupOptions {
        let heartbeat = self.plan.heartbeat;
        // Snapshots are real files in the run's directory, so a power cut does not affect them.
        let snapshots = PathBuf::from(format!("{}-{}", host(self.number), self.directory.number())).join("groups");
        let snapshots = SnapshotOptions::in_dir(snapshots);
        GroupOptions {
            heartbeat,
            election_min: heartbeat * 5,
            election_max: heartbeat * 8,
            transport: Arc::new(links.clone()),
            kept_entries: self.plan.kept_entries,
            keeps_log_for_voters: true,
            in_flight: InFlight::new(InFlight::bytes_for_segments(self.plan.segment_bytes)),
            snapshots: Some(Snapshots::new(snapshots, env.clone())),
            ..GroupOptions::default()
        }
    }

    fn storage_options(&self, identity: &Identity, view: &ViewWatch, env: &Env) -> StorageOptions {
        let (flush_after_bytes, flush_every) = (self.plan.flush_after_bytes, self.plan.flush_every);
        // The directory does not exist, which spares the simulated disk an unsynced write for each bucket.
        let scrub = ScrubOptions { bytes_per_second: SCRUB_BYTES_PER_SECOND, position_file: "/unsaved/scrub".into() };
        let extents_from = if self.plan.first_level < FEATURE_LEVEL { EXTENTS_FROM } else { Duration::ZERO };
        let options = StorageOptions {
            scrub: self.plan.scrubs().then_some(scrub),
            tick_every: TICK_EVERY,
            index_after: extents_from.saturating_sub(turmoil::sim_elapsed().unwrap_or_default()),
            // The records of a run are small. With zones, a leader outlines the reads below this size.
            follower_read_bytes_min: if self.plan.has_zones() { 8 << 10 } else { 1 },
            limits: None,
            flush_after_bytes,
            flush_every,
            // Small enough for a run to fill several buckets.
            policy: Policy { bucket_bytes: flush_after_bytes, ..Policy::default() },
            view: Some(view.clone()),
            ..StorageOptions::default()
        };
        if self.plan.has_tier() { with_tier(options, identity.cluster, env) } else { options }
    }

    async fn bootstrap(&self, identity: &Identity, metadata: &Metadata) -> anyhow::Result<()> {
        if !self.is_founder() || !metadata.group().is_alone().await {
            return Ok(());
        }
        let Identity { cluster, node, incarnation, .. } = *identity;
        let addresses = self.addresses()?;
        let (feature_level, data_groups) = (self.plan.first_level, FIRST_GROUPS);
        Ok(metadata.bootstrap(FirstNode { cluster, node, incarnation, addresses, feature_level, data_groups }).await?)
    }

    /// Waits until the node appears in its own replica of the catalog.
    async fn wait_for_catalog(&self, identity: &Identity, view: &ViewWatch, env: &Env) -> anyhow::Result<()> {
        let own = identity.node;
        let is_there = |view: &ClusterView| view.map.node(own).is_some();
        let waited = env.clock.monotonic();
        view.wait(is_there).await;
        tracing::info!(node = self.number, waited = ?(env.clock.monotonic() - waited), "has the catalog");
        Ok(())
    }

    /// Records the node's addresses, feature level and limits in the catalog.
    async fn announce(
        &self,
        identity: &Identity,
        metadata: &Metadata,
        leader: MetadataRouter,
        env: &Env,
    ) -> anyhow::Result<()> {
        let Identity { node, incarnation, .. } = *identity;
        let addresses = self.addresses()?;
        let at_level = |feature_level| UpdateNode { node, incarnation, addresses: addresses.clone(), feature_level };
        let (update, first) = (at_level(FEATURE_LEVEL), at_level(self.plan.first_level));
        // The survivor of a recovery is alone too, but is past the first level.
        let is_alone = metadata.group().is_alone().await && metadata.view().load().map.catalog_recovery().is_none();
        if self.plan.reports_limits {
            let limits = SetNodeLimits { node, incarnation, limits: NodeLimits::Enforced };
            announce_limits(leader.clone(), limits, metadata.view(), is_alone, env).await;
        }
        let zone = Zone::new(if self.plan.has_zones() { ["a", "b", "c"][self.number % 3] } else { "" })?;
        if is_alone {
            announce(&leader, first, zone.clone(), env).await?;
            if self.plan.first_level == FEATURE_LEVEL {
                return Ok(());
            }
        }
        let task_env = env.clone();
        let view = metadata.view();
        let announcing = async move {
            if is_alone {
                view.wait(|view: &ClusterView| view.map.streams().next().is_some()).await;
                task_env.sleep(UPGRADE_AFTER).await;
            }
            announce(&leader, update, zone, &task_env).await
        };
        env.tasks.spawn_until_stopped("announce", OnFailure::ShutDown, announcing);
        Ok(())
    }
}

/// All nodes share one key file. Subscriptions are short, so that consumers often resume on another node.
fn gateway_options(env: &Env, plan: &Plan) -> GatewayOptions {
    let kms = Arc::new(KeyFile::new(PathBuf::from(KEY_FILE), Arc::clone(&env.random)));
    let channel_buckets = vec![BUCKET.parse().expect("a valid bucket")];
    let mut options = GatewayOptions {
        kms,
        channel_buckets,
        subscription_duration: SUBSCRIPTION_DURATION,
        ..GatewayOptions::default()
    };
    if plan.merges_calls {
        options.merging.call_records_min = 1;
    }
    options
}

fn planted_in_log() -> Option<anabranch_walog::Bug> {
    let pairs = [
        (Bug::StopsAtDamage, anabranch_walog::Bug::StopAtCorruption),
        (Bug::DistrustsTornTail, anabranch_walog::Bug::DistrustTornTail),
    ];
    pairs.into_iter().find_map(|(bug, in_log)| is_planted(bug).then_some(in_log))
}

async fn start_metadata_group(
    identity: &Identity,
    machine: CatalogMachine,
    log: &Walog,
    options: &GroupOptions,
) -> anyhow::Result<Group> {
    let (id, replica) = (GroupId::METADATA, identity.metadata_replica);
    let group = Group::start(id, replica, log.group(id), Box::new(machine), options).await?;
    if identity.node == NodeId(1) {
        group.bootstrap(&[(replica, identity.node)]).await?;
    }
    if group.is_alone().await {
        group.wait_ready(READY_TIMEOUT).await?;
    }
    Ok(group)
}

fn joining(identity: &Identity, catalog: &Arc<dyn MetadataNode>, view: &ViewWatch, env: &Env) -> Arc<dyn JoinNode> {
    Arc::new(Joining {
        cluster: identity.cluster,
        admits_new_nodes: true,
        metadata: Arc::clone(catalog),
        view: view.clone(),
        env: env.clone(),
    })
}
