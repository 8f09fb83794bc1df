use crate::*;
use anabranch_lease::{Change, Checkpoint, Command as LeaseCommand, Epoch, GroupKey, Release, Start, WorkerId};
use anabranch_table::Command as TableCommand;
use anabranch_types::{Counter, MapVersion, SequenceNumber, ShardEpoch, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;

#[derive(Default)]
struct Replica {
    state: State,
    stored: BTreeMap<Vec<u8>, Vec<u8>>,
}

fn entry(id: u128, after: u64, command: Command) -> Bytes {
    Entry::encode(EntryVersion::Unbounded, Timestamp::from_millis(5), &[Request::encode(id, after, &encode(&command))])
}

impl Replica {
    fn execute(&mut self, id: u128, after: u64, command: Command) -> Executed {
        let mut changes = Vec::new();
        let outcome = self.state.apply(self.state.applied() + 1, &entry(id, after, command), &mut changes);
        for (key, value) in changes {
            assert!((ROWS_FROM..ROWS_TO).contains(&key.as_slice()));
            match value {
                Some(value) => self.stored.insert(key, value),
                None => self.stored.remove(&key),
            };
        }
        decode::<Vec<Executed>>(&outcome.unwrap()).unwrap().remove(0)
    }

    fn restart(&mut self) {
        let mut loaded = State::default();
        self.stored.iter().for_each(|(key, value)| loaded.load_row(key, value).unwrap());
        assert!(loaded == self.state && loaded.hash() == self.state.hash());
        self.state = loaded;
    }
}

fn lease(command: LeaseCommand) -> Command {
    Command::Lease(GroupKey { stream: StreamUid(1), name: "g".to_owned() }, command)
}

fn join() -> Command {
    lease(LeaseCommand::Join { name: "w".to_owned(), create: Some((Start::Oldest, MapVersion(2))), lease_time: None })
}

#[test]
fn a_retry_gets_the_first_reply_even_after_a_restart() {
    let mut replica = Replica::default();
    let rejected = replica.execute(1, 0, lease(LeaseCommand::Delete));
    let joined = replica.execute(2, 0, join());
    replica.restart();
    assert_eq!(replica.execute(2, 0, join()), joined);
    assert_eq!(replica.execute(1, 0, lease(LeaseCommand::Delete)).reply, rejected.reply);
    assert_eq!(replica.state.leases().list(None).len(), 1);
    assert_ne!(replica.execute(3, 0, join()).reply, joined.reply);
}

#[test]
fn a_retry_that_may_be_forgotten_is_not_applied() {
    let mut replica = Replica::default();
    replica.execute(1, 0, join());
    // Each rejection repeats the long name, which fills the table.
    for id in 2..20 {
        replica.execute(id, replica.state.sequence(), Command::Table(TableCommand::DeleteTable("t".repeat(1 << 20))));
    }
    replica.restart();
    assert_eq!(replica.execute(1, 0, join()), Executed { sequence: 19, reply: None });
    assert!(replica.execute(20, 19, join()).reply.is_some());
}

#[test]
fn the_stored_bytes_of_entries_and_rows_do_not_change() {
    let (shard, mut replica) = (ShardId(0), Replica::default());
    let sequence_number =
        SequenceNumber { epoch: ShardEpoch { created_s: 7, shard }, counter: Counter::new(0, 0, 9), arrival_s: 8 };
    let checkpoint = Some(Checkpoint { sequence_number, sub_sequence_number: Some(6) });
    let grant = vec![Change::Grant(shard, WorkerId(3))];
    let commands = [
        join(),
        lease(LeaseCommand::Adjust { plan: 2, map_version: MapVersion(2), changes: grant }),
        lease(LeaseCommand::Checkpoint { shard, epoch: Epoch(4), checkpoint, release: Release::Keep }),
    ];
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut lines = Vec::new();
    for (id, command) in (1..).zip(commands) {
        lines.push(hex(&entry(id, 0, command.clone())));
        assert!(matches!(replica.execute(id, 0, command).reply, Some(Reply::Done(_))));
    }
    lines.extend(replica.stored.iter().map(|(key, value)| format!("{} {}", hex(key), hex(value))));
    assert_eq!(
        lines,
        [
            "4301050101000101016700017701000200",
            "4301050102000101016703020201000003",
            "430105010300010101670200040107000908010600",
            "4361 03",
            "436c00 05",
            "436c01010167 0101000a0001030177020505",
            "436c0201016700 0103040002070009080106",
            "43720000000000000001 01000103",
            "43720000000000000002 020000",
            "43720000000000000003 03000103"
        ]
    );
}

#[test]
fn an_imported_group_keeps_its_checkpoint_and_fences_its_workers() {
    let (shard, mut source, mut restored) = (ShardId(0), Replica::default(), Replica::default());
    let sequence_number =
        SequenceNumber { epoch: ShardEpoch { created_s: 7, shard }, counter: Counter::new(0, 3, 9), arrival_s: 8 };
    let checkpoint = Some(Checkpoint { sequence_number, sub_sequence_number: None });
    let store = || lease(LeaseCommand::Checkpoint { shard, epoch: Epoch(4), checkpoint, release: Release::Keep });
    let changes = vec![Change::Grant(shard, WorkerId(3))];
    source.execute(1, 0, join());
    source.execute(2, 0, lease(LeaseCommand::Adjust { plan: 2, map_version: MapVersion(2), changes }));
    source.execute(3, 0, store());
    let encoded = encode(&source.state.snapshot());
    assert_eq!(source.state.encode_snapshot(Ok::<_, ()>), Ok((encoded.clone(), encoded.len())));
    let Snapshot { groups, rows, .. } = source.state.snapshot();
    assert_eq!((groups, rows.len()), (1, 2));
    let import = |rows| Command::Import { generation: 1, map_version: MapVersion(9), rows };
    assert!(matches!(restored.execute(1, 0, import(rows[1..].to_vec())).reply, Some(Reply::NotImported(_))));
    for (id, rows) in [(2, rows.clone()), (3, rows[..1].to_vec())] {
        assert_eq!(restored.execute(id, 0, import(rows)).reply, Some(Reply::Done(None)));
    }
    restored.restart();
    let group = restored.state.leases().group(&GroupKey { stream: StreamUid(1), name: "g".to_owned() }).unwrap();
    assert_eq!((group.workers.len(), group.lease(shard).position.checkpoint()), (0, checkpoint));
    assert!(matches!(restored.execute(4, 0, store()).reply, Some(Reply::Rejected(_))));
    assert!(matches!(restored.execute(5, 0, join()).reply, Some(Reply::Done(Some(WorkerId(id)))) if id > 1 << 44));
}

#[test]
fn a_recovery_fences_the_workers_and_issues_none_of_the_lost_ids() {
    let shard = ShardId(0);
    let mut replica = Replica::default();
    let store = || lease(LeaseCommand::Checkpoint { shard, epoch: Epoch(4), checkpoint: None, release: Release::Keep });
    let changes = vec![Change::Grant(shard, WorkerId(3))];
    replica.execute(1, 0, join());
    replica.execute(2, 0, lease(LeaseCommand::Adjust { plan: 2, map_version: MapVersion(2), changes }));
    assert!(matches!(replica.execute(3, 0, store()).reply, Some(Reply::Done(_))));
    replica.execute(4, 0, Command::FenceWorkers(1));
    replica.restart();
    assert!(matches!(replica.execute(5, 0, store()).reply, Some(Reply::Rejected(_))));
    assert!(matches!(replica.execute(6, 0, join()).reply, Some(Reply::Done(Some(WorkerId(id)))) if id > 1 << 44));
}

#[test]
fn a_moved_group_has_its_new_stream_and_an_id_that_no_live_group_has() {
    let mut live = Replica::default();
    live.execute(1, 0, join());
    let (mut moved, mut others) = (live.state.snapshot(), live.state.snapshot());
    others.move_groups(&[(StreamUid(2), StreamUid(3))].into(), 1).unwrap();
    assert_eq!(others, Snapshot::default());
    moved.move_groups(&[(StreamUid(1), StreamUid(2))].into(), 1).unwrap();
    live.execute(2, 0, Command::Import { generation: 1, map_version: MapVersion(9), rows: moved.rows });
    let group = |uid| live.state.leases().group(&GroupKey { stream: StreamUid(uid), name: "g".to_owned() }).unwrap();
    assert_eq!((moved.groups, group(1).workers.len(), group(2).workers.len()), (1, 1, 0));
    assert_ne!(group(1).id, group(2).id);
}

#[test]
fn only_an_entry_of_version_2_bounds_the_work_of_each_request() {
    use anabranch_table::*;
    let (name, text) = (|| "t".to_owned(), |bytes| Value::String("x".repeat(bytes)));
    let create = TableCommand::CreateTable(TableDefinition {
        name: name(),
        attributes: [(name(), ValueType::String)].into(),
        key: KeySchema { partition: name(), sort: None },
        ..TableDefinition::default()
    });
    let put = |operands| {
        let action = WriteAction::Put([(name(), text(1)), ("a".to_owned(), text(400_000))].into());
        let sizes = Condition::In(Operand::Value(Value::Null), vec![Operand::Size(Path::new("a")); operands]);
        let condition = Some(Condition::Not(Box::new(sizes)));
        TableCommand::BatchWrite(vec![Write { table: name(), action, condition, return_old_on_failure: false }])
    };
    let commands = [create, put(0), put(100), put(100), put(200)].map(crate::Command::Table);
    let requests = Vec::from_iter((1..).zip(commands).map(|(id, command)| encode(&Request { id, after: 0, command })));
    for (version, header, accepted) in [(EntryVersion::Unbounded, 1, 5), (EntryVersion::Bounded, 2, 4)] {
        let entry = Entry::encode(version, Timestamp::from_millis(7), &requests);
        assert_eq!(entry[..4], [0x43, header, 7, 5]);
        let results: Vec<Executed> = decode(&State::default().apply(1, &entry, &mut Vec::new()).unwrap()).unwrap();
        let is_accepted = |result: &&Executed| matches!(result.reply, Some(Reply::Table(Ok(_))));
        assert_eq!(results.iter().take_while(is_accepted).count(), accepted);
    }
}

#[test]
fn an_entry_or_row_of_a_newer_version_is_rejected() {
    let mut newer = entry(1, 0, join()).to_vec();
    newer[1] = 4;
    assert!(is_entry(&newer) && State::default().apply(1, &newer, &mut Vec::new()).is_err());
    assert!(State::default().load_row(b"Cx", b"").is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn a_corrupt_entry_is_applied_whole_or_changes_nothing(at in 2..17_usize, byte: u8) {
        let (mut bytes, mut state, mut changes) = (entry(1, 0, join()).to_vec(), State::default(), Vec::new());
        bytes[at] = byte;
        let is_applied = state.apply(1, &bytes, &mut changes).is_ok();
        prop_assert_eq!((state != State::default(), !changes.is_empty()), (is_applied, is_applied));
    }
}

#[test]
fn a_table_or_group_keeps_its_identity_until_it_is_created_again() {
    use anabranch_table::{KeySchema, TableDefinition, ValueType};
    let name = || "t".to_owned();
    let table = crate::Command::Table(TableCommand::CreateTable(TableDefinition {
        name: name(),
        attributes: [(name(), ValueType::String)].into(),
        key: KeySchema { partition: name(), sort: None },
        ..TableDefinition::default()
    }));
    let mut replica = Replica::default();
    replica.execute(1, 0, table);
    replica.execute(2, 0, join());
    let first = replica.state.snapshot().identities();
    let created = Identity::Table { name: name(), created_millis: 5 };
    assert_eq!(first, [created.clone(), Identity::Group { id: 1 }].into());

    replica.execute(3, 0, join());
    assert_eq!(replica.state.snapshot().identities(), first);

    replica.execute(4, 0, Command::FenceWorkers(1));
    replica.execute(5, 0, lease(LeaseCommand::Delete));
    replica.execute(6, 0, join());
    let later = replica.state.snapshot().identities();
    assert_eq!((later.len(), Vec::from_iter(later.intersection(&first))), (2, vec![&created]));
}
