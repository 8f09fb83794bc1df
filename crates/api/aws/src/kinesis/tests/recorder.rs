//! Serves requests from a fake backend with fixed results.

use crate::encoding::{Encoded, Encoding};
use crate::kinesis::bad_inputs::{as_json, encoded};
use crate::kinesis::{Operation, Output, dispatch};
use anabranch_service::testing::{Events, FakeKinesis};
use anabranch_service::*;
use anabranch_types::{
    AccountId, ConsumerArn, Counter, HashKeyRange, KmsKeyId, Monotonic, Region, RequestId, SequenceNumber, ShardEpoch,
    ShardId, ShardMetric, ShardMetrics, StreamArn, StreamMode, TagKey, TagValue, Tags, Timestamp,
};
use bytes::Bytes;
use serde_json::Value;
use std::time::Duration;

pub const ARN: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders";

pub const CONSUMER: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders/consumer/audit:1742000000";

pub fn epoch(shard: u32) -> ShardEpoch {
    ShardEpoch { created_s: 1_742_000_000, shard: ShardId(shard) }
}

pub fn sequence_number(shard: u32) -> SequenceNumber {
    let counter = Counter::new(0, 9, 1);
    SequenceNumber::of_record(epoch(shard), counter, Timestamp::from_millis(1_742_000_100_000))
}

pub fn context() -> RequestContext {
    RequestContext {
        request_id: RequestId(1),
        principal: Principal::of_access_key("key"),
        account: AccountId::parse("000000000042").expect("12 digits"),
        region: Region::parse("eu-west-1").expect("a region"),
        deadline: Monotonic::from_secs(1),
        numbering: anabranch_service::Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    }
}

/// Serves the JSON `body` and returns the response text. Asserts that the same request in CBOR gives the same backend
/// call and result.
pub async fn serve(service: &FakeKinesis, operation: Operation, body: &[u8]) -> Result<String, ApiError> {
    let json = Encoded { encoding: Encoding::Json, bytes: Bytes::copy_from_slice(body) };
    let response = serve_encoded(service, operation, json).await;
    if let Ok(request) = serde_json::from_slice::<Value>(body) {
        let other = recorder();
        let in_cbor = serve_encoded(&other, operation, encoded(operation, &request, Encoding::Cbor)).await;
        assert_same(&response, &in_cbor, &request);
        let is_served = response.as_ref().err().is_none_or(|error| error.code == ErrorCode::DryRunOperation);
        let received = service.seen().last().filter(|_| is_served).cloned();
        assert_eq!(received, other.seen().last().cloned(), "{request}");
    }
    response.map(|response| String::from_utf8(response.bytes.to_vec()).expect("JSON is text"))
}

/// The backend call for the valid request `body`.
pub async fn received(operation: Operation, body: Value) -> String {
    let service = recorder();
    serve(&service, operation, body.to_string().as_bytes()).await.expect("a good request");
    service.seen().concat()
}

/// The response to the valid request `body`.
pub async fn response(operation: Operation, body: Value) -> String {
    serve(&recorder(), operation, body.to_string().as_bytes()).await.expect("a good request")
}

pub async fn serve_encoded(service: &FakeKinesis, operation: Operation, body: Encoded) -> Result<Encoded, ApiError> {
    let encoding = body.encoding;
    let bytes = match dispatch(service, &context(), operation, body).await? {
        Output::Buffered(bytes) | Output::Page(bytes) => bytes,
        // Its events are in `tests/event_streams.rs`.
        Output::Events(_) => Bytes::new(),
    };
    Ok(Encoded { encoding, bytes })
}

fn assert_same(json: &Result<Encoded, ApiError>, cbor: &Result<Encoded, ApiError>, request: &Value) {
    match (json, cbor) {
        (Ok(json), Ok(cbor)) => {
            assert_eq!((json.encoding, cbor.encoding), (Encoding::Json, Encoding::Cbor));
            assert_eq!(as_json(json).expect("JSON"), as_json(cbor).expect("CBOR"), "{request}");
        }
        // Base64 errors have no equivalent in CBOR.
        (Err(json), Err(cbor)) if json.message.contains("can not be converted to a Blob") => {
            assert_eq!(json.code, cbor.code, "{request}");
        }
        (json, cbor) => assert_eq!(json.as_ref().err(), cbor.as_ref().err(), "{request}"),
    }
}

