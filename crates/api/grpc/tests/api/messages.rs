//! Compressed messages, and messages that would grow far beyond their wire size.

use crate::harness::{Harness, account, details, entry, orders};
use anabranch_grpc_api::{GrpcLimits, GrpcOptions};
use anabranch_http::Verification;
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_client::HealthClient;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::*;
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt, stream};
use tonic::Code;
use tonic::codec::CompressionEncoding::Gzip;

fn put(bytes: usize) -> PutRecordsRequest {
    PutRecordsRequest { stream: orders(), entries: vec![entry("k", &"x".repeat(bytes))] }
}

fn open() -> ProduceRequest {
    ProduceRequest {
        step: Some(Step::Open(ProduceOpen { stream: orders(), record_timeout: None, ..Default::default() })),
    }
}

fn batch(batch: u64, records: Vec<ProduceRecord>) -> ProduceRequest {
    ProduceRequest { step: Some(Step::Batch(ProduceBatch { batch, records, ..Default::default() })) }
}

#[tokio::test(start_paused = true)]
async fn too_many_elements_are_rejected_in_unary_and_streaming_calls_compressed_or_not() {
    let harness = Harness::open();
    for mut client in [harness.records().await, harness.records().await.send_compressed(Gzip)] {
        let request = PutRecordsRequest { stream: orders(), entries: vec![PutEntry::default(); 10_001] };
        let unary = client.put_records(request).await.expect_err("too many");
        let messages = stream::iter([open(), batch(1, vec![ProduceRecord::default(); 10_001])]);
        let responses = client.produce(messages).await.expect("the response head").into_inner();
        let streaming = responses.collect::<Vec<_>>().await.pop().expect("a status").expect_err("too many");
        for (status, field) in [(unary, "entries"), (streaming, "batch.records")] {
            assert_eq!((status.code(), details(&status).field.as_str()), (Code::InvalidArgument, field));
            assert!(status.message().contains("has too many elements"), "{status}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_size_limit_and_the_budget_apply_to_the_decompressed_message() {
    let limits = GrpcLimits { message_bytes_max: 100_000, ..GrpcLimits::default() };
    let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
    let mut client = harness.records().await.send_compressed(Gzip);
    assert_eq!(client.put_records(put(99_000)).await.expect("it fits").into_inner().results.len(), 1);
    assert_eq!(client.put_records(put(100_000)).await.expect_err("too large").code(), Code::OutOfRange);
    let _of_others = harness.memory.charge(harness.memory.free_bytes() - 50_000).expect("it is free");
    assert_eq!(client.put_records(put(99_000)).await.expect_err("no memory").code(), Code::Unavailable);
    client.put_records(put(9_000)).await.expect("it fits");
}

#[tokio::test(start_paused = true)]
async fn a_compressed_batch_releases_its_whole_charge_while_the_stream_stays_open() {
    let harness = Harness::open();
    let (free, (mut sender, messages)) = (harness.memory.free_bytes(), mpsc::channel(1));
    sender.send(open()).await.expect("the channel has capacity");
    let mut client = harness.records().await.send_compressed(Gzip);
    let mut responses = client.produce(messages).await.expect("the response head").into_inner();
    for number in 1..=3 {
        let record = ProduceRecord { number, entry: Some(entry("k", &"x".repeat(100_000))), ..Default::default() };
        sender.send(batch(number, vec![record])).await.expect("the stream is open");
        while responses.message().await.expect("no error").expect("a response").stored.is_empty() {}
        assert_eq!(harness.memory.free_bytes(), free);
    }
}

#[tokio::test(start_paused = true)]
async fn a_compressed_health_check_is_served() {
    let harness = Harness::open();
    let mut client = HealthClient::new(harness.link().await).send_compressed(Gzip);
    assert_eq!(client.check(HealthCheckRequest::default()).await.expect("served").into_inner().status, 1);
}
