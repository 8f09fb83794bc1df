//! Each test violates one invariant in an otherwise correct history.

use anabranch_checker::{Checker, Event, Invariant, Limit, OpenShard, Record, Sequence, WAIT_MS_MAX};
use proptest::prelude::*;

/// Builds a history in which one client puts sequentially into two shards.
#[derive(Default)]
struct History {
    events: Vec<Event>,
    /// The records of each shard.
    log: [Vec<Record>; 2],
    ops: u64,
}

const FINAL_READER: u64 = 99;
const RECORD_BYTES: u64 = 100;

impl History {
    fn new() -> History {
        History { events: vec![Event::Begin { format: 1 }], ..History::default() }
    }

    fn op(&mut self) -> u64 {
        self.ops += 1;
        self.ops
    }

    fn put(&mut self, key: u8) -> u64 {
        let op = self.op();
        self.events.push(Event::Put { op, client: 1, key: format!("key {key}"), digest: op * 7, bytes: RECORD_BYTES });
        op
    }

    /// Writes a put's record to its shard without acknowledging it.
    fn write(&mut self, op: u64, key: u8) -> (u32, Sequence) {
        let shard = u32::from(key % 2);
        let log = &mut self.log[shard as usize];
        let sequence = Sequence::from(10 + 3 * log.len() as u64);
        let (key, digest, arrival_ms) = (format!("key {key}"), op * 7, 1_000 + op);
        log.push(Record { sequence, op, key, digest, arrival_ms });
        (shard, sequence)
    }

    fn stored(&mut self, key: u8) {
        let op = self.put(key);
        let (shard, sequence) = self.write(op, key);
        self.events.push(Event::Stored { op, shard, sequence });
    }

    fn read(&mut self, reader: u64, shard: u32, after: Option<Sequence>) {
        let op = self.op();
        let there = self.log[shard as usize].iter().filter(|record| Some(record.sequence) > after);
        let records = there.cloned().collect();
        self.events.push(Event::Read { op, reader, shard, after });
        self.events.push(Event::Seen { op, records, tip: true, ended: false });
    }

    fn end(&mut self) {
        self.events.push(Event::Final);
        (0..2).for_each(|shard| self.read(FINAL_READER, shard, None));
    }

    fn violated(self) -> Vec<Invariant> {
        let mut checker = Checker::default();
        self.events.into_iter().for_each(|event| checker.record(event));
        let mut found: Vec<_> = checker.finish().findings.violations.iter().map(|found| found.invariant).collect();
        found.sort();
        found.dedup();
        found
    }

    fn records_of(&mut self, nth_response: usize) -> &mut Vec<Record> {
        let responses = self.events.iter_mut().filter_map(|event| match event {
            Event::Seen { records, .. } => Some(records),
            _ => None,
        });
        responses.into_iter().nth(nth_response).expect("enough responses")
    }
}

/// Builds a correct history: twelve puts, a reader that follows shard 0, and a final read.
fn correct() -> History {
    let mut history = History::new();
    (0..6).for_each(|key| history.stored(key));
    history.read(1, 0, None);
    (0..6).for_each(|key| history.stored(key));
    let reached = history.log[0][2].sequence;
    history.read(1, 0, Some(reached));
    history.end();
    history
}

#[test]
fn a_correct_history_has_no_violations() {
    assert_eq!(correct().violated(), []);
}

#[test]
fn i1_a_lost_record_is_found() {
    let mut history = correct();
    history.records_of(2).pop();
    assert!(history.violated().contains(&Invariant::I1));
}

/// Shard 0 loses its oldest `lost` records of three, and the oldest `expired` ones were due.
fn after_expiry(expired: usize, lost: usize, was_read: bool) -> Vec<Invariant> {
    let mut history = History::new();
    (0..3).for_each(|_| history.stored(0));
    if was_read {
        history.read(1, 0, None);
    }
    history.events.push(Event::Expired { before_ms: history.log[0][expired - 1].arrival_ms + 1 });
    history.log[0].drain(..lost);
    history.end();
    history.violated()
}

#[test]
fn only_expired_records_may_be_missing() {
    for expired in 1..=3 {
        for lost in 0..=3 {
            let wanted: &[Invariant] = if lost > expired { &[Invariant::I1, Invariant::I5] } else { &[] };
            assert_eq!(after_expiry(expired, lost, true), wanted, "{expired} expired, {lost} lost");
        }
    }
}

#[test]
fn i1_a_record_that_no_reader_received_is_lost_at_any_age() {
    assert!(after_expiry(3, 1, false).contains(&Invariant::I1));
}

