//! Remote roles respond like local ones, and report whether a failed call may have been executed.

use crate::fakes::{Script, storing};
use crate::net::{identity, pair, pair_with, soon};
use anabranch_cluster::{
    Attempt, CreateStreamReply, GroupReport, MemberReport, MetadataNode, NewRetention, NewShards, NodeError,
    PeerOptions, PeerServices, PutItem, PutRecordIn, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart,
    RecordOut, RecordResult, Role, Router, ShardKey, StorageNode, SubscriptionRead,
};
use anabranch_limiter::Bucket;
use anabranch_memory::MemoryBudget;
use anabranch_types::{
    AccountId, Counter, GroupId, HashKey, MapVersion, NodeId, PartitionKey, RecordMark, ReplicaId, RequestId, ShardId,
    StreamName, StreamUid, Timestamp,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

const GROUP: GroupId = GroupId(7);
const SHARD: ShardKey = ShardKey { stream: StreamUid(1 << 40), shard: ShardId(12) };
const SUCCESSOR: ReplicaId = ReplicaId(9);

/// Compares by debug output, because these types do not implement `PartialEq`.
#[track_caller]
fn same(one: impl Debug, other: impl Debug) {
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
}

fn errors() -> Vec<NodeError> {
    let reason = || "what happened".to_owned();
    let retry_after = Duration::new(1, 999_999_999);
    let throttled = [Bucket::WriteBytes, Bucket::WriteRecords, Bucket::ReadBytes, Bucket::ReadCalls];
    let mut errors: Vec<_> = throttled.map(|bucket| NodeError::Throttled { bucket, retry_after }).into();
    errors.extend([
        NodeError::NotLeader { group: GROUP, leader: Some(NodeId(3)) },
        NodeError::NotLeader { group: GROUP, leader: None },
        NodeError::Unknown { reason: reason() },
        NodeError::unavailable(reason()),
        NodeError::NoSuchShard { group: GROUP },
        NodeError::SubscriptionInUse { retry_after },
        NodeError::SubscriptionTakenOver,
        NodeError::Moved { group: GroupId(3) },
        NodeError::Corrupt { reason: reason() },
    ]);
    errors
}

fn put() -> Arc<PutRequest> {
    let record = |number: u8| PutRecordIn {
        hash_key: HashKey(u128::MAX - u128::from(number)),
        partition_key: Some(PartitionKey::new(format!("schlüssel {number}")).unwrap()),
        data: Bytes::from(vec![number; 100]),
    };
    let items = vec![PutItem { shard: SHARD, records: (0..3).map(record).collect(), ids: Vec::new() }];
    Arc::new(PutRequest {
        group: GROUP,
        request_id: RequestId(u128::MAX),
        issued: Timestamp::from_millis(u64::MAX),
        items,
        routed_by: None,
    })
}

fn report() -> GroupReport {
    let member = |lag_entries: Option<u64>| MemberReport {
        replica: ReplicaId(9),
        node: NodeId(2),
        votes: lag_entries.is_none(),
        lag_entries,
        lag_bytes: lag_entries.map_or(0, |_| 70),
        needs_snapshot: lag_entries.is_some(),
    };
    GroupReport {
        group: GROUP,
        replica: ReplicaId(9),
        members: vec![member(None), member(Some(u64::MAX))],
        leader: Some(ReplicaId(9)),
        term: 7,
        applied: Some(0),
        flushed: None,
        failure: Some("it is broken".to_owned()),
        condition: anabranch_catalog::ReplicaCondition::Stopped,
        refuses_writes: true,
    }
}

pub fn read() -> ReadRequest {
    let (records_max, bytes_max, wait_max) = (10_000, 10 << 20, Duration::from_millis(1_500));
    let begun = Timestamp::from_millis(1_742_000_000_000);
    let subscription = SubscriptionRead { consumer: MapVersion(5), subscription: RequestId(6), begun, begins: true };
    let (subscription, attempt) = (Some(subscription), Attempt::First);
    let (group, shard, from) = (GROUP, SHARD, Counter::END);
    ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt, confirmation: None }
}

