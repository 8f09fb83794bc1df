//! The batcher against a model of the server, with seeded faults and reshards.

use super::batcher::{Batcher, Identity};
use super::lane::Location;
use super::*;
use crate::proto::{self, ProduceCredits, ProduceFailed, ProduceResponse, ProduceSpan, ProduceStored};
use crate::proto::{ProduceBatch, ProduceRecord, PutEntry};
use crate::{Record, aggregation, record};
use anabranch_proto::packed_batch::{PackedRecord, unpack};
use anabranch_runtime::{Random, SeededRandom};
use anabranch_types::{HashKey, HashKeyRange, Monotonic};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

const CREDITS: ProduceCredits = ProduceCredits { records: 40, bytes: 6_000 };

/// Keeps only the promises of the Produce call: order per outer partition key, blocking, credits, spans and deduplication.
#[derive(Default)]
struct Server {
    /// Each shard's range, and whether it is open.
    shards: Vec<(HashKeyRange, bool)>,
    /// The shard of each written record. The index is its sequence number.
    log: Vec<(usize, Record)>,
    /// The index in `log` of each entry that was written, by writer and number.
    written: HashMap<(Bytes, u64), usize>,
    /// The settled numbers of each writer.
    settled_below: HashMap<Bytes, u64>,
    /// The writer and number of each entry of this call.
    identities: HashMap<u64, (Bytes, u64)>,
    spans: HashMap<u64, HashKeyRange>,
    waiting: BTreeMap<String, VecDeque<(u64, PutEntry)>>,
    blocked: HashMap<String, u64>,
    outstanding: (u64, u64),
}

fn cost(entry: &PutEntry) -> u64 {
    (entry.partition_key.len() + entry.data.len()) as u64
}

fn error(code: &str) -> proto::Error {
    proto::Error { code: code.to_owned(), message: code.to_owned(), ..Default::default() }
}

fn grant() -> ProduceResponse {
    ProduceResponse { credits: Some(CREDITS), ..Default::default() }
}

impl Server {
    fn reshard(&mut self, count: u128) {
        self.shards.iter_mut().for_each(|(_, is_open)| *is_open = false);
        for at in 0..count {
            let end = if at + 1 == count { u128::MAX } else { u128::MAX / count * (at + 1) - 1 };
            self.shards
                .push((HashKeyRange::new(HashKey(u128::MAX / count * at), HashKey(end)).expect("a range"), true));
        }
    }

    fn shard_starts(&self) -> Bytes {
        let open = self.shards.iter().filter(|(_, is_open)| *is_open);
        open.flat_map(|(range, _)| range.start().0.to_be_bytes()).collect()
    }

    /// The first response of a call.
    fn open(&self) -> ProduceResponse {
        ProduceResponse { shard_starts: self.shard_starts(), ..grant() }
    }

    fn note_spans(&mut self, spans: &[ProduceSpan]) {
        let range = |span: &ProduceSpan| crate::streams::hash_key_range(span.hash_keys.as_ref());
        self.spans.extend(spans.iter().map(|span| (span.number, range(span))));
    }

    /// Whether the entry is new, and no open shard has all its keys.
    fn is_outside(&self, number: u64) -> bool {
        let fits = |span: &HashKeyRange| self.shards.iter().any(|(range, is_open)| *is_open && range.covers(*span));
        !self.written.contains_key(&self.identities[&number]) && !self.spans.get(&number).is_none_or(fits)
    }

    fn accept(&mut self, batch: ProduceBatch) {
        let was_idle = self.outstanding.1 == 0;
        self.settled_below.insert(Bytes::new(), batch.settled_below);
        self.settled_below.extend(batch.writers.iter().map(|writer| (writer.writer_id.clone(), writer.settled_below)));
        for record in batch.records {
            let writer = record.writer_index.map(|index| batch.writers[index as usize].writer_id.clone());
            let identity = (writer.unwrap_or_default(), record.writer_number.unwrap_or(record.number));
            self.identities.insert(record.number, identity);
            let entry = record.entry.expect("an entry");
            self.outstanding = (self.outstanding.0 + 1, self.outstanding.1 + cost(&entry));
            self.waiting.entry(entry.partition_key.clone()).or_default().push_back((record.number, entry));
        }
        assert!(self.outstanding.0 <= CREDITS.records && (was_idle || self.outstanding.1 <= CREDITS.bytes));
    }

