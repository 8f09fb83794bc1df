//! Three replicas of one group in one process, each with its own log.

pub mod wires;

use crate::memory::{Disk, Memory, log_options, open_log};
use anabranch_consensus::{Group, GroupOptions, GroupStatus, InFlight, ProposeError, Role, SnapshotOptions, Snapshots};
use anabranch_runtime::Env;
use anabranch_runtime::fs::StdFs;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use anabranch_walog::{Options, Walog};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{join_all, select_all};
use parking_lot::Mutex;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tempfile::TempDir;
use wires::{Wire, Wires};

pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const GROUP: GroupId = GroupId(7);

pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

/// The pause between two checks of a condition. A loop that only yields would take a core from the other tests.
#[allow(clippy::disallowed_methods, reason = "the pause is not part of the code under test")]
pub async fn poll_pause() {
    tokio::time::sleep(Duration::from_millis(2)).await;
}

/// Options with long timeouts, so that a loaded machine causes no election and held responses do not time out.
pub fn long_timeouts() -> GroupOptions {
    let (election_min, election_max) = (Duration::from_secs(7), Duration::from_secs(8));
    GroupOptions { election_min, election_max, append_timeout: TIMEOUT, ..GroupOptions::default() }
}

/// A running replica.
pub struct Node {
    pub group: Group,
    pub log: Walog,
    pub env: Env,
}

pub struct Cluster {
    dir: TempDir,
    pub wires: Arc<Wires>,
    pub disks: Vec<Disk>,
    /// Indexed by replica id minus 1. `None` while the replica is down.
    pub nodes: Vec<Option<Node>>,
    pub options: GroupOptions,
    pub log_options: Options,
    /// The in-flight limit of each node.
    pub in_flight_bytes: u32,
    /// The options of each node, except for `dir`.
    pub snapshots: SnapshotOptions,
    /// How long each node's syncs take in the runtime's time. `None` if the logs run on their own threads.
    sync_times: Option<Arc<Mutex<[Duration; 3]>>>,
}

pub fn replica(at: usize) -> ReplicaId {
    ReplicaId(at as u64 + 1)
}

impl Cluster {
    /// Starts three members.
    pub async fn start() -> Self {
        Self::start_with(GroupOptions::default(), log_options()).await
    }

    pub async fn start_with(options: GroupOptions, log_options: Options) -> Self {
        Self::assemble(options, log_options, None).await
    }

    /// Starts three members whose logs run as tasks, for tests with paused time.
    pub async fn start_driven() -> Self {
        Self::assemble(GroupOptions::default(), log_options(), Some(Arc::default())).await
    }

    /// Sets how long each sync of a driven node takes from now on.
    pub fn set_sync_time(&self, at: usize, time: Duration) {
        self.sync_times.as_ref().expect("the logs are driven").lock()[at] = time;
    }

    #[allow(clippy::disallowed_methods, reason = "the driver stands in for the log's thread, in paused time")]
    fn open_log(&self, at: usize, dir: &Path) -> Walog {
        let Some(sync_times) = self.sync_times.clone() else { return open_log(dir, self.log_options.clone()) };
        let (log, mut driver) = Walog::open_driven(Arc::new(StdFs), dir, self.log_options.clone()).unwrap();
        let watched = log.clone();
        tokio::spawn(async move {
            let mut waited = Duration::ZERO;
            loop {
                let step = Duration::from_millis(1);
                tokio::time::sleep(step).await;
                waited = if watched.stats().queued_bytes > 0 { waited + step } else { Duration::ZERO };
                if waited > sync_times.lock()[at] {
                    driver.step();
                    waited = Duration::ZERO;
                }
            }
        });
        log
    }