#[test]
fn i2_a_changed_record_is_found() {
    let mut history = correct();
    history.records_of(2)[1].digest += 1;
    assert!(history.violated().contains(&Invariant::I2));
}

#[test]
fn i3_one_number_for_two_records_is_found() {
    let mut history = History::new();
    let (first, second) = (history.put(0), history.put(0));
    for op in [first, second] {
        history.events.push(Event::Stored { op, shard: 0, sequence: 10.into() });
    }
    assert!(history.violated().contains(&Invariant::I3));
}

#[test]
fn i3_a_later_put_at_a_smaller_number_is_found() {
    let mut history = History::new();
    for (key, sequence) in [(0, 20_u64), (2, 10)] {
        let op = history.put(key);
        history.events.push(Event::Stored { op, shard: 0, sequence: Sequence::from(sequence) });
    }
    assert_eq!(history.violated(), [Invariant::I3]);
}

#[test]
fn i4_puts_of_a_key_out_of_order_are_found() {
    let mut history = History::new();
    for sequence in [20_u64, 10] {
        let op = history.put(0);
        history.events.push(Event::Stored { op, shard: 0, sequence: Sequence::from(sequence) });
    }
    assert_eq!(history.violated(), [Invariant::I3, Invariant::I4]);
}

#[test]
fn i5_a_record_that_was_never_put_is_found() {
    let mut history = correct();
    history.records_of(0)[1].op = 1_000_000;
    assert!(history.violated().contains(&Invariant::I5));
}

#[test]
fn i5_a_read_that_lacks_an_unacknowledged_record_that_another_reader_saw_is_found() {
    let mut history = History::new();
    let op = history.put(0);
    history.write(op, 0);
    history.events.push(Event::Unknown { op });
    history.read(1, 0, None);
    history.read(2, 0, None);
    history.records_of(1).clear();
    assert_eq!(history.violated(), [Invariant::I5]);
}

#[test]
fn i5_a_gap_in_a_read_is_found() {
    let mut history = correct();
    let _ = history.records_of(1).remove(1);
    assert_eq!(history.violated(), [Invariant::I5]);
}

#[test]
fn i5_a_gap_in_a_read_from_the_oldest_record_on_is_found_and_a_later_beginning_is_not() {
    let mut history = correct();
    let _ = history.records_of(0).remove(0);
    history.events.retain(|event| *event != Event::Final);
    assert_eq!(history.violated(), [], "the first one may have expired");
    let mut history = correct();
    let _ = history.records_of(0).remove(0);
    assert_eq!(history.violated(), [Invariant::I5], "it is there in the end");
    let mut history = correct();
    let _ = history.records_of(0).remove(1);
    assert_eq!(history.violated(), [Invariant::I5]);
}

#[test]
fn i5_a_timestamp_read_that_starts_at_the_wrong_record_is_found() {
    // `late` is the offset of the response's first record from the correct one.
    for (late, expected) in [(0, vec![]), (1, vec![Invariant::I5]), (-1, vec![Invariant::I5])] {
        let mut history = correct();
        let op = history.op();
        let since_ms = history.log[0][2].arrival_ms - 1;
        let records = history.log[0][(2 + late) as usize..].to_vec();
        history.events.push(Event::ReadSince { op, reader: 7, shard: 0, since_ms });
        history.events.push(Event::Seen { op, records, tip: true, ended: false });
        assert_eq!(history.violated(), expected, "{late}");
    }
}

#[test]
fn i1_a_record_that_one_of_two_final_reads_misses_is_found() {
    let mut history = correct();
    history.read(FINAL_READER + 1, 0, None);
    history.records_of(4).pop();
    assert!(history.violated().contains(&Invariant::I1));
}

#[test]
fn i5_a_read_that_goes_back_is_found() {
    let mut history = correct();
    history.records_of(1).reverse();
    assert!(history.violated().contains(&Invariant::I5));
}

#[test]
fn i5_a_read_that_misses_what_was_acknowledged_before_it_began_is_found() {
    let mut history = History::new();
    history.stored(0);
    let first = history.log[0][0].sequence;
    history.stored(0);
    let op = history.op();
    history.events.push(Event::Read { op, reader: 1, shard: 0, after: Some(first) });
    history.events.push(Event::Seen { op, records: Vec::new(), tip: true, ended: false });
    assert_eq!(history.violated(), [Invariant::I5]);
}

#[test]
fn i9_replicas_that_differ_are_found() {
    let mut history = History::new();
    for (applied, hash) in [(7, 1), (8, 2), (7, 1), (8, 3)] {
        history.events.push(Event::Replica { group: 1, applied, hash });
    }
    assert_eq!(history.violated(), [Invariant::I9]);
}

