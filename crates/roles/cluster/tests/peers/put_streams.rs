//! Small puts share one stream, and each keeps its own deadline, memory charge and outcome.

use crate::fakes::{Script, storing};
use crate::net::{Node, pair_with, soon};
use anabranch_cluster::{
    Attempt, NodeError, PeerOptions, PutItem, PutRecordIn, PutRequest, Router, ShardKey, StorageNode,
};
use anabranch_memory::MemoryBudget;
use anabranch_types::{GroupId, HashKey, NodeId, PartitionKey, RequestId, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const HEALTHY: GroupId = GroupId(1);
const STUCK: GroupId = GroupId(2);
const MEMORY_BYTES: usize = 1 << 20;

pub fn put(group: GroupId, data_bytes: usize) -> Arc<PutRequest> {
    let partition_key = Some(PartitionKey::new("key".to_owned()).unwrap());
    let record = PutRecordIn { hash_key: HashKey(7), partition_key, data: Bytes::from(vec![7; data_bytes]) };
    let shard = ShardKey { stream: StreamUid(1), shard: ShardId(0) };
    let items = vec![PutItem { shard, records: [record].into_iter().collect(), ids: Vec::new() }];
    Arc::new(PutRequest { group, request_id: RequestId(1), issued: Timestamp::EPOCH, items, routed_by: None })
}

/// A caller with an open stream, and a callee that accepts no unary put.
async fn streaming_pair(script: Arc<Script>, memory: MemoryBudget, drain_max: Duration) -> (Node, Node) {
    let callee = PeerOptions { call_bytes_max: 64, drain_max, memory, ..PeerOptions::default() };
    let (caller, callee, _) = pair_with(storing(script), [PeerOptions::default(), callee]).await;
    let remote = caller.links.storage(NodeId(2));
    soon("the stream to open", async { while remote.put(put(HEALTHY, 100), Attempt::First).await.is_err() {} }).await;
    (caller, callee)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_put_delays_no_other_and_ends_with_its_deadline_or_its_stream() {
    let (cancelled, mut cancellations) = mpsc::channel(8);
    let script = Script { holds_puts: Some((STUCK, cancelled)), ..Script::default() };
    let (caller, callee) = streaming_pair(Arc::new(script), MemoryBudget::unbounded(), Duration::ZERO).await;
    let remote = caller.links.storage(NodeId(2));
    let mut stuck = remote.put(put(STUCK, 100), Attempt::First);
    assert!(futures::FutureExt::now_or_never(&mut stuck).is_none());
    remote.put(put(HEALTHY, 100), Attempt::First).await.unwrap();

    let node: Arc<dyn StorageNode> = Arc::new(remote.clone());
    let router = Router::new(BTreeMap::from([(NodeId(2), node)]), caller.env.clone());
    let deadline = caller.env.clock.monotonic() + Duration::from_millis(300);
    let call = router
        .call_with_attempt(STUCK, deadline, |node, attempt| async move { node.put(put(STUCK, 100), attempt).await });
    let error = soon("the deadline", call).await.unwrap_err();
    assert!(matches!(error, NodeError::Unknown { .. }), "{error}");
    soon("the other node to drop that put", cancellations.recv()).await.unwrap();

    callee.stop().await;
    let error = soon("the end of the stream", stuck).await.unwrap_err();
    assert!(matches!(&error, NodeError::Unknown { reason } if reason.contains("stream")), "{error}");
    caller.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_rejects_new_puts_while_an_earlier_one_is_stuck() {
    let (cancelled, _cancellations) = mpsc::channel(8);
    let script = Script { holds_puts: Some((STUCK, cancelled)), ..Script::default() };
    let (caller, callee) = streaming_pair(Arc::new(script), MemoryBudget::unbounded(), Duration::from_secs(2)).await;
    let remote = caller.links.storage(NodeId(2));
    let mut stuck = remote.put(put(STUCK, 100), Attempt::First);
    assert!(futures::FutureExt::now_or_never(&mut stuck).is_none());
    remote.put(put(HEALTHY, 100), Attempt::First).await.unwrap();

    callee.env.tasks.stopping().cancel();
    let rejected = soon("the rejection", remote.put(put(HEALTHY, 100), Attempt::First)).await;
    assert!(matches!(rejected, Err(NodeError::NotLeader { .. })), "not executed: {rejected:?}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_streamed_put_arrives_unchanged_unless_it_is_too_large_or_lacks_memory() {
    let (script, memory) = (Arc::new(Script::default()), MemoryBudget::new(MEMORY_BYTES));
    let (caller, callee) = streaming_pair(Arc::clone(&script), memory.clone(), Duration::ZERO).await;
    let remote = caller.links.storage(NodeId(2));
    script.calls.lock().clear();

    let busy = memory.charge(MEMORY_BYTES - 10_000).unwrap();
    let rejected = remote.put(put(HEALTHY, 10_000), Attempt::First).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "not executed: {rejected:?}");
    drop(busy);
    let request = put(HEALTHY, 10_000);
    remote.put(Arc::clone(&request), Attempt::Retry).await.unwrap();
    assert_eq!(memory.free_bytes(), MEMORY_BYTES);

    assert!(remote.put(put(HEALTHY, 64 << 10), Attempt::First).await.is_err(), "a large put is a unary call");
    assert_eq!(*script.calls.lock(), [format!("{request:?} Retry")]);
    caller.stop().await;
    callee.stop().await;
}
