//! Installing another replica's snapshot, and waking readers.

use super::*;
use anabranch_consensus::Payload;
use anabranch_shard::{CreateShards, Init, NewShard, Parents, Policy, PutBuilder, ReceiptLimits, ShardNo};
use anabranch_store::{
    MemoryProvider, MemoryStore, RocksProvider, SharedOptions, SharedResources, StateDirs, StoreOptions,
};
use anabranch_types::{
    AccountId, HashKey, HashKeyRange, RecordId, RequestId, ShardEpoch, ShardId, StreamName, StreamUid, Timestamp,
    WriterId,
};
use anabranch_walog::LogId;
use std::time::Duration;

const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);

/// Feeds a machine a log that creates one shard of stream `uid` and then puts one record per entry.
struct Feeder {
    machine: ShardMachine,
    uid: StreamUid,
    next_index: u64,
}

impl Feeder {
    fn new(machine: ShardMachine, uid: u64) -> Self {
        let mut feeder = Feeder { machine, uid: StreamUid(uid), next_index: 1 };
        let shard = NewShard {
            epoch: ShardEpoch { created_s: NOW.as_secs(), shard: ShardId(0) },
            range: HashKeyRange::FULL,
            parents: Parents::None,
        };
        feeder.apply(Init { generation: 0, policy: Policy::default() }.encode());
        let create = CreateShards {
            stream: feeder.uid,
            name: StreamName::new("stream").expect("valid"),
            account: AccountId::DEFAULT,
            created: NOW,
            retention: Duration::from_secs(24 * 3600),
            shards: vec![shard],
            retention_change: 0,
        };
        feeder.apply(create.encode());
        feeder
    }

    fn apply(&mut self, command: Bytes) {
        let id = LogId { term: 1, index: self.next_index };
        self.next_index += 1;
        self.machine.apply(vec![Committed { id, payload: Payload::Command(command) }]).expect("applied");
    }

    fn put(&mut self, text: &str) {
        let no = self.machine.current.load().state.read().shard(self.uid, ShardId(0)).expect("created").no;
        let mut put = PutBuilder::new(NOW, 100);
        put.begin_request(RequestId(u128::from(self.next_index)), NOW, 1).expect("one");
        put.begin_item(no);
        put.push(HashKey(7), b"key", text.as_bytes());
        self.apply(put.finish());
    }
}

/// The records that a reader of the stream sees.
fn records(shared: &SharedState, uid: u64) -> Vec<String> {
    let state = shared.state.read();
    let Some(shard) = state.shard(StreamUid(uid), ShardId(0)) else { return Vec::new() };
    let plan = state.read_plan(shard.no, Counter::ZERO).expect("the shard is there");
    let mut found = Vec::new();
    for step in &plan.steps {
        let family = Family::Bucket(step.bucket.0);
        let scanned = shared.store.scan(family, &step.from, &step.to, Direction::Ascending, &mut |key, value| {
            if let Some(mut chunk) = plan.open(key, value, &mut Vec::new()).expect("whole") {
                let visited = chunk.split_while(|record| {
                    found.push(String::from_utf8(record.data.to_vec()).expect("text"));
                    true
                });
                visited.expect("whole");
            }
            ControlFlow::Continue(())
        });
        scanned.expect("readable");
    }
    found
}

fn on_disk(dir: &Path, name: &str) -> ShardMachine {
    let shared = Arc::new(SharedResources::new(&SharedOptions::default()).expect("resources"));
    let home = RocksProvider::new(StateDirs::new(dir, name), StoreOptions::default(), shared);
    let store = home.open().expect("opens");
    ShardMachine::open(store, Some(Arc::new(home))).expect("opens")
}

fn in_memory() -> ShardMachine {
    ShardMachine::open(Arc::new(MemoryStore::new()), Some(Arc::new(MemoryProvider))).expect("opens")
}

/// Installs a snapshot of `from` on a machine with a different history, and checks the result.
fn install(dir: &Path, from: ShardMachine, onto: ShardMachine) -> (Feeder, ShardMachine) {
    let mut from = Feeder::new(from, 1);
    (0..20).for_each(|number| from.put(&format!("new {number}")));
    let mut onto = Feeder::new(onto, 2);
    onto.put("old");
    let readers = onto.machine.current();
    let machine = &mut onto.machine;
    let before = readers.load();
    let waiting = before.waiters.register(ShardNo(0));

    let covered = from.machine.begin_checkpoint(dir.join("copy"))(&|| true).expect("copied");
    assert_eq!(covered, from.machine.applied());
    from.put("after the copy");
    machine.install(&dir.join("copy")).expect("installed");

    assert_eq!(machine.applied(), covered);
    assert!(waiting.initialized(), "a reader that waits on the old state is woken");
    let now = readers.load();
    let expected: Vec<String> = (0..20).map(|number| format!("new {number}")).collect();
    assert_eq!(records(&now, 1), expected);
    assert_eq!(records(&now, 2), Vec::<String>::new(), "nothing of the old state");
    assert_eq!(now.published(), now.state.read().latest());
    assert_eq!(records(&before, 2), ["old"], "a reader of the old state still sees exactly that state");
    assert_eq!(records(&before, 1), Vec::<String>::new());
    (from, onto.machine)
}

