//! Corrupt or unreadable records on one replica: another replica serves the read if there is one.

use crate::doubles::TestStore;
use crate::transport::LocalTransport;
use anabranch_catalog::{Parents, ReplicaCondition, Shard};
use anabranch_cluster::{
    Attempt, NewShards, NodeError, Nodes, PutItem, PutRecordIn, PutRequest, ReadReply, ReadRequest, ReadStart, Router,
    ShardKey, StorageNode, Writable,
};
use anabranch_consensus::{Group, GroupOptions, SnapshotOptions, Snapshots};
use anabranch_runtime::Env;
use anabranch_runtime::fs::StdFs;
use anabranch_shard::EnableExtents;
use anabranch_storage::{HostParts, Storage, StorageOptions};
use anabranch_store::{
    Batch, Direction, Family, RocksProvider, SharedOptions, SharedResources, StateDirs, Store, StoreOptions,
};
use anabranch_types::{
    AccountId, Counter, GroupId, HashKey, HashKeyRange, MapVersion, NodeId, PartitionKey, ReplicaId, RequestId,
    ShardId, StreamName, StreamUid, Timestamp,
};
use anabranch_walog::{Options, Walog};
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);
const GROUP: GroupId = GroupId(1);
const SHARD: ShardKey = ShardKey { stream: StreamUid(7), shard: ShardId(0) };

/// The pause between two checks of a condition. A loop that only yields would take a core from the other tests.
#[allow(clippy::disallowed_methods, reason = "the pause is not part of the code under test")]
async fn poll_pause() {
    tokio::time::sleep(Duration::from_millis(2)).await;
}

/// The storage roles that can call each other.
#[derive(Clone, Default)]
struct Reachable(Arc<Mutex<BTreeMap<NodeId, Weak<Storage>>>>);

impl Nodes<dyn StorageNode> for Reachable {
    fn candidates(&self, _: GroupId) -> Vec<NodeId> {
        Vec::new()
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn StorageNode>> {
        Some(self.0.lock().get(&node)?.upgrade()?)
    }

    fn present(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }
}

pub struct Node {
    pub storage: Arc<Storage>,
    pub store: Arc<TestStore>,
    log: Walog,
    pub env: Env,
}

impl Node {
    async fn start(
        dir: &Path,
        id: u64,
        transport: &LocalTransport,
        reachable: &Reachable,
        tick_every: Duration,
    ) -> Node {
        let env = Env::system();
        let segments = Options { segment_bytes: 4 << 20, entry_bytes_max: 2 << 20, ..Options::default() };
        let log = Walog::open(Arc::new(StdFs), &dir.join("log"), segments).unwrap();
        let groups = dir.join("groups");
        // Long timeouts prevent elections between test steps on a busy machine.
        let options = GroupOptions {
            election_min: Duration::from_secs(7),
            election_max: Duration::from_secs(8),
            append_timeout: TIMEOUT,
            transport: Arc::new(transport.clone()),
            snapshots: Some(Snapshots::new(SnapshotOptions::in_dir(groups.clone()), env.clone())),
            ..GroupOptions::default()
        };
        let storage =
            Arc::new(Storage::new(env.clone(), StorageOptions { tick_every, ..StorageOptions::default() }, options));
        let shared = Arc::new(SharedResources::new(&SharedOptions::default()).unwrap());
        let uncompressed = StoreOptions { compress: false, ..StoreOptions::default() };
        let home = RocksProvider::new(StateDirs::new(&groups, "00001"), uncompressed, shared);
        let store = Arc::new(TestStore::new(home.open().unwrap()));
        let replica = ReplicaId(id);
        let parts = HostParts {
            group: GROUP,
            initial_members: if id == 1 { vec![(replica, NodeId(id))] } else { Vec::new() },
            replica,
            log: log.group(GROUP),
            store: Arc::clone(&store) as Arc<dyn Store>,
            home: Some(Arc::new(home)),
            writable: Writable::new(),
        };
        reachable.0.lock().insert(NodeId(id), Arc::downgrade(&storage));
        let host = storage.host(parts, Router::new(reachable.clone(), env.clone())).await.unwrap();
        transport.replicas.lock().insert(replica, Arc::new(host.group().clone()));
        Node { storage, store, log, env }
    }

