use crate::*;
use anabranch_types::{Counter, MapVersion, RecordOut, ShardId, StreamUid, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};

const KEY: QueueKey = QueueKey { stream: StreamUid(7), id: 9 };
const SHARD: ShardId = ShardId(3);
const TIMEOUT_MS: u32 = 10;

/// A replica whose queue allows two deliveries and two dead letters.
#[derive(Default)]
struct Replica {
    state: Queues,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    clock_ms: u64,
    moved: BTreeSet<(StreamUid, ShardId)>,
}

fn record(nth: u16) -> RecordKey {
    (SHARD, Counter::new(0, 0, nth * 9))
}

impl Replica {
    fn apply(&mut self, entry: &[u8]) -> Option<Outcome> {
        let mut changes = Vec::new();
        let has_moved = |stream, shard| self.moved.contains(&(stream, shard));
        let outcome = self.state.apply(self.state.applied() + 1, entry, has_moved, &mut changes).unwrap();
        self.write(changes);
        decode(&outcome).unwrap()
    }

    /// Also checks that a restart would find the same state.
    fn write(&mut self, changes: Vec<RowChange>) {
        let mut loaded = Queues::default();
        for (key, value) in changes {
            self.rows.remove(&key);
            self.rows.extend(value.map(|value| (key, value)));
        }
        self.rows.iter().for_each(|(key, value)| loaded.load_row(key, value).unwrap());
        assert_eq!((&loaded, loaded.hash()), (&self.state, self.state.hash()));
    }

    fn commit(&mut self, batch: Batch) -> Outcome {
        let (after, clock_ms) = (self.queue().applied(), self.clock_ms);
        let batch = Batch { after, clock_ms, max_receive_count: Some(2), dead_letters_max: 2, ..batch };
        self.apply(&Entry::Batch(MapVersion(1), batch).encode(KEY)).unwrap()
    }

    fn claim(&mut self, nth: u16, kind: Kind) -> Option<Delivery> {
        let arrival = Timestamp::from_millis(nth.into());
        let claims = vec![Claim { record: record(nth), arrival, kind, timeout_ms: TIMEOUT_MS }];
        self.commit(Batch { claims, ..Batch::default() }).deliveries[0]
    }

    fn settle(&mut self, (nth, kind, delivery): (u16, Kind, Delivery), action: Action) -> Settled {
        let settlements = vec![Settlement { record: record(nth), delivery: delivery.id, kind, action }];
        self.commit(Batch { settlements, ..Batch::default() }).settled[0]
    }

    fn fail_twice(&mut self, nth: u16) {
        for count in [1, 2] {
            assert_eq!(self.claim(nth, Kind::Ordinary).unwrap().receive_count, count);
            self.clock_ms += u64::from(TIMEOUT_MS) + 1;
        }
    }

    fn queue(&self) -> &Queue {
        self.state.get(KEY)
    }
}

#[test]
fn a_record_past_the_limit_of_dead_letters_stays_ordinary() {
    let mut replica = Replica::default();
    (0..3).for_each(|nth| replica.fail_twice(nth));
    assert_eq!(replica.claim(1, Kind::Ordinary), None);
    assert_eq!(replica.claim(2, Kind::Ordinary).unwrap().receive_count, 3);
}

#[test]
fn a_restored_record_starts_again_and_outlives_its_dead_letter_handle() {
    let mut replica = Replica::default();
    replica.fail_twice(0);
    let handle = (0, Kind::DeadLetter, replica.claim(0, Kind::DeadLetter).unwrap());
    let results = [Action::Restore, Action::Restore, Action::Acknowledge].map(|action| replica.settle(handle, action));
    assert_eq!(results, [Settled::Done, Settled::Done, Settled::Outdated]);
    replica.fail_twice(0);
}

#[test]
fn a_batch_that_missed_an_entry_does_not_move_the_clock() {
    let mut replica = Replica::default();
    replica.claim(0, Kind::Ordinary);
    let stale = Entry::Batch(MapVersion(1), Batch { clock_ms: 1_000, ..Batch::default() });
    assert_eq!((replica.apply(&stale.encode(KEY)), replica.claim(0, Kind::Ordinary)), (None, None));
}

#[test]
fn a_shard_that_has_moved_leaves_no_rows_and_acknowledges_nothing() {
    let mut replica = Replica::default();
    let delivery =
        (0..9).filter_map(|nth| replica.claim(nth, Kind::Ordinary)).max_by_key(|delivery| delivery.id).unwrap().id;
    let staying =
        Claim { record: (ShardId(4), Counter::ZERO), arrival: Timestamp::EPOCH, kind: Kind::Ordinary, timeout_ms: 1 };
    replica.commit(Batch { claims: vec![staying], ..Batch::default() });
    replica.moved = [(KEY.stream, SHARD), (StreamUid(8), ShardId(4))].into();
    let mut changes = Vec::new();
    replica.state.remove_shards(&replica.moved, &mut changes);
    replica.write(changes);

    let next = Batch { after: replica.queue().applied(), ..Batch::default() };
    let settlements =
        vec![Settlement { record: record(8), delivery, kind: Kind::Ordinary, action: Action::Acknowledge }];
    let claims = vec![Claim { record: record(9), ..staying }];
    for batch in [Batch { settlements, ..next.clone() }, Batch { claims, ..next }] {
        assert_eq!(replica.apply(&Entry::Batch(MapVersion(1), batch).encode(KEY)), None);
    }
    assert_eq!((replica.queue().cursor(SHARD), replica.state.pending_count()), (None, 1));
}

