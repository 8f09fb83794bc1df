//! A follower serves catch-up reads and those of its zone, and a reader cannot tell them from the leader's.

use crate::corruption::{Cluster, Node};
use crate::world::{FIRST, GROUP, RETENTION, STREAM, item, new_shards, read_of};
use anabranch_cluster::{
    Attempt, BackupCall, ChunkPage, Follower, FollowerReads, NodeError, PutRequest, ReadReply, ReadRequest, ReadStart,
    StorageNode, pack, unpack,
};
use anabranch_shard::{EnableExtents, ImportChunks, PrepareImport, ShardCut, StoredChunk, Tick, Trim};
use anabranch_types::{Counter, NodeId, ReplicaId, RequestId};
use bytes::Bytes;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Three records are enough for a follower to serve a read.
const RECORD_BYTES: usize = 50_000;

#[derive(Clone, Copy)]
enum Zones {
    None,
    Separate,
}

/// A leader and a follower with records 0 to 5, each in its own chunk.
struct Pair(Cluster, FollowerReads, Zones);

impl Pair {
    async fn start() -> Pair {
        Pair::with(Zones::None).await
    }

    async fn with(zones: Zones) -> Pair {
        let cluster = Cluster::start(2).await;
        let reads = FollowerReads::new(cluster.nodes[1].env.clone());
        let pair = Pair(cluster, reads, zones);
        pair.propose(EnableExtents.encode()).await;
        pair.create().await;
        pair.put(0..6).await;
        pair.0.settle().await;
        pair
    }

    fn leader(&self) -> &Node {
        &self.0.nodes[0]
    }

    fn follower(&self) -> &Node {
        &self.0.nodes[1]
    }

    async fn create(&self) {
        self.leader().storage.create_shards(GROUP, Arc::new(new_shards())).await.unwrap();
    }

    async fn propose(&self, command: Bytes) {
        self.leader().group().propose(command).await.unwrap();
    }

    async fn put(&self, numbers: Range<u8>) {
        for number in numbers {
            let items = vec![item(FIRST, &[&number.to_string().repeat(RECORD_BYTES)])];
            let (request_id, issued) = (RequestId(number.into()), self.leader().env.now());
            let request = PutRequest { group: GROUP, request_id, issued, items, routed_by: None };
            self.leader().storage.put(Arc::new(request), Attempt::First).await.unwrap();
        }
    }

    /// Removes the follower from the group, so that it learns nothing more.
    async fn detach(&self) {
        self.0.settle().await;
        self.leader().group().change_voters(&[ReplicaId(1)]).await.unwrap();
    }

    async fn try_read(&self, request: ReadRequest) -> Result<ReadReply, NodeError> {
        // A long poll does not use the shard's five calls a second.
        let request = ReadRequest { wait_max: Duration::from_millis(1), ..request };
        let leader = Arc::clone(&self.leader().storage);
        let role = Arc::clone(&self.follower().storage);
        match self.2 {
            Zones::Separate => self.1.read(leader, Follower::InZone(NodeId(2), role), request).await,
            Zones::None if role.has_backlog(&request) => self.1.read(leader, Follower::Local(role), request).await,
            Zones::None => leader.read(request).await,
        }
    }

    /// Reads on the follower's node, and checks the reply against the leader's. Returns the numbers of the records, and
    /// whether the leader and the follower have scanned.
    async fn read(&self, request: ReadRequest) -> (Vec<u8>, [bool; 2]) {
        let scanned = || [self.leader(), self.follower()].map(|node| node.store.scan_count() > 0);
        scanned();
        let reply = loop {
            match self.try_read(request).await {
                Err(NodeError::Throttled { retry_after, .. }) => self.leader().env.sleep(retry_after).await,
                reply => break reply.unwrap(),
            }
        };
        let scanned = scanned();
        let expected = self.leader().storage.read(ReadRequest { attempt: Attempt::Retry, ..request }).await.unwrap();
        assert!(reply.records.to_vec() == expected.records.to_vec(), "{:?}, {:?}", numbers(&reply), numbers(&expected));
        assert_eq!((reply.ended, reply.millis_behind_latest > 0), (expected.ended, expected.millis_behind_latest > 0));
        assert_eq!(reply.trimmed, expected.trimmed);
        assert!(reply.next <= expected.next && reply.records.last().is_none_or(|last| last.counter < reply.next));
        (numbers(&reply), scanned)
    }

