//! Produce streams: order, credits, failures and ends.

use crate::fake::stored;
use crate::harness::{Harness, account, details, entry, orders};
use crate::net::Link;
use anabranch_grpc_api::{GrpcLimits, GrpcOptions};
use anabranch_http::Verification;
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_client::HealthClient;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::records_client::RecordsClient;
use anabranch_proto::v1::*;
use anabranch_runtime::SLOW_AFTER;
use anabranch_service::testing::FakeKinesis;
use anabranch_service::{ApiError, ErrorCode, PutRecords, PutRecordsOutput, PutResult, messages};
use futures::stream;
use futures::{FutureExt, StreamExt};
use http::uri::PathAndQuery;
use prost::Message;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tonic::client::Grpc;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// A client's side of a stream.
struct Producer {
    sender: mpsc::Sender<ProduceRequest>,
    receiver: Streaming<ProduceResponse>,
    /// The credit balance: records and bytes.
    credits: (i64, i64),
    received: VecDeque<ProduceResponse>,
}

fn produce_request(step: Step) -> ProduceRequest {
    ProduceRequest { step: Some(step) }
}

fn opening() -> ProduceRequest {
    produce_request(Step::Open(ProduceOpen { stream: orders(), record_timeout: None, ..Default::default() }))
}

fn batch(batch: u64, records: &[(u64, &str)]) -> ProduceRequest {
    let record = |(number, key): &(u64, &str)| ProduceRecord {
        number: *number,
        entry: Some(entry(key, "data")),
        ..Default::default()
    };
    produce_request(Step::Batch(ProduceBatch {
        batch,
        records: records.iter().map(record).collect(),
        ..Default::default()
    }))
}

fn acknowledge(number: u64) -> ProduceRequest {
    produce_request(Step::AcknowledgeFailure(AcknowledgeFailure { number }))
}

impl Producer {
    async fn begin(link: Link, first: ProduceRequest) -> Producer {
        let (sender, produce_request) = mpsc::channel(100);
        sender.send(first).await.expect("the channel has capacity");
        let messages = stream::unfold(produce_request, |mut request_of| async {
            request_of.recv().await.map(|message| (message, request_of))
        });
        let mut client = RecordsClient::new(link).max_decoding_message_size(64 << 20);
        let receiver = client.produce(messages).await.expect("the response head").into_inner();
        Producer { sender, receiver, credits: (0, 0), received: VecDeque::new() }
    }

    /// Opened, with its first credits.
    async fn open(link: Link) -> Producer {
        let mut producer = Producer::begin(link, opening()).await;
        let first = producer.receive().await.expect("credits");
        assert!(first.stored.is_empty() && first.failed.is_empty());
        producer
    }

    async fn send(&self, message: ProduceRequest) {
        self.sender.send(message).await.expect("the stream is open");
    }

    async fn receive(&mut self) -> Result<ProduceResponse, Status> {
        let message = self.receiver.message().await?.expect("not over");
        if let Some(credits) = &message.credits {
            self.credits.0 += credits.records as i64;
            self.credits.1 += credits.bytes as i64;
        }
        Ok(message)
    }

    /// Reads `count` results as (record number, outcome).
    async fn results(&mut self, count: usize) -> Vec<(u64, String)> {
        let mut results = Vec::new();
        while results.len() < count {
            let message = self.receive().await.expect("a response");
            results.extend(message.stored.iter().map(|stored| (stored.number, "stored".to_owned())));
            results.extend(message.failed.iter().map(|failed| {
                let code = failed.error.as_ref().expect("an error").code.clone();
                (failed.number, failed.blocked_by.map_or(code.clone(), |by| format!("{code} {by}")))
            }));
            self.received.push_back(message);
        }
        results
    }

    /// The status that ends the stream.
    async fn end(mut self) -> Status {
        loop {
            match self.receiver.message().await {
                Ok(Some(_)) => {}
                Ok(None) => return Status::ok(""),
                Err(status) => return status,
            }
        }
    }
}

fn results_of(results: &[(u64, &str)]) -> Vec<(u64, String)> {
    results.iter().map(|(number, outcome)| (*number, (*outcome).to_owned())).collect()
}

/// The `key` and `data` of the records that the backend received, in order.
type Written = Arc<Mutex<Vec<String>>>;

/// Makes the backend accept and record every record that `outcome` does not reject.
fn remember(fake: &FakeKinesis, outcome: impl Fn(&str, usize) -> PutResult + Send + Sync + 'static) -> Written {
    let written = Written::default();
    let log = Arc::clone(&written);
    let outcome = Arc::new(outcome);
    fake.put_records.handle(move |request: PutRecords| {
        let (log, outcome) = (Arc::clone(&log), Arc::clone(&outcome));
        async move {
            let mut log = log.lock().expect("the lock is not poisoned");
            let result = |(nth, entry): (usize, &anabranch_service::PutEntry)| {
                let result = outcome(entry.partition_key.as_str(), nth);
                if result.is_ok() {
                    log.push(entry.partition_key.as_str().to_owned());
                }
                result
            };
            Ok(PutRecordsOutput { results: request.entries.iter().enumerate().map(result).collect() })
        }
        .boxed()
    });
    written
}