    /// Handles the next entry of a random key. With `fault`, it fails, and `InternalFailure` may write it anyway.
    fn step(&mut self, draw: u64, fault: Option<&str>) -> Option<ProduceResponse> {
        let key = self.waiting.keys().nth(draw as usize % self.waiting.len().max(1))?.clone();
        let mut queue = self.waiting.remove(&key)?;
        let mut response = ProduceResponse::default();
        let mut refund = ProduceCredits::default();
        while let Some((number, entry)) = queue.pop_front() {
            refund = ProduceCredits { records: refund.records + 1, bytes: refund.bytes + cost(&entry) };
            if let Some(by) = self.blocked.get(&key) {
                response.failed.push(ProduceFailed { number, error: None, blocked_by: Some(*by) });
            } else if let Some(code) = self.is_outside(number).then_some("OutsideShardException").or(fault) {
                if code == "InternalFailure" && draw.is_multiple_of(2) {
                    self.write(number, entry);
                }
                self.blocked.insert(key.clone(), number);
                response.failed.push(ProduceFailed { number, error: Some(error(code)), blocked_by: None });
            } else {
                response.stored.push(self.write(number, entry));
                break;
            }
        }
        self.waiting.extend((!queue.is_empty()).then_some((key, queue)));
        self.outstanding = (self.outstanding.0 - refund.records, self.outstanding.1 - refund.bytes);
        Some(ProduceResponse { credits: Some(refund), shard_starts: self.shard_starts(), ..response })
    }

    fn write(&mut self, number: u64, entry: PutEntry) -> ProduceStored {
        let identity = self.identities[&number].clone();
        assert!(identity.1 >= self.settled_below[&identity.0], "{identity:?} was settled too early");
        if let Some(at) = self.written.get(&identity) {
            assert_eq!(self.log[*at].1.data, entry.data, "{identity:?} has changed");
            return ProduceStored { number, shard_id: self.log[*at].0.to_string(), sequence_number: at.to_string() };
        }
        self.written.insert(identity, self.log.len());
        let explicit = entry.explicit_hash_key.map(|key| HashKey::parse(&key).expect("a hash key"));
        let hash = explicit.unwrap_or_else(|| aggregation::hash_key(&entry.partition_key));
        let shard = self.shards.iter().position(|(range, is_open)| *is_open && range.contains(hash)).expect("a shard");
        let sequence_number = self.log.len().to_string();
        let key = entry.partition_key.into();
        self.log.push((shard, Record::whole(sequence_number.as_str().into(), key, entry.data, std::time::UNIX_EPOCH)));
        ProduceStored { number, shard_id: shard.to_string(), sequence_number }
    }

    /// What a consumer sees: each record's key, number and location.
    fn read(&self) -> Vec<(Arc<str>, u32, Stored)> {
        let unpack = |(shard, stored): &(usize, Record)| {
            let shard_id: Arc<str> = shard.to_string().into();
            let range = self.shards[*shard].0;
            record::unpack(vec![stored.clone()]).into_iter().map(move |record| {
                let key = record.partition_key.strip_prefix("key-").and_then(|key| key.parse().ok()).expect("a key");
                let explicit = user_record(0, key, 0).explicit_hash_key.map(HashKey);
                let hash = explicit.unwrap_or_else(|| aggregation::hash_key(&record.partition_key));
                assert!(range.contains(hash), "KCL would drop a part");
                let number = u32::from_be_bytes(*record.data.first_chunk().expect("a number"));
                let (sequence_number, sub_sequence_number) = (record.sequence_number, record.sub_sequence_number);
                (
                    record.partition_key,
                    number,
                    Stored { shard_id: shard_id.clone(), sequence_number, sub_sequence_number },
                )
            })
        };
        self.log.iter().flat_map(unpack).collect()
    }
}

