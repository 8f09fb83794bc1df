//! Per-key order under any behaviour of the backend and the client.

use super::sequencer::*;
use crate::errors::CallError;
use anabranch_api::{ApiError, ErrorCode, PutEntry, PutRecordOutput, PutResult};
use anabranch_types::{Counter, HashKey, PartitionKey, SequenceNumber, ShardEpoch, ShardId, Timestamp};
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(30);
const START: Duration = Duration::ZERO;

fn stored() -> PutRecordOutput {
    let epoch = ShardEpoch { created_s: 1, shard: ShardId(0) };
    let sequence_number = SequenceNumber::of_record(epoch, Counter::new(0, 1, 0), Timestamp::EPOCH);
    PutRecordOutput { shard: ShardId(0), sequence_number, is_encrypted: false }
}

fn throttled(after: u64) -> ApiError {
    ApiError::new(ErrorCode::ProvisionedThroughputExceeded, "slow down").with_retry_after(Duration::from_millis(after))
}

fn broken() -> ApiError {
    ApiError::new(ErrorCode::InternalFailure, "broken")
}

fn record(number: u64, key: &str) -> QueuedRecord {
    routed(number, key, None)
}

fn routed(number: u64, key: &str, hash_key: Option<u128>) -> QueuedRecord {
    let entry = PutEntry {
        data: Bytes::new(),
        partition_key: PartitionKey::new(key.to_owned()).expect("a key"),
        explicit_hash_key: hash_key.map(HashKey),
    };
    QueuedRecord::new(number, 0, OrderKey::of(key), Ok(entry), DEADLINE)
}

fn malformed(number: u64, key: &str) -> QueuedRecord {
    QueuedRecord::new(number, 0, OrderKey::of(key), Err(CallError::field("data", "is odd")), DEADLINE)
}

fn numbers(call: &Call) -> Vec<u64> {
    call.records.iter().map(|record| record.number).collect()
}

fn outcomes(sequencer: &mut Sequencer) -> Vec<(u64, Outcome)> {
    std::iter::from_fn(|| sequencer.next_result())
        .map(|push_result| (push_result.number, push_result.outcome))
        .collect()
}

#[test]
fn records_that_arrive_during_a_call_form_the_next_call_of_their_lane() {
    let mut sequencer = Sequencer::new(1);
    sequencer.push(record(1, "a"));
    let first = sequencer.take(START).expect("a call");
    for (number, key) in [(2, "a"), (3, "b"), (4, "a")] {
        sequencer.push(record(number, key));
    }
    assert!(sequencer.take(START).is_none(), "the lane has its call");
    sequencer.settle(first, Ok(vec![Ok(stored())]), START);
    let second = sequencer.take(START).expect("a call");
    assert_eq!(numbers(&second), [3, 2, 4]);
}

fn all_stored(sequencer: &mut Sequencer, call: Call, now: Duration) {
    let results = call.records.iter().map(|_| Ok(stored())).collect();
    sequencer.settle(call, Ok(results), now);
}

#[test]
fn lanes_that_are_ready_together_share_a_call() {
    let mut sequencer = Sequencer::new(2);
    sequencer.push(routed(1, "a", Some(0)));
    let first = sequencer.take(START).expect("a call");
    sequencer.push(routed(2, "a", Some(0)));
    sequencer.push(routed(3, "b", Some(u128::MAX)));
    assert_eq!(sequencer.take(START).map(|call| numbers(&call)), Some(vec![3]), "the other lane has its call");
    all_stored(&mut sequencer, first, START);
    sequencer.push(routed(4, "c", Some(0)));
    assert_eq!(sequencer.take(START).map(|call| numbers(&call)), Some(vec![2, 4]));
}