fn throttled(millis: u64) -> ApiError {
    let error = ApiError::new(ErrorCode::ProvisionedThroughputExceeded, "slow down");
    error.with_retry_after(Duration::from_millis(millis))
}

/// A message from a client with a newer schema.
#[derive(Clone, PartialEq, Message)]
struct Newer {
    #[prost(message, optional, tag = "1")]
    open: Option<ProduceOpen>,
    #[prost(message, optional, tag = "2")]
    batch: Option<ProduceBatch>,
    #[prost(bytes = "vec", tag = "15")]
    unknown: Vec<u8>,
}

#[tokio::test(start_paused = true)]
async fn the_memory_of_unknown_fields_is_released() {
    let harness = Harness::open();
    let free = harness.memory.free_bytes();
    let record = ProduceRecord { number: 1, entry: Some(entry("key", "data")), ..Default::default() };
    let unknown = || vec![7; 100_000];
    let open = Some(ProduceOpen { stream: orders(), record_timeout: None, ..Default::default() });
    let messages = [
        Newer { open, batch: None, unknown: unknown() },
        Newer {
            open: None,
            batch: Some(ProduceBatch { batch: 1, records: vec![record], ..Default::default() }),
            unknown: unknown(),
        },
    ];
    // The client does not end its side, so that the stream stays.
    let produce_request = stream::iter(messages).chain(stream::pending());
    let codec = ProstCodec::<Newer, ProduceResponse>::default();
    let mut client = Grpc::new(harness.link().await);
    client.ready().await.expect("a connection");
    let path = PathAndQuery::from_static("/anabranch.v1.Records/Produce");
    let mut receiver =
        client.streaming(Request::new(produce_request), path, codec).await.expect("the head").into_inner();
    while receiver.message().await.expect("no end").expect("a response").finished_batches.is_empty() {}
    assert_eq!(harness.memory.free_bytes(), free);
}

#[tokio::test(start_paused = true)]
async fn results_report_shard_sequence_number_and_finished_batches() {
    let harness = Harness::open();
    let mut producer = Producer::open(harness.link().await).await;
    assert_eq!(producer.credits, (10_000, 4 << 20));
    producer.send(batch(1, &[(10, "a"), (11, "b"), (12, "a")])).await;
    let mut results = producer.results(3).await;
    results.sort();
    assert_eq!(results, results_of(&[(10, "stored"), (11, "stored"), (12, "stored")]));
    let last = producer.received.back().expect("received");
    assert_eq!((&last.finished_batches[..], &*last.stored[0].shard_id), (&[1][..], "shardId-000000000001"));
    assert!(last.stored[0].sequence_number.len() > 50);
    assert_eq!(producer.credits, (10_003, (4 << 20) + 15));
    let Producer { sender, mut receiver, .. } = producer;
    drop(sender);
    assert!(receiver.message().await.expect("it ends without an error").is_none());
}

#[tokio::test(start_paused = true)]
async fn records_of_a_key_keep_their_order_through_throttling() {
    let harness = Harness::open();
    let calls = Mutex::new(0);
    // Every second call is throttled from its second record on, as by a shard's rate limit.
    let written = remember(&harness.fake, move |_, nth| {
        let mut calls = calls.lock().expect("the lock is not poisoned");
        *calls += usize::from(nth == 0);
        if nth > 0 && *calls % 2 == 1 { Err(throttled(200)) } else { Ok(stored(1, 0)) }
    });
    let mut producer = Producer::open(harness.link().await).await;
    for number in 0..20_u64 {
        producer.send(batch(number + 1, &[(number * 2 + 1, "a"), (number * 2 + 2, "a")])).await;
    }
    let results = producer.results(40).await;
    let numbers: Vec<u64> = results.iter().map(|(number, _)| *number).collect();
    assert_eq!(numbers, (1..=40).collect::<Vec<_>>(), "a key's results are in order");
    assert!(results.iter().all(|(_, outcome)| outcome == "stored"));
    assert_eq!(written.lock().expect("the lock is not poisoned").len(), 40);
}

#[tokio::test(start_paused = true)]
async fn a_failure_blocks_its_key_and_no_other_until_it_is_acknowledged() {
    let harness = Harness::open();
    let fails = Arc::new(Mutex::new(true));
    let failing = Arc::clone(&fails);
    remember(&harness.fake, move |key, _| {
        let fails = key == "a" && *failing.lock().expect("the lock is not poisoned");
        if fails { Err(ApiError::new(ErrorCode::InternalFailure, "broken")) } else { Ok(stored(1, 0)) }
    });
    let mut producer = Producer::open(harness.link().await).await;
    producer.send(batch(1, &[(1, "a")])).await;
    assert_eq!(producer.results(1).await, results_of(&[(1, "InternalFailure")]));
    assert_eq!(producer.credits.0, 10_000, "the record of the failure is kept");
    *fails.lock().expect("the lock is not poisoned") = false;
    producer.send(batch(2, &[(2, "a"), (3, "b"), (4, "a")])).await;
    let mut results = producer.results(3).await;
    results.sort();
    let blocked = "BlockedByEarlierFailure 1";
    assert_eq!(results, results_of(&[(2, blocked), (3, "stored"), (4, blocked)]));
    producer.send(acknowledge(1)).await;
    producer.send(batch(3, &[(5, "a")])).await;
    assert_eq!(producer.results(1).await, results_of(&[(5, "stored")]));
    assert_eq!(producer.credits.0, 10_005, "it came back with the acknowledgement");
}