fn user_record(number: u32, key: u64, bytes: usize) -> UserRecord {
    let record = UserRecord::new(format!("key-{key}"), [&number.to_be_bytes()[..], &vec![0; bytes]].concat());
    UserRecord { explicit_hash_key: key.is_multiple_of(5).then(|| u128::MAX / 61 * u128::from(key)), ..record }
}

/// The next batch, with its records unpacked.
fn take(batcher: &mut Batcher<u32>, now: Monotonic) -> Option<ProduceBatch> {
    let batch = batcher.take(now)?;
    let records = (batch.first_number..).zip(unpack(&batch.packed_records)).map(|(number, record)| {
        let PackedRecord { explicit_hash_key, writer_number, writer_index, partition_key, data } = record.unwrap();
        let partition_key = String::from_utf8(partition_key.into()).unwrap();
        let entry = PutEntry { partition_key, explicit_hash_key: explicit_hash_key.map(|key| key.to_string()), data };
        ProduceRecord { number, entry: Some(entry), writer_number, writer_index }
    });
    Some(ProduceBatch { records: records.collect(), ..batch })
}

fn numbered(writer: u128, number: u64) -> Identity {
    Identity { writer: Some(Writer::new(writer)), number }
}

/// Writes `count` records. With `is_lossy`, some outcomes are unknown. Some seeds give records identities.
fn run(seed: u64, count: u32, is_lossy: bool) -> (Server, Batcher<u32>) {
    let random = SeededRandom::new(seed);
    let below = |end: u64| random.u64() % end;
    let (aggregate, keys) = (!seed.is_multiple_of(2), 1 + below(60));
    let config =
        ProducerConfig { aggregate, max_aggregate_bytes: 2_500, retry: Retry::Forever, ..ProducerConfig::new("s") };
    let (mut batcher, mut server) = (Batcher::new(config), Server::default());
    server.reshard(2);
    batcher.receive(server.open());
    let (mut put, mut now) = (0, Monotonic::ZERO);
    while put < count || batcher.metrics.records_pending > 0 {
        assert!(now < Monotonic::from_secs(3_000), "seed {seed} makes no progress");
        now += Duration::from_millis(below(20));
        match below(100) {
            0..10 => (put..count).take(below(30) as usize).for_each(|number| {
                let bytes = [10, 10, 10, 10, 100, 100, 1_400, 7_000]
                    [below(if seed.is_multiple_of(3) { 8 } else { 6 }) as usize];
                let is_numbered = seed.is_multiple_of(7) && below(2) == 0;
                let identity = is_numbered.then(|| numbered(u128::from(number % 3), u64::from(number / 3)));
                batcher.push(user_record(number, below(keys), bytes), identity, number, now);
                put += 1;
            }),
            10..13 => server.reshard(1 + u128::from(below(5))),
            40 if is_lossy => {
                (0..below(4)).for_each(|_| drop(server.step(random.u64(), None)));
                server =
                    Server { shards: server.shards, log: server.log, written: server.written, ..Server::default() };
                batcher.disconnect(&Error::from(error("ServiceUnavailable")));
                batcher.receive(server.open());
            }
            draw => {
                let code = if is_lossy { "InternalFailure" } else { "ProvisionedThroughputExceededException" };
                let response = server.step(random.u64(), (draw > 95).then_some(code));
                for number in response.map(|response| batcher.receive(response)).unwrap_or_default() {
                    server.blocked.retain(|_, by| *by != number);
                }
            }
        }
        batcher.advance(now);
        while let Some(batch) = take(&mut batcher, now) {
            server.note_spans(&batcher.spans);
            server.accept(batch);
        }
        assert!(batcher.wakes_at().is_none_or(|at| at > now), "seed {seed} would spin");
    }
    (server, batcher)
}