#[test]
fn a_slow_lane_goes_alone_until_a_call_is_fast_again() {
    let (mut sequencer, late) = (Sequencer::new(3), Duration::from_millis(500));
    let push_three = |sequencer: &mut Sequencer, from: u64| {
        for (nth, route) in [0, u128::MAX / 2, u128::MAX].into_iter().enumerate() {
            sequencer.push(routed(from + nth as u64, &format!("key{nth}"), Some(route)));
        }
    };
    sequencer.push(routed(1, "key1", Some(u128::MAX / 2)));
    let slow = sequencer.take(START).expect("a call");
    all_stored(&mut sequencer, slow, late);
    push_three(&mut sequencer, 2);
    let together = sequencer.take(late).expect("a call");
    let alone = sequencer.take(late).expect("a call");
    assert_eq!((numbers(&together), numbers(&alone)), (vec![2, 4], vec![3]));
    all_stored(&mut sequencer, together, late);
    all_stored(&mut sequencer, alone, late);
    push_three(&mut sequencer, 5);
    assert_eq!(sequencer.take(late).map(|call| numbers(&call)), Some(vec![5, 6, 7]));
}

#[test]
fn records_of_one_key_with_two_routes_are_never_in_one_call() {
    let mut sequencer = Sequencer::new(2);
    for (number, route) in [(1, 0), (2, 0), (3, u128::MAX), (4, 0)] {
        sequencer.push(routed(number, "a", Some(route)));
    }
    for expected in [vec![1, 2], vec![3], vec![4]] {
        let call = sequencer.take(START).expect("a call");
        assert_eq!(numbers(&call), expected);
        assert!(sequencer.take(START).is_none(), "its key is in flight");
        let results = call.records.iter().map(|_| Ok(stored())).collect();
        sequencer.settle(call, Ok(results), START);
    }
    assert!(sequencer.is_idle());
}

#[test]
fn the_service_need_not_hash_a_key_again() {
    let mut sequencer = Sequencer::new(1);
    sequencer.push(record(1, "a"));
    sequencer.push(routed(2, "b", Some(7)));
    let call = sequencer.take(START).expect("a call");
    let routes = call.records.iter().map(|record| record.entry.as_ref().expect("a record").explicit_hash_key);
    let hash_of_a = PartitionKey::new("a".to_owned()).expect("a key").hash_key();
    assert_eq!(routes.collect::<Vec<_>>(), [Some(hash_of_a), Some(HashKey(7))]);
}

#[test]
fn a_call_has_at_most_4_000_records() {
    let mut sequencer = Sequencer::new(1);
    (0..4_001).for_each(|number| sequencer.push(record(number, "a")));
    let call = sequencer.take(START).expect("a call");
    assert_eq!(call.records.len(), 4_000);
    let results = call.records.iter().map(|_| Ok(stored())).collect();
    sequencer.settle(call, Ok(results), START);
    assert_eq!(sequencer.take(START).map(|call| numbers(&call)), Some(vec![4_000]));
}

#[test]
fn a_throttled_record_is_retried_in_order_after_the_hint() {
    let mut sequencer = Sequencer::new(1);
    (1..=3).for_each(|number| sequencer.push(record(number, "a")));
    let call = sequencer.take(START).expect("a call");
    sequencer.push(record(4, "a"));
    let results = vec![Ok(stored()), Err(throttled(250)), Err(throttled(250))];
    sequencer.settle(call, Ok(results), START);
    assert_eq!(outcomes(&mut sequencer), [(1, Outcome::Stored(stored()))]);
    assert_eq!(sequencer.wakes_at(), Some(Duration::from_millis(250)));
    assert!(sequencer.take(Duration::from_millis(249)).is_none());
    assert_eq!(sequencer.take(Duration::from_millis(250)).map(|call| numbers(&call)), Some(vec![2, 3, 4]));
}

#[test]
fn an_unavailable_call_is_retried_whole() {
    let mut sequencer = Sequencer::new(1);
    (1..=2).for_each(|number| sequencer.push(record(number, "a")));
    let call = sequencer.take(START).expect("a call");
    let unavailable = ApiError::new(ErrorCode::ServiceUnavailable, "the disk is full");
    sequencer.settle(call, Err(unavailable), START);
    assert!(!sequencer.has_results());
    assert_eq!(sequencer.take(DEADLINE / 2).map(|call| numbers(&call)), Some(vec![1, 2]));
}

