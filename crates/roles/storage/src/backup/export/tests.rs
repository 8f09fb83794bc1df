//! Exports whose shard leaves the group between their plan and their scan.
//!
//! They read as the tier does. The calls of a backup have a second check for a split, which would hide a fault here.

use crate::backup::any_copy::read_page;
use crate::config::StorageOptions;
use crate::hosted_group::{HostParts, HostedGroup};
use anabranch_cluster::{NodeError, ShardKey, Writable};
use anabranch_consensus::GroupOptions;
use anabranch_runtime::Env;
use anabranch_runtime::fs::StdFs;
use anabranch_shard::{CreateShards, DropStream, EnableExtents, NewShard, Parents, PutBuilder, Split};
use anabranch_store::MemoryStore;
use anabranch_types::{
    AccountId, Counter, GroupId, HashKey, HashKeyRange, Holder, NodeId, ReplicaId, RequestId, ShardEpoch, ShardId,
    StreamName, StreamUid, Timestamp,
};
use anabranch_walog::{Options, Walog};
use bytes::Bytes;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

const GROUP: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(2);
const KEY: ShardKey = ShardKey { stream: StreamUid(7), shard: ShardId(0) };
const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);

/// Starts the only replica of a group. It has no background tasks.
async fn start(log: &Walog) -> HostedGroup {
    let parts = HostParts {
        group: GROUP,
        initial_members: vec![(ReplicaId(1), NodeId(1))],
        replica: ReplicaId(1),
        log: log.group(GROUP),
        store: Arc::new(MemoryStore::new()),
        home: None,
        writable: Writable::new(),
    };
    let options = StorageOptions::default();
    let env = Env::simulated(NOW, 1);
    HostedGroup::start(parts, Weak::new(), env, options, &GroupOptions::default()).await.expect("started")
}

async fn apply(host: &HostedGroup, command: Bytes) {
    host.group().propose(command).await.expect("applied");
}

async fn create_shard_with_record(host: &HostedGroup) {
    let shard = NewShard {
        epoch: ShardEpoch { created_s: NOW.as_secs(), shard: KEY.shard },
        range: HashKeyRange::FULL,
        parents: Parents::None,
    };
    let create = CreateShards {
        stream: KEY.stream,
        name: StreamName::new("orders").expect("valid"),
        account: AccountId::DEFAULT,
        created: NOW,
        retention: Duration::from_secs(24 * 3600),
        shards: vec![shard],
        retention_change: 0,
    };
    apply(host, EnableExtents.encode()).await;
    apply(host, create.encode()).await;

    let no = host.shared().state.read().shard(KEY.stream, KEY.shard).expect("created").no;
    let mut put = PutBuilder::new(NOW, 100);
    put.begin_request(RequestId(1), NOW, 1).expect("one");
    put.begin_item(no);
    put.push(HashKey(7), b"key", b"acknowledged");
    apply(host, put.finish()).await;
}

/// Plans the export of a shard with one chunk, applies `commands`, and then scans. Returns the number of chunks.
async fn export_across(commands: Vec<Bytes>) -> Result<usize, NodeError> {
    let dir = tempfile::tempdir().expect("a directory");
    let options =
        Options { segment_bytes: 4 << 20, entry_bytes_max: 2 << 20, quota_bytes: 32 << 20, ..Options::default() };
    let log = Walog::open(Arc::new(StdFs), dir.path(), options).expect("opened");
    let host = start(&log).await;
    create_shard_with_record(&host).await;

    let scans = &host.options().scans;
    let permit = scans.take(Holder::Node, None, scans.capacity()).await;
    let mut export = pin!(read_page(&host, KEY, Counter::ZERO));
    assert!(futures::poll!(export.as_mut()).is_pending(), "the export has its plan, and waits for the permit");
    for command in commands {
        apply(&host, command).await;
    }
    // The wait cannot time out, because its next poll finds the permit.
    drop(permit);
    let exported = export.await;

    host.group().shutdown().await;
    log.close();
    exported.map(|(_, chunks)| chunks.len())
}

fn freeze() -> Bytes {
    Split::Freeze { child: CHILD, shards: [(KEY.stream, KEY.shard)].into() }.encode()
}

#[tokio::test]
async fn an_export_fails_if_a_split_moves_its_shard_before_the_scan() {
    let exported = export_across(vec![freeze(), Split::Finish { child: CHILD }.encode()]).await;
    assert!(matches!(exported, Err(NodeError::Moved { group: GROUP })), "{exported:?}");
}

#[tokio::test]
async fn an_export_has_its_chunks_if_a_split_is_cancelled_before_the_scan() {
    let exported = export_across(vec![freeze(), Split::Cancel { child: CHILD }.encode()]).await;
    assert!(matches!(exported, Ok(1)), "{exported:?}");
}

#[tokio::test]
async fn an_export_fails_if_its_stream_is_dropped_before_the_scan() {
    let exported = export_across(vec![DropStream { stream: KEY.stream }.encode()]).await;
    assert!(matches!(exported, Err(NodeError::NoSuchShard { group: GROUP })), "{exported:?}");
}
