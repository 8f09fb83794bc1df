//! Scripts the fake Kinesis service, so that it keeps its requests and builds its responses from the fuzz input.

use crate::input::Input;
use anabranch_http::Backend;
use anabranch_service::testing::{FakeKinesis, Handler, subscription};
use anabranch_service::*;
use anabranch_types::{
    AccountId, ConsumerArn, ConsumerName, Counter, HashKey, HashKeyRange, KmsKeyId, Monotonic, Region, RequestId,
    SequenceNumber, ShardEpoch, ShardId, ShardMetrics, StreamArn, StreamMode, StreamName, TagKey, TagValue, Tags,
    Timestamp,
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// A follower would read forever, so reads hang after this many requests.
const READS_MAX: usize = 8;

/// A request that the service received.
#[derive(Debug, Clone)]
pub enum ApiCall {
    Create(CreateStream),
    Delete(DeleteStream),
    Describe(DescribeStream),
    Summarize(DescribeStreamSummary),
    Streams(ListStreams),
    Shards(ListShards),
    Split(SplitShard),
    Merge(MergeShards),
    Scale(UpdateShardCount),
    Increase(IncreaseStreamRetentionPeriod),
    Decrease(DecreaseStreamRetentionPeriod),
    Resize(UpdateMaxRecordSize),
    Put(PutRecord),
    Puts(PutRecords),
    Iterator(GetShardIterator),
    Records(GetRecords),
    RegisterConsumer(RegisterStreamConsumer),
    DeregisterConsumer(DeregisterStreamConsumer),
    DescribeConsumer(DescribeStreamConsumer),
    Consumers(ListStreamConsumers),
    Subscribe(SubscribeToShard),
    AddTags(AddTagsToStream),
    RemoveTags(RemoveTagsFromStream),
    ListTags(ListTagsForStream),
    Tag(TagResource),
    Untag(UntagResource),
    TagsOf(ListTagsForResource),
    Limits,
    Mode(UpdateStreamMode),
    Distribute(UpdateStreamRecordDistributionStrategy),
    Warm(UpdateStreamWarmThroughput),
    PutPolicy(PutResourcePolicy),
    GetPolicy(GetResourcePolicy),
    DeletePolicy(DeleteResourcePolicy),
    StartEncryption(StartStreamEncryption),
    StopEncryption(StopStreamEncryption),
    EnableMonitoring(EnableEnhancedMonitoring),
    DisableMonitoring(DisableEnhancedMonitoring),
    AccountSettings,
    UpdateAccount(UpdateAccountSettings),
}

/// The last output of the operations whose encoding is checked.
#[derive(Debug, Clone, Default)]
pub enum ApiOutput {
    /// Any other operation.
    #[default]
    Other,
    Records(GetRecordsOutput),
    Puts(PutRecordsOutput),
    Shards(ListShardsOutput),
}

/// A backend, and the calls that it has received.
pub struct Service {
    pub kinesis: Arc<FakeKinesis>,
    script: Arc<Script>,
}

/// The state that all handlers share.
#[derive(Default)]
struct Script {
    bytes: Vec<u8>,
    calls: Mutex<Vec<ApiCall>>,
    last_output: Mutex<ApiOutput>,
}

/// The account that owns the streams.
#[must_use]
pub fn account() -> AccountId {
    AccountId::parse("000000000042").expect("twelve digits")
}

/// A request context without a deadline.
#[must_use]
pub fn context() -> RequestContext {
    RequestContext {
        request_id: RequestId(1),
        principal: Principal::of_access_key("key"),
        account: account(),
        region: Region::parse("eu-west-1").expect("a region"),
        deadline: Monotonic::MAX,
        numbering: anabranch_service::Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    }
}

impl Service {
    /// Creates a service that builds its responses from `script`.
    #[must_use]
    pub fn scripted(script: &[u8]) -> Self {
        let script = Arc::new(Script { bytes: script.to_vec(), ..Script::default() });
        let service = Service { kinesis: Arc::default(), script };
        service.script_streams();
        service.script_records();
        service.script_consumers();
        service.script_settings();
        service.kinesis.serve_attachments();
        service
    }

    /// The handle that an API frontend takes.
    #[must_use]
    pub fn backend(&self) -> Backend<dyn Kinesis> {
        let kinesis: Arc<dyn Kinesis> = self.kinesis.clone();
        Backend::ready(kinesis)
    }

    /// Returns the requests since the last call.
    pub fn take_calls(&self) -> Vec<ApiCall> {
        std::mem::take(&mut *self.script.calls.lock())
    }

    /// Returns the last output since the last call.
    pub fn take_output(&self) -> ApiOutput {
        std::mem::take(&mut *self.script.last_output.lock())
    }

    /// Sets `handler` to keep each request as `call`, and to build its output with `make`.
    fn on<Request: Send + 'static, Output: Send + 'static>(
        &self,
        handler: &Handler<Request, Output>,
        call: fn(Request) -> ApiCall,
        make: fn(&mut Input<'_>) -> Output,
    ) {
        let script = Arc::clone(&self.script);
        handler.respond(move |request| script.respond(call(request), make));
    }

    fn script_streams(&self) {
        let fake = &self.kinesis;
        self.on(&fake.create_stream, ApiCall::Create, |_| ());
        self.on(&fake.delete_stream, ApiCall::Delete, |_| ());
        self.on(&fake.split_shard, ApiCall::Split, |_| ());
        self.on(&fake.merge_shards, ApiCall::Merge, |_| ());
        self.on(&fake.describe_stream, ApiCall::Describe, |input| StreamDescription {
            arn: arn(input),
            status: status(input),
            shards: many(input, shard),
            has_more_shards: input.byte() & 1 != 0,
            retention: Duration::from_secs(u64::from(input.u32())),
            created: time(input),
            mode: mode(input),
            shard_metrics: metrics(input),
            encryption_key: key(input),
        });
        self.on(&fake.describe_stream_summary, ApiCall::Summarize, |input| StreamDescriptionSummary {
            uid: anabranch_types::StreamUid(1),
            arn: arn(input),
            status: status(input),
            retention: Duration::from_secs(u64::from(input.u32())),
            created: time(input),
            mode: mode(input),
            shard_metrics: metrics(input),
            encryption_key: key(input),
            open_shard_count: input.u32(),
            consumer_count: input.u32(),
            queue_count: 0,
            channel_count: 0,
            max_record_kib: input.u32(),
            warm_throughput: (input.byte() & 1 != 0).then(|| warm_throughput(input)),
            limits: anabranch_types::StreamLimits::Default,
            distribution: anabranch_types::RecordDistribution::UserPartitionKey,
        });
        self.on(&fake.list_streams, ApiCall::Streams, |input| ListStreamsOutput {
            streams: many(input, summary),
            next_token: next_token(input),
        });
        self.on(&fake.update_shard_count, ApiCall::Scale, |input| UpdateShardCountOutput {
            arn: arn(input),
            current: input.u32(),
            target: input.u32(),
        });
        let script = Arc::clone(&self.script);
        fake.list_shards.respond(move |request| {
            let output = script.respond(ApiCall::Shards(request), |input| ListShardsOutput {
                shards: many(input, shard),
                next_token: next_token(input),
            })?;
            *script.last_output.lock() = ApiOutput::Shards(output.clone());
            Ok(output)
        });
    }

    fn script_records(&self) {
        let fake = &self.kinesis;
        self.on(&fake.put_record, ApiCall::Put, |input| PutRecordOutput {
            shard: shard_id(input),
            sequence_number: number(input),
            is_encrypted: input.byte() & 1 != 0,
        });
        self.on(&fake.get_shard_iterator, ApiCall::Iterator, |input| ShardIterator(text(input)));
        let script = Arc::clone(&self.script);
        fake.put_records.respond(move |request| script.put_records(request));
        let script = Arc::clone(&self.script);
        fake.get_records.handle(move |request| script.get_records(request));
    }

    fn script_consumers(&self) {
        let fake = &self.kinesis;
        self.on(&fake.register_stream_consumer, ApiCall::RegisterConsumer, consumer);
        self.on(&fake.deregister_stream_consumer, ApiCall::DeregisterConsumer, |_| ());
        self.on(&fake.describe_stream_consumer, ApiCall::DescribeConsumer, consumer);
        self.on(&fake.list_stream_consumers, ApiCall::Consumers, |input| ListStreamConsumersOutput {
            consumers: many(input, consumer),
            next_token: next_token(input),
        });
        self.on(&fake.subscribe_to_shard, ApiCall::Subscribe, |_| subscription([Ok(None)].into()));
    }

    fn script_settings(&self) {
        let fake = &self.kinesis;
        self.on(&fake.increase_stream_retention_period, ApiCall::Increase, |_| ());
        self.on(&fake.decrease_stream_retention_period, ApiCall::Decrease, |_| ());
        self.on(&fake.update_max_record_size, ApiCall::Resize, |_| ());
        self.on(&fake.update_stream_mode, ApiCall::Mode, |_| ());
        self.on(&fake.update_stream_record_distribution_strategy, ApiCall::Distribute, |_| ());
        self.on(&fake.update_stream_warm_throughput, ApiCall::Warm, |input| UpdateStreamWarmThroughputOutput {
            arn: arn(input),
            warm_throughput: warm_throughput(input),
        });
        self.on(&fake.add_tags_to_stream, ApiCall::AddTags, |_| ());
        self.on(&fake.remove_tags_from_stream, ApiCall::RemoveTags, |_| ());
        self.on(&fake.list_tags_for_stream, ApiCall::ListTags, |input| ListTagsForStreamOutput {
            tags: tags(input).into_iter().collect(),
            has_more_tags: input.byte() & 1 != 0,
        });
        self.on(&fake.tag_resource, ApiCall::Tag, |_| ());
        self.on(&fake.untag_resource, ApiCall::Untag, |_| ());
        self.on(&fake.list_tags_for_resource, ApiCall::TagsOf, tags);
        self.on(&fake.put_resource_policy, ApiCall::PutPolicy, |_| ());
        self.on(&fake.get_resource_policy, ApiCall::GetPolicy, text);
        self.on(&fake.delete_resource_policy, ApiCall::DeletePolicy, |_| ());
        self.on(&fake.start_stream_encryption, ApiCall::StartEncryption, |_| ());
        self.on(&fake.stop_stream_encryption, ApiCall::StopEncryption, |_| ());
        self.on(&fake.enable_enhanced_monitoring, ApiCall::EnableMonitoring, monitoring);
        self.on(&fake.disable_enhanced_monitoring, ApiCall::DisableMonitoring, monitoring);
        self.on(&fake.describe_limits, |()| ApiCall::Limits, account_limits);
        self.on(&fake.describe_account_settings, |()| ApiCall::AccountSettings, account_settings);
        self.on(&fake.update_account_settings, ApiCall::UpdateAccount, account_settings);
    }
}

impl Script {
    /// Keeps the request, and builds a response or an error from the script.
    fn respond<T>(&self, call: ApiCall, make: impl FnOnce(&mut Input<'_>) -> T) -> Result<T, ApiError> {
        self.calls.lock().push(call);
        let mut input = Input::new(&self.bytes);
        if input.byte() == 255 { Err(error(&mut input)) } else { Ok(make(&mut input)) }
    }

    fn put_records(&self, request: PutRecords) -> Result<PutRecordsOutput, ApiError> {
        let count = request.entries.len();
        let output = self.respond(ApiCall::Puts(request), |input| {
            let mut one = || match input.byte() {
                255 => Err(error(input)),
                byte => {
                    let (shard, sequence_number) = (shard_id(input), number(input));
                    Ok(PutRecordOutput { shard, sequence_number, is_encrypted: byte & 1 != 0 })
                }
            };
            PutRecordsOutput { results: (0..count).map(|_| one()).collect() }
        })?;
        *self.last_output.lock() = ApiOutput::Puts(output.clone());
        Ok(output)
    }

    fn get_records(&self, request: GetRecords) -> Call<'static, GetRecordsOutput> {
        if self.calls.lock().len() >= READS_MAX {
            return Box::pin(std::future::pending());
        }
        let result = self.respond(ApiCall::Records(request), |input| GetRecordsOutput {
            records: many(input, record),
            next: (input.byte() & 1 != 0).then(|| ShardIterator(text(input))),
            millis_behind_latest: input.u64(),
            child_shards: many(input, child),
            trimmed: None,
            grant: None,
        });
        if let Ok(output) = &result {
            *self.last_output.lock() = ApiOutput::Records(output.clone());
        }
        Box::pin(std::future::ready(result))
    }
}

fn text(input: &mut Input<'_>) -> String {
    String::from_utf8_lossy(input.short()).into_owned()
}

fn error(input: &mut Input<'_>) -> ApiError {
    let code = ErrorCode::ALL[usize::from(input.byte()) % ErrorCode::ALL.len()];
    let error = ApiError::new(code, text(input));
    match input.byte() {
        0 => error,
        _ => error.with_retry_after(Duration::from_millis(input.u64())),
    }
}

fn time(input: &mut Input<'_>) -> Timestamp {
    // Limited to plausible times, because the service's timestamps come from its own clock.
    Timestamp::from_millis(input.u64() >> 22)
}

fn number(input: &mut Input<'_>) -> SequenceNumber {
    let epoch = ShardEpoch { created_s: input.u64() & ((1 << 36) - 1), shard: shard_id(input) };
    SequenceNumber::of_record(epoch, Counter::from_bits(input.u64() >> 1).expect("63 bits"), time(input))
}

fn shard_id(input: &mut Input<'_>) -> ShardId {
    ShardId(input.u32() >> 1)
}

fn range(input: &mut Input<'_>) -> HashKeyRange {
    let mut ends = [input.u64(), input.u64()].map(|end| HashKey(u128::from(end) << 63));
    ends.sort();
    HashKeyRange::new(ends[0], ends[1]).expect("they are sorted")
}

fn shard(input: &mut Input<'_>) -> Shard {
    let flags = input.byte();
    Shard {
        id: shard_id(input),
        parent: (flags & 1 != 0).then(|| shard_id(input)),
        adjacent_parent: (flags & 2 != 0).then(|| shard_id(input)),
        range: range(input),
        starting: number(input),
        ending: (flags & 4 != 0).then(|| number(input)),
    }
}

fn many<T>(input: &mut Input<'_>, one: impl Fn(&mut Input<'_>) -> T) -> Vec<T> {
    let count = input.byte() % 8;
    (0..count).map(|_| one(input)).collect()
}

fn arn(input: &mut Input<'_>) -> StreamArn {
    let name = format!("orders-{}", input.byte());
    StreamArn { region: context().region, account: account(), name: StreamName::new(&name).expect("a name") }
}

fn consumer(input: &mut Input<'_>) -> Consumer {
    let name = ConsumerName::new(&format!("audit-{}", input.byte())).expect("a name");
    let created = time(input);
    let arn = ConsumerArn { stream: arn(input), name, created_s: created.as_secs() };
    Consumer { arn, status: ConsumerStatus::Active, created }
}

fn status(input: &mut Input<'_>) -> StreamStatus {
    match input.byte() % 4 {
        0 => StreamStatus::Active,
        1 => StreamStatus::Creating,
        2 => StreamStatus::Deleting,
        _ => StreamStatus::Updating,
    }
}

fn mode(input: &mut Input<'_>) -> StreamMode {
    if input.byte() & 1 == 0 { StreamMode::Provisioned } else { StreamMode::OnDemand }
}

fn metrics(input: &mut Input<'_>) -> ShardMetrics {
    ShardMetrics::from_bits(input.byte() & ShardMetrics::ALL.to_bits()).expect("masked to known metrics")
}

fn key(input: &mut Input<'_>) -> Option<KmsKeyId> {
    KmsKeyId::new(&text(input)).ok()
}

fn warm_throughput(input: &mut Input<'_>) -> WarmThroughput {
    WarmThroughput { target_mibps: input.u32(), current_mibps: input.u32() }
}

fn monitoring(input: &mut Input<'_>) -> EnhancedMonitoringOutput {
    EnhancedMonitoringOutput { arn: arn(input), before: metrics(input), after: metrics(input) }
}

fn account_settings(input: &mut Input<'_>) -> AccountSettings {
    let commitment = match input.byte() % 4 {
        0 => BillingCommitment::Disabled { ended: None },
        1 => BillingCommitment::Disabled { ended: Some(time(input)) },
        2 => BillingCommitment::Enabled { started: time(input), earliest_end: time(input) },
        _ => BillingCommitment::Ending { started: time(input), earliest_end: time(input) },
    };
    AccountSettings { commitment }
}

fn record(input: &mut Input<'_>) -> Record {
    Record {
        sequence_number: number(input),
        arrival: time(input),
        data: Bytes::copy_from_slice(input.short()),
        partition_key: Bytes::copy_from_slice(input.short()),
        is_encrypted: input.byte() & 1 != 0,
    }
}

fn child(input: &mut Input<'_>) -> ChildShard {
    ChildShard { id: shard_id(input), parents: many(input, shard_id), range: range(input) }
}

fn tags(input: &mut Input<'_>) -> Tags {
    let tag = |input: &mut Input<'_>| {
        let key = TagKey::new(&format!("key-{}", input.byte())).expect("a key");
        (key, TagValue::new(&format!("value-{}", input.byte())).expect("a value"))
    };
    many(input, tag).into_iter().collect()
}

fn summary(input: &mut Input<'_>) -> StreamSummary {
    StreamSummary { arn: arn(input), status: status(input), mode: mode(input), created: time(input) }
}

fn next_token(input: &mut Input<'_>) -> Option<String> {
    (input.byte() & 1 != 0).then(|| text(input))
}

fn account_limits(input: &mut Input<'_>) -> AccountLimits {
    AccountLimits {
        open_shards: input.u32(),
        shard_limit: input.u32(),
        on_demand_streams: input.u32(),
        on_demand_stream_limit: input.u32(),
        channels: input.u32(),
    }
}