    async fn assemble(
        options: GroupOptions,
        log_options: Options,
        sync_times: Option<Arc<Mutex<[Duration; 3]>>>,
    ) -> Self {
        let witness = Disk::default().witness;
        let disks = (0..3).map(|_| Disk { witness: Arc::clone(&witness), ..Disk::default() }).collect();
        let dir = tempfile::tempdir().unwrap();
        let nodes = (0..3).map(|_| None).collect();
        let snapshots = SnapshotOptions {
            offer_every: Duration::from_millis(10),
            ..SnapshotOptions::in_dir(dir.path().to_owned())
        };
        let (wires, in_flight_bytes) = (Arc::default(), 32 << 20);
        let mut cluster =
            Cluster { dir, wires, disks, nodes, options, log_options, in_flight_bytes, snapshots, sync_times };
        for at in 0..3 {
            cluster.boot(at).await;
        }
        let members: Vec<_> = (0..3).map(|at| (replica(at), NodeId(at as u64 + 1))).collect();
        join_all(cluster.running().map(|group| group.bootstrap(&members)))
            .await
            .into_iter()
            .collect::<Result<Vec<_>, _>>()
            .unwrap();
        cluster
    }

    /// Starts a stopped replica from its flushed state.
    pub async fn boot(&mut self, at: usize) {
        self.boot_in(at, replica(at), &at.to_string()).await;
    }

    /// Replaces a stopped replica with a new one that has an empty disk.
    pub async fn boot_new(&mut self, at: usize, id: ReplicaId) {
        self.disks[at] = Disk { witness: Arc::clone(&self.disks[at].witness), ..Disk::default() };
        self.boot_in(at, id, &format!("{at} as {id}")).await;
    }

    async fn boot_in(&mut self, at: usize, id: ReplicaId, dir: &str) {
        let snapshots = SnapshotOptions { dir: self.snapshots_dir(dir), ..self.snapshots.clone() };
        let dir = self.dir.path().join(dir);
        let log = self.open_log(at, &dir);
        let env = Env::system();
        let snapshots = Some(Snapshots::new(snapshots, env.clone()));
        self.disks[at] = self.disks[at].after_crash();
        let transport = Arc::new(Wire { from: id, wires: Arc::clone(&self.wires) });
        // Each node has its own limit.
        let in_flight = InFlight::new(self.in_flight_bytes);
        let options = GroupOptions { transport, in_flight, snapshots, ..self.options.clone() };
        let machine = Memory(self.disks[at].clone());
        let group = Group::start(GROUP, id, log.group(GROUP), Box::new(machine), &options).await.expect("starts");
        self.wires.connect(Arc::new(group.clone()));
        self.nodes[at] = Some(Node { group, log, env });
    }

    /// Stops a replica and discards its unflushed state.
    pub async fn kill(&mut self, at: usize) {
        let node = self.nodes[at].take().expect("the replica is running");
        self.wires.disconnect(node.group.replica_id());
        node.group.shutdown().await;
        node.env.tasks.shutdown(TIMEOUT).await.expect("tasks end");
        node.log.close();
    }

    /// Removes the last `count` entries from a stopped replica's log, as a corrupt last batch would.
    pub fn lose_newest(&self, at: usize, count: usize) {
        let log = open_log(&self.dir.path().join(at.to_string()), self.log_options.clone());
        let part = log.group(GROUP);
        let vote = part.state().vote.expect("it has voted");
        let mut entries = part.read(0..u64::MAX, u64::MAX).expect("nothing was purged");
        entries.truncate(entries.len() - count);
        // A truncation would keep the commit mark, which was written with or after these entries.
        part.remove(Box::new(|removed| removed.expect("the disk works")));
        part.save_vote(vote, Box::new(|saved| saved.expect("the disk works")));
        part.append(entries, Box::new(|written| written.expect("the disk works")));
        log.close();
    }

    /// Stalls a replica's log writes, like a hung disk, until the returned sender is dropped.
    pub fn hang_disk(&self, at: usize) -> mpsc::Sender<()> {
        let (held, dropped) = mpsc::channel::<()>();
        let log = &self.nodes[at].as_ref().expect("the replica is running").log;
        // The callback runs on the writer thread and so blocks it.
        log.group(GROUP).append(
            Vec::new(),
            Box::new(move |_| {
                let _dropped = dropped.recv();
            }),
        );
        held
    }

    /// The snapshot directory of the replica in `dir`.
    pub fn snapshots_dir(&self, dir: &str) -> PathBuf {
        self.dir.path().join(format!("snapshots of {dir}"))
    }