    pub fn group(&self) -> Group {
        self.storage.hosted(GROUP).unwrap().group().clone()
    }

    /// Flushes until the log is purged through `index`.
    async fn purge(&self, index: Option<u64>) {
        let (group, log) = (self.group(), self.log.group(GROUP));
        let purged = async {
            while log.state().purged.map(|id| id.index) < index {
                group.request_flush().await;
                poll_pause().await;
            }
        };
        tokio::time::timeout(TIMEOUT, purged).await.expect("it is purged");
    }

    /// Waits until the replica is no longer unverified, and returns its condition.
    async fn condition(&self) -> ReplicaCondition {
        let known = async {
            loop {
                let mut conditions = self.storage.reports().into_iter().map(|report| report.condition);
                if let Some(condition) = conditions.find(|condition| *condition != ReplicaCondition::Unverified) {
                    return condition;
                }
                poll_pause().await;
            }
        };
        tokio::time::timeout(TIMEOUT, known).await.expect("a condition is reported")
    }

    /// Starts a read that blocks on a bad sector, and cancels it. The scan stays blocked until the result is dropped.
    async fn abandon_blocked_read(&self) -> mpsc::Sender<()> {
        let (sender, receiver) = mpsc::channel();
        *self.store.bad_sector.lock() = Some(receiver);
        let hit = async {
            while self.store.bad_sector.lock().is_some() {
                poll_pause().await;
            }
        };
        tokio::select! {
            result = self.storage.read(from_the_beginning()) => panic!("the read should be blocked: {result:?}"),
            () = hit => {}
        }
        sender
    }

    /// Flips a bit in each chunk of records, as a bad disk does.
    fn corrupt(&self) {
        self.corrupt_chunks(|_| true);
    }

    /// The same for some chunks, numbered from 0.
    pub fn corrupt_chunks(&self, is_hit: impl Fn(usize) -> bool) {
        let (mut batch, mut numbers) = (Batch::new(), 0..);
        for family in self.store.buckets().into_iter().map(Family::Bucket) {
            let flip = &mut |key: &[u8], value: &[u8]| {
                if is_hit(numbers.next().unwrap()) {
                    let mut value = value.to_vec();
                    *value.last_mut().unwrap() ^= 1;
                    batch.put(family, key, &value);
                }
                ControlFlow::Continue(())
            };
            self.store.scan(family, &[], &[0xff; 18], Direction::Ascending, flip).unwrap();
        }
        self.store.write(batch).unwrap();
    }
}

/// Flips a bit in the middle of the largest table in `dir`, as a bad disk does.
fn flip_a_bit(dir: &Path) {
    let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    // Small ones may be merged and removed meanwhile.
    let largest = tables.max_by_key(|path| path.metadata().map_or(0, |table| table.len())).unwrap();
    let mut content = std::fs::read(&largest).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    std::fs::write(&largest, content).unwrap();
}

fn from_the_beginning() -> ReadRequest {
    let (from, records_max, bytes_max, wait_max) = (Counter::ZERO, 10, 1 << 20, Duration::ZERO);
    let (group, shard, subscription, attempt) = (GROUP, SHARD, None, Attempt::First);
    ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt, confirmation: None }
}

/// A group that node 1 leads.
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub transport: LocalTransport,
    reachable: Reachable,
    dir: TempDir,
    tick_every: Duration,
}

impl Cluster {
    pub async fn start(count: u64) -> Cluster {
        Cluster::ticking(count, StorageOptions::default().tick_every).await
    }

    async fn ticking(count: u64, tick_every: Duration) -> Cluster {
        let mut cluster = Cluster {
            nodes: Vec::new(),
            transport: LocalTransport::default(),
            reachable: Reachable::default(),
            dir: tempfile::tempdir().unwrap(),
            tick_every,
        };
        for _ in 0..count {
            cluster.join().await;
        }
        cluster
    }

