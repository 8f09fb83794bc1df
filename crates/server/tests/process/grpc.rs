//! The gRPC API of a real node, on the shared client port.

use crate::harness::http::get;
use crate::harness::node::Node;
use anabranch_proto::v1::consumers_client::ConsumersClient;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::records_client::RecordsClient;
use anabranch_proto::v1::resources_client::ResourcesClient;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::streams_client::StreamsClient;
use anabranch_proto::v1::*;
use futures::future::BoxFuture;
use futures::stream::{StreamExt, select_all};
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Code, Streaming};

/// A connection as tonic's clients use it.
#[derive(Clone)]
struct Link(SendRequest<Body>);

impl Link {
    async fn to(address: SocketAddr) -> Link {
        let socket = tokio::net::TcpStream::connect(address).await.expect("it listens");
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(socket)).await.expect("HTTP/2");
        tokio::spawn(connection);
        Link(sender)
    }
}

impl Service<http::Request<Body>> for Link {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<http::Response<Incoming>, hyper::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path().to_owned();
        *request.uri_mut() = format!("http://node{path}").parse().expect("a uri");
        Box::pin(self.0.send_request(request))
    }
}

fn orders() -> Option<StreamRef> {
    Some(StreamRef { by: Some(stream_ref::By::Name("orders".to_owned())) })
}

fn step_request(step: Step) -> ProduceRequest {
    ProduceRequest { step: Some(step) }
}

async fn follow(link: &Link, shard: &str) -> Streaming<FollowResponse> {
    let position = Some(StartingPosition { start: Some(Start::TrimHorizon(Here {})) });
    let request = FollowRequest { stream: orders(), shard_id: shard.to_owned(), position };
    RecordsClient::new(link.clone()).follow(request).await.expect("followed").into_inner()
}

/// Enough to exceed the limits of two shards, so that the node has to retry some records.
const BATCHES: u64 = 40;
const BATCH_RECORDS: u64 = 100;
const KEYS: u64 = 17;

#[tokio::test]
async fn produced_records_are_followed_in_key_order_until_the_node_drains() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = Node::start(directory.path(), &[]);
    let address = node.ready();
    let link = Link::to(address).await;
    let mut streams = StreamsClient::new(link.clone());
    let request = CreateStreamRequest { name: "orders".to_owned(), shard_count: 2, ..CreateStreamRequest::default() };
    streams.create_stream(request).await.expect("created");
    let request = ListShardsRequest { stream: orders(), ..ListShardsRequest::default() };
    let shards = streams.list_shards(request).await.expect("listed").into_inner().shards;
    let mut followers = Vec::new();
    for shard in &shards {
        followers.push(follow(&link, &shard.shard_id).await);
    }

    let (sender, receiver) = mpsc::channel(4);
    let messages =
        futures::stream::unfold(receiver, |mut receiver| async { receiver.recv().await.map(|next| (next, receiver)) });
    sender
        .send(step_request(Step::Open(ProduceOpen { stream: orders(), record_timeout: None, ..Default::default() })))
        .await
        .expect("the channel has capacity");
    let mut responses = RecordsClient::new(link.clone()).produce(messages).await.expect("open").into_inner();
    // Nothing may be sent before there are credits for it.
    let granted = responses.message().await.expect("a response").expect("credits").credits.expect("credits");
    assert!(granted.records >= BATCHES * BATCH_RECORDS, "{granted:?}");
    tokio::spawn(async move {
        for batch in 1..=BATCHES {
            let record = |nth: u64| {
                let number = (batch - 1) * BATCH_RECORDS + nth;
                let partition_key = format!("key {}", number % KEYS);
                let data = number.to_string().into();
                ProduceRecord {
                    number,
                    entry: Some(PutEntry { partition_key, explicit_hash_key: None, data }),
                    ..Default::default()
                }
            };
            let records = (1..=BATCH_RECORDS).map(record).collect();
            sender
                .send(step_request(Step::Batch(ProduceBatch { batch, records, ..Default::default() })))
                .await
                .expect("the stream is open");
        }
    });
    let mut stored = BTreeMap::new();
    while let Some(message) = responses.message().await.expect("a response") {
        assert_eq!(message.failed, Vec::new());
        stored.extend(message.stored.into_iter().map(|stored| (stored.number, stored.sequence_number)));
    }
    assert_eq!(stored.len() as u64, BATCHES * BATCH_RECORDS, "each record is acknowledged, then the stream ends");

    let mut by_key: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    let (mut followers, mut read) = (select_all(followers), 0);
    while read < stored.len() {
        let message = followers.next().await.expect("they go on").expect("they go on");
        read += message.records.len();
        for record in message.records {
            let number = std::str::from_utf8(&record.data).expect("text").parse().expect("a number");
            assert_eq!(record.sequence_number, stored[&number], "I2");
            by_key.entry(record.partition_key).or_default().push(number);
        }
    }
    assert_eq!(read, stored.len());
    assert!(by_key.values().all(|numbers| numbers.is_sorted()), "I4: {by_key:?}");
    let (_, metrics) = get(address, "/metrics");
    assert!(metrics.contains("anabranch_grpc_calls_total"), "{metrics}");
    assert!(metrics.contains("anabranch_storage_records_refused_total{reason=\"throttled\"}"), "{metrics}");

    node.signal(Signal::TERM);
    let ends: Vec<_> = followers.map(|end| end.map_err(|status| status.code())).collect().await;
    assert_eq!(ends, [Err(Code::Unavailable), Err(Code::Unavailable)]);
    assert_eq!(node.end().code, Some(0));
}