fn packed(mut request: ProduceRequest) -> ProduceRequest {
    match &mut request.step {
        Some(Step::Open(open)) => open.packed = true,
        Some(Step::Batch(batch)) => anabranch_proto::packed_batch::pack(batch),
        Some(Step::AcknowledgeFailure(_)) | None => {}
    }
    request
}

#[tokio::test(start_paused = true)]
async fn a_packed_stream_reports_consecutive_records_as_one_range() {
    let harness = Harness::open();
    let at = |position| {
        let mut output = stored(1, 0);
        output.sequence_number.counter = anabranch_types::Counter::new(0, 1, position);
        output
    };
    remember(&harness.fake, move |_, nth| Ok(at([0, 1, 2, 9][nth])));
    let mut producer = Producer::begin(harness.link().await, packed(opening())).await;
    assert!(producer.receive().await.expect("credits").packed);
    producer.send(packed(batch(1, &[(5, "a"), (6, ""), (7, "b"), (8, "a"), (9, "c")]))).await;
    let (mut ranges, mut fields) = (Vec::new(), Vec::new());
    while producer.credits.1 == 4 << 20 {
        let response = producer.receive().await.expect("results");
        assert!(response.stored.is_empty());
        ranges.extend(response.stored_ranges.into_iter().map(|range| (range.first_sequence_number, range.numbers)));
        fields.extend(response.failed.into_iter().map(|failed| (failed.number, failed.error.expect("an error").field)));
    }
    let first = |position| at(position).sequence_number.to_string();
    assert_eq!(ranges, [(first(0), vec![5, 7, 8]), (first(9), vec![9])]);
    assert_eq!(fields, [(6, "batch.packed_records[1].partition_key".to_owned())]);
    assert_eq!(producer.credits, (10_004, (4 << 20) + 24));
}

#[tokio::test(start_paused = true)]
async fn tiny_records_are_charged_until_their_batch_is_finished() {
    let records: Vec<(u64, &str)> = (1..=1_000).map(|number| (number, "a")).collect();
    for request in [batch(1, &records), packed(batch(1, &records))] {
        let harness = Harness::open();
        let (free, gate) = (harness.memory.free_bytes(), gated_puts(&harness));
        let mut producer = Producer::open(harness.link().await).await;
        producer.send(request).await;
        while harness.fake.count("PutRecords") == 0 {
            tokio::task::yield_now().await;
        }
        assert!(free - harness.memory.free_bytes() >= 1_000 * 256);
        gate.add_permits(1);
        producer.results(1_000).await;
        harness.env.sleep(SLOW_AFTER).await;
        assert!(free - harness.memory.free_bytes() < 1_000 * 256);
    }
}

#[tokio::test(start_paused = true)]
async fn a_malformed_packed_batch_ends_the_stream_and_writes_nothing() {
    let harness = Harness::open();
    let one = b"\x00\x01a\x00";
    let plain = vec![ProduceRecord { number: 1, entry: Some(entry("a", "")), ..Default::default() }];
    for (packed_records, first_number, records, field) in [
        ([&one[..], b"\x00\x01a\x05"].concat(), 1, Vec::new(), "batch.packed_records[1]"),
        (b"\x08\x01a\x00".to_vec(), 1, Vec::new(), "batch.packed_records[0]"),
        (one.repeat(5_001), 1, Vec::new(), "batch.packed_records"),
        (one.repeat(2), u64::MAX, Vec::new(), "batch.first_number"),
        (one.to_vec(), 2, plain, "batch.records"),
    ] {
        let producer = Producer::begin(harness.link().await, packed(opening())).await;
        let batch = ProduceBatch { packed_records: packed_records.into(), first_number, records, ..Default::default() };
        producer.send(produce_request(Step::Batch(batch))).await;
        let status = producer.end().await;
        assert_eq!((status.code(), details(&status).field.as_str()), (Code::InvalidArgument, field));
    }
    assert_eq!(harness.fake.count("PutRecords"), 0);
}

/// A batch of records that can never be written, each of a key of its own.
fn odd_batch(batch: u64, numbers: Range<u64>) -> ProduceRequest {
    let odd = |number: u64| PutEntry { explicit_hash_key: Some("x".to_owned()), ..entry(&number.to_string(), "") };
    let records = numbers.map(|number| ProduceRecord { number, entry: Some(odd(number)), ..Default::default() });
    produce_request(Step::Batch(ProduceBatch { batch, records: records.collect(), ..Default::default() }))
}