pub fn records_of(sizes: &[usize]) -> ReadReply {
    let record = |size: &usize| RecordOut {
        counter: Counter::new(1, 2, 3),
        arrival: Timestamp::from_millis(1_742_000_000_045),
        partition_key: Some(Bytes::from_static(b"key")),
        data: Bytes::from(vec![7; *size]),
    };
    let records = sizes.iter().map(record).collect();
    ReadReply { records, next: Counter::END, millis_behind_latest: 0, ended: false, trimmed: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_and_replies_cost_memory_on_both_sides_until_they_are_used() {
    const MEMORY_BYTES: usize = 1 << 20;
    let (callers, callees) = (MemoryBudget::new(MEMORY_BYTES), MemoryBudget::new(MEMORY_BYTES));
    let options = |memory: &MemoryBudget| PeerOptions { memory: memory.clone(), ..PeerOptions::default() };
    let script = Arc::new(Script::default());
    let (caller, callee, _) = pair_with(storing(script.clone()), [options(&callers), options(&callees)]).await;
    let remote = caller.links.storage(NodeId(2));

    *script.read.lock() = Ok(records_of(&[100_000, 200_000]));
    let reply = remote.read(read()).await.unwrap().records.to_vec().remove(1);
    assert!(callers.free_bytes() < MEMORY_BYTES - 300_000, "one record holds the reply");
    let busy = callers.charge(callers.free_bytes() - 100_000).unwrap();
    let rejected = remote.read(read()).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    drop((reply, busy));
    assert!(remote.read(read()).await.is_ok());
    assert_eq!(callers.free_bytes(), MEMORY_BYTES);

    let (busy, calls) = (callees.charge(MEMORY_BYTES).unwrap(), script.calls.lock().len());
    let rejected = remote.put(put(), Attempt::First).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "not executed: {rejected:?}");
    assert_eq!(script.calls.lock().len(), calls);
    remote.report().await.expect("a node without free memory is not down");
    drop(busy);
    assert!(remote.put(put(), Attempt::First).await.is_ok());
    assert_eq!(callees.free_bytes(), MEMORY_BYTES);
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remote_storage_role_returns_what_the_local_one_returns() {
    let script = Arc::new(Script::default());
    let (caller, callee, _) = pair(storing(script.clone())).await;
    let remote = caller.links.storage(NodeId(2));

    let arrival = Timestamp::from_millis(1_742_000_000_045);
    let retry_after = Duration::from_nanos(1);
    let results = vec![
        RecordResult::Stored { counter: Counter::new(1, 2, 3), arrival },
        RecordResult::Throttled { bucket: Bucket::WriteRecords, retry_after },
        RecordResult::Throttled { bucket: Bucket::WriteBytes, retry_after },
        RecordResult::Closed,
        RecordResult::Misrouted,
        RecordResult::TooOld,
    ];
    let record = |size: usize| RecordOut {
        counter: Counter::new(1, 2, 3),
        arrival,
        partition_key: Some(Bytes::from_static("schlüssel".as_bytes())),
        data: Bytes::from(vec![7; size]),
    };
    let records = [record(0), record(1), record(10 << 20)].into_iter().collect();
    let puts = errors().into_iter().map(Err).chain([Ok(PutReply { results: vec![results, Vec::new()] })]);
    for reply in puts {
        *script.put.lock() = reply;
        for attempt in [Attempt::First, Attempt::Retry] {
            same(remote.put(put(), attempt).await, script.put(put(), attempt).await);
        }
    }
    let trimmed = Some(RecordMark { counter: Counter::END, arrival: Timestamp::from_millis(7) });
    let full = ReadReply { records, next: Counter::END, millis_behind_latest: u64::MAX, ended: true, trimmed };
    let empty = ReadReply { next: Counter::ZERO, ..records_of(&[]) };
    for reply in errors().into_iter().map(Err).chain([Ok(full), Ok(empty)]) {
        *script.read.lock() = reply;
        same(remote.read(read()).await, script.read(read()).await);
    }
    let new = Arc::new(NewShards {
        stream: SHARD.stream,
        account: AccountId::DEFAULT,
        name: StreamName::new("stream").unwrap(),
        retention: Duration::from_secs(86_400),
        shards: Vec::new(),
        retention_change: MapVersion(7),
    });
    let change = NewRetention { stream: SHARD.stream, retention: new.retention, change: MapVersion(9) };
    for reply in errors().into_iter().map(Err).chain([Ok(())]) {
        *script.done.lock() = reply;
        for start in [ReadStart::Latest, ReadStart::AtTimestamp(arrival)] {
            same(remote.locate(GROUP, SHARD, start).await, script.locate(GROUP, SHARD, start).await);
        }
        same(remote.create_shards(GROUP, new.clone()).await, script.create_shards(GROUP, new.clone()).await);
        let shards: Arc<[ShardId]> = Arc::new([SHARD.shard, ShardId(u32::MAX)]);
        let seal = |node: Arc<dyn StorageNode>| {
            let shards = Arc::clone(&shards);
            async move { node.seal(GROUP, SHARD.stream, shards).await }
        };
        same(seal(Arc::new(remote.clone())).await, seal(script.clone()).await);
        same(remote.drop_stream(GROUP, SHARD.stream).await, script.drop_stream(GROUP, SHARD.stream).await);
        same(remote.set_retention(GROUP, change).await, script.set_retention(GROUP, change).await);
        same(remote.transfer_leader(GROUP, SUCCESSOR).await, script.transfer_leader(GROUP, SUCCESSOR).await);
        same(remote.state_hash(GROUP).await, script.state_hash(GROUP).await);
        same(remote.wall_times().await, script.wall_times().await);
    }
    for reply in errors().into_iter().map(Err).chain([Ok(vec![report()]), Ok(Vec::new())]) {
        *script.reports.lock() = reply;
        same(remote.report().await, script.report().await);
    }
    let calls = script.calls.lock().clone();
    assert!(calls.chunks(2).all(|pair| pair[0] == pair[1]), "both received the same arguments");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remote_metadata_role_returns_what_the_local_one_returns() {
    let script = Arc::new(Script::default());
    let (caller, callee, _) =
        pair(PeerServices { metadata: Role::of(script.clone() as _), ..PeerServices::default() }).await;
    let remote = caller.links.metadata(NodeId(2));
    let (account, name) = (AccountId::parse("123456789012").unwrap(), StreamName::new("stream").unwrap());
    let shards = NonZeroU32::new(20_000).unwrap();
    let replies = [
        CreateStreamReply::Created,
        CreateStreamReply::Exists,
        CreateStreamReply::ShardLimit { current: 1, limit: u64::MAX },
    ];
    for reply in errors().into_iter().map(Err).chain(replies.map(Ok)) {
        *script.created.lock() = reply;
        let there = remote.create_stream(RequestId(5), account, name.clone(), shards).await;
        same(there, script.create_stream(RequestId(5), account, name.clone(), shards).await);
    }
    for reply in errors().into_iter().map(Err).chain([Ok(())]) {
        *script.done.lock() = reply;
        let command = Bytes::from_static(b"a command");
        same(remote.propose(command.clone()).await, script.propose(command).await);
        same(remote.version().await, script.version().await);
    }
    let calls = script.calls.lock().clone();
    assert!(calls.chunks(2).all(|pair| pair[0] == pair[1]), "both received the same arguments");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_polls_that_fill_a_connection_do_not_block_puts() {
    const STREAMS: u32 = 8;
    let (arrived, mut arrivals) = mpsc::channel(STREAMS as usize);
    let script = Script { holds_reads: Some(arrived), ..Script::default() };
    let callee = PeerOptions { streams_max: STREAMS, ..PeerOptions::default() };
    let (caller, callee, _) = pair_with(storing(Arc::new(script)), [PeerOptions::default(), callee]).await;
    let remote = caller.links.storage(NodeId(2));
    let held = (0..STREAMS).map(|_| {
        let remote = remote.clone();
        tokio::spawn(async move { remote.read(read()).await })
    });
    let held: Vec<_> = held.collect();
    // The first read also opens the stream of reads, which can take the slot of the last one.
    for _ in 1..STREAMS {
        soon("a read to be held", arrivals.recv()).await.unwrap();
    }
    remote.put(put(), Attempt::First).await.unwrap();
    held.iter().for_each(tokio::task::JoinHandle::abort);
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unanswered_reads_return_their_memory() {
    const READS: usize = 20;
    const MEMORY_BYTES: usize = 64 << 20;
    let (arrived, mut arrivals) = mpsc::channel(READS);
    let script = Script { holds_reads: Some(arrived), ..Script::default() };
    let memory = MemoryBudget::new(MEMORY_BYTES);
    let caller = PeerOptions { memory: memory.clone(), ..PeerOptions::default() };
    let (caller, callee, _) = pair_with(storing(Arc::new(script)), [caller, PeerOptions::default()]).await;
    let calls = (0..READS).map(|_| {
        let remote = caller.links.storage(NodeId(2));
        tokio::spawn(async move { remote.read(ReadRequest { wait_max: Duration::ZERO, ..read() }).await })
    });
    let calls: Vec<_> = calls.collect();
    for _ in &calls {
        soon("a read to arrive", arrivals.recv()).await.unwrap();
    }
    soon("the reserved pages to return", memory.charge_when_free(MEMORY_BYTES)).await.unwrap();
    assert!(!calls.iter().any(tokio::task::JoinHandle::is_finished));
    calls.iter().for_each(tokio::task::JoinHandle::abort);
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsent_call_is_reported_as_not_executed() {
    let (caller, callee, book) = pair(PeerServices::default()).await;
    let not_led = |error: NodeError| matches!(error, NodeError::NotLeader { group: GROUP, leader: None });
    let no_role = caller.links.storage(NodeId(2)).put(put(), Attempt::First).await.unwrap_err();
    assert!(not_led(no_role), "node 2 has no storage role");
    let unknown = caller.links.storage(NodeId(9)).put(put(), Attempt::First).await.unwrap_err();
    assert!(not_led(unknown), "node 9 is unknown");

    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    book.write(3, closed.local_addr().unwrap().to_string(), identity(3).incarnation);
    drop(closed);
    for _ in 0..3 {
        let rejected = caller.links.storage(NodeId(3)).put(put(), Attempt::First).await.unwrap_err();
        assert!(not_led(rejected), "the port is closed");
    }
    for bad in ["", "no port", "127.0.0.1:port", "127.0.0.1:1:1"] {
        book.write(3, bad.to_owned(), identity(3).incarnation);
        let rejected = caller.links.storage(NodeId(3)).put(put(), Attempt::First).await.unwrap_err();
        assert!(not_led(rejected), "{bad}");
    }
    let huge = PutRecordIn {
        hash_key: HashKey(0),
        partition_key: Some(PartitionKey::new("key".to_owned()).unwrap()),
        data: Bytes::from(vec![0; PeerOptions::default().call_bytes_max]),
    };
    let items = vec![PutItem { shard: SHARD, records: [huge].into_iter().collect(), ids: Vec::new() }];
    let huge = Arc::new(PutRequest { items, ..PutRequest::clone(&put()) });
    let rejected = caller.links.storage(NodeId(2)).put(huge, Attempt::First).await.unwrap_err();
    assert!(matches!(rejected, NodeError::Unavailable { .. }), "{rejected}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sent_call_without_a_response_has_an_unknown_outcome() {
    let (caller, callee, book) = pair(PeerServices::default()).await;
    let breaks = TcpListener::bind("127.0.0.1:0").await.unwrap();
    book.write(3, breaks.local_addr().unwrap().to_string(), identity(3).incarnation);
    let reads_and_hangs_up = async {
        // The request for checksums.
        drop(breaks.accept().await.unwrap());
        let (mut stream, _) = breaks.accept().await.unwrap();
        // The preface, settings and the window come before the call.
        let mut read = vec![0; 64 << 10];
        let mut total = 0;
        while total < 300 {
            total += stream.read(&mut read).await.unwrap();
        }
    };
    let storage = caller.links.storage(NodeId(3));
    let put = storage.put(put(), Attempt::First);
    let (result, ()) = soon("an error", async { tokio::join!(put, reads_and_hangs_up) }).await;
    let error = result.unwrap_err();
    assert!(matches!(error, NodeError::Unknown { .. }), "{error}");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadline_reaches_the_node_that_is_called() {
    let (cancelled, mut cancellations) = mpsc::channel(8);
    let script = Script { hangs: Some(cancelled), ..Script::default() };
    let (caller, callee, _) = pair(storing(Arc::new(script))).await;
    let remote: Arc<dyn StorageNode> = Arc::new(caller.links.storage(NodeId(2)));
    let router = Router::new(BTreeMap::from([(NodeId(2), remote)]), caller.env.clone());
    let deadline = caller.env.clock.monotonic() + Duration::from_millis(300);
    let call = router.call_with_attempt(GROUP, deadline, |node, attempt| async move { node.put(put(), attempt).await });
    let error = soon("the deadline", call).await.unwrap_err();
    assert!(matches!(error, NodeError::Unknown { .. }), "{error}");
    soon("the other node to stop as well", cancellations.recv()).await.unwrap();

    tracing::info!("cancelling a call also reaches the other node");
    let remote = caller.links.storage(NodeId(2));
    let lost_interest = tokio::time::timeout(Duration::from_millis(300), remote.read(read())).await;
    assert!(lost_interest.is_err(), "the role never responds");
    soon("the other node to stop", cancellations.recv()).await.unwrap();
    caller.stop().await;
    callee.stop().await;
}
