//! Behaviour when the memory budget is exhausted, and the memory that clients can hold.

use crate::fake::stored;
use crate::harness::{Harness, entry, orders};
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::*;
use anabranch_runtime::SLOW_AFTER;
use anabranch_service::PutRecordsOutput;
use futures::{FutureExt, StreamExt, stream};
use http::uri::PathAndQuery;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tonic::client::Grpc;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

/// Takes all free memory as soon as a put reaches the backend.
fn exhaust_memory_during_puts(harness: &Harness) {
    let (memory, of_others) = (harness.memory.clone(), Mutex::new(Vec::new()));
    harness.fake.put_records.handle(move |request| {
        let rest = memory.charge(memory.free_bytes()).expect("it is free");
        of_others.lock().expect("the lock is not poisoned").push(rest);
        let results = request.entries.iter().map(|_| Ok(stored(1, 0))).collect();
        async move { Ok(PutRecordsOutput { results }) }.boxed()
    });
}

#[tokio::test(start_paused = true)]
async fn a_written_put_gets_its_response_without_free_memory() {
    let harness = Harness::open();
    exhaust_memory_during_puts(&harness);
    let request = PutRecordsRequest { stream: orders(), entries: vec![entry("k", ""); 100] };
    let response = harness.records().await.put_records(request).await.expect("it is written").into_inner();
    assert_eq!((response.results.len(), response.failed_count), (100, 0));
}

#[tokio::test(start_paused = true)]
async fn a_produce_stream_reports_written_records_without_free_memory() {
    let harness = Harness::open();
    exhaust_memory_during_puts(&harness);
    let record = |number| ProduceRecord { number, entry: Some(entry("k", "")), ..Default::default() };
    let open = Step::Open(ProduceOpen { stream: orders(), record_timeout: None, ..Default::default() });
    let batch = Step::Batch(ProduceBatch { batch: 1, records: (1..=100).map(record).collect(), ..Default::default() });
    let (grant, granted) = oneshot::channel();
    let once_granted = stream::once(async move {
        granted.await.expect("credits come first");
        batch
    });
    let produce_request = stream::iter([open]).chain(once_granted).map(|step| ProduceRequest { step: Some(step) });
    let mut results = harness.records().await.produce(produce_request).await.expect("open").into_inner();
    results.message().await.expect("the stream continues").expect("credits");
    grant.send(()).expect("the client waits for them");
    let mut results_of = 0;
    while let Some(message) = results.message().await.expect("it ends without an error") {
        results_of += message.stored.len();
    }
    assert_eq!(results_of, 100);
}

#[tokio::test(start_paused = true)]
async fn an_unread_put_response_that_holds_its_requests_charge_is_evicted() {
    let harness = Harness::open();
    exhaust_memory_during_puts(&harness);
    let mut client = Grpc::new(harness.link_with_window(0).await);
    client.ready().await.expect("a connection");
    let request = PutRecordsRequest { stream: orders(), entries: vec![entry("k", ""); 100] };
    let path = PathAndQuery::from_static("/anabranch.v1.Records/PutRecords");
    let codec = ProstCodec::<PutRecordsRequest, PutRecordsResponse>::default();
    // Call it as a stream, to receive only the response head.
    let _answer = client.server_streaming(Request::new(request), path, codec).await.expect("the head");
    let _of_others = harness.memory.charge(harness.memory.free_bytes()).expect("it is free");
    tokio::time::advance(SLOW_AFTER).await;
    assert_eq!(harness.memory.open().grow_to_reclaiming(1).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn an_unread_response_does_not_hold_its_requests_memory() {
    let harness = Harness::open();
    let free = harness.memory.free_bytes();
    let mut client = Grpc::new(harness.link_with_window(0).await);
    client.ready().await.expect("a connection");
    let large = Some(entry("k", &"x".repeat(100_000)));
    let request = PutRecordRequest { stream: orders(), entry: large, sequence_number_for_ordering: None };
    let path = PathAndQuery::from_static("/anabranch.v1.Records/PutRecord");
    let codec = ProstCodec::<PutRecordRequest, PutRecordResponse>::default();
    // Call it as a stream, to receive only the response head.
    let _answer = client.server_streaming(Request::new(request), path, codec).await.expect("the head");
    assert_eq!(harness.memory.free_bytes(), free);
}

fn large_put() -> PutRecordsRequest {
    PutRecordsRequest { stream: orders(), entries: vec![entry("k", &"x".repeat(10_000)); 50] }
}

#[tokio::test(start_paused = true)]
async fn a_large_put_waits_for_memory_for_three_seconds_if_it_may_wait() {
    for (waits_max, freed_after, expected) in
        [(1, 2, (Ok(()), 2)), (1, 4, (Err(Code::Unavailable), 3)), (0, 2, (Err(Code::Unavailable), 0))]
    {
        let harness = Harness::with_http(|options| options.limits.waiting_bodies_max = waits_max);
        let others = harness.memory.charge(harness.memory.free_bytes() - 500_000).expect("it is free");
        let mut client = harness.records().await;
        let put = async { (client.put_records(large_put()).await, harness.env.clock.monotonic()) };
        let free = harness.env.sleep(Duration::from_secs(freed_after)).map(|()| drop(others));
        let ((result, at), ()) = futures::join!(put, free);
        assert_eq!((result.map(drop).map_err(|status| status.code()), at.since_start().as_secs()), expected);
    }
}