#[test]
fn readers_see_an_installed_snapshot_and_nothing_of_the_state_before() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let (from, machine) =
        install(temporary.path(), on_disk(temporary.path(), "00001"), on_disk(temporary.path(), "00002"));
    drop(machine);
    tracing::info!("the snapshot survives a restart without a flush");
    let mut machine = on_disk(temporary.path(), "00002");
    assert_eq!(machine.applied().last, Some(LogId { term: 1, index: 22 }));
    assert!(!temporary.path().join("00002").exists(), "the old files are gone");

    tracing::info!("later entries lead to the same state as on the other replica (I9)");
    let mut put = PutBuilder::new(NOW, 100);
    put.begin_request(RequestId(23), NOW, 1).expect("one");
    put.begin_item(machine.current.load().state.read().shard(StreamUid(1), ShardId(0)).expect("there").no);
    put.push(HashKey(7), b"key", b"after the copy");
    let id = LogId { term: 1, index: 23 };
    machine.apply(vec![Committed { id, payload: Payload::Command(put.finish()) }]).expect("applied");
    assert_eq!(machine.applied(), from.machine.applied());
    let (here, there) = (machine.current.load(), from.machine.current.load());
    assert_eq!(records(&here, 1), records(&there, 1));
    assert_eq!(here.state.read().latest(), there.state.read().latest());
}

#[test]
fn a_snapshot_is_installed_in_memory_too() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    install(temporary.path(), in_memory(), in_memory());
}

#[test]
fn a_snapshot_that_does_not_open_leaves_the_state_as_it_is() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let mut machine = Feeder::new(on_disk(temporary.path(), "00001"), 2);
    machine.put("old");
    machine.machine.begin_flush()().expect("flushed");
    let copy = temporary.path().join("copy");
    std::fs::create_dir(&copy).expect("new");
    std::fs::write(copy.join("000007.sst"), "no table").expect("written");
    machine.machine.install(&copy).expect_err("there is no manifest");
    assert_eq!(records(&machine.machine.current.load(), 2), ["old"]);
    drop(machine);
    let machine = on_disk(temporary.path(), "00001");
    assert_eq!(records(&machine.current.load(), 2), ["old"]);
    assert!(!temporary.path().join("00001.1").exists());
}

#[test]
fn a_machine_without_a_store_provider_rejects_snapshots() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let mut machine = ShardMachine::open(Arc::new(MemoryStore::new()), None).expect("opens");
    let error = machine.install(temporary.path()).expect_err("nowhere to put it");
    assert!(error.to_string().contains("cannot install snapshots"), "{error}");
}

#[test]
fn every_put_wakes_the_readers_that_registered_before_it() {
    let mut feeder = Feeder::new(in_memory(), 1);
    let shared = feeder.machine.current.load();
    let no = shared.state.read().shard(feeder.uid, ShardId(0)).expect("created").no;
    for text in ["first", "second"] {
        let (signals, before) = ([shared.waiters.register(no), shared.waiters.register(no)], shared.published());
        assert!(!signals[0].initialized(), "an earlier put does not count");
        feeder.put(text);
        assert_eq!(signals.map(|signal| signal.get().map(|wake| wake.from)), [Some(before); 2]);
    }
}

#[test]
fn the_first_entry_of_a_new_leader_wakes_the_readers_of_every_shard() {
    let mut feeder = Feeder::new(in_memory(), 1);
    let waiting = feeder.machine.current.load().waiters.register(ShardNo(99));
    feeder.put("to another shard");
    assert!(!waiting.initialized());
    let id = LogId { term: 2, index: feeder.next_index };
    feeder.machine.apply(vec![Committed { id, payload: Payload::Blank }]).expect("applied");
    assert!(waiting.initialized());
}

#[test]
fn a_pinned_command_counts_the_commands_that_arrived_with_it() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut feeder = Feeder::new(on_disk(dir.path(), "group"), 1);
    let no = feeder.machine.current.load().state.read().shard(feeder.uid, ShardId(0)).expect("created").no;
    let mut put = PutBuilder::new(NOW, 100);
    put.begin_request(RequestId(1), NOW, 1).expect("one");
    put.begin_item(no);
    put.push(HashKey(7), b"key", &vec![7; 64 << 10]);
    let command = put.finish();
    // Only the first of these writes a chunk. The others are its retries.
    let message = Bytes::from(command.repeat(10));
    let entries = message.chunks(command.len()).zip(feeder.next_index..).map(|(command, index)| Committed {
        id: LogId { term: 1, index },
        payload: Payload::Command(message.slice_ref(command)),
    });
    feeder.machine.apply(entries.collect()).expect("applied");
    assert!(!message.is_unique(), "the store holds a slice");
    assert!(feeder.machine.unflushed_bytes() >= message.len() as u64, "{}", feeder.machine.unflushed_bytes());
}