#[test]
fn a_record_that_times_out_fails_with_its_last_error() {
    let mut sequencer = Sequencer::new(1);
    (1..=2).for_each(|number| sequencer.push(record(number, "a")));
    let call = sequencer.take(START).expect("a call");
    sequencer.settle(call, Ok(vec![Err(throttled(10)), Err(throttled(10))]), START);
    assert!(sequencer.take(DEADLINE).is_none());
    assert_eq!(outcomes(&mut sequencer), [(1, Outcome::Failed(throttled(10).into())), (2, Outcome::Blocked(1))]);
    sequencer.acknowledge(1).expect("it failed");
    sequencer.push(QueuedRecord::new(3, 0, OrderKey::of("a"), record(3, "a").entry, DEADLINE * 2));
    let call = sequencer.take(DEADLINE).expect("a call");
    sequencer.settle(call, Ok(vec![Err(throttled(60_000))]), DEADLINE);
    assert_eq!(
        outcomes(&mut sequencer),
        [(3, Outcome::Failed(throttled(60_000).into()))],
        "the hint is beyond its time"
    );
}

#[test]
fn a_failure_blocks_its_key_until_it_is_acknowledged() {
    let mut sequencer = Sequencer::new(1);
    for (number, key) in [(1, "a"), (2, "a"), (3, "b")] {
        sequencer.push(record(number, key));
    }
    let call = sequencer.take(START).expect("a call");
    sequencer.push(record(4, "a"));
    sequencer.settle(call, Ok(vec![Err(broken()), Err(broken()), Ok(stored())]), START);
    sequencer.push(record(5, "a"));
    let failed = |error: ApiError| Outcome::Failed(error.into());
    let results = [
        (1, failed(broken())),
        (2, failed(broken())),
        (4, Outcome::Blocked(1)),
        (3, Outcome::Stored(stored())),
        (5, Outcome::Blocked(1)),
    ];
    assert_eq!(outcomes(&mut sequencer), results);
    assert_eq!(sequencer.acknowledge(4), Err(NoSuchFailure(4)));
    assert_eq!(sequencer.acknowledge(1), Ok(()));
    sequencer.push(record(6, "a"));
    assert_eq!(outcomes(&mut sequencer), [(6, Outcome::Blocked(2))]);
    assert_eq!((sequencer.acknowledge(2), sequencer.acknowledge(2)), (Ok(()), Err(NoSuchFailure(2))));
    sequencer.push(record(7, "a"));
    assert_eq!(sequencer.take(START).map(|call| numbers(&call)), Some(vec![7]));
}

#[test]
fn an_unwritable_record_fails_in_order() {
    let mut sequencer = Sequencer::new(1);
    sequencer.push(record(1, "a"));
    sequencer.push(malformed(2, "a"));
    sequencer.push(record(3, "a"));
    let call = sequencer.take(START).expect("a call");
    assert_eq!(numbers(&call), [1]);
    assert!(!sequencer.has_results());
    sequencer.settle(call, Ok(vec![Ok(stored())]), START);
    let odd = Outcome::Failed(CallError::field("data", "is odd"));
    assert_eq!(outcomes(&mut sequencer), [(1, Outcome::Stored(stored())), (2, odd), (3, Outcome::Blocked(2))]);
    assert!(sequencer.is_idle());
}

/// An action of the client or the backend.
#[derive(Debug, Clone)]
enum Step {
    Push {
        key: u8,
        route: Option<u8>,
        odd: bool,
    },
    Take,
    /// Settles a call. Each key has this many records stored, and the rest are throttled or fail.
    Settle {
        which: usize,
        stored: usize,
        last_error: bool,
    },
    /// Rejects a whole call.
    Reject {
        which: usize,
        again: bool,
    },
    Acknowledge,
    Wait {
        millis: u64,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0u8..4, proptest::option::weighted(0.3, 0u8..3), proptest::bool::weighted(0.05))
            .prop_map(|(key, route, odd)| Step::Push { key, route, odd }),
        4 => Just(Step::Take),
        3 => (0usize..4, 0usize..6, any::<bool>())
            .prop_map(|(which, stored, last_error)| Step::Settle { which, stored, last_error }),
        1 => (0usize..4, any::<bool>()).prop_map(|(which, again)| Step::Reject { which, again }),
        1 => Just(Step::Acknowledge),
        2 => (1u64..20_000).prop_map(|millis| Step::Wait { millis }),
    ]
}