    /// Adds a node and waits until it votes.
    async fn join(&mut self) {
        let id = self.nodes.len() as u64 + 1;
        self.nodes.push(
            Node::start(&self.dir.path().join(id.to_string()), id, &self.transport, &self.reachable, self.tick_every)
                .await,
        );
        if id == 1 {
            return;
        }
        self.on_leader(async |group| group.add_learner(ReplicaId(id), NodeId(id)).await.is_ok()).await;
        let voters: Vec<ReplicaId> = (1..=id).map(ReplicaId).collect();
        self.on_leader(async |group| group.change_voters(&voters).await.is_ok()).await;
    }

    /// Tries `action` on each replica in turn until it succeeds.
    async fn on_leader(&self, action: impl AsyncFn(&Group) -> bool) {
        let attempts = async {
            loop {
                for node in &self.nodes {
                    if action(&node.group()).await {
                        return;
                    }
                }
                poll_pause().await;
            }
        };
        tokio::time::timeout(TIMEOUT, attempts).await.expect("the leader completes the action");
    }

    /// Creates the shard and puts each record in a separate call.
    async fn put(&self, texts: &[&str]) {
        let Node { storage, env, .. } = &self.nodes[0];
        let now = env.now();
        let (id, range, created_s) = (SHARD.shard, HashKeyRange::FULL, now.as_secs());
        let shard = Shard { id, range, parents: Parents::None, group: GROUP, created_s, opened: now, closed: None };
        let new = NewShards {
            stream: SHARD.stream,
            account: AccountId::DEFAULT,
            name: StreamName::new("orders").unwrap(),
            retention: Duration::from_secs(24 * 3600),
            shards: vec![shard],
            retention_change: MapVersion(0),
        };
        storage.create_shards(GROUP, Arc::new(new)).await.unwrap();
        for (number, text) in (1..).zip(texts) {
            let partition_key = Some(PartitionKey::new("key".to_owned()).unwrap());
            let data = Bytes::copy_from_slice(text.as_bytes());
            let record = PutRecordIn { hash_key: HashKey::MIN, partition_key, data };
            let items = vec![PutItem { shard: SHARD, records: [record].into_iter().collect(), ids: Vec::new() }];
            let request =
                PutRequest { group: GROUP, request_id: RequestId(number), issued: now, items, routed_by: None };
            storage.put(Arc::new(request), Attempt::First).await.unwrap();
        }
    }

    /// Reads as a gateway does, wherever the leader is.
    async fn read(&self) -> Result<ReadReply, NodeError> {
        self.call(|node| async move { node.read(from_the_beginning()).await }).await
    }

    /// Reads from `from` to the tip, or to an error.
    async fn read_on(&self, mut from: Counter) -> (Vec<Bytes>, Option<NodeError>) {
        let mut data = Vec::new();
        loop {
            let request = ReadRequest { from, attempt: Attempt::Retry, ..from_the_beginning() };
            let reply = match self.call(|node| async move { node.read(request).await }).await {
                Ok(reply) => reply,
                Err(error) => return (data, Some(error)),
            };
            data.extend(reply.records.into_records().unwrap().map(|record| record.data));
            if reply.millis_behind_latest == 0 {
                return (data, None);
            }
            from = reply.next;
        }
    }

    /// Waits until every store has all records.
    pub async fn settle(&self) {
        let applied = self.nodes[0].group().status().applied_index;
        for node in &self.nodes {
            node.purge(applied).await;
        }
    }

    async fn call<T, F>(&self, operation: impl Fn(Arc<dyn StorageNode>) -> F) -> Result<T, NodeError>
    where
        F: Future<Output = Result<T, NodeError>>,
    {
        let deadline = self.nodes[0].env.clock.monotonic() + TIMEOUT;
        let roles =
            (1..).zip(&self.nodes).map(|(id, node)| (NodeId(id), Arc::clone(&node.storage) as Arc<dyn StorageNode>));
        let router = Router::new(roles.collect::<BTreeMap<_, _>>(), self.nodes[0].env.clone());
        router.call(GROUP, deadline, operation).await
    }

