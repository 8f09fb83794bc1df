//! Transfers between machines that apply the same log.

use crate::machine::ShardMachine;
use anabranch_consensus::{Committed, Export, ImportStep, Machine, Payload};
use anabranch_shard::{
    ChunkKey, CreateShards, EnableExtents, ImportChunks, Init, NewShard, Parents, Policy, PrepareImport, PutBuilder,
    PutChunks, PutRecordRef, ShardNo, Split, StoredChunk,
};
use anabranch_store::{
    Batch, Direction, Family, MemoryProvider, MemoryStore, RocksProvider, SharedOptions, SharedResources, StateDirs,
    StoreOptions,
};
use anabranch_types::{
    AccountId, Counter, HashKey, HashKeyRange, RequestId, ShardEpoch, ShardId, StreamName, StreamUid, Timestamp,
};
use anabranch_walog::LogId;
use bytes::Bytes;
use proptest::prelude::*;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);
const RECORD_BYTES: u64 = 100 << 10;
/// More than a page, and more per shard than the sender skips without a seek.
const BUCKET_RECORDS: u64 = 30;
const STREAMS: u64 = 2;
/// The entries before the first put.
const SETUP: u64 = 1 + STREAMS;

/// A replica of a group whose log sets up two streams and then puts one record per entry.
struct Replica {
    machine: ShardMachine,
    dir: TempDir,
    copies: u64,
}

impl Replica {
    fn in_memory(records: u64) -> Self {
        let machine = ShardMachine::open(Arc::new(MemoryStore::new()), Some(Arc::new(MemoryProvider))).expect("opens");
        Replica { machine, dir: tempfile::tempdir().expect("temporary directory"), copies: 0 }.with(records)
    }

    fn on_disk(records: u64) -> Self {
        let dir = tempfile::tempdir().expect("temporary directory");
        let shared = Arc::new(SharedResources::new(&SharedOptions::default()).expect("resources"));
        let uncompressed = StoreOptions { compress: false, ..StoreOptions::default() };
        let home = RocksProvider::new(StateDirs::new(dir.path(), "00001"), uncompressed, shared);
        let store = home.open().expect("opens");
        let machine = ShardMachine::open(store, Some(Arc::new(home))).expect("opens");
        Replica { machine, dir, copies: 0 }.with(records)
    }

    /// Applies the log until it has `records`. A replica without records has applied nothing.
    fn with(mut self, records: u64) -> Self {
        let first = self.machine.applied().last.map_or(1, |last| last.index + 1);
        let last = if records == 0 { 0 } else { SETUP + records };
        for index in first..=last {
            let entry = Committed { id: LogId { term: 1, index }, payload: Payload::Command(self.command(index)) };
            self.machine.apply(vec![entry]).expect("applied");
        }
        self
    }

    /// Continues the log of one record with a restore of the first `count` of the ten records of the second stream.
    fn with_imported(mut self, count: usize) -> Self {
        let (stream, shard) = (StreamUid(2), ShardId(0));
        let no = self.machine.current().load().state.read().shard(stream, shard).expect("created").no;
        let source = Replica::in_memory(20).content().into_iter().filter(|(family, ..)| *family != Family::Meta);
        let imports = source.filter_map(|(_, key, value)| {
            let key = ChunkKey::decode(&key).ok().filter(|key| key.shard == no)?;
            let chunks = vec![StoredChunk::new(key.last, key.arrival, value.into()).expect("intact")];
            Some(ImportChunks { stream, shard, now: NOW, chunks }.encode())
        });
        let commands = [PrepareImport { stream, generation: 1 }.encode()].into_iter().chain(imports.take(count));
        for (index, command) in (SETUP + 2..).zip(commands) {
            let entry = Committed { id: LogId { term: 1, index }, payload: Payload::Command(command) };
            self.machine.apply(vec![entry]).expect("applied");
        }
        self
    }

    fn command(&self, index: u64) -> Bytes {
        let stream = StreamUid(1 + index % STREAMS);
        if index == 1 {
            let policy = Policy { bucket_bytes: BUCKET_RECORDS * RECORD_BYTES, ..Policy::default() };
            return Init { generation: 0, policy }.encode();
        }
        if index <= SETUP {
            let epoch = ShardEpoch { created_s: NOW.as_secs(), shard: ShardId(0) };
            let create = CreateShards {
                stream,
                name: StreamName::new(&format!("stream-{index}")).expect("valid"),
                account: AccountId::DEFAULT,
                created: NOW,
                retention: Duration::from_secs(24 * 3600),
                shards: vec![NewShard { epoch, range: HashKeyRange::FULL, parents: Parents::None }],
                retention_change: 0,
            };
            return create.encode();
        }
        let no = self.machine.current().load().state.read().shard(stream, ShardId(0)).expect("created").no;
        let mut put = PutBuilder::new(NOW, 100);
        put.begin_request(RequestId(u128::from(index)), NOW, 1).expect("one");
        put.begin_item(no);
        put.push(HashKey(7), b"key", &vec![index as u8; RECORD_BYTES as usize]);
        put.finish()
    }