#[test]
fn i12_a_put_that_was_applied_twice_is_found() {
    let mut history = correct();
    let mut twice = history.log[0][0].clone();
    twice.sequence = 1_000.into();
    history.records_of(2).push(twice);
    assert!(history.violated().contains(&Invariant::I12));
}

#[test]
fn i13_a_resent_put_must_be_stored_once() {
    for (is_stored_again, expected) in [(false, vec![]), (true, vec![Invariant::I13])] {
        let mut history = History::new();
        history.stored(1);
        let op = history.put(0);
        let first = history.write(op, 0);
        history.events.push(Event::Resent { op });
        let (shard, sequence) = if is_stored_again { history.write(op, 0) } else { first };
        history.events.push(Event::Stored { op, shard, sequence });
        history.end();
        assert_eq!(history.violated(), expected);
    }
}

#[test]
fn i12_a_rejected_put_must_not_be_written_but_an_unknown_one_may_be() {
    for (is_rejected, expected) in [(false, vec![]), (true, vec![Invariant::I12])] {
        let mut history = History::new();
        let op = history.put(0);
        history.write(op, 0);
        history.events.push(if is_rejected { Event::Refused { op } } else { Event::Unknown { op } });
        history.stored(1);
        history.end();
        assert_eq!(history.violated(), expected);
    }
}

#[test]
fn a_history_without_a_complete_final_read_is_malformed() {
    let mut history = History::new();
    history.stored(0);
    history.events.push(Event::Final);
    assert_eq!(history.violated(), [Invariant::Format]);
}

proptest! {
    #[test]
    fn any_single_missing_record_is_found(
        keys in proptest::collection::vec(0u8..6, 2..40), which in any::<proptest::sample::Index>()
    ) {
        let mut history = History::new();
        keys.iter().for_each(|key| history.stored(*key));
        history.end();
        let nth = which.index(keys.len());
        let (response, at) = if nth < history.log[0].len() { (0, nth) } else { (1, nth - history.log[0].len()) };
        let _ = history.records_of(response).remove(at);
        prop_assert!(history.violated().contains(&Invariant::I1));
    }
}

/// Ranges that tile the hash key space, of shards 0, 1 and 2.
fn tiles() -> Vec<OpenShard> {
    let tile = |shard, start, end| OpenShard { shard, start, end };
    vec![tile(2, 1 << 127, u128::MAX), tile(0, 0, 9), tile(1, 10, (1 << 127) - 1)]
}

#[test]
fn i6_ranges_that_tile_are_found_sound_and_gaps_and_overlaps_are_found() {
    let violated = |shards| {
        let mut history = History::new();
        history.events.push(Event::Open { shards });
        history.violated()
    };
    assert_eq!(violated(tiles()), []);
    for shard in 0..3 {
        let mut gap = tiles();
        gap.remove(shard);
        assert_eq!(violated(gap), [Invariant::I6], "without one");
        let mut overlap = tiles();
        overlap[shard].start = overlap[shard].start.saturating_sub(1);
        overlap[shard].end = overlap[shard].end.saturating_add(1);
        assert_eq!(violated(overlap), [Invariant::I6], "with one too wide");
    }
    assert_eq!(violated(Vec::new()), [Invariant::I6]);
}

#[test]
fn i4_a_put_into_a_shard_whose_end_was_seen_is_found() {
    let mut history = correct();
    let last = history.events.iter().rposition(|event| matches!(event, Event::Put { .. })).expect("puts");
    let op = history.op();
    let read = Event::Read { op, reader: 7, shard: 1, after: None };
    let records = history.log[1][..5].to_vec();
    history.events.insert(last, read);
    assert_eq!(history.log[1].len(), 6, "the last put goes to shard 1");
    history.events.insert(last + 1, Event::Seen { op, records, tip: true, ended: true });
    assert_eq!(history.violated(), [Invariant::I4]);
}

#[test]
fn i4_an_in_flight_put_that_lands_after_the_end_of_its_shard_is_found() {
    let mut history = History::new();
    history.stored(0);
    let in_flight = history.put(0);
    let op = history.op();
    let records = history.log[0].clone();
    history.events.push(Event::Read { op, reader: 1, shard: 0, after: None });
    history.events.push(Event::Seen { op, records, tip: true, ended: true });
    let (shard, sequence) = history.write(in_flight, 0);
    history.events.push(Event::Stored { op: in_flight, shard, sequence });
    assert_eq!(history.violated(), [Invariant::I4]);
}