    pub async fn stop(self) {
        for Node { storage, log, env, .. } in self.nodes {
            storage.shutdown().await;
            env.tasks.shutdown(TIMEOUT).await.unwrap();
            log.close();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_reports_the_bytes_that_a_replica_lacks() {
    let cluster = Cluster::start(1).await;
    cluster.on_leader(async |group| group.add_learner(ReplicaId(2), NodeId(2)).await.is_ok()).await;
    cluster.put(&[&"x".repeat(100_000), "last"]).await;
    let members = &cluster.nodes[0].storage.reports()[0].members;
    assert_eq!(Vec::from_iter(members.iter().map(|member| member.lag_bytes / 10_000)), [0, 10]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_a_record_corrupt_at_the_leader_is_read_from_another_replica() {
    let cluster = Cluster::start(3).await;
    cluster.put(&["whole"]).await;
    cluster.nodes[0].corrupt();
    let found = cluster.read().await.unwrap();
    assert_eq!(found.records.to_vec()[0].data, "whole");
    let report = cluster.nodes[0].storage.reports().remove(0);
    assert!(report.failure.is_some() && !report.leads(), "it must not lead again: {report:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_a_read_error_at_the_leader_fails_over_and_is_not_reported_as_corruption() {
    let cluster = Cluster::start(3).await;
    cluster.put(&["whole"]).await;
    cluster.nodes[0].store.is_failing.store(true, Ordering::Relaxed);
    let found = cluster.read().await.unwrap();
    assert_eq!(found.records.to_vec()[0].data, "whole");
    let report = cluster.nodes[0].storage.reports().remove(0);
    assert!(report.failure.is_none() && !report.leads(), "it may lead again: {report:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_corruption_found_after_the_reader_left_is_reported_and_moves_leadership() {
    let cluster = Cluster::start(3).await;
    cluster.put(&["whole"]).await;
    let storage = &cluster.nodes[0].storage;
    drop(cluster.nodes[0].abandon_blocked_read().await);
    let reported = async {
        while storage.reports()[0].failure.is_none() {
            poll_pause().await;
        }
    };
    tokio::time::timeout(TIMEOUT, reported).await.expect("the corruption is reported");
    assert!(!storage.reports()[0].leads(), "it must not lead again");
    assert_eq!(cluster.read().await.unwrap().records.to_vec()[0].data, "whole");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_stops_while_an_abandoned_read_is_blocked_on_its_disk() {
    let cluster = Cluster::start(1).await;
    cluster.put(&["whole"]).await;
    let blocked = cluster.nodes[0].abandon_blocked_read().await;
    cluster.stop().await;
    drop(blocked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_corruption_in_the_only_replica_is_returned_to_the_reader() {
    let cluster = Cluster::start(1).await;
    cluster.put(&["gone"]).await;
    cluster.nodes[0].corrupt();
    let result = cluster.read().await;
    assert!(matches!(result, Err(NodeError::CorruptRecords { .. })), "{result:?}");
    assert!(cluster.nodes[0].storage.reports()[0].leads());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_undetected_corruption_does_not_spread_through_a_snapshot() {
    let mut cluster = Cluster::start(2).await;
    // Large enough for a block of its own. Installing a snapshot reads only the newest record.
    let old = "whole".repeat(8 << 10);
    cluster.put(&[old.as_str(), "newer"]).await;
    cluster.settle().await;
    flip_a_bit(&cluster.dir.path().join("1/groups/00001"));

    cluster.join().await;
    cluster.on_leader(async |group| group.transfer_leader(ReplicaId(3), TIMEOUT).await.is_ok()).await;
    let found = cluster.read().await.unwrap();
    assert!(found.records.to_vec()[0].data == old, "it is another record");
    let report = cluster.nodes[2].storage.reports().remove(0);
    assert!(report.failure.is_none() && report.leads(), "the new replica served the read: {report:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_failed_to_create_a_snapshot_does_not_lead_again() {
    let mut cluster = Cluster::start(2).await;
    cluster.put(&["whole"]).await;
    cluster.settle().await;
    cluster.nodes[0].store.is_failing.store(true, Ordering::Relaxed);
    cluster.join().await;
    let report = cluster.nodes[0].storage.reports().remove(0);
    assert!(report.failure.is_some() && !report.leads(), "it must not lead again: {report:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_verification_finds_the_corruption_of_a_follower_and_confirms_an_intact_replica() {
    let cluster = Cluster::start(2).await;
    cluster.put(&["whole".repeat(8 << 10).as_str(), "newer"]).await;
    cluster.settle().await;
    flip_a_bit(&cluster.dir.path().join("2/groups/00001"));
    for (node, expected) in cluster.nodes.iter().zip([ReplicaCondition::Verified, ReplicaCondition::Corrupt]) {
        node.storage.verify(GROUP).await.unwrap();
        assert_eq!(node.condition().await, expected);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corruption_that_stops_one_replica_of_three_does_not_stop_its_node() {
    let cluster = Cluster::start(3).await;
    let node = &cluster.nodes[2];
    node.store.is_corrupt.store(true, Ordering::Relaxed);
    cluster.put(&["whole"]).await;
    assert_eq!(node.condition().await, ReplicaCondition::Stopped);
    assert!(node.env.tasks.failure().now_or_never().is_none(), "no task asks the node to shut down");
    assert_eq!(cluster.read().await.unwrap().records.to_vec()[0].data, "whole");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_only_the_records_that_every_replica_has_found_corrupt_count_as_lost() {
    let cluster = Cluster::start(3).await;
    cluster.put(&["0", "1", "2", "3", "4", "5", "6", "7"]).await;
    cluster.settle().await;
    for (node, chunks) in cluster.nodes.iter().zip([[0, 1, 4, 5, 6], [0, 2, 3, 4, 5], [1, 2, 4, 5, 7]]) {
        node.corrupt_chunks(|chunk| chunks.contains(&chunk));
    }
    let (before, error) = cluster.read_on(Counter::ZERO).await;
    assert_eq!(before, ["0", "1", "2", "3"]);
    let Some(NodeError::CorruptRecords { next, .. }) = error else { panic!("{error:?}") };
    let (after, error) = cluster.read_on(next).await;
    assert!(after == ["6", "7"] && error.is_none(), "{after:?}, {error:?}");

    let start = ReadStart::AtTimestamp(Timestamp::EPOCH);
    let first = cluster.call(|node| async move { node.locate(GROUP, SHARD, start).await }).await.unwrap();
    assert_eq!(cluster.read_on(first).await.0, before);

    cluster.reachable.0.lock().clear();
    let (_, error) = cluster.read_on(next.previous()).await;
    assert!(matches!(error, Some(NodeError::Corrupt { .. })), "a silent replica may have them: {error:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_a_repair_in_place_waits_until_it_has_every_record() {
    let cluster = Cluster::ticking(3, Duration::from_millis(20)).await;
    cluster.nodes[0].group().propose(EnableExtents.encode()).await.unwrap();
    let texts = ["0", "1", "2", "3", "4", "5"];
    cluster.put(&texts).await;
    cluster.settle().await;
    for (node, chunks) in cluster.nodes.iter().zip([[0, 1, 3], [0, 3, 5], [2, 3, 5]]) {
        node.corrupt_chunks(|chunk| chunks.contains(&chunk));
        node.store.flush().unwrap();
    }
    assert!(cluster.read_on(Counter::ZERO).await.1.is_some());
    let repaired = || cluster.nodes.iter().find(|node| !node.storage.reports()[0].condition.is_corrupt());
    let wait = async |is_done: &dyn Fn() -> bool| {
        while !is_done() {
            poll_pause().await;
        }
    };
    // An attempt that fails takes one step, and one that succeeds takes three.
    let has_retried = || cluster.nodes.iter().all(|node| node.store.rewrite_steps.load(Ordering::Relaxed) > 3);
    tokio::time::timeout(TIMEOUT, wait(&has_retried)).await.expect("every replica retries");
    assert!(repaired().is_none(), "no replica has record 3");
    let (served, error) = cluster.read_on(Counter::ZERO).await;
    assert!(served == texts[..3] && error.is_some(), "the loss stays an error: {served:?}");

    // A second flip restores the chunk.
    cluster.nodes[2].corrupt_chunks(|chunk| chunk == 3);
    tokio::time::timeout(TIMEOUT, wait(&|| repaired().is_some())).await.expect("a replica is repaired");
    let own = repaired().unwrap().storage.read_replica(from_the_beginning()).await.unwrap();
    assert_eq!(own.records.into_records().unwrap().map(|record| record.data).collect::<Vec<_>>(), texts);
    cluster.stop().await;
}