    fn export(&mut self) -> Export {
        self.copies += 1;
        let dir = self.dir.path().join(format!("copy-{}", self.copies));
        self.machine.pages().expect("it has a provider").export(&dir).expect("exported")
    }

    fn staged(&self) -> PathBuf {
        self.dir.path().join("staged")
    }

    /// Pulls up to `pages_max` pages of `export`, and installs it if that completes it. Returns the records received.
    fn pull(&mut self, export: &Export, pages_max: u64) -> u64 {
        std::fs::create_dir_all(self.staged()).expect("created");
        let pages = self.machine.pages().expect("it has a provider");
        let mut import = pages.import(&self.staged(), export.summary.clone()).expect("opens");
        let (mut page, mut fetched, mut received_bytes) = (None, 0, 0);
        loop {
            match import.step(page.take()).expect("a step") {
                ImportStep::Continue => {}
                ImportStep::Fetch(_) if fetched == pages_max => {
                    import.flush().expect("flushed");
                    return received_bytes / RECORD_BYTES;
                }
                ImportStep::Fetch(request) => {
                    let content = (export.read_page)(request).expect("readable");
                    (fetched, received_bytes) = (fetched + 1, received_bytes + content.len() as u64);
                    page = Some(content);
                }
                ImportStep::Done => break,
            }
        }
        assert_eq!((import.progress().done_bytes, import.progress().space_bytes), (export.total_bytes, 0));
        drop(import);
        let staged = self.staged();
        self.machine.install(&staged).expect("installed");
        assert_eq!(self.machine.applied(), export.applied);
        // Only a store on disk moves the directory.
        let _ = std::fs::remove_dir_all(staged);
        received_bytes / RECORD_BYTES
    }

    /// All rows and chunks.
    fn content(&self) -> Vec<(Family, Vec<u8>, Vec<u8>)> {
        let (shared, mut content) = (self.machine.current().load(), Vec::new());
        for family in shared.store.buckets().into_iter().map(Family::Bucket).chain([Family::Meta]) {
            let scanned = shared.store.scan(family, &[], super::KEYS_END, Direction::Ascending, &mut |key, value| {
                content.push((family, key.to_vec(), value.to_vec()));
                ControlFlow::Continue(())
            });
            scanned.expect("readable");
        }
        content
    }

    fn assert_same_as(&self, other: &Replica) {
        assert!(self.content() == other.content(), "the replicas differ");
    }
}