    /// Flushes `at` until its log is purged up to its current applied index.
    pub async fn purge(&self, at: usize) {
        let node = self.nodes[at].as_ref().expect("the replica is running");
        let target = node.group.status().applied_index;
        let purged = async {
            while node.log.group(GROUP).state().purged.map(|id| id.index) < target {
                node.group.request_flush().await;
                poll_pause().await;
            }
        };
        soon("a purge", purged).await;
    }

    pub async fn stop(mut self) {
        for at in 0..3 {
            if self.nodes[at].is_some() {
                self.kill(at).await;
            }
        }
    }

    pub fn group(&self, at: usize) -> &Group {
        &self.nodes[at].as_ref().expect("the replica is running").group
    }

    pub fn running(&self) -> impl Iterator<Item = &Group> {
        self.nodes.iter().flatten().map(|node| &node.group)
    }

    /// The first of `among` that leads in a term above `term`.
    pub async fn leader_above(&self, term: u64, among: &[usize]) -> usize {
        let elected = among.iter().map(|at| {
            self.group(*at)
                .wait_status(move |status| status.role == Role::Leader && status.term > term)
                .map(|_| *at)
                .boxed_local()
        });
        soon("a leader", select_all(elected)).await.0
    }

    /// Returns the leader after one acknowledged command. A new leader accepts none until a majority has responded.
    pub async fn leader(&self) -> usize {
        self.propose(&[0, 1, 2], "first").await;
        self.leader_above(0, &[0, 1, 2]).await
    }

    /// Proposes to each of `among` in turn until the command is acknowledged.
    pub async fn propose(&self, among: &[usize], command: &str) -> u64 {
        let command = Bytes::from(command.to_owned());
        let acknowledged = async {
            loop {
                for at in among {
                    match self.group(*at).propose(command.clone()).await {
                        Ok(proposed) => return proposed.index,
                        Err(ProposeError::NotLeader { .. } | ProposeError::LogFull(_)) => {}
                        Err(ProposeError::Unknown { reason }) => tracing::info!(reason, "proposed again"),
                    }
                }
                poll_pause().await;
            }
        };
        soon("a proposal to succeed", acknowledged).await
    }

    /// Adds a learner through the leader in `among`, without waiting for it to catch up.
    pub async fn add_learner(&self, among: &[usize], learner: ReplicaId, node: NodeId) {
        let added = self.on_leader(among, async |group| group.add_learner(learner, node).await);
        soon("a learner", added).await;
    }

    /// Changes the voters through the leader in `among`, once they have caught up.
    pub async fn change_voters(&self, among: &[usize], voters: &[ReplicaId]) {
        let changed = self.on_leader(among, async |group| group.change_voters(voters).await);
        soon("other voters", changed).await;
    }

    /// Transfers leadership to `next`.
    pub async fn hand_over(&self, next: usize) {
        let action = async |group: &Group| group.transfer_leader(replica(next), TIMEOUT).await;
        soon("another leader", self.on_leader(&[0, 1, 2], action)).await;
    }

    /// Tries `action` on each of `among` until it succeeds. An election can happen at any time, and a new leader does
    /// not know its followers' progress at first.
    async fn on_leader<E: std::fmt::Display>(&self, among: &[usize], action: impl AsyncFn(&Group) -> Result<(), E>) {
        loop {
            for at in among {
                match action(self.group(*at)).await {
                    Ok(()) => return,
                    Err(error) => tracing::info!(at, %error, "the action failed on this replica"),
                }
            }
            poll_pause().await;
        }
    }

    /// Waits until `at` has applied `index`.
    pub async fn applied(&self, at: usize, index: u64) -> GroupStatus {
        let applied = self.group(at).wait_status(|status| status.applied_index >= Some(index));
        soon(&format!("replica {} at {index}", replica(at)), applied).await.expect("the replica is running")
    }

    /// How often `at` has applied the command.
    pub fn shown(&self, at: usize, command: &str) -> usize {
        self.disks[at].commands().iter().filter(|(_, shown)| shown == command).count()
    }
}