#[tokio::test(start_paused = true)]
async fn failures_are_charged_until_they_are_acknowledged() {
    let harness = Harness::open();
    let free = harness.memory.free_bytes();
    let mut producer = Producer::open(harness.link().await).await;
    producer.send(odd_batch(1, 1..4)).await;
    producer.results(3).await;
    assert!(harness.memory.free_bytes() < free);
    for number in 1..4 {
        producer.send(acknowledge(number)).await;
    }
    producer.send(batch(2, &[(4, "1")])).await;
    assert_eq!(producer.results(1).await, results_of(&[(4, "stored")]));
    assert_eq!(harness.memory.free_bytes(), free);
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_is_not_evicted_for_an_open_failure() {
    let harness = Harness::open();
    let mut producer = Producer::open(harness.link().await).await;
    producer.send(odd_batch(1, 1..2)).await;
    producer.results(1).await;
    tokio::time::advance(SLOW_AFTER).await;
    assert!(harness.memory.charge(harness.memory.free_bytes() + 1).is_err());
    assert_eq!(harness.memory.usage().reclaimed, 0);
}

/// Each put waits for a permit from the gate.
fn gated_puts(harness: &Harness) -> Arc<Semaphore> {
    let gate = Arc::new(Semaphore::new(0));
    let waiting = Arc::clone(&gate);
    harness.fake.put_records.handle(move |request| {
        let gate = Arc::clone(&waiting);
        async move {
            gate.acquire().await.expect("never closed").forget();
            Ok(PutRecordsOutput { results: request.entries.iter().map(|_| Ok(stored(1, 0))).collect() })
        }
        .boxed()
    });
    gate
}

/// Opens a stream whose first record stays in flight until the gate opens.
async fn with_a_record_in_flight(harness: &Harness) -> (Arc<Semaphore>, Producer) {
    let gate = gated_puts(harness);
    let producer = Producer::open(harness.link().await).await;
    producer.send(batch(1, &[(1, "a")])).await;
    while harness.fake.count("PutRecords") == 0 {
        tokio::task::yield_now().await;
    }
    (gate, producer)
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_memory_for_another_failure_continues() {
    let harness = Harness::open();
    let gate = gated_puts(&harness);
    let mut producer = Producer::open(harness.link().await).await;
    // With the next batch, nearly all of the first 16 KiB that a stream is charged.
    producer.send(sized_batch(1, &[(1, "a", 7_050)])).await;
    while harness.fake.count("PutRecords") == 0 {
        tokio::task::yield_now().await;
    }
    let _of_others = harness.memory.charge(harness.memory.free_bytes()).expect("it is free");
    producer.send(odd_batch(2, 2..7)).await;
    producer.results(5).await;
    gate.add_permits(2);
    producer.send(batch(3, &[(7, "a")])).await;
    assert_eq!(producer.results(2).await, results_of(&[(1, "stored"), (7, "stored")]));
}

/// Sends 1 MiB on each of 16 streams. That is within their credits, but costs 32 MiB.
async fn saturate(harness: &Harness, batches: u64, shared: Option<Link>) -> Vec<Producer> {
    let mut producers = Vec::new();
    for _ in 0..16 {
        let link = if let Some(link) = &shared { link.clone() } else { harness.link().await };
        producers.push(Producer::open(link).await);
    }
    for number in 1..=batches {
        for producer in &producers {
            producer.send(sized_batch(number, &[(number, "a", (1 << 20) / batches as usize)])).await;
        }
    }
    producers
}

#[tokio::test(start_paused = true)]
async fn saturating_streams_are_slowed_and_leave_memory_to_others() {
    for (batches, shares_connection) in [(16, false), (1, false), (16, true), (1, true)] {
        let harness = Harness::with_memory(24 << 20);
        let gate = gated_puts(&harness);
        let shared = if shares_connection { Some(harness.link().await) } else { None };
        let producers = saturate(&harness, batches, shared).await;
        // Paused time advances only when all tasks are idle.
        harness.env.sleep(3 * SLOW_AFTER).await;
        let (calls, light) = (harness.fake.count("PutRecords"), Producer::open(harness.link().await).await);
        light.send(batch(1, &[(1, "b")])).await;
        harness.env.sleep(Duration::from_millis(1)).await;
        assert_eq!(harness.fake.count("PutRecords"), calls + 1, "a light producer does not wait");
        gate.add_permits(1_000);
        for mut producer in producers {
            let expected: Vec<_> = (1..=batches).map(|number| (number, "stored".to_owned())).collect();
            assert_eq!(producer.results(expected.len()).await, expected);
        }
        let usage = harness.memory.usage();
        assert_eq!((usage.rejected, usage.reclaimed), (0, 0), "{batches} batches, shared: {shares_connection}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_waits_for_memory_that_others_hold_and_is_not_evicted_meanwhile() {
    let harness = Harness::open();
    let mut producer = Producer::open(harness.link().await).await;
    // The batch gets some memory, and stops halfway.
    let of_others = harness.memory.charge(harness.memory.free_bytes() - 300_000).expect("it is free");
    producer.send(sized_batch(1, &[(1, "a", 500_000)])).await;
    harness.env.sleep(10 * SLOW_AFTER).await;
    assert_eq!((harness.fake.count("PutRecords"), harness.memory.usage().reclaimed), (0, 0));
    drop(of_others);
    assert_eq!(producer.results(1).await, results_of(&[(1, "stored")]));
}

#[tokio::test(start_paused = true)]
async fn a_saturated_data_stream_leaves_turns_to_other_data_streams() {
    let harness = Harness::with_memory(24 << 20);
    let _gate = gated_puts(&harness);
    let _producers = saturate(&harness, 1, None).await;
    harness.env.sleep(3 * SLOW_AFTER).await;
    let calls = harness.fake.count("PutRecords");
    let stream = Some(StreamRef { by: Some(stream_ref::By::Name("other".to_owned())) });
    let opening = produce_request(Step::Open(ProduceOpen { stream, ..Default::default() }));
    let mut other = Producer::begin(harness.link().await, opening).await;
    other.receive().await.expect("credits");
    other.send(sized_batch(1, &[(1, "a", 900_000)])).await;
    harness.env.sleep(Duration::from_millis(1)).await;
    assert_eq!(harness.fake.count("PutRecords"), calls + 1);
}

#[tokio::test(start_paused = true)]
async fn a_shortage_does_not_give_every_waiting_stream_a_turn() {
    let harness = Harness::with_memory(24 << 20);
    let gate = gated_puts(&harness);
    let of_others = harness.memory.charge(20 << 20).expect("it is free");
    let producers = saturate(&harness, 1, None).await;
    harness.env.sleep(3 * SLOW_AFTER).await;
    drop(of_others);
    harness.env.sleep(3 * SLOW_AFTER).await;
    let free = harness.memory.free_bytes();
    assert!(free >= 2 << 20, "the streams leave only {free} bytes");
    gate.add_permits(1_000);
    for mut producer in producers {
        assert_eq!(producer.results(1).await, results_of(&[(1, "stored")]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_after_30_seconds_without_any_memory() {
    let harness = Harness::open();
    let producer = Producer::open(harness.link().await).await;
    let _of_others = harness.memory.charge(harness.memory.free_bytes()).expect("it is free");
    let begun = harness.env.clock.monotonic();
    producer.send(batch(1, &[(1, "a")])).await;
    assert_eq!(producer.end().await.code(), Code::Unavailable);
    assert_eq!((harness.env.clock.monotonic() - begun).as_secs(), 30);
}

/// A server on which as many streams wait for memory as may.
fn without_waits() -> Harness {
    Harness::with_http(|options| options.limits.waiting_bodies_max = 0)
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_may_not_wait_for_memory_finishes_its_records_and_ends() {
    let harness = without_waits();
    let (gate, mut producer) = with_a_record_in_flight(&harness).await;
    // The accepted record stays in flight. Neither the stream's next batch nor other clients' need for memory evicts
    // it.
    tokio::time::advance(SLOW_AFTER).await;
    let _of_others = harness.memory.charge(harness.memory.free_bytes()).expect("it is free");
    producer.send(sized_batch(2, &[(2, "a", 10_000)])).await;
    while harness.memory.usage().rejected == 0 {
        tokio::task::yield_now().await;
    }
    tokio::time::advance(SLOW_AFTER).await;
    assert!(harness.memory.charge(1).is_err());
    assert_eq!(harness.memory.usage().reclaimed, 0);
    let credits = producer.credits;
    gate.add_permits(1);
    assert_eq!(producer.results(1).await, results_of(&[(1, "stored")]));
    assert_eq!(producer.credits, credits, "it takes no more");
    assert_eq!(producer.end().await.code(), Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn streams_that_end_without_memory_hold_up_no_other_call_on_their_connection() {
    let harness = without_waits();
    let _gate = gated_puts(&harness);
    let link = harness.link().await;
    let mut producers = Vec::new();
    for count in 1..=5 {
        let producer = Producer::open(link.clone()).await;
        producer.send(batch(1, &[(1, "a")])).await;
        while harness.fake.count("PutRecords") < count {
            tokio::task::yield_now().await;
        }
        producers.push(producer);
    }
    let _of_others = harness.memory.charge(harness.memory.free_bytes()).expect("it is free");
    // Each stream sends more than its own window, and together they exceed the connection's window.
    for producer in &producers {
        producer.send(sized_batch(2, &[(2, "a", 1 << 20)])).await;
        producer.send(sized_batch(3, &[(3, "a", 1 << 20)])).await;
    }
    // Paused time advances only when all tasks are idle.
    harness.env.sleep(SLOW_AFTER).await;
    let begun = harness.env.clock.monotonic();
    HealthClient::new(link).check(HealthCheckRequest::default()).await.expect("a response");
    assert_eq!(harness.env.clock.monotonic(), begun, "at once");
}

#[tokio::test(start_paused = true)]
async fn a_record_that_is_throttled_past_its_timeout_fails() {
    let harness = Harness::open();
    remember(&harness.fake, |_, _| Err(throttled(300)));
    let timeout = Some(prost_types::Duration { seconds: 2, nanos: 0 });
    let first =
        produce_request(Step::Open(ProduceOpen { stream: orders(), record_timeout: timeout, ..Default::default() }));
    let mut producer = Producer::begin(harness.link().await, first).await;
    producer.receive().await.expect("credits");
    let begun = harness.env.clock.monotonic();
    producer.send(batch(1, &[(1, "a")])).await;
    assert_eq!(producer.results(1).await, results_of(&[(1, "ProvisionedThroughputExceededException")]));
    let error = producer.received[0].failed[0].error.clone().expect("an error");
    assert_eq!(error.retry_after.map(|span| span.nanos), Some(300_000_000));
    let took = harness.env.clock.monotonic() - begun;
    assert!((Duration::from_millis(1_700)..=Duration::from_secs(2)).contains(&took), "{took:?}");
    assert_eq!(harness.fake.count("PutRecords"), 7);
}

async fn with_record_timeout(harness: &Harness, seconds: i64) -> Producer {
    let record_timeout = Some(prost_types::Duration { seconds, nanos: 0 });
    let open = ProduceOpen { stream: orders(), record_timeout, ..Default::default() };
    let mut producer = Producer::begin(harness.link().await, produce_request(Step::Open(open))).await;
    producer.receive().await.expect("credits");
    producer
}

fn no_leader() -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, "no leader")
}

#[tokio::test(start_paused = true)]
async fn an_outage_ends_the_stream_with_its_first_failure_and_all_other_results() {
    for seconds in [5, 30] {
        let harness = Harness::open();
        remember(&harness.fake, |_, _| Err(no_leader()));
        let mut producer = with_record_timeout(&harness, seconds).await;
        let begun = harness.env.clock.monotonic();
        producer.send(batch(1, &[(1, "a")])).await;
        harness.env.sleep(Duration::from_secs(3)).await;
        producer.send(batch(2, &[(2, "b")])).await;

        assert_eq!(producer.results(2).await, results_of(&[(1, "ServiceUnavailable"), (2, "ServiceUnavailable")]));
        assert_eq!(producer.end().await.code(), Code::Unavailable);
        assert_eq!((harness.env.clock.monotonic() - begun).as_secs_f64().round() as i64, seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn a_half_closed_stream_ends_as_unavailable_only_after_a_lasting_outage() {
    for (error, seconds, code) in
        [(no_leader(), 5, Code::Unavailable), (no_leader(), 1, Code::Ok), (throttled(100), 10, Code::Ok)]
    {
        let harness = Harness::open();
        remember(&harness.fake, move |_, _| Err(error.clone()));
        let mut producer = with_record_timeout(&harness, seconds).await;
        producer.send(batch(1, &[(1, "a")])).await;
        producer.sender = mpsc::channel(1).0;
        assert_eq!(producer.end().await.code(), code, "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_stores_some_records_outlasts_the_outage_of_others() {
    let harness = Harness::open();
    remember(&harness.fake, |key, _| if key == "down" { Err(no_leader()) } else { Ok(stored(1, 0)) });
    let mut producer = with_record_timeout(&harness, 5).await;
    producer.send(batch(1, &[(1, "down")])).await;
    for number in 2..10 {
        harness.env.sleep(Duration::from_secs(1)).await;
        producer.send(batch(number, &[(number, "up")])).await;
    }
    assert_eq!(producer.results(9).await.iter().filter(|(_, outcome)| outcome == "stored").count(), 8);
    producer.sender = mpsc::channel(1).0;
    assert_eq!(producer.end().await.code(), Code::Ok);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_breaks_a_rule_fails_alone_and_names_it() {
    let harness = Harness::open();
    let mut producer = Producer::open(harness.link().await).await;
    let large = PutEntry { data: vec![0; (1 << 20) + 1].into(), ..entry("large", "") };
    let odd = PutEntry { explicit_hash_key: Some("x".to_owned()), ..entry("odd", "") };
    let records = [entry("", ""), odd, large, entry("good", "")];
    let records =
        (1..).zip(records).map(|(number, entry)| ProduceRecord { number, entry: Some(entry), ..Default::default() });
    producer
        .send(produce_request(Step::Batch(ProduceBatch { batch: 1, records: records.collect(), ..Default::default() })))
        .await;
    let mut results = producer.results(4).await;
    results.sort();
    let expected =
        [(1, "ValidationException"), (2, "InvalidArgumentException"), (3, "ValidationException"), (4, "stored")];
    assert_eq!(results, results_of(&expected));
    let failed = producer.received.iter().flat_map(|message| &message.failed);
    let mut fields: Vec<_> = failed.map(|failed| failed.error.clone().expect("an error").field).collect();
    fields.sort();
    let expected = [
        "batch.records[0].entry.partition_key",
        "batch.records[1].entry.explicit_hash_key",
        "batch.records[2].entry.data",
    ];
    assert_eq!(fields, expected);
}

fn sized_batch(batch: u64, records: &[(u64, &str, usize)]) -> ProduceRequest {
    let record = |(number, key, bytes): &(u64, &str, usize)| {
        let entry = PutEntry { data: vec![0; *bytes].into(), ..entry(key, "") };
        ProduceRecord { number: *number, entry: Some(entry), ..Default::default() }
    };
    produce_request(Step::Batch(ProduceBatch {
        batch,
        records: records.iter().map(record).collect(),
        ..Default::default()
    }))
}

#[tokio::test(start_paused = true)]
async fn records_are_checked_against_the_current_size_limit() {
    let harness = Harness::open();
    let mut producer = Producer::open(harness.link().await).await;
    harness.fake.record_bytes_max.store(2 << 20, Ordering::Relaxed);
    producer.send(sized_batch(1, &[(1, "a", 2 << 20)])).await;
    assert_eq!(producer.results(1).await, results_of(&[(1, "stored")]));
    producer.send(sized_batch(2, &[(2, "a", (2 << 20) + 1)])).await;
    assert_eq!(producer.results(1).await, results_of(&[(2, "ValidationException")]));
}

#[tokio::test(start_paused = true)]
async fn a_pending_record_above_a_lowered_size_limit_fails_alone() {
    let harness = Harness::open();
    let limit = Arc::clone(&harness.fake.record_bytes_max);
    harness.fake.put_records.handle(move |request: PutRecords| {
        limit.store(1_000, Ordering::Relaxed);
        let is_rejected = request.entries.iter().any(|entry| entry.data.len() > 1_000);
        let results = request.entries.iter().map(|_| Ok(stored(1, 0))).collect();
        let error = messages::record_too_large("records.2.member.data", 1_000);
        async move { if is_rejected { Err(error) } else { Ok(PutRecordsOutput { results }) } }.boxed()
    });
    let mut producer = Producer::open(harness.link().await).await;
    producer.send(sized_batch(1, &[(1, "a", 10), (2, "a", 1_001), (3, "b", 10), (4, "a", 10)])).await;
    let mut results = producer.results(4).await;
    results.sort();
    let expected = [(1, "stored"), (2, "ValidationException"), (3, "stored"), (4, "BlockedByEarlierFailure 2")];
    assert_eq!(results, results_of(&expected));
}

#[tokio::test(start_paused = true)]
async fn a_protocol_violation_is_named() {
    let harness = Harness::open();
    let good = batch(5, &[(5, "a")]);
    let absent = Some(StreamRef { by: Some(stream_ref::By::Name("absent".to_owned())) });
    let long = Some(prost_types::Duration { seconds: 301, nanos: 0 });
    for (messages, code, field) in [
        (vec![batch(1, &[(1, "a")])], Code::InvalidArgument, "open"),
        (vec![opening(), opening()], Code::InvalidArgument, "open"),
        (vec![opening(), ProduceRequest { step: None }], Code::InvalidArgument, "step"),
        (vec![opening(), batch(1, &[])], Code::InvalidArgument, "batch.records"),
        (vec![opening(), good.clone(), batch(5, &[(6, "a")])], Code::InvalidArgument, "batch.batch"),
        (vec![opening(), good.clone(), batch(6, &[(5, "a")])], Code::InvalidArgument, "batch.records[0].number"),
        (vec![opening(), good, acknowledge(5)], Code::InvalidArgument, "acknowledge_failure.number"),
        (
            vec![produce_request(Step::Open(ProduceOpen { stream: None, record_timeout: None, ..Default::default() }))],
            Code::InvalidArgument,
            "open.stream",
        ),
        (
            vec![produce_request(Step::Open(ProduceOpen {
                stream: absent,
                record_timeout: None,
                ..Default::default()
            }))],
            Code::NotFound,
            "",
        ),
        (
            vec![produce_request(Step::Open(ProduceOpen {
                stream: orders(),
                record_timeout: long,
                ..Default::default()
            }))],
            Code::InvalidArgument,
            "open.record_timeout",
        ),
    ] {
        let mut messages = messages.into_iter();
        let producer = Producer::begin(harness.link().await, messages.next().expect("one")).await;
        for message in messages {
            // The stream may be over before the last one.
            let _ended = producer.sender.send(message).await;
        }
        let status = producer.end().await;
        assert_eq!((status.code(), details(&status).field.as_str()), (code, field), "{status:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_batch_may_follow_the_open_message_at_once() {
    let harness = Harness::open();
    let mut client = harness.records().await;
    // The session chooses at random among the events that are ready.
    for _ in 0..32 {
        let messages = stream::iter([opening(), batch(1, &[(1, "a")])]);
        let responses = client.produce(messages).await.expect("the response head").into_inner();
        let responses: Vec<_> = responses.map(|response| response.expect("no error")).collect().await;
        assert_eq!(responses[0].credits, Some(ProduceCredits { records: 10_000, bytes: 4 << 20 }));
        assert_eq!(responses.iter().map(|response| response.stored.len()).sum::<usize>(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn credits_bound_the_pending_records() {
    let limits = GrpcLimits { produce_records: 10, produce_bytes: 1_000, ..GrpcLimits::default() };
    let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
    let gate = gated_puts(&harness);
    let mut producer = Producer::open(harness.link().await).await;
    assert_eq!(producer.credits, (10, 1_000));
    // More than all credits, while nothing is outstanding.
    let large = ProduceRecord { number: 1, entry: Some(entry("a", &"x".repeat(5_000))), ..Default::default() };
    producer
        .send(produce_request(Step::Batch(ProduceBatch { batch: 1, records: vec![large], ..Default::default() })))
        .await;
    gate.add_permits(1);
    assert_eq!(producer.results(1).await, results_of(&[(1, "stored")]));
    assert_eq!(producer.credits, (11, 1_000 + 5_001));
    let ten: Vec<(u64, &str)> = (2..12).map(|number| (number, "a")).collect();
    producer.send(batch(2, &ten)).await;
    producer.send(batch(3, &[(12, "a")])).await;
    let status = producer.end().await;
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.message().contains("a batch of 1 records and 5 bytes, with credits for 0 and 950"), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_stalls_only_itself() {
    let harness = Harness::open();
    let link = harness.link_with_window(100).await;
    let deaf = Producer::begin(link.clone(), opening()).await;
    for number in 1..=90_u64 {
        let records: Vec<(u64, &str)> = (0..100).map(|nth| (number * 100 + nth, "a")).collect();
        deaf.send(batch(number, &records)).await;
    }
    // The same connection, the same node.
    let other = Link::clone(&link);
    let mut lively = Producer::open(other).await;
    lively.send(batch(1, &[(1, "b")])).await;
    assert_eq!(lively.results(1).await, results_of(&[(1, "stored")]));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_is_evicted_even_after_a_half_close() {
    for has_half_closed in [true, false] {
        let harness = Harness::open();
        let gate = gated_puts(&harness);
        gate.add_permits(9);
        let producer = Producer::begin(harness.link_with_window(0).await, opening()).await;
        for number in 1..=10 {
            producer.send(batch(number, &[(number, "a")])).await;
            while harness.fake.count("PutRecords") < number as usize {
                tokio::task::yield_now().await;
            }
        }
        let Producer { sender, receiver: _receiver, .. } = producer;
        let _sender = (!has_half_closed).then_some(sender);
        // Paused time advances only when all tasks are idle, so the end of the request has arrived by then. A record
        // may be written meanwhile without the client reading its result.
        harness.env.sleep(SLOW_AFTER / 2).await;
        gate.add_permits(1);
        harness.env.sleep(SLOW_AFTER / 2).await;
        assert!(harness.memory.charge(harness.memory.free_bytes() + 1).is_err());
        assert_eq!(harness.memory.usage().reclaimed, 1, "has half-closed: {has_half_closed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_ends_the_stream() {
    let harness = Harness::open();
    let tasks = harness.server.api_tasks();
    harness.fake.put_records.handle(|_| std::future::pending().boxed());
    let producer = Producer::open(harness.link().await).await;
    producer.send(batch(1, &[(1, "a")])).await;
    while harness.fake.count("PutRecords") == 0 {
        tokio::task::yield_now().await;
    }
    drop(producer);
    while tasks.running() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_at_its_deadline() {
    let harness = Harness::open();
    let mut request = Request::new(stream::once(async { opening() }).chain_pending());
    request.set_timeout(Duration::from_secs(7));
    let begun = harness.env.clock.monotonic();
    let mut client = harness.records().await;
    let mut receiver = client.produce(request).await.expect("open").into_inner();
    receiver.message().await.expect("credits");
    let status = receiver.message().await.expect_err("the deadline has passed");
    assert_eq!(
        (status.code(), harness.env.clock.monotonic() - begun),
        (Code::DeadlineExceeded, Duration::from_secs(7))
    );
}

/// A request stream that stays open after its last message.
trait ChainPending: futures::Stream + Sized {
    fn chain_pending(self) -> stream::Chain<Self, stream::Pending<Self::Item>> {
        futures::StreamExt::chain(self, stream::pending())
    }
}

impl<T: futures::Stream> ChainPending for T {}

#[tokio::test(start_paused = true)]
async fn a_draining_node_finishes_pending_records_and_requests_a_new_stream() {
    let harness = Harness::open();
    let (gate, mut producer) = with_a_record_in_flight(&harness).await;
    let calls = harness.server.api_tasks();
    let drained = tokio::spawn(async move { calls.shutdown(Duration::from_secs(20)).await });
    while !harness.server.api_tasks().stopping().is_cancelled() {
        tokio::task::yield_now().await;
    }
    gate.add_permits(1);
    assert_eq!(producer.results(1).await, results_of(&[(1, "stored")]));
    let status = producer.end().await;
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "The node is draining; open the stream again."));
    drained.await.expect("no panic").expect("nothing delays the drain");
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_does_not_wait_for_the_message_that_opens_a_stream() {
    let harness = Harness::open();
    let mut client = harness.records().await;
    let mut receiver = client.produce(stream::pending::<ProduceRequest>()).await.expect("its head").into_inner();
    let calls = harness.server.api_tasks();
    let drained = tokio::spawn(async move { calls.shutdown(Duration::from_secs(1)).await });
    let status = receiver.message().await.expect_err("it never opened");
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "The node is draining; open the stream again."));
    drained.await.expect("no panic").expect("nothing delays the drain");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_deleted_ends_the_produce_stream() {
    let harness = Harness::open();
    harness
        .fake
        .put_records
        .handle(|_| async { Err(ApiError::new(ErrorCode::ResourceNotFound, "Stream orders is gone.")) }.boxed());
    let producer = Producer::open(harness.link().await).await;
    producer.send(batch(1, &[(1, "a")])).await;
    let status = producer.end().await;
    assert_eq!((status.code(), details(&status).code.as_str()), (Code::NotFound, "ResourceNotFoundException"));
}

#[tokio::test(start_paused = true)]
async fn the_number_of_streams_is_limited() {
    let limits = GrpcLimits { long_streams_max: 1, ..GrpcLimits::default() };
    let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
    let link = harness.link().await;
    let first = Producer::open(link.clone()).await;
    let rejected = RecordsClient::new(link.clone()).produce(stream::iter([opening()])).await;
    assert_eq!(rejected.expect_err("one too many").code(), Code::ResourceExhausted);
    drop(first);
    let mut again = RecordsClient::new(link);
    while again.produce(stream::iter([opening()])).await.is_err() {
        tokio::task::yield_now().await;
    }
}