#[test]
fn expiry_removes_dead_letters_and_records_in_flight() {
    let mut replica = Replica::default();
    replica.fail_twice(0);
    (1..3).for_each(|nth| _ = replica.claim(nth, Kind::Ordinary));
    let forgotten = replica.queue().arrived_before(Timestamp::from_millis(2)).collect();
    replica.commit(Batch { forgotten, ..Batch::default() });
    assert_eq!(Kind::ALL.map(|kind| replica.queue().pending_count(kind)), [1, 0]);
}

#[test]
fn version_1_of_an_entry_and_its_rows_is_unchanged() {
    let mut replica = Replica::default();
    replica.apply(&[b'Q', 1, 7, 9, 0, 4, 0, 20, 50, 1, 6, 99, 1, 3, 1, 1, 3, 2, 8, 0, 1, 5, 1, 3, 33, 40, 0, 10]);
    let rows = [
        (vec![b'Q'], vec![1, 1]),
        (vec![b'Q', 1, 7, 9, 0], vec![1, 1, 20, 4]),
        (vec![b'Q', 1, 7, 9, 1, 3], vec![1, 34]),
        (vec![b'Q', 1, 7, 9, 2, 3, 32], vec![1, 1, 33, 40, 1, 50, 1, 0, 1, 30]),
    ];
    assert_eq!(replica.rows, BTreeMap::from(rows));
    assert_eq!(encode(&replica.queue().export(SHARD)), [1, 1, 34, 1, 33, 40, 1, 50, 1, 0, 1, 30]);
    assert_eq!(replica.state.apply(2, b"Q\x02", |_, _| false, &mut Vec::new()), Err(Malformed::Version(2)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn deliveries_never_overlap_and_only_an_acknowledgement_ends_them(
        steps in prop::collection::vec((0..12_u8, 0..20_u16), 0..150),
    ) {
        let (mut replica, mut handles, mut next) = (Replica::default(), Vec::new(), 0_u16);
        // The latest delivery of each hidden record, and its deadline.
        let (mut hidden, mut acknowledged) = (BTreeMap::<u16, (u64, u64)>::new(), BTreeSet::new());
        for (step, number) in steps {
            replica.clock_ms += u64::from(number % 4);
            let now = replica.clock_ms;
            if step < 7 {
                let (nth, kind) = ((number % 8).min(next), Kind::ALL[usize::from(step < 2)]);
                let Some(delivery) = replica.claim(nth, kind) else { continue };
                let earlier = hidden.insert(nth, (delivery.id, now + u64::from(TIMEOUT_MS)));
                prop_assert!(earlier.is_none_or(|(_, until)| until < now) && !acknowledged.contains(&nth));
                next = next.max(nth + 1);
                handles.push((nth, kind, delivery));
            } else if let Some(&(nth, kind, delivery)) = handles.iter().rev().nth(usize::from(number % 5)) {
                let (release, hide) = (Action::Hide { timeout_ms: 0 }, Action::Hide { timeout_ms: 25 });
                let restore = if kind == Kind::DeadLetter { Action::Restore } else { release };
                let action = [Action::Acknowledge, hide, release, restore, Action::Undo][usize::from(step - 7)];
                if replica.settle((nth, kind, delivery), action) != Settled::Done {
                    continue;
                }
                if action == Action::Acknowledge {
                    acknowledged.insert(nth);
                } else if action == hide {
                    prop_assert_eq!(hidden.insert(nth, (delivery.id, now + 25)).unwrap().0, delivery.id);
                } else {
                    hidden.retain(|_, (id, _)| *id != delivery.id);
                }
            }
        }
        let mut restored = Replica::default();
        if let Some(progress) = replica.queue().export(SHARD) {
            restored.apply(&Entry::Import(MapVersion(1), SHARD, progress).encode(KEY));
        }
        replica.clock_ms += 100;
        for mut replica in [replica, restored] {
            for nth in 0..next {
                let is_delivered = Kind::ALL.iter().any(|kind| replica.claim(nth, *kind).is_some());
                prop_assert_eq!(is_delivered, !acknowledged.contains(&nth));
            }
            replica.apply(&Entry::Drop.encode(KEY));
            prop_assert_eq!((replica.rows.len(), replica.state.hash()), (1, 0));
        }
    }

    #[test]
    fn a_list_of_deliveries_reads_back_unless_it_is_truncated(
        records in prop::collection::vec(any::<(Option<Vec<u8>>, Vec<u8>, u64)>(), 0..5),
        cut in any::<prop::sample::Index>(),
    ) {
        let list = Vec::from_iter(records.into_iter().map(|(key, data, id)| {
            let (arrival, partition_key) = (Timestamp::from_millis(id / 2), key.map(Into::into));
            let record = RecordOut { counter: Counter::END, arrival, partition_key, data: data.into() };
            Delivered { shard: SHARD, record, delivery: Delivery { id, first_receive: arrival, receive_count: 1 } }
        }));
        let message = Delivered::encode_list(&list);
        prop_assert_eq!(Delivered::decode_list(&message), Ok(list));
        prop_assert!(Delivered::decode_list(&message.slice(..cut.index(message.len()))).is_err());
    }

    #[test]
    fn arbitrary_entries_and_rows_cause_no_panic(bytes in prop::collection::vec(0..3_u8, 0..24)) {
        let (mut state, entry) = (Queues::default(), [&b"Q\x01"[..], &bytes[..]].concat());
        if state.apply(1, &entry, |_, _| false, &mut Vec::new()).is_err() {
            prop_assert_eq!(&state, &Queues::default());
        }
        let _either = state.load_row(&entry, &bytes);
    }
}