#[tokio::test]
async fn a_stream_is_configured_tagged_and_read_by_a_consumer_until_it_is_deregistered() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = Node::start(directory.path(), &[]);
    let link = Link::to(node.ready()).await;
    let mut streams = StreamsClient::new(link.clone());
    let request = CreateStreamRequest {
        name: "orders".to_owned(),
        mode: StreamMode::OnDemand.into(),
        max_record_bytes: Some(2 << 20),
        tags: vec![Tag { key: "team".to_owned(), value: "billing".to_owned() }],
        ..CreateStreamRequest::default()
    };
    streams.create_stream(request).await.expect("created");
    let request = DescribeStreamSummaryRequest { stream: orders() };
    let mut retention = streams.describe_stream_summary(request).await.expect("described").into_inner().retention;
    retention.as_mut().expect("a retention").seconds *= 2;
    let request = IncreaseStreamRetentionPeriodRequest { stream: orders(), retention };
    streams.increase_stream_retention_period(request).await.expect("longer");
    let resource = Some(ResourceRef { by: Some(resource_ref::By::StreamName("orders".to_owned())) });
    let mut resources = ResourcesClient::new(link.clone());
    let listed = resources.list_tags_for_resource(ListTagsForResourceRequest { resource }).await.expect("listed");
    assert_eq!(listed.into_inner().tags[0].value, "billing");

    let mut consumers = ConsumersClient::new(link.clone());
    let request = RegisterStreamConsumerRequest { stream: orders(), name: "audit".to_owned(), tags: Vec::new() };
    let consumer = consumers.register_stream_consumer(request).await.expect("registered").into_inner().consumer;
    let consumer_arn = consumer.expect("the consumer").arn;
    let request = DescribeStreamSummaryRequest { stream: orders() };
    let summary = streams.describe_stream_summary(request).await.expect("described").into_inner();
    assert_eq!((summary.mode(), summary.max_record_bytes), (StreamMode::OnDemand, 2 << 20));
    assert_eq!((summary.retention, summary.consumer_count), (retention, 1));

    let entry = PutEntry { partition_key: "k".to_owned(), explicit_hash_key: None, data: "hello".into() };
    let request = PutRecordRequest { stream: orders(), entry: Some(entry), ..PutRecordRequest::default() };
    let stored = RecordsClient::new(link.clone()).put_record(request).await.expect("stored").into_inner();
    let position = Some(StartingPosition { start: Some(Start::TrimHorizon(Here {})) });
    let request = SubscribeToShardRequest { consumer_arn: consumer_arn.clone(), shard_id: stored.shard_id, position };
    let mut events = consumers.subscribe_to_shard(request).await.expect("subscribed").into_inner();
    let read = loop {
        let event = events.message().await.expect("it goes on").expect("it goes on");
        if let Some(record) = event.records.into_iter().next() {
            break (record.sequence_number, record.data);
        }
    };
    assert_eq!(read, (stored.sequence_number, "hello".into()));

    let consumer = Some(ConsumerRef { by: Some(consumer_ref::By::Arn(consumer_arn)) });
    consumers.deregister_stream_consumer(DeregisterStreamConsumerRequest { consumer }).await.expect("forgotten");
    let end = loop {
        match events.message().await {
            Ok(Some(_)) => {}
            end => break end.map_err(|status| status.code()),
        }
    };
    assert_eq!(end, Err(Code::NotFound));
    node.signal(Signal::TERM);
    assert_eq!(node.end().code, Some(0));
}
