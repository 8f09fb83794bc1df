//! The messages of a SubscribeToShard response.

use super::*;
use crate::event_stream::{DecodedMessage, read as read_message};
use crate::kinesis::Operation;
use crate::kinesis::bad_inputs::{as_json, encoded, good_input};
use anabranch_memory::MemoryBudget;
use anabranch_service::{ApiError, ChildShard, ErrorCode, Record, SubscribeToShardEvent};
use anabranch_types::limits::SUBSCRIPTION_TAKEOVER_AFTER;
use anabranch_types::{Counter, HashKeyRange, SequenceNumber, ShardEpoch, ShardId};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

fn number() -> SequenceNumber {
    let epoch = ShardEpoch { created_s: 1_742_000_000, shard: ShardId(0) };
    SequenceNumber::of_record(epoch, Counter::new(0, 9, 1), NOW)
}

pub(super) fn event(data: &[u8]) -> SubscribeToShardEvent {
    let record = Record {
        sequence_number: number(),
        arrival: Timestamp::from_millis(1_742_000_000_045),
        data: Bytes::copy_from_slice(data),
        partition_key: Bytes::from_static("k\"ä".as_bytes()),
        is_encrypted: false,
    };
    SubscribeToShardEvent {
        records: vec![record],
        continuation: Some(number()),
        millis_behind_latest: 7,
        child_shards: Vec::new(),
        trimmed: None,
        encoded: None,
        grant: None,
    }
}

/// The last event of a closed shard.
fn last() -> SubscribeToShardEvent {
    let child = ChildShard { id: ShardId(2), parents: vec![ShardId(0), ShardId(1)], range: HashKeyRange::FULL };
    SubscribeToShardEvent { records: Vec::new(), continuation: None, child_shards: vec![child], ..event(b"") }
}

/// A server whose subscription ends after `events`.
fn server_with(options: HttpOptions, events: Vec<Result<SubscribeToShardEvent, ApiError>>) -> TestServer {
    let server = server(options);
    server.backend.publish(events.into_iter().map(|event| event.map(Some)).chain([Ok(None)]).collect());
    server
}

/// A server whose subscription stays open after one event.
fn endless_server() -> TestServer {
    let server = server(options());
    server.backend.publish([Ok(Some(event(b"hello")))].into());
    server
}

pub(super) fn subscribe(encoding: Encoding) -> Request<Full<Bytes>> {
    let operation = Operation::SubscribeToShard;
    signed_as(encoding, "SubscribeToShard", encoded(operation, &good_input(operation), encoding).bytes)
}

async fn bytes_of<B>(response: Response<B>) -> Bytes
where
    B: hyper::body::Body<Data = Bytes>,
    B::Error: std::fmt::Debug,
{
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "application/vnd.amazon.eventstream");
    assert!(response.headers().contains_key("x-amzn-requestid"));
    response.into_body().collect().await.expect("a clean end").to_bytes()
}

fn messages(mut bytes: &[u8]) -> Vec<DecodedMessage> {
    let mut messages = Vec::new();
    while let Some((message, rest)) = read_message(bytes) {
        messages.push(message);
        bytes = rest;
    }
    assert!(bytes.is_empty(), "the last message is whole");
    messages
}

/// The type headers and the payload of a message.
fn decode(message: &DecodedMessage) -> (String, Value) {
    let header = |name| message.header(name).unwrap_or("none");
    let encoding = Encoding::ALL.into_iter().find(|encoding| encoding.media_type() == header(":content-type"));
    let payload = Encoded { encoding: encoding.expect("one of ours"), bytes: message.payload.clone().into() };
    let what = [":message-type", ":event-type", ":exception-type"].map(header).join(" ");
    (what, as_json(&payload).expect("it is in its encoding"))
}

const INITIAL: &str = "event initial-response none";
const EVENT: &str = "event SubscribeToShardEvent none";

