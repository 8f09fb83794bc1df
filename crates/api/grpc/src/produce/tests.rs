//! Per-key order under any behaviour of the backend and the client.

use super::keys::NoSuchFailure;
use super::record::{Outcome, QueuedRecord};
use super::sequencer::Sequencer;
use crate::errors::CallError;
use anabranch_service::{ApiError, ErrorCode, PutEntry, PutRecordOutput, PutResult, Route, Routes};
use anabranch_types::{
    Counter, GroupId, HashKey, HashKeyRange, MapVersion, Monotonic, PartitionKey, SequenceNumber, ShardEpoch, ShardId,
    StreamUid, Timestamp,
};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const DEADLINE: Monotonic = START.plus(TIMEOUT);
const START: Monotonic = Monotonic::ZERO;

pub(super) fn stored() -> PutRecordOutput {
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

fn failed(error: impl Into<CallError>) -> Outcome {
    Outcome::Failed(Box::new(error.into()))
}

/// Equal shards, each in the group that is listed for it.
struct Shards {
    version: u32,
    groups: Vec<u32>,
}

impl Routes for Shards {
    fn version(&self) -> (StreamUid, MapVersion) {
        (StreamUid(1), MapVersion(self.version.into()))
    }

    fn route(&self, key: HashKey) -> Route {
        let ranges = HashKeyRange::tiles(NonZeroU32::new(self.groups.len() as u32).expect("a shard"));
        let at = ranges.partition_point(|range| range.end() < key);
        Route { group: GroupId(self.groups[at]), range: ranges[at] }
    }
}

fn with_shards(groups: &[u32]) -> Sequencer {
    let mut sequencer = Sequencer::default();
    sequencer.set_routes(Arc::new(Shards { version: 0, groups: groups.to_vec() }));
    sequencer
}

/// The keys 0 to 7 hash to the eighths of the hash key space.
fn hash(key: u8) -> HashKey {
    HashKey(u128::from(key) << 125 | 1 << 100)
}

fn record(number: u64, key: u8) -> QueuedRecord {
    routed(number, key, None)
}

fn routed(number: u64, key: u8, route: Option<u8>) -> QueuedRecord {
    let partition_key = PartitionKey::new(key.to_string()).expect("a key");
    let entry = PutEntry { data: Bytes::new(), partition_key, explicit_hash_key: route.map(hash) };
    QueuedRecord::new(number, 0, hash(key), Ok(entry), DEADLINE)
}

fn malformed(number: u64, key: u8) -> QueuedRecord {
    QueuedRecord::new(number, 0, hash(key), Err(CallError::field("data", "is odd")), DEADLINE)
}

fn push_all(sequencer: &mut Sequencer, records: &[(u64, u8)]) {
    records.iter().for_each(|(number, key)| sequencer.push(record(*number, *key)));
}

/// Starts the next call, and returns its group and record numbers.
fn take(sequencer: &mut Sequencer, now: Monotonic) -> Option<(u32, Vec<u64>)> {
    let group = sequencer.take(now)?;
    Some((group.0, sequencer.call(group).iter().map(|record| record.number).collect()))
}

fn all_stored(sequencer: &mut Sequencer, group: u32) {
    let results = vec![Ok(stored()); sequencer.call(GroupId(group)).len()];
    sequencer.settle(GroupId(group), Ok(results), START);
}

fn outcomes(sequencer: &mut Sequencer) -> Vec<(u64, Outcome)> {
    std::iter::from_fn(|| sequencer.next_result()).map(|result| (result.number, result.outcome)).collect()
}

#[test]
fn each_group_has_one_call_and_waits_for_no_other_group() {
    let mut sequencer = with_shards(&[1, 2, 1, 2]);
    push_all(&mut sequencer, &[(1, 0), (2, 2), (3, 4)]);
    assert_eq!(take(&mut sequencer, START), Some((1, vec![1, 3])));
    assert_eq!(take(&mut sequencer, START), Some((2, vec![2])));
    push_all(&mut sequencer, &[(4, 0), (5, 6), (6, 2)]);
    assert_eq!((take(&mut sequencer, START), sequencer.wakes_at()), (None, None));
    all_stored(&mut sequencer, 2);
    assert_eq!(take(&mut sequencer, START), Some((2, vec![6, 5])));
}

#[test]
fn a_throttled_shard_pauses_without_its_lane_and_resumes_with_few_records() {
    let mut sequencer = with_shards(&[1, 1]);
    (1..=300).for_each(|number| sequencer.push(record(number, 0)));
    take(&mut sequencer, START).expect("a call");
    push_all(&mut sequencer, &[(301, 0), (302, 7)]);
    sequencer.settle(GroupId(1), Ok(vec![Err(throttled(250)); 300]), START);
    assert_eq!(take(&mut sequencer, START), Some((1, vec![302])));
    all_stored(&mut sequencer, 1);
    let resumed = Monotonic::from_millis(250);
    assert_eq!((take(&mut sequencer, Monotonic::from_millis(125)), sequencer.wakes_at()), (None, Some(resumed)));
    for numbers in [1..=64, 65..=192, 193..=301] {
        assert_eq!(take(&mut sequencer, resumed), Some((1, numbers.collect())));
        all_stored(&mut sequencer, 1);
    }
}

#[test]
fn a_shard_at_its_limit_is_sent_few_more_records_than_it_accepts() {
    const RECORDS: usize = 2_000;
    for accepted_per_call in [1, 3, 20, 100] {
        let mut sequencer = with_shards(&[1]);
        (1..=RECORDS).for_each(|number| sequencer.push(record(number as u64, 0)));
        let mut calls = Vec::new();
        while let Some((_, numbers)) = take(&mut sequencer, START) {
            let result = |at| if at < accepted_per_call { Ok(stored()) } else { Err(throttled(0)) };
            sequencer.settle(GroupId(1), Ok((0..numbers.len()).map(result).collect()), START);
            calls.push(numbers.len());
        }

        let resent: usize = calls[1..].iter().sum();
        assert!(resent <= 2 * RECORDS, "{resent} records at {accepted_per_call} per call");
        assert!(calls.len() <= 2 * RECORDS / accepted_per_call, "{} calls at {accepted_per_call}", calls.len());
        assert_eq!(outcomes(&mut sequencer).len(), RECORDS);
    }
}

#[test]
fn after_a_reshard_only_the_children_wait_for_the_call_to_their_parent() {
    let mut sequencer = with_shards(&[1, 2]);
    sequencer.push(record(1, 0));
    take(&mut sequencer, START).expect("a call");
    sequencer.push(record(2, 0));
    sequencer.set_routes(Arc::new(Shards { version: 1, groups: vec![3, 4, 2, 2] }));
    push_all(&mut sequencer, &[(3, 0), (4, 7)]);
    assert_eq!(take(&mut sequencer, START), Some((2, vec![4])));
    assert_eq!((take(&mut sequencer, START), sequencer.wakes_at()), (None, None));
    sequencer.settle(GroupId(1), Err(throttled(0)), START);
    assert_eq!(take(&mut sequencer, START), Some((3, vec![1, 2, 3])));
}

#[test]
fn a_shard_that_changes_its_group_waits_for_its_call_to_the_old_one() {
    let mut sequencer = with_shards(&[1, 1]);
    sequencer.push(record(1, 7));
    take(&mut sequencer, START).expect("a call");
    sequencer.set_routes(Arc::new(Shards { version: 1, groups: vec![1, 2] }));
    sequencer.push(record(2, 7));
    assert_eq!(take(&mut sequencer, START), None);
    sequencer.settle(GroupId(1), Err(throttled(0)), START);
    assert_eq!(take(&mut sequencer, START), Some((2, vec![1, 2])));
}

#[test]
fn the_shards_of_a_lane_take_turns_when_its_calls_are_full() {
    let mut sequencer = with_shards(&[1, 1]);
    (0..9_000).for_each(|number| sequencer.push(record(number, 0)));
    sequencer.push(record(9_000, 7));
    assert_eq!(take(&mut sequencer, START), Some((1, (0..4_000).collect())));
    all_stored(&mut sequencer, 1);
    assert_eq!(take(&mut sequencer, START), Some((1, [9_000].into_iter().chain(4_000..7_999).collect())));
}

#[test]
fn records_of_one_key_with_two_routes_are_never_in_flight_together() {
    let mut sequencer = with_shards(&[1, 2]);
    for (number, route) in [(1, None), (2, Some(0)), (3, Some(7)), (4, None)] {
        sequencer.push(routed(number, 0, route));
    }
    for (group, numbers) in [(1, vec![1, 2]), (2, vec![3]), (1, vec![4])] {
        assert_eq!(take(&mut sequencer, START), Some((group, numbers)));
        assert_eq!(take(&mut sequencer, START), None, "its key is in flight");
        all_stored(&mut sequencer, group);
    }
    assert!(sequencer.is_idle());
}

#[test]
fn the_service_need_not_hash_a_key_again() {
    let routes = [record(1, 3), routed(2, 3, Some(7))].map(|record| record.entry.expect("valid").explicit_hash_key);
    assert_eq!(routes, [Some(hash(3)), Some(hash(7))]);
}

#[test]
fn an_unavailable_call_is_retried() {
    let mut sequencer = with_shards(&[1]);
    push_all(&mut sequencer, &[(1, 0), (2, 0)]);
    take(&mut sequencer, START).expect("a call");
    sequencer.settle(GroupId(1), Err(ApiError::new(ErrorCode::ServiceUnavailable, "the disk is full")), START);
    assert!(!sequencer.has_results());
    assert_eq!(take(&mut sequencer, START + TIMEOUT / 2), Some((1, vec![1, 2])));
}

#[test]
fn a_record_that_times_out_fails_with_the_last_error_of_its_shard() {
    let mut sequencer = with_shards(&[1]);
    push_all(&mut sequencer, &[(1, 0), (2, 0)]);
    take(&mut sequencer, START).expect("a call");
    sequencer.settle(GroupId(1), Err(throttled(10)), START);
    assert_eq!(take(&mut sequencer, DEADLINE), None);
    assert_eq!(outcomes(&mut sequencer), [(1, failed(throttled(10))), (2, Outcome::Blocked(1))]);
    sequencer.acknowledge(1).expect("it failed");
    sequencer.push(QueuedRecord { deadline: DEADLINE + TIMEOUT, ..record(3, 0) });
    take(&mut sequencer, DEADLINE).expect("a call");
    sequencer.settle(GroupId(1), Err(throttled(60_000)), DEADLINE);
    assert_eq!(outcomes(&mut sequencer), [(3, failed(throttled(60_000)))], "the hint is beyond its time");
}

#[test]
fn a_failure_blocks_its_key_until_it_is_acknowledged() {
    let mut sequencer = with_shards(&[1]);
    push_all(&mut sequencer, &[(1, 0), (2, 0), (3, 1)]);
    take(&mut sequencer, START).expect("a call");
    sequencer.push(record(4, 0));
    sequencer.settle(GroupId(1), Ok(vec![Err(broken()), Err(broken()), Ok(stored())]), START);
    sequencer.push(record(5, 0));
    let results = [
        (1, failed(broken())),
        (2, failed(broken())),
        (3, Outcome::Stored(stored())),
        (4, Outcome::Blocked(1)),
        (5, Outcome::Blocked(1)),
    ];
    assert_eq!(outcomes(&mut sequencer), results);
    assert_eq!(sequencer.acknowledge(4), Err(NoSuchFailure(4)));
    assert_eq!(sequencer.acknowledge(1), Ok(()));
    sequencer.push(record(6, 0));
    assert_eq!(outcomes(&mut sequencer), [(6, Outcome::Blocked(2))]);
    assert_eq!((sequencer.acknowledge(2), sequencer.acknowledge(2)), (Ok(()), Err(NoSuchFailure(2))));
    sequencer.push(record(7, 0));
    assert_eq!(take(&mut sequencer, START), Some((1, vec![7])));
}

#[test]
fn a_failure_waits_for_an_earlier_record_of_its_key_that_is_retried() {
    for error in [throttled(60_000), ApiError::new(ErrorCode::NumberSettled, "settled")] {
        let mut sequencer = with_shards(&[1]);
        push_all(&mut sequencer, &[(1, 0), (2, 0)]);
        take(&mut sequencer, START).expect("a call");
        sequencer.push(record(3, 0));
        sequencer.settle(GroupId(1), Ok(vec![Err(throttled(0)), Err(error.clone())]), START);
        assert_eq!(take(&mut sequencer, START), Some((1, vec![1])));
        all_stored(&mut sequencer, 1);
        assert_eq!(take(&mut sequencer, START), None);
        let results = [(1, Outcome::Stored(stored())), (2, failed(error)), (3, Outcome::Blocked(2))];
        assert_eq!(outcomes(&mut sequencer), results);
    }
}

#[test]
fn an_unwritable_record_fails_in_order() {
    let mut sequencer = with_shards(&[1]);
    [record(1, 0), malformed(2, 0), record(3, 0)].into_iter().for_each(|record| sequencer.push(record));
    assert_eq!(take(&mut sequencer, START), Some((1, vec![1])));
    assert!(!sequencer.has_results());
    all_stored(&mut sequencer, 1);
    let odd = failed(CallError::field("data", "is odd"));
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
    /// Settles a call. Each route has this many records stored, and the rest are throttled or fail.
    Settle {
        which: usize,
        stored: usize,
        pause_ms: Option<u64>,
    },
    /// Rejects a call because one of its records has become invalid.
    Invalidate {
        which: usize,
    },
    Reshard(Vec<u32>),
    Acknowledge,
    Wait {
        millis: u64,
    },
}

/// `irregular` is the share of records with an explicit hash key.
fn step(irregular: f64) -> impl Strategy<Value = Step> {
    let pause = proptest::option::weighted(0.8, prop_oneof![Just(0), Just(100), Just(5_000)]);
    prop_oneof![
        16 => (0u8..8, proptest::option::weighted(irregular, 0u8..8), proptest::bool::weighted(irregular / 5.0))
            .prop_map(|(key, route, odd)| Step::Push { key, route, odd }),
        8 => Just(Step::Take),
        6 => (0usize..4, 0usize..4, pause).prop_map(|(which, stored, pause_ms)| Step::Settle { which, stored, pause_ms }),
        1 => (0usize..40).prop_map(|which| Step::Invalidate { which }),
        2 => proptest::collection::vec(1u32..4, 1..6).prop_map(Step::Reshard),
        4 => Just(Step::Acknowledge),
        2 => (1u64..20_000).prop_map(|millis| Step::Wait { millis }),
    ]
}

/// Checks the ordering invariants at every step.
#[derive(Default)]
struct Model {
    sequencer: Sequencer,
    now: Monotonic,
    pushed: u64,
    reshards: u32,
    /// The key of each record without a result.
    pending: BTreeMap<u64, HashKey>,
    failures: BTreeSet<(HashKey, u64)>,
    in_flight: Vec<GroupId>,
}

impl Model {
    fn apply(&mut self, step: Step) {
        match step {
            Step::Push { key, route, odd } => {
                self.pushed += 1;
                let record = if odd { malformed(self.pushed, key) } else { routed(self.pushed, key, route) };
                self.pending.insert(record.number, record.key);
                self.sequencer.push(QueuedRecord { deadline: self.now + TIMEOUT, ..record });
            }
            Step::Take => self.take(),
            Step::Settle { which, stored, pause_ms } => {
                self.settle(which, stored, &pause_ms.map_or_else(broken, throttled));
            }
            Step::Invalidate { which } => {
                if let Some(group) = self.in_flight.first() {
                    let call = self.sequencer.call(*group);
                    call[which % call.len()].entry = malformed(0, 0).entry;
                    self.settle(0, 0, &throttled(0));
                }
            }
            Step::Reshard(groups) => {
                self.reshards += 1;
                self.sequencer.set_routes(Arc::new(Shards { version: self.reshards, groups }));
            }
            Step::Acknowledge => {
                if let Some((_, number)) = self.failures.pop_first() {
                    assert_eq!(self.sequencer.acknowledge(number), Ok(()));
                }
            }
            Step::Wait { millis } => self.now += Duration::from_millis(millis),
        }
        self.receive();
    }

    fn receive(&mut self) {
        for (number, outcome) in outcomes(&mut self.sequencer) {
            let key = self.pending.remove(&number).expect("a record has one result");
            assert!(!self.pending.range(..number).any(|(_, other)| *other == key), "{number} overtook its key");
            match outcome {
                Outcome::Stored(_) => assert!(!self.is_blocked(key), "{number} was stored behind a failure"),
                Outcome::Failed(_) => self.failures.extend([(key, number)]),
                Outcome::Blocked(by) => assert!(self.failures.contains(&(key, by)), "{number} is blocked by {by}"),
            }
        }
        assert!(!self.pending.values().any(|key| self.is_blocked(*key)), "a record waits behind a failure");
    }

    fn is_blocked(&self, key: HashKey) -> bool {
        self.failures.iter().any(|(other, _)| *other == key)
    }

    fn take(&mut self) {
        let Some(group) = self.sequencer.take(self.now) else {
            assert!(self.sequencer.wakes_at().is_none_or(|at| at > self.now), "the session would spin");
            return;
        };
        let call = self.sequencer.call(group).to_vec();
        for record in &call {
            assert!(record.entry.is_ok() && call.iter().all(|it| it.key != record.key || it.route == record.route));
            for other in &self.in_flight {
                assert!(self.sequencer.call(*other).iter().all(|it| it.key != record.key), "a key is in two calls");
            }
        }
        self.in_flight.push(group);
    }

    fn settle(&mut self, which: usize, store: usize, error: &ApiError) {
        if self.in_flight.is_empty() {
            return;
        }
        let group = self.in_flight.remove(which % self.in_flight.len());
        let mut seen = BTreeMap::<HashKey, usize>::new();
        let result = |record: &QueuedRecord| -> PutResult {
            let nth = seen.entry(record.route).or_default();
            *nth += 1;
            if *nth <= store { Ok(stored()) } else { Err(error.clone()) }
        };
        let results = self.sequencer.call(group).iter().map(result).collect();
        self.sequencer.settle(group, Ok(results), self.now);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_record_overtakes_its_key_and_each_gets_one_result(
        steps in prop_oneof![proptest::collection::vec(step(0.005), 1..200), proptest::collection::vec(step(0.3), 1..200)]
    ) {
        let mut model = Model::default();
        steps.into_iter().for_each(|step| model.apply(step));
        // A backend that accepts everything completes all remaining records.
        for _ in 0..400 {
            model.apply(Step::Settle { which: 0, stored: usize::MAX, pause_ms: None });
            model.apply(Step::Take);
            model.now = model.now.max(model.sequencer.wakes_at().unwrap_or(model.now));
        }
        prop_assert!(model.sequencer.is_idle() && model.pending.is_empty());
    }
}