#[test]
fn every_record_is_read_once_in_the_order_of_its_key_at_the_reported_place() {
    let mut misrouted = 0;
    for seed in 0..240 {
        let is_lossy = seed % 5 < 2;
        let (server, batcher) = run(seed, 200, is_lossy);
        let (read, mut seen, mut last) = (server.read(), HashSet::new(), HashMap::new());
        for (key, number, _) in read.iter().filter(|(_, number, _)| seen.insert(*number)) {
            assert!(last.insert(key, number) < Some(number), "seed {seed}: record {number} was overtaken");
        }
        assert!(seen.len() == 200 && read.len() == 200, "seed {seed}: {} of {}", seen.len(), read.len());
        assert_eq!(batcher.results.len(), 200, "seed {seed}");
        for (number, result) in &batcher.results {
            assert!(
                read.iter()
                    .any(|(_, other, at)| other == number
                        && result.clone().map(Location::into_stored).as_ref() == Ok(at)),
                "seed {seed}"
            );
        }
        misrouted += batcher.metrics.aggregates_misrouted;
    }
    assert!(misrouted > 50, "the reshards misrouted only {misrouted} aggregates");
}

/// A connected batcher with records 0 and 1 on one key, and its server.
fn two_records() -> (Batcher<u32>, Server) {
    let (mut batcher, mut server) = (Batcher::new(ProducerConfig::new("s")), Server::default());
    server.reshard(16);
    batcher.receive(server.open());
    batcher.advance(Monotonic::ZERO);
    (0..2).for_each(|number| batcher.push(user_record(number, 1, 10), None, number, Monotonic::ZERO));
    (batcher, server)
}

#[test]
fn records_wait_for_the_buffer_time_unless_they_are_flushed() {
    let (mut batcher, mut server) = two_records();
    assert_eq!((take(&mut batcher, Monotonic::ZERO), batcher.wakes_at()), (None, Some(Monotonic::from_millis(20))));
    let mark = batcher.flush();
    server.accept(take(&mut batcher, Monotonic::ZERO).expect("a batch"));
    batcher.push(user_record(2, 1, 10), None, 2, Monotonic::ZERO);
    while let Some(response) = server.step(0, None) {
        assert!(!batcher.is_flushed(mark));
        batcher.receive(response);
        batcher.advance(Monotonic::ZERO);
    }
    assert!(batcher.is_flushed(mark) && batcher.metrics.records_pending == 1);
}

#[test]
fn a_partition_key_is_in_one_aggregate_of_a_round_even_if_its_hash_keys_differ() {
    let mut server = Server::default();
    server.reshard(1);
    let config = ProducerConfig { aggregate: true, max_aggregate_bytes: 2_500, ..ProducerConfig::new("s") };
    let mut batcher = Batcher::new(config);
    batcher.receive(server.open());
    for number in 0..8 {
        let record = UserRecord { explicit_hash_key: Some(number.into()), ..user_record(number, 1, 400) };
        batcher.push(record, None, number, Monotonic::ZERO);
    }
    assert_eq!(take_count(&mut batcher, 20), 1);
}

#[test]
fn an_invalid_record_fails_alone() {
    let ((mut batcher, mut server), now) = (two_records(), Monotonic::from_secs(1));
    for fault in [Some("ValidationException"), None] {
        server.accept(take(&mut batcher, now).expect("a batch"));
        batcher.receive(server.step(0, fault).expect("a response"));
        server.blocked.clear();
        batcher.advance(now);
    }
    let kinds: Vec<_> =
        batcher.results.iter().map(|(id, result)| (*id, result.as_ref().err().map(Error::kind))).collect();
    assert_eq!(kinds, [(0, Some(ErrorKind::InvalidArgument)), (1, None)]);
}

#[test]
fn a_wait_ends_the_buffer_time_only_while_nothing_is_in_flight() {
    let (mut batcher, mut server) = two_records();
    batcher.hurry();
    server.accept(take(&mut batcher, Monotonic::ZERO).expect("a batch"));

    (2..5).for_each(|number| batcher.push(user_record(number, number.into(), 10), None, number, Monotonic::ZERO));
    batcher.hurry();
    assert_eq!(take_count(&mut batcher, 1), 0);
    while let Some(response) = server.step(0, None) {
        batcher.receive(response);
    }
    assert_eq!(take_count(&mut batcher, 2), 3);
}