/// Checks the ordering invariants at every step.
#[derive(Default)]
struct Model {
    pushed: BTreeMap<u64, String>,
    finished: BTreeSet<u64>,
    /// The stored record numbers of each key.
    stored: BTreeMap<String, Vec<u64>>,
    /// The unacknowledged failures of each key.
    failures: BTreeMap<String, BTreeSet<u64>>,
    in_flight: Vec<Call>,
}

impl Model {
    fn receive(&mut self, sequencer: &mut Sequencer) {
        for (number, outcome) in outcomes(sequencer) {
            assert!(self.finished.insert(number), "{number} has two results");
            let key = self.pushed[&number].clone();
            match outcome {
                Outcome::Stored(_) => {
                    let before = self.stored.entry(key.clone()).or_default();
                    assert!(before.last().is_none_or(|last| *last < number), "{number} overtook {before:?}");
                    before.push(number);
                    let blocking = self.failures.get(&key).and_then(|failures| failures.first());
                    assert!(blocking.is_none_or(|first| number < *first), "{number} was stored behind {blocking:?}");
                }
                Outcome::Failed(_) => self.failures.entry(key).or_default().extend([number]),
                Outcome::Blocked(by) => assert!(self.failures[&key].contains(&by), "{number} is blocked by {by}"),
            }
        }
    }

    fn take(&mut self, sequencer: &mut Sequencer, now: Duration) {
        let Some(call) = sequencer.take(now) else { return };
        for record in &call.records {
            let elsewhere = self.in_flight.iter().flat_map(|call| &call.records).any(|other| other.key == record.key);
            assert!(!elsewhere, "a key is in one call");
        }
        self.in_flight.push(call);
    }

    fn settle(&mut self, sequencer: &mut Sequencer, which: usize, store: usize, error: &ApiError, now: Duration) {
        if self.in_flight.is_empty() {
            return;
        }
        let call = self.in_flight.remove(which % self.in_flight.len());
        let mut seen: BTreeMap<OrderKey, usize> = BTreeMap::new();
        let result = |record: &QueuedRecord| -> PutResult {
            let nth = seen.entry(record.key).or_default();
            *nth += 1;
            if *nth <= store { Ok(stored()) } else { Err(error.clone()) }
        };
        let results = call.records.iter().map(result).collect();
        sequencer.settle(call, Ok(results), now);
    }
}

proptest! {
    #[test]
    fn no_record_overtakes_its_key_and_each_gets_one_result(
        lanes in 1usize..4, steps in proptest::collection::vec(step(), 1..200)
    ) {
        let (mut sequencer, mut model) = (Sequencer::new(lanes), Model::default());
        let (mut now, mut number) = (START, 0);
        for step in steps {
            match step {
                Step::Push { key, route, odd } => {
                    number += 1;
                    let key = format!("key{key}");
                    let route = route.map(|route| u128::from(route) << 126);
                    let mut record = if odd { malformed(number, &key) } else { routed(number, &key, route) };
                    record.deadline = now + DEADLINE;
                    model.pushed.insert(number, key);
                    sequencer.push(record);
                }
                Step::Take => model.take(&mut sequencer, now),
                Step::Settle { which, stored, last_error } => {
                    let error = if last_error { throttled(100) } else { broken() };
                    model.settle(&mut sequencer, which, stored, &error, now);
                }
                Step::Reject { which, again } => {
                    let error = if again { throttled(5_000) } else { broken() };
                    model.settle(&mut sequencer, which, 0, &error, now);
                }
                Step::Acknowledge => {
                    let first = model.failures.values().flatten().next().copied();
                    if let Some(first) = first {
                        prop_assert_eq!(sequencer.acknowledge(first), Ok(()));
                        model.failures.values_mut().for_each(|failures| failures.retain(|number| *number != first));
                    }
                }
                Step::Wait { millis } => now += Duration::from_millis(millis),
            }
            model.receive(&mut sequencer);
        }
        // A backend that accepts everything completes all remaining records.
        for _ in 0..1_000 {
            model.settle(&mut sequencer, 0, usize::MAX, &broken(), now);
            model.take(&mut sequencer, now);
            model.receive(&mut sequencer);
            now = now.max(sequencer.wakes_at().unwrap_or(now));
        }
        prop_assert!(sequencer.is_idle());
        prop_assert_eq!(model.finished.len(), model.pushed.len());
    }
}