    async fn read_all(&self) -> (Vec<u8>, [bool; 2]) {
        self.read(read_of(FIRST, Counter::ZERO)).await
    }
}

const BY_LEADER: [bool; 2] = [true, false];
const BY_FOLLOWER: [bool; 2] = [false, true];
const BY_BOTH: [bool; 2] = [true, true];

fn numbers(reply: &ReadReply) -> Vec<u8> {
    reply.records.to_vec().iter().map(|record| record.data[0] - b'0').collect()
}

fn up_to(bytes_max: usize) -> ReadRequest {
    ReadRequest { bytes_max: bytes_max as u64, ..read_of(FIRST, Counter::ZERO) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_serves_large_reads_up_to_the_end_of_a_shard_and_the_leader_serves_small_ones() {
    let pair = Pair::start().await;
    assert_eq!(pair.read(up_to(4 * RECORD_BYTES)).await, (vec![0, 1, 2], BY_FOLLOWER));
    assert_eq!(pair.read(up_to(2 * RECORD_BYTES)).await, (vec![0], BY_LEADER));
    assert_eq!(pair.read_all().await, (vec![0, 1, 2, 3, 4, 5], BY_FOLLOWER));
    pair.detach().await;
    pair.leader().storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert_eq!(pair.read_all().await, (vec![0, 1, 2, 3, 4, 5], BY_FOLLOWER), "the leader knows of the end");
    pair.0.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i5_the_leader_adds_what_a_lagging_follower_lacks_within_the_limits_of_the_read() {
    let pair = Pair::start().await;
    pair.detach().await;
    pair.put(6..9).await;
    pair.leader().storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
    assert_eq!(pair.read_all().await, ((0..9).collect(), BY_BOTH));
    assert_eq!(pair.read(up_to(8 * RECORD_BYTES)).await, ((0..7).collect(), BY_BOTH));
    assert_eq!(pair.read(up_to(7 * RECORD_BYTES)).await, ((0..6).collect(), BY_BOTH));
    pair.0.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i11_a_lagging_follower_serves_no_expired_or_deleted_record() {
    for zones in [Zones::None, Zones::Separate] {
        let pair = Pair::with(zones).await;
        pair.detach().await;
        pair.propose(Tick { now: pair.leader().env.now().plus(2 * RETENTION) }.encode()).await;
        assert_eq!(pair.read_all().await.0, [0_u8; 0]);

        pair.leader().storage.drop_stream(GROUP, STREAM).await.unwrap();
        let deleted = pair.try_read(read_of(FIRST, Counter::ZERO)).await;
        assert!(matches!(deleted, Err(NodeError::NoSuchShard { .. })), "{:?}", deleted.map(|reply| numbers(&reply)));
        pair.0.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_a_follower_that_lags_behind_a_restore_serves_neither_a_gap_nor_the_deleted_stream() {
    for imported_before in [None, Some(3), Some(4)] {
        let pair = Pair::start().await;
        let storage = &pair.leader().storage;
        let export = pack(&BackupCall::ExportChunks(STREAM, FIRST.shard, Counter::ZERO), &[]);
        let (_, list) = unpack::<ChunkPage>(&storage.backup(GROUP, export).await.unwrap()).unwrap();
        if imported_before.is_none() {
            pair.detach().await;
        }
        storage.drop_stream(GROUP, STREAM).await.unwrap();
        pair.propose(PrepareImport { stream: STREAM, generation: 1 }.encode()).await;
        pair.create().await;
        for (count, chunk) in (1..).zip(StoredChunk::read_list(&list).unwrap().split_off(2)) {
            let (now, chunks) = (pair.leader().env.now(), vec![chunk]);
            pair.propose(ImportChunks { stream: STREAM, shard: FIRST.shard, now, chunks }.encode()).await;
            if imported_before == Some(count) {
                pair.detach().await;
            }
        }
        // The first read of the new shard makes the leader scan for its recent writes.
        pair.try_read(up_to(1)).await.unwrap();
        let scanned = if imported_before == Some(4) { BY_FOLLOWER } else { BY_LEADER };
        assert_eq!(pair.read_all().await, (vec![2, 3, 4, 5], scanned), "{imported_before:?}");
        pair.0.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i2_a_corrupt_follower_serves_the_records_before_the_corruption_and_is_then_avoided() {
    let pair = Pair::start().await;
    pair.follower().corrupt_chunks(|chunk| chunk == 1);
    let first = pair.try_read(read_of(FIRST, Counter::ZERO)).await.unwrap();
    assert_eq!((numbers(&first), first.millis_behind_latest > 0, first.ended), (vec![0], true, false));
    assert_eq!(pair.read(read_of(FIRST, first.next)).await, (vec![1, 2, 3, 4, 5], BY_BOTH));
    assert!(pair.follower().storage.reports()[0].condition.is_corrupt());
    assert_eq!(pair.read_all().await, ((0..6).collect(), BY_LEADER));
    pair.0.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_serves_a_read_whose_follower_fails_or_hangs() {
    for zones in [Zones::None, Zones::Separate] {
        for hangs in [false, true] {
            let (pair, (unblock, blocked)) = (Pair::with(zones).await, mpsc::channel());
            pair.follower().store.is_failing.store(!hangs, Ordering::Relaxed);
            *pair.follower().store.bad_sector.lock() = hangs.then_some(blocked);
            assert_eq!(pair.read_all().await, ((0..6).collect(), BY_LEADER));
            assert!(pair.follower().store.bad_sector.lock().is_none(), "the follower was tried");
            pair.0.stop().await;
            drop(unblock);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i8_the_leader_throttles_the_reads_of_a_follower_before_it_scans() {
    for (zones, records) in [(Zones::None, 7), (Zones::Separate, 7), (Zones::Separate, 2)] {
        let pair = Pair::with(zones).await;
        let throttled = async {
            loop {
                pair.follower().store.scan_count();
                if let Err(error) = pair.try_read(up_to(records * RECORD_BYTES)).await {
                    return error;
                }
            }
        };
        let error = tokio::time::timeout(Duration::from_secs(60), throttled).await.expect("the reads use up the limit");
        assert!(matches!(error, NodeError::Throttled { .. }), "{error:?}");
        assert_eq!(pair.follower().store.scan_count(), 0);
        pair.0.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i5_a_read_in_a_zone_has_the_record_that_was_just_acknowledged() {
    let pair = Pair::with(Zones::Separate).await;
    assert_eq!(pair.read_all().await, ((0..6).collect(), BY_FOLLOWER), "the leader scans no backlog");
    assert_eq!(pair.read(up_to(RECORD_BYTES)).await, (vec![0], BY_BOTH));
    for number in 6..9 {
        if number == 7 {
            pair.detach().await;
        }
        let tip = pair.leader().storage.locate(GROUP, FIRST, ReadStart::Latest).await.unwrap();
        pair.put(number..number + 1).await;
        assert_eq!(pair.read(read_of(FIRST, tip)).await.0, [number]);
    }
    pair.0.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i5_the_leader_serves_an_outline_of_which_the_follower_returns_only_a_part() {
    let pair = Pair::with(Zones::Separate).await;
    pair.follower().corrupt_chunks(|chunk| chunk == 1);
    let two = ReadRequest { records_max: 2, ..read_of(FIRST, Counter::ZERO) };
    assert_eq!(pair.read(two).await, (vec![0, 1], BY_BOTH));
    pair.0.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_in_a_zone_reports_a_trim_that_the_follower_has_missed() {
    let pair = Pair::with(Zones::Separate).await;
    let last = pair.try_read(up_to(1)).await.unwrap().records.last().unwrap();
    pair.detach().await;
    let cuts = vec![ShardCut { stream: STREAM, shard: FIRST.shard, last, bytes: 0 }];
    pair.propose(Trim { number: 1, cuts }.encode()).await;
    assert_eq!(pair.read_all().await, ((1..6).collect(), BY_LEADER));
    assert_eq!(pair.read(up_to(1)).await, (vec![1], BY_LEADER));
    pair.0.stop().await;
}