#[test]
fn a_record_whose_number_is_settled_is_sent_again_under_a_new_identity() {
    let (mut batcher, now) = (Batcher::new(ProducerConfig::new("s")), Monotonic::from_secs(1));
    batcher.receive(grant());
    batcher.push(user_record(0, 1, 10), Some(numbered(7, 900)), 0, Monotonic::ZERO);
    let first = take(&mut batcher, now).expect("a batch").records.remove(0);
    assert_eq!((first.writer_index, first.writer_number), (Some(0), Some(900)));
    let failed = ProduceFailed { number: first.number, error: Some(error("NumberSettledException")), blocked_by: None };
    batcher.receive(ProduceResponse { failed: vec![failed], ..Default::default() });
    batcher.advance(now);
    let second = take(&mut batcher, now).expect("a batch").records.remove(0);
    assert_eq!((second.writer_index, second.writer_number, second.entry), (None, None, first.entry));
}

#[test]
fn a_record_does_not_expire_while_it_waits_for_the_credits_of_a_slow_round() {
    let mut server = Server::default();
    server.reshard(2);
    let mut batcher = Batcher::new(ProducerConfig { aggregate: true, ..ProducerConfig::new("s") });
    batcher.receive(server.open());
    batcher.advance(Monotonic::ZERO);
    batcher.push(user_record(0, 5, 5_000), None, 0, Monotonic::ZERO);
    batcher.push(user_record(1, 60, 5_000), None, 1, Monotonic::ZERO);
    for now in [1, 101].map(Monotonic::from_secs) {
        server.accept(take(&mut batcher, now).expect("a batch"));
        batcher.advance(now + Duration::from_secs(99));
        batcher.receive(server.step(0, None).expect("a response"));
        batcher.advance(now + Duration::from_secs(100));
    }
    assert_eq!(batcher.metrics.records_stored, 2);
}

#[test]
fn records_time_out_with_the_last_error() {
    let ((mut batcher, _), sent_at) = (two_records(), Monotonic::from_secs(1));
    take(&mut batcher, sent_at).expect("a batch");
    batcher.disconnect(&Error::from(error("ServiceUnavailable")));
    batcher.advance(sent_at);
    assert_eq!((batcher.results.len(), batcher.wakes_at()), (0, Some(Monotonic::from_secs(91))));
    batcher.advance(Monotonic::from_secs(91));
    let errors: Vec<_> = batcher.results.iter().filter_map(|(_, result)| result.clone().err()).collect();
    assert_eq!(errors, vec![Error::new(ErrorKind::TimedOut, "the record's retries timed out: ServiceUnavailable"); 2]);
}

#[tokio::test]
async fn a_full_buffer_makes_put_wait() {
    use futures::FutureExt;
    // The test never yields, so the producer's task never runs and nothing connects.
    let client = Client::new(crate::ClientConfig::new(["http://127.0.0.1:0"])).expect("a client");
    let producer = Producer::new(&client, ProducerConfig { max_buffer_bytes: 3_000, ..ProducerConfig::new("s") });
    let accepted = [0, 1, 2].map(|number| producer.put(user_record(number, 1, 1_000)).now_or_never().is_some());
    assert_eq!(accepted, [true, true, false]);
}

#[test]
fn a_new_call_gets_other_keys_at_once_and_the_same_key_after_the_old_call_has_responded() {
    let (mut batcher, mut old) = two_records();
    let keys = |batch: Option<ProduceBatch>| -> Vec<_> {
        batch.expect("a batch").records.into_iter().filter_map(|it| Some(it.entry?.partition_key)).collect()
    };
    let now = Monotonic::from_secs(1);
    old.accept(take(&mut batcher, now).expect("a batch"));
    let mark = batcher.switch_call();
    batcher.push(user_record(2, 1, 10), None, 2, Monotonic::ZERO);
    batcher.push(user_record(3, 60, 10), None, 3, Monotonic::ZERO);
    assert_eq!(take(&mut batcher, now), None, "the old credits are void");

    batcher.receive(grant());
    assert_eq!(keys(take(&mut batcher, now)), ["key-60"]);
    while let Some(response) = old.step(0, None) {
        assert!(batcher.awaits_before(mark));
        batcher.receive(ProduceResponse { credits: None, ..response });
    }
    batcher.advance(now);
    assert_eq!(keys(take(&mut batcher, now)), ["key-1"]);
    assert!(!batcher.awaits_before(mark) && batcher.metrics.records_retried == 0);
}