#[tokio::test(start_paused = true)]
async fn events_follow_the_initial_response_in_the_requests_encoding() {
    for encoding in Encoding::ALL {
        let server = server_with(options(), vec![Ok(event(b"hello")), Ok(last())]);
        let bytes = bytes_of(server.handle(subscribe(encoding)).await).await;
        let messages = messages(&bytes);
        assert!(messages.iter().all(|message| message.header(":content-type") == Some(encoding.media_type())));
        let number = number().to_string();
        let record = json!({
            "SequenceNumber": number, "ApproximateArrivalTimestamp": 1_742_000_000.045, "Data": "aGVsbG8=",
            "PartitionKey": "k\"ä",
        });
        let first = json!({"Records": [record], "ContinuationSequenceNumber": number, "MillisBehindLatest": 7});
        let range = json!({"StartingHashKey": "0", "EndingHashKey": u128::MAX.to_string()});
        let parents = ["shardId-000000000000", "shardId-000000000001"];
        let child = json!({"ShardId": "shardId-000000000002", "ParentShards": parents, "HashKeyRange": range});
        let end = json!({"Records": [], "MillisBehindLatest": 7, "ChildShards": [child]});
        let expected =
            [(INITIAL, json!({})), (EVENT, first), (EVENT, end)].map(|(what, payload)| (what.to_owned(), payload));
        assert_eq!(messages.iter().map(decode).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_is_the_last_message_of_a_subscription() {
    let cases = [
        (ErrorCode::ResourceInUse, "ResourceInUseException"),
        (ErrorCode::ResourceNotFound, "ResourceNotFoundException"),
        (ErrorCode::KmsAccessDenied, "KMSAccessDeniedException"),
        (ErrorCode::KmsDisabled, "KMSDisabledException"),
        (ErrorCode::InternalFailure, "InternalFailureException"),
        (ErrorCode::ServiceUnavailable, "InternalFailureException"),
    ];
    for (code, name) in cases {
        for encoding in Encoding::ALL {
            let server = server_with(options(), vec![Err(ApiError::new(code, "it is \"over\"")), Ok(event(b"never"))]);
            let bytes = bytes_of(server.handle(subscribe(encoding)).await).await;
            let messages: Vec<_> = messages(&bytes).iter().map(decode).collect();
            let end = (format!("exception none {name}"), json!({"message": "it is \"over\""}));
            assert_eq!(messages, [(INITIAL.to_owned(), json!({})), end]);
        }
    }
}

#[tokio::test]
async fn a_rejected_subscription_gets_an_ordinary_error() {
    let (status, text) = read(server(options()).handle(subscribe(Encoding::Json)).await).await;
    assert_eq!((status, text.as_str()), (400, r#"{"__type":"ResourceInUseException","message":"taken"}"#));
}

#[tokio::test(start_paused = true)]
async fn both_protocols_carry_a_stream_to_its_end() {
    let large = vec![7; 600 << 10];
    let events = || vec![Ok(event(b"small")), Ok(event(&large)), Ok(event(b"")), Ok(last())];
    let server = server_with(options(), events());
    let (mut sender, connection) = http1::handshake(TokioIo::new(connect(&server))).await.expect("handshake");
    tokio::spawn(connection);
    let response = sender.send_request(subscribe(Encoding::Json)).await.expect("a response");
    assert_eq!(response.headers()["transfer-encoding"], "chunked");
    let one = bytes_of(response).await;

    let server = server_with(options(), events());
    let io = TokioIo::new(connect(&server));
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.expect("handshake");
    tokio::spawn(connection);
    let mut request = subscribe(Encoding::Json);
    request.headers_mut().remove("host");
    *request.uri_mut() = "http://broker/".parse().expect("a uri");
    let two = bytes_of(sender.send_request(request).await.expect("a response")).await;
    assert_eq!(messages(&one).len(), 5);
    assert_eq!(one, two);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_pauses_for_minutes_still_gets_the_next_events() {
    let large = vec![7; 600 << 10];
    let server = server_with(options(), vec![Ok(event(&large)), Ok(event(&large)), Ok(last())]);
    let (mut sender, connection) = http1::handshake(TokioIo::new(connect(&server))).await.expect("handshake");
    // The client stops reading, so the response fills the buffers.
    let (working, works) = tokio::sync::oneshot::channel::<()>();
    let response = tokio::spawn(async move { sender.send_request(subscribe(Encoding::Json)).await });
    tokio::spawn(async move {
        let mut connection = std::pin::pin!(connection);
        tokio::select! {
            _ = connection.as_mut() => return,
            _ = works => {}
        }
        tokio::time::sleep(Duration::from_secs(200)).await;
        let _ = connection.await;
    });
    let response = response.await.expect("no panic").expect("a response");
    working.send(()).expect("it reads until now");
    assert_eq!(messages(&bytes_of(response).await).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_a_second_after_the_last_event_of_its_shard() {
    let server = server_with(options(), vec![Ok(last())]);
    let mut body = server.handle(subscribe(Encoding::Json)).await.into_body();
    for _ in 0..2 {
        body.frame().await.expect("a message").expect("whole");
    }
    let sent_at = Instant::now();
    assert!(body.frame().await.is_none());
    assert!(sent_at.elapsed() >= Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_cleanly_when_the_node_drains() {
    let server = endless_server();
    let (mut sender, connection) = http1::handshake(TokioIo::new(connect(&server))).await.expect("handshake");
    tokio::spawn(connection);
    let mut body = sender.send_request(subscribe(Encoding::Json)).await.expect("a response").into_body();
    for _ in 0..2 {
        body.frame().await.expect("a message").expect("whole");
    }
    let calls = server.api_tasks();
    let drained = tokio::spawn(async move { calls.shutdown(Duration::from_secs(60)).await });
    assert!(body.frame().await.is_none(), "it ends like an expired subscription");
    assert_eq!(drained.await.expect("no panic"), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_node_ends_no_subscription_before_its_client_may_subscribe_again() {
    let failed = server_with(options(), vec![Err(ApiError::new(ErrorCode::InternalFailure, "corrupt"))]);
    let drained = endless_server();
    drained.api_tasks().shutdown(Duration::from_secs(1)).await.expect("nothing runs");
    for (server, decode) in [(failed, 2), (drained, 2)] {
        let started = Instant::now();
        let bytes = bytes_of(server.handle(subscribe(Encoding::Json)).await).await;
        assert_eq!(messages(&bytes).len(), decode);
        assert!(started.elapsed() > SUBSCRIPTION_TAKEOVER_AFTER);
    }
}

#[tokio::test(start_paused = true)]
async fn the_grant_of_an_event_lasts_until_its_client_has_read_it() {
    let memory = MemoryBudget::new(1 << 20);
    let granted = SubscribeToShardEvent { grant: memory.try_grant(400 << 10), ..event(&vec![7; 400 << 10]) };
    let server = server_with(options(), vec![Ok(granted)]);
    let mut body = server.handle(subscribe(Encoding::Json)).await.into_body();
    body.frame().await.expect("the initial response").expect("whole");
    let message = body.frame().await.expect("an event").expect("whole").into_data().expect("data");
    drop((body, server));
    assert_eq!(memory.free_bytes(), (1 << 20) - message.len());
    drop(message);
    assert_eq!(memory.free_bytes(), 1 << 20);
}

#[tokio::test(start_paused = true)]
async fn a_shared_event_is_encoded_once_in_each_encoding() {
    let shared = Arc::new(anabranch_service::EncodedEvent::default());
    for encoding in Encoding::ALL {
        // The data differs only to show which event was encoded.
        let events =
            [b"hello", b"other"].map(|data| SubscribeToShardEvent { encoded: Some(shared.clone()), ..event(data) });
        let server = server_with(options(), events.into_iter().chain([event(b"hello")]).map(Ok).collect());
        let messages = messages(&bytes_of(server.handle(subscribe(encoding)).await).await);
        assert_eq!([&messages[1], &messages[2]], [&messages[3]; 2]);
    }
}