#[test]
fn a_put_weighs_its_rows_and_identities_but_not_its_data() {
    let weight = |shards: u32, records: u64, data_bytes: usize| {
        let ids = Vec::from_iter((0..records).map(|number| RecordId { writer: WriterId(1), number, settled_below: 0 }));
        let mut put = PutBuilder::with_ids(NOW, 100, ReceiptLimits::default());
        put.begin_request(RequestId(1), NOW, shards * records as u32).expect("they fit");
        for shard in 0..shards {
            put.begin_item_of(ShardNo(shard), &ids);
            (0..records).for_each(|_| put.push(HashKey(7), b"key", &vec![7; data_bytes]));
        }
        in_memory().weight_bytes(&put.finish())
    };
    assert_eq!(weight(1, 1, 500_000), weight(1, 1, 1));
    assert!(weight(3, 250, 1_000) < 64 << 10, "a few shards of a bulk load");
    assert!(weight(500, 1, 1) > 128 << 10, "many shards");
    assert!(weight(1, 10_000, 1) > 128 << 10, "many identities");
    assert_eq!(in_memory().weight_bytes(&vec![0xff; 1_000].into()), 1_000, "not a put");
}

#[test]
fn bundles_count_by_their_expanded_size_and_pin_no_command() {
    use anabranch_shard::{Bundle, PutChunks, PutRecordRef};
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut feeder = Feeder::new(on_disk(dir.path(), "group"), 1);
    let no = feeder.machine.current.load().state.read().shard(feeder.uid, ShardId(0)).expect("created").no;
    let text = "x".repeat(1_000_000);
    let record = PutRecordRef { hash_key: HashKey(7), partition_key: Some(&b"key"[..]), data: text.as_bytes() };
    let mut chunks = PutChunks::pack([record].into_iter());
    Bundle::compress(&mut [&mut chunks]);
    let commands = Vec::from_iter((0..10).map(|id| {
        let mut put = PutBuilder::new(NOW, 100);
        put.begin_request(RequestId(id), NOW, 1).expect("one");
        put.push_items(std::iter::once((no, <&[RecordId]>::default(), &chunks)));
        put.finish()
    }));
    assert!(commands[0].len() < 1_000 && feeder.machine.weight_bytes(&commands[0]) > 128 << 10);

    let entries = commands
        .iter()
        .zip(feeder.next_index..)
        .map(|(command, index)| Committed { id: LogId { term: 1, index }, payload: Payload::Command(command.clone()) });
    assert_eq!(feeder.machine.apply(entries.collect()).expect("applied").len(), 10);
    assert!(commands.iter().all(Bytes::is_unique));
    assert!((10_000_000..10_100_000).contains(&feeder.machine.unflushed_bytes()));
    assert!(records(&feeder.machine.current.load(), 1) == vec![text; 10]);
}

fn digest_at(machine: &ShardMachine, index: u64) -> u64 {
    let digests = machine.current.load().digests.lock().all();
    digests.iter().find(|digest| digest.applied == index).expect("a kept index").hash
}

#[test]
fn digests_show_one_other_record_for_ever_and_depend_on_neither_batches_nor_restarts() {
    let [whole, single, other] = [("a", 40), ("a", 1), ("b", 7)].map(|(first, batch)| {
        let mut feeder = Feeder::new(in_memory(), 1);
        feeder.put(first);
        let no = feeder.machine.current.load().state.read().shards().next().expect("created").no;
        let entry = |&index: &u64| {
            let mut put = PutBuilder::new(NOW, 100);
            put.begin_request(RequestId(index.into()), NOW, 1).expect("one");
            put.begin_item(no);
            put.push(HashKey(7), b"key", b"equal");
            Committed { id: LogId { term: 1, index }, payload: Payload::Command(put.finish()) }
        };
        for indexes in Vec::from_iter(feeder.next_index..=41).chunks(batch) {
            feeder.machine.apply(indexes.iter().map(entry).collect()).expect("applied");
        }
        feeder.machine
    });
    for index in [16, 32, 41] {
        assert_eq!(digest_at(&whole, index), digest_at(&single, index));
        assert_ne!(digest_at(&whole, index), digest_at(&other, index));
    }
    let restarted = ShardMachine::open(Arc::clone(&whole.current.load().store), None).expect("opens");
    assert_eq!(digest_at(&restarted, 41), digest_at(&whole, 41));
}