/// Flips a bit in the middle of the largest SST file in `dir`.
fn flip_a_bit(dir: &Path) {
    let files = std::fs::read_dir(dir).expect("listed").map(|file| file.expect("listed").path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let largest = tables.max_by_key(|path| path.metadata().map_or(0, |table| table.len())).expect("it was flushed");
    let mut content = std::fs::read(&largest).expect("readable");
    let middle = content.len() / 2;
    content[middle] ^= 1;
    std::fs::write(&largest, content).expect("written");
}

#[test]
fn a_compressed_chunk_travels_as_it_is_and_completes_its_bucket() {
    let mut sender = Replica::in_memory(5);
    let data = vec![7; 10 * RECORD_BYTES as usize];
    let record = PutRecordRef { hash_key: HashKey(7), partition_key: Some(b"key"), data: &data };
    let chunks = PutChunks::pack_compressed([record].into_iter());
    let mut put = PutBuilder::new(NOW, 100);
    put.begin_request(RequestId(0), NOW, 1).expect("one");
    put.begin_item(sender.machine.current().load().state.read().shard(StreamUid(1), ShardId(0)).expect("created").no);
    put.push_chunks(&chunks);
    let entry = Committed { id: LogId { term: 1, index: SETUP + 6 }, payload: Payload::Command(put.finish()) };
    sender.machine.apply(vec![entry]).expect("applied");
    let export = sender.export();
    assert_eq!(export.total_bytes / RECORD_BYTES, 15);
    let mut receiver = Replica::in_memory(5);
    assert_eq!(receiver.pull(&export, u64::MAX), 0);
    receiver.assert_same_as(&sender);
}

#[test]
fn a_replica_receives_only_the_records_that_it_lacks_in_each_round() {
    let (mut leader, mut follower) = (Replica::on_disk(70), Replica::on_disk(50));
    assert_eq!(follower.pull(&leader.export(), u64::MAX), 20);
    follower.assert_same_as(&leader);
    let mut leader = leader.with(75);
    assert_eq!(follower.pull(&leader.export(), u64::MAX), 5);
    follower.with(80).assert_same_as(&leader.with(80));
}

#[test]
fn an_interrupted_pull_resumes_with_a_newer_copy_of_another_leader() {
    let (mut first, mut second, mut new) = (Replica::on_disk(55), Replica::on_disk(65), Replica::on_disk(0));
    let before = new.pull(&first.export(), 3);
    assert!(before > BUCKET_RECORDS && before < 55, "it stops in the second bucket, after {before} records");
    assert_eq!(new.pull(&second.export(), u64::MAX), 65 - before);
    new.assert_same_as(&second);
}

#[test]
fn a_receiver_does_not_read_the_buckets_that_it_keeps_and_a_scrub_finds_their_corruption() {
    let (mut leader, mut follower) = (Replica::on_disk(45), Replica::on_disk(40));
    follower.machine.begin_flush()().expect("flushed");
    flip_a_bit(&follower.dir.path().join("00001"));
    assert_eq!(follower.pull(&leader.export(), u64::MAX), 5);

    let store = Arc::clone(&follower.machine.current().load().store);
    let oldest = Family::Bucket(store.buckets()[0]);
    store.scrub(oldest, &[], &mut |_, _| ControlFlow::Continue(())).expect_err("it is corrupt");
    let mut leader = leader.with(50);
    assert_eq!(follower.pull(&leader.export(), u64::MAX), 50);
    follower.assert_same_as(&leader);
}

#[test]
fn a_replica_that_is_known_to_be_corrupt_reuses_nothing() {
    let (mut leader, mut follower) = (Replica::in_memory(45), Replica::in_memory(40));
    follower.machine.current().load().faults().corruption.set("a bad chunk".to_owned()).expect("it was intact");
    assert_eq!(follower.pull(&leader.export(), u64::MAX), 45);
    follower.assert_same_as(&leader);
}

#[test]
fn a_snapshot_leaves_out_the_other_half_of_a_split() {
    for stream in [StreamUid(1), StreamUid(2)] {
        let apply = |mut replica: Replica, index, command| {
            let entry = Committed { id: LogId { term: 1, index }, payload: Payload::Command(command) };
            replica.machine.apply(vec![entry]).expect("applied");
            replica
        };
        // The first record stays in an unindexed bucket. The 80 after it fill three buckets.
        let sender = apply(Replica::in_memory(1), SETUP + 2, EnableExtents.encode()).with(82);
        let mut sender = apply(sender, SETUP + 83, Split::Release { shards: [(stream, ShardId(0))].into() }.encode());
        assert_eq!(Replica::in_memory(0).pull(&sender.export(), u64::MAX), 41);
    }
}

#[test]
fn a_bucket_that_the_sender_has_shrunk_is_pulled_whole() {
    let (mut leader, mut follower) = (Replica::in_memory(35), Replica::in_memory(10));
    let (store, mut batch) = (Arc::clone(&leader.machine.current().load().store), Batch::new());
    let no = leader.machine.current().load().state.read().shard(StreamUid(1), ShardId(0)).expect("created").no;
    let (from, to) = (ChunkKey::seek(no, Counter::ZERO), ChunkKey::seek(ShardNo(no.0 + 1), Counter::ZERO));
    batch.delete_range(Family::Bucket(store.buckets()[0]), &from, &to);
    store.write(batch).expect("written");
    follower.pull(&leader.export(), u64::MAX);
    follower.assert_same_as(&leader);
}

#[test]
fn a_bucket_is_pulled_whole_if_the_receiver_lacks_imported_chunks() {
    // The second bucket has ten imported records, and then two new ones.
    let mut leader = Replica::on_disk(1).with_imported(10).with(14);
    let export = leader.export();
    assert_eq!(export.total_bytes / RECORD_BYTES, 1 + 12);
    for (imported, received) in [(0, 12), (4, 2 + 12), (10, 2)] {
        let mut follower = Replica::on_disk(1).with_imported(imported);
        assert_eq!(follower.pull(&export, u64::MAX), received, "with {imported} imported records");
        follower.assert_same_as(&leader);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    /// The copies are older or newer than each other, as those of successive leaders can be.
    #[test]
    fn pulls_that_stop_anywhere_lead_to_the_state_of_the_last_copy(
        own in 0..30_u64, first in 30..65_u64, pages in 0..4_u64, last in 30..65_u64,
    ) {
        let mut follower = Replica::in_memory(own);
        follower.pull(&Replica::in_memory(first).export(), pages);
        let mut leader = Replica::in_memory(last);
        follower.pull(&leader.export(), u64::MAX);
        follower.assert_same_as(&leader);
    }
}