#[test]
fn i4_a_put_of_a_key_that_overtakes_one_in_another_shard_is_found() {
    let mut history = History::new();
    for (shard, sequence) in [(0, 20), (1, 10)] {
        let op = history.put(0);
        history.events.push(Event::Stored { op, shard, sequence: sequence.into() });
    }
    assert_eq!(history.violated(), [Invariant::I4]);
}

/// Starts a probe of the history's client, followed by clock events: the time, and whether a majority is healthy.
fn probing(clocks: &[(u64, bool)]) -> History {
    let mut history = History::new();
    history.events.push(Event::Probe { client: 1 });
    history.events.extend(clocks.iter().map(|&(now_ms, majority_is_well)| Event::Clock { now_ms, majority_is_well }));
    history
}

#[test]
fn a_probe_that_waits_too_long_with_a_healthy_majority_is_found() {
    assert_eq!(probing(&[(7, true), (7 + WAIT_MS_MAX, true)]).violated(), []);
    assert_eq!(probing(&[(7, true), (8 + WAIT_MS_MAX, true)]).violated(), [Invariant::Progress]);
}

#[test]
fn a_wait_restarts_when_a_majority_is_healthy_again() {
    let clocks = [(0, true), (WAIT_MS_MAX, false), (2 * WAIT_MS_MAX, true), (3 * WAIT_MS_MAX, true)];
    assert_eq!(probing(&clocks).violated(), []);
    assert_eq!(probing(&[&clocks[..], &[(4 * WAIT_MS_MAX, true)]].concat()).violated(), [Invariant::Progress]);
}

#[test]
fn only_its_own_acknowledgement_ends_the_wait_of_a_probe() {
    let violated = |client, is_stored| {
        let mut history = History::new();
        history.events.extend([Event::Probe { client }, Event::Clock { now_ms: 0, majority_is_well: true }]);
        if is_stored {
            history.stored(0);
        } else {
            let op = history.put(0);
            history.events.push(Event::Refused { op });
        }
        history.events.push(Event::Clock { now_ms: 2 * WAIT_MS_MAX, majority_is_well: true });
        history.violated()
    };
    assert_eq!(violated(1, true), []);
    assert_eq!(violated(1, false), [Invariant::Progress]);
    assert_eq!(violated(2, true), [Invariant::Progress]);
}

const NO_LIMIT: Limit = Limit { per_second: u64::MAX, burst: u64::MAX };

/// Checks a history in which records arrive in shard 0 at the given times.
fn limited(records: Limit, bytes: Limit, arrivals_ms: &[u64]) -> Vec<Invariant> {
    let mut history = History::new();
    history.events.push(Event::Limits { records, bytes });
    arrivals_ms.iter().for_each(|_| history.stored(0));
    history.log[0].iter_mut().zip(arrivals_ms).for_each(|(record, at_ms)| record.arrival_ms = *at_ms);
    history.end();
    history.violated()
}

#[test]
fn i8_a_second_burst_is_found_until_the_first_is_paid_off() {
    let limit = Limit { per_second: 2, burst: 2 };
    assert_eq!(limited(limit, NO_LIMIT, &[5_000, 5_000, 6_000, 6_000]), []);
    assert_eq!(limited(limit, NO_LIMIT, &[5_000, 5_000, 5_999, 5_999]), [Invariant::I8]);
}

#[test]
fn i8_too_many_bytes_are_found_however_long_the_shard_was_idle() {
    let limit = Limit { per_second: RECORD_BYTES, burst: 2 * RECORD_BYTES };
    assert_eq!(limited(NO_LIMIT, limit, &[1_000, 900_000, 900_000]), []);
    assert_eq!(limited(NO_LIMIT, limit, &[1_000, 900_000, 900_000, 900_000]), [Invariant::I8]);
}

proptest! {
    #[test]
    fn i8_is_found_exactly_when_some_span_has_too_much(
        mut arrivals_ms in prop::collection::vec(0u64..5_000, 0..30),
        per_second in 1u64..10,
        burst in 1u64..6,
    ) {
        arrivals_ms.sort_unstable();
        let has_too_much = |first: usize, last: usize| {
            (last - first + 1) as u64 * 1_000 > per_second * (arrivals_ms[last] - arrivals_ms[first]) + burst * 1_000
        };
        let is_broken = (0..arrivals_ms.len()).any(|last| (0..=last).any(|first| has_too_much(first, last)));
        let found = limited(Limit { per_second, burst }, NO_LIMIT, &arrivals_ms);
        prop_assert_eq!(found, Vec::from_iter(is_broken.then_some(Invariant::I8)));
    }
}