fn connect(batcher: &mut Batcher<u32>, shards: u128) -> Server {
    let mut server = Server::default();
    server.reshard(shards);
    batcher.receive(server.open());
    batcher.advance(Monotonic::ZERO);
    server
}

#[test]
fn each_shard_gets_its_records_in_the_order_of_their_puts_without_waiting_for_each_round() {
    for shards in [1, 3, 7] {
        let mut batcher = Batcher::new(ProducerConfig::new("s"));
        let server = connect(&mut batcher, shards);
        let mut last = HashMap::new();
        let mut sent = 0;
        for round in 0..3 {
            let put = |number: u32| {
                batcher.push(user_record(number, (5 * number + 1).into(), 0), None, number, Monotonic::ZERO)
            };
            (13 * round..13 * (round + 1)).for_each(put);
            batcher.flush();
            for entry in
                take(&mut batcher, Monotonic::ZERO).into_iter().flat_map(|batch| batch.records).flat_map(|it| it.entry)
            {
                let shard = server
                    .shards
                    .iter()
                    .position(|(range, _)| range.contains(aggregation::hash_key(&entry.partition_key)));
                assert!(last.insert(shard, entry.data.clone()) < Some(entry.data), "{shards} shards");
                sent += 1;
            }
        }
        assert_eq!(sent, 39, "{shards} shards");
    }
}

#[test]
fn a_reshard_holds_up_only_the_lanes_that_it_changes() {
    let mut batcher = Batcher::new(ProducerConfig::new("s"));
    connect(&mut batcher, 2);
    batcher.push(user_record(0, 5, 10), None, 0, Monotonic::ZERO);
    assert_eq!(take_count(&mut batcher, 20), 1);

    let shard_starts = [0, u128::MAX / 4, u128::MAX / 2].into_iter().flat_map(u128::to_be_bytes).collect();
    batcher.receive(ProduceResponse { shard_starts, ..Default::default() });
    batcher.push(user_record(1, 5, 10), None, 1, Monotonic::ZERO);
    batcher.push(user_record(2, 60, 10), None, 2, Monotonic::ZERO);
    assert_eq!(take_count(&mut batcher, 40), 1);
}

#[test]
fn a_node_that_reports_no_shards_gets_no_aggregate_even_as_a_resend() {
    let mut batcher = Batcher::new(ProducerConfig { aggregate: true, ..ProducerConfig::new("s") });
    connect(&mut batcher, 1);
    (0..3).for_each(|number| batcher.push(user_record(number, 1, 10), None, number, Monotonic::ZERO));
    assert_eq!(take_count(&mut batcher, 20), 1);

    batcher.disconnect(&Error::from(error("ServiceUnavailable")));
    batcher.receive(grant());
    assert_eq!([20, 1_000].map(|millis| take_count(&mut batcher, millis)), [0, 3]);
}

fn take_count(batcher: &mut Batcher<u32>, millis: u64) -> usize {
    let now = Monotonic::from_millis(millis);
    batcher.advance(now);
    take(batcher, now).map_or(0, |batch| batch.records.len())
}

#[test]
fn the_buffer_time_of_one_lane_sends_the_others_too() {
    let (mut batcher, _) = two_records();
    batcher.push(user_record(2, 60, 10), None, 2, Monotonic::from_millis(15));
    assert_eq!([19, 20].map(|millis| take_count(&mut batcher, millis)), [0, 3]);
}