fn arn() -> StreamArn {
    StreamArn::parse(ARN).expect("an arn")
}

fn consumer() -> Consumer {
    let arn = ConsumerArn::parse(CONSUMER).expect("an arn");
    Consumer { arn, status: ConsumerStatus::Active, created: CREATED }
}

fn shard(id: u32) -> Shard {
    Shard {
        id: ShardId(id),
        parent: None,
        adjacent_parent: None,
        range: HashKeyRange::FULL,
        starting: SequenceNumber::starting(epoch(id)),
        ending: None,
    }
}

fn tags() -> Tags {
    let tag = |key, value| (TagKey::new(key).expect("valid"), TagValue::new(value).expect("valid"));
    Tags::from([tag("empty", ""), tag("team", "\"é\"")])
}

fn metrics() -> ShardMetrics {
    [ShardMetric::IncomingBytes, ShardMetric::IteratorAgeMilliseconds].into_iter().collect()
}

fn key() -> KmsKeyId {
    KmsKeyId::new("alias/orders").expect("an id")
}

const WARM_THROUGHPUT: WarmThroughput = WarmThroughput { target_mibps: 20, current_mibps: 10 };
const CREATED: Timestamp = Timestamp::from_millis(1_742_000_000_045);
const RETENTION: Duration = Duration::from_secs(24 * 3_600);

/// A backend on which every operation succeeds.
pub fn recorder() -> FakeKinesis {
    let fake = FakeKinesis::default();
    respond_about_streams(&fake);
    respond_about_records(&fake);
    respond_about_settings(&fake);
    respond_about_queue_records(&fake);
    fake.register_stream_consumer.returns(consumer());
    fake.describe_stream_consumer.returns(consumer());
    fake.list_stream_consumers.respond(|request| {
        let next_token = request.max_results.map(|_| "more".to_owned());
        Ok(ListStreamConsumersOutput { consumers: vec![consumer()], next_token })
    });
    fake.serve_attachments();
    fake.publish(Events::new());
    fake
}

fn respond_about_streams(fake: &FakeKinesis) {
    fake.describe_stream.returns(StreamDescription {
        arn: arn(),
        status: StreamStatus::Active,
        shards: vec![shard(0)],
        has_more_shards: false,
        retention: RETENTION,
        created: CREATED,
        mode: StreamMode::Provisioned,
        shard_metrics: ShardMetrics::NONE,
        encryption_key: None,
    });
    fake.describe_stream_summary.returns(StreamDescriptionSummary {
        uid: anabranch_types::StreamUid(1),
        arn: arn(),
        status: StreamStatus::Updating,
        retention: RETENTION,
        created: CREATED,
        mode: StreamMode::OnDemand,
        shard_metrics: metrics(),
        encryption_key: Some(key()),
        open_shard_count: 3,
        consumer_count: 2,
        queue_count: 0,
        channel_count: 0,
        max_record_kib: 1_024,
        warm_throughput: Some(WARM_THROUGHPUT),
        limits: anabranch_types::StreamLimits::Default,
        distribution: anabranch_types::RecordDistribution::UserPartitionKey,
    });
    fake.list_streams.respond(|request| {
        let summary =
            StreamSummary { arn: arn(), status: StreamStatus::Active, mode: StreamMode::Provisioned, created: CREATED };
        Ok(ListStreamsOutput { streams: vec![summary], next_token: request.limit.map(|_| "more".to_owned()) })
    });
    let closed = Shard {
        parent: Some(ShardId(0)),
        adjacent_parent: Some(ShardId(1)),
        ending: Some(SequenceNumber::ending(epoch(2), CREATED)),
        ..shard(2)
    };
    fake.list_shards.returns(ListShardsOutput { shards: vec![closed], next_token: Some("next".to_owned()) });
    fake.update_shard_count
        .respond(|request| Ok(UpdateShardCountOutput { arn: arn(), current: 3, target: request.target.get() }));
}