#[test]
fn a_full_lane_and_a_resend_leave_alone_and_a_paused_lane_stays() {
    let mut batcher = Batcher::new(ProducerConfig { max_aggregate_bytes: 500, ..ProducerConfig::new("s") });
    connect(&mut batcher, 16);
    batcher.push(user_record(0, 5, 600), None, 0, Monotonic::ZERO);
    batcher.push(user_record(1, 60, 10), None, 1, Monotonic::ZERO);
    assert_eq!(take_count(&mut batcher, 0), 1, "the full lane");

    let failed = ProduceFailed { number: 1, error: Some(error("ServiceUnavailable")), blocked_by: None };
    batcher.receive(ProduceResponse { failed: vec![failed], ..Default::default() });
    assert_eq!(take_count(&mut batcher, 20), 1, "the lane that is not paused");

    batcher.push(user_record(2, 30, 10), None, 2, Monotonic::from_millis(65));
    assert_eq!(take_count(&mut batcher, 70), 1, "the resend");
}

/// Every 10 s, shard 0 stores the oldest record that it gets, and throttles the others. `fault` can choose another error
/// for a record. Returns each record that failed, and the second of its failure.
fn throttle(shards: u128, keys: &[u64], fault: impl Fn(u32, u64) -> Option<proto::Error>) -> Vec<(u32, u64)> {
    let retry = Retry::For(Duration::from_secs(30));
    let mut batcher = Batcher::new(ProducerConfig { retry, ..ProducerConfig::new("s") });
    for (id, key) in (0..).zip(keys) {
        batcher.push(user_record(id, *key, 10), None, id, Monotonic::ZERO);
    }
    connect(&mut batcher, shards);
    let mut failures = Vec::new();
    for second in (10..500).step_by(10) {
        let now = Monotonic::from_secs(second);
        batcher.advance(now);
        let sent = take(&mut batcher, now).into_iter().flat_map(|batch| batch.records);
        let id_of = |entry: PutEntry| u32::from_be_bytes(*entry.data.first_chunk().expect("a number"));
        let numbers: BTreeMap<_, _> = sent.map(|it| (id_of(it.entry.expect("an entry")), it.number)).collect();

        let mut response = grant();
        for (id, number) in numbers {
            match fault(id, second).or((!response.stored.is_empty()).then(|| throttled_by(0))) {
                None => response.stored.push(ProduceStored { number, shard_id: "0".into(), ..Default::default() }),
                error => response.failed.push(ProduceFailed { number, error, blocked_by: None }),
            }
        }
        batcher.receive(response);
        batcher.advance(now);
        failures.extend(batcher.results.drain(..).filter(|(_, result)| result.is_err()).map(|(id, _)| (id, second)));
    }
    assert_eq!(batcher.metrics.records_pending, 0);
    failures
}

fn throttled_by(shard: u32) -> proto::Error {
    let message = format!("Rate exceeded for shard {shard} in stream s under account 0.");
    proto::Error { message, ..error("ProvisionedThroughputExceededException") }
}

#[test]
fn no_lane_gives_up_while_its_shard_accepts_records() {
    for seed in 0..30 {
        let random = SeededRandom::new(seed);
        let keys = [(); 30].map(|()| random.u64() % (1 + seed));
        assert_eq!(throttle(1, &keys, |_, _| None), [], "seed {seed}");
    }
}

#[test]
fn the_progress_of_another_shard_does_not_extend_the_retries() {
    for fault in [error("ServiceUnavailable"), throttled_by(1)] {
        assert_eq!(throttle(2, &[60, 5, 5, 5, 5, 5, 5, 5], |id, _| (id == 0).then(|| fault.clone())), [(0, 40)]);
    }
}

#[test]
fn a_record_that_may_be_stored_is_not_resent_after_the_window_despite_progress() {
    let fault = |id: u32, second: u64| {
        assert!(id != 15 || second < 110, "resent at {second} s");
        ([5, 15].contains(&id) && second == 10).then(|| error("InternalFailure"))
    };
    assert_eq!(throttle(1, &[5; 20], fault), [(15, 150)]);
}

#[tokio::test]
async fn ready_receipts_are_not_put_off_by_the_end_of_their_tasks_turn() {
    for _ in 0..1_000 {
        let memory = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("it is free");
        let (waiter, receipt) = Waiter::single(memory, &mpsc::channel(1).0);
        waiter.finish(Err(stopped()));
        assert!(futures::FutureExt::now_or_never(receipt).is_some());
    }
}