fn respond_about_records(fake: &FakeKinesis) {
    let stored = || PutRecordOutput { shard: ShardId(1), sequence_number: sequence_number(1), is_encrypted: false };
    let throttled = ApiError::new(ErrorCode::ProvisionedThroughputExceeded, "Rate exceeded for shard \"x\".");
    let broken = ApiError::new(ErrorCode::ServiceUnavailable, "node 3 is away");
    fake.put_record.returns(stored());
    fake.put_records.returns(PutRecordsOutput { results: vec![Ok(stored()), Err(throttled), Err(broken)] });
    fake.get_shard_iterator.returns(ShardIterator("AAAA==".to_owned()));
    fake.get_records.respond(|request| {
        let record = |data: &'static [u8]| Record {
            sequence_number: sequence_number(1),
            arrival: CREATED,
            data: Bytes::from_static(data),
            partition_key: Bytes::from_static("k\"ä".as_bytes()),
            is_encrypted: false,
        };
        let child = ChildShard { id: ShardId(2), parents: vec![ShardId(0), ShardId(1)], range: HashKeyRange::FULL };
        let ended = request.limit.is_some();
        Ok(GetRecordsOutput {
            records: vec![record(b"hello"), record(b"")],
            next: (!ended).then(|| ShardIterator("BBBB".to_owned())),
            millis_behind_latest: 7,
            child_shards: if ended { vec![child] } else { Vec::new() },
            trimmed: None,
            grant: None,
        })
    });
}

fn respond_about_settings(fake: &FakeKinesis) {
    fake.list_tags_for_stream.respond(|request| {
        Ok(ListTagsForStreamOutput { tags: tags().into_iter().collect(), has_more_tags: request.limit.is_some() })
    });
    fake.list_tags_for_resource.returns(tags());
    fake.get_resource_policy.returns(r#"{"Version":"2012-10-17"}"#.to_owned());
    let warmed = UpdateStreamWarmThroughputOutput { arn: arn(), warm_throughput: WARM_THROUGHPUT };
    fake.update_stream_warm_throughput.returns(warmed);
    let monitoring = || EnhancedMonitoringOutput { arn: arn(), before: ShardMetrics::NONE, after: metrics() };
    fake.enable_enhanced_monitoring.returns(monitoring());
    fake.disable_enhanced_monitoring.returns(monitoring());
    let limits = AccountLimits {
        open_shards: 3,
        shard_limit: 20_000,
        on_demand_streams: 0,
        on_demand_stream_limit: 50,
        channels: 0,
    };
    fake.describe_limits.returns(limits);
    fake.describe_account_settings.returns(AccountSettings { commitment: BillingCommitment::Disabled { ended: None } });
    let commitment = BillingCommitment::Enabled { started: CREATED, earliest_end: CREATED };
    fake.update_account_settings.returns(AccountSettings { commitment });
}

fn respond_about_queue_records(fake: &FakeKinesis) {
    let records = [Some("k".to_owned()), None].map(|partition_key| QueueRecord {
        receipt_handle: "h".to_owned(),
        record_id: "r".to_owned(),
        partition_key,
        data: Bytes::from_static(b"\xff"),
        arrival: CREATED,
        first_receive: CREATED,
        receive_count: 1,
    });
    let results = vec![("h".to_owned(), Ok(())), ("i".to_owned(), Err(ApiError::new(ErrorCode::InternalFailure, "x")))];
    fake.receive_queue_records.returns(records.to_vec());
    fake.acknowledge_queue_records.returns(results.clone());
    fake.update_queue_records_visibility.returns(results.clone());
    fake.receive_dead_letter_queue_records.returns(records.to_vec());
    fake.acknowledge_dead_letter_queue_records.returns(results.clone());
    fake.update_dead_letter_queue_records_visibility.returns(results.clone());
    fake.restore_dead_letter_queue_records.returns(results);
}
