//! A fake Kinesis service that records its requests and builds its responses from the fuzz input.

use crate::input::Input;
use anabranch_api::*;
use anabranch_types::{
    AccountId, ConsumerArn, ConsumerName, Counter, HashKey, HashKeyRange, KmsKeyId, Region, RequestId, SequenceNumber,
    ShardEpoch, ShardId, ShardMetrics, StreamArn, StreamMode, StreamName, TagKey, TagValue, Tags, Timestamp,
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::fmt::Debug;
use std::time::Duration;

/// A follower would read forever, so reads hang after this many requests.
const READS_MAX: usize = 8;

/// A request that the service received.
#[derive(Debug, Clone)]
pub enum ApiCall {
    /// `CreateStream`.
    Create(CreateStream),
    /// `DeleteStream`.
    Delete(DeleteStream),
    /// `DescribeStream`.
    Describe(DescribeStream),
    /// `DescribeStreamSummary`.
    Summarize(DescribeStreamSummary),
    /// `ListStreams`.
    Streams(ListStreams),
    /// `ListShards`.
    Shards(ListShards),
    /// `SplitShard`.
    Split(SplitShard),
    /// `MergeShards`.
    Merge(MergeShards),
    /// `UpdateShardCount`.
    Scale(UpdateShardCount),
    /// `IncreaseStreamRetentionPeriod`.
    Increase(IncreaseStreamRetentionPeriod),
    /// `DecreaseStreamRetentionPeriod`.
    Decrease(DecreaseStreamRetentionPeriod),
    /// `UpdateMaxRecordSize`.
    Resize(UpdateMaxRecordSize),
    /// `PutRecord`.
    Put(PutRecord),
    /// `PutRecords`.
    Puts(PutRecords),
    /// `GetShardIterator`.
    Iterator(GetShardIterator),
    /// `GetRecords`.
    Records(GetRecords),
    /// `RegisterStreamConsumer`.
    RegisterConsumer(RegisterStreamConsumer),
    /// `DeregisterStreamConsumer`.
    DeregisterConsumer(DeregisterStreamConsumer),
    /// `DescribeStreamConsumer`.
    DescribeConsumer(DescribeStreamConsumer),
    /// `ListStreamConsumers`.
    Consumers(ListStreamConsumers),
    /// `SubscribeToShard`.
    Subscribe(SubscribeToShard),
    /// `AddTagsToStream`.
    AddTags(AddTagsToStream),
    /// `RemoveTagsFromStream`.
    RemoveTags(RemoveTagsFromStream),
    /// `ListTagsForStream`.
    ListTags(ListTagsForStream),
    /// `TagResource`.
    Tag(TagResource),
    /// `UntagResource`.
    Untag(UntagResource),
    /// `ListTagsForResource`.
    TagsOf(ListTagsForResource),
    /// `DescribeLimits`.
    Limits,
    /// `UpdateStreamMode`.
    Mode(UpdateStreamMode),
    /// `UpdateStreamWarmThroughput`.
    Warm(UpdateStreamWarmThroughput),
    /// `PutResourcePolicy`.
    PutPolicy(PutResourcePolicy),
    /// `GetResourcePolicy`.
    GetPolicy(GetResourcePolicy),
    /// `DeleteResourcePolicy`.
    DeletePolicy(DeleteResourcePolicy),
    /// `StartStreamEncryption`.
    StartEncryption(StartStreamEncryption),
    /// `StopStreamEncryption`.
    StopEncryption(StopStreamEncryption),
    /// `EnableEnhancedMonitoring`.
    EnableMonitoring(EnableEnhancedMonitoring),
    /// `DisableEnhancedMonitoring`.
    DisableMonitoring(DisableEnhancedMonitoring),
    /// `DescribeAccountSettings`.
    AccountSettings,
    /// `UpdateAccountSettings`.
    UpdateAccount(UpdateAccountSettings),
}

/// The last output of the operations whose encoding is checked.
#[derive(Debug, Clone, Default)]
pub enum ApiOutput {
    /// Any other operation.
    #[default]
    Other,
    /// Of `GetRecords`.
    Records(GetRecordsOutput),
    /// Of `PutRecords`.
    Puts(PutRecordsOutput),
    /// Of `ListShards`.
    Shards(ListShardsOutput),
}

/// The service.
#[derive(Default)]
pub struct Service {
    calls: Mutex<Vec<ApiCall>>,
    last_output: Mutex<ApiOutput>,
    script: Vec<u8>,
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
        deadline: Duration::MAX,
    }
}

impl Service {
    /// Creates a service that builds its responses from `script`.
    #[must_use]
    pub fn scripted(script: &[u8]) -> Self {
        Service { script: script.to_vec(), ..Service::default() }
    }

    /// Returns the requests since the last call.
    pub fn take_calls(&self) -> Vec<ApiCall> {
        std::mem::take(&mut self.calls.lock())
    }

    /// Returns the last output since the last call.
    pub fn take_output(&self) -> ApiOutput {
        std::mem::take(&mut self.last_output.lock())
    }

    /// Records the request, and builds a response or an error from the script.
    fn respond<T>(&self, call: ApiCall, make: impl FnOnce(&mut Input<'_>) -> T) -> Result<T, ApiError> {
        self.calls.lock().push(call);
        let mut input = Input::new(&self.script);
        if input.byte() == 255 { Err(error(&mut input)) } else { Ok(make(&mut input)) }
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

impl Kinesis for Service {
    type Subscription = ();

    fn record_bytes_max(&self, _: &RequestContext, _: &StreamSelector) -> Option<u64> {
        None
    }

    async fn create_stream(&self, _: &RequestContext, request: CreateStream) -> Result<(), ApiError> {
        self.respond(ApiCall::Create(request), |_| ())
    }

    async fn delete_stream(&self, _: &RequestContext, request: DeleteStream) -> Result<(), ApiError> {
        self.respond(ApiCall::Delete(request), |_| ())
    }

    async fn describe_stream(
        &self,
        _: &RequestContext,
        request: DescribeStream,
    ) -> Result<StreamDescription, ApiError> {
        self.respond(ApiCall::Describe(request), |input| StreamDescription {
            arn: arn(input),
            status: status(input),
            shards: many(input, shard),
            has_more_shards: input.byte() & 1 != 0,
            retention: Duration::from_secs(u64::from(input.u32())),
            created: time(input),
            mode: mode(input),
            shard_metrics: metrics(input),
            encryption_key: key(input),
        })
    }

    async fn describe_stream_summary(
        &self,
        _: &RequestContext,
        request: DescribeStreamSummary,
    ) -> Result<StreamDescriptionSummary, ApiError> {
        self.respond(ApiCall::Summarize(request), |input| StreamDescriptionSummary {
            arn: arn(input),
            status: status(input),
            retention: Duration::from_secs(u64::from(input.u32())),
            created: time(input),
            mode: mode(input),
            shard_metrics: metrics(input),
            encryption_key: key(input),
            open_shard_count: input.u32(),
            consumer_count: input.u32(),
            max_record_kib: input.u32(),
            warm_throughput: (input.byte() & 1 != 0).then(|| warm_throughput(input)),
        })
    }

    async fn list_streams(&self, _: &RequestContext, request: ListStreams) -> Result<ListStreamsOutput, ApiError> {
        let one = |input: &mut Input<'_>| StreamSummary {
            arn: arn(input),
            status: status(input),
            mode: mode(input),
            created: time(input),
        };
        self.respond(ApiCall::Streams(request), |input| ListStreamsOutput {
            streams: many(input, one),
            next_token: (input.byte() & 1 != 0).then(|| text(input)),
        })
    }

    async fn list_shards(&self, _: &RequestContext, request: ListShards) -> Result<ListShardsOutput, ApiError> {
        let output = self.respond(ApiCall::Shards(request), |input| ListShardsOutput {
            shards: many(input, shard),
            next_token: (input.byte() & 1 != 0).then(|| text(input)),
        })?;
        *self.last_output.lock() = ApiOutput::Shards(output.clone());
        Ok(output)
    }

    async fn split_shard(&self, _: &RequestContext, request: SplitShard) -> Result<(), ApiError> {
        self.respond(ApiCall::Split(request), |_| ())
    }

    async fn merge_shards(&self, _: &RequestContext, request: MergeShards) -> Result<(), ApiError> {
        self.respond(ApiCall::Merge(request), |_| ())
    }

    async fn update_shard_count(
        &self,
        _: &RequestContext,
        request: UpdateShardCount,
    ) -> Result<UpdateShardCountOutput, ApiError> {
        self.respond(ApiCall::Scale(request), |input| UpdateShardCountOutput {
            arn: arn(input),
            current: input.u32(),
            target: input.u32(),
        })
    }

    async fn increase_stream_retention_period(
        &self,
        _: &RequestContext,
        request: IncreaseStreamRetentionPeriod,
    ) -> Result<(), ApiError> {
        self.respond(ApiCall::Increase(request), |_| ())
    }

    async fn decrease_stream_retention_period(
        &self,
        _: &RequestContext,
        request: DecreaseStreamRetentionPeriod,
    ) -> Result<(), ApiError> {
        self.respond(ApiCall::Decrease(request), |_| ())
    }

    async fn update_max_record_size(&self, _: &RequestContext, request: UpdateMaxRecordSize) -> Result<(), ApiError> {
        self.respond(ApiCall::Resize(request), |_| ())
    }

    async fn put_record(&self, _: &RequestContext, request: PutRecord) -> Result<PutRecordOutput, ApiError> {
        self.respond(ApiCall::Put(request), |input| PutRecordOutput {
            shard: shard_id(input),
            sequence_number: number(input),
            is_encrypted: input.byte() & 1 != 0,
        })
    }

    async fn put_records(&self, _: &RequestContext, request: PutRecords) -> Result<PutRecordsOutput, ApiError> {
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

    async fn get_shard_iterator(
        &self,
        _: &RequestContext,
        request: GetShardIterator,
    ) -> Result<ShardIterator, ApiError> {
        self.respond(ApiCall::Iterator(request), |input| ShardIterator(text(input)))
    }

    async fn get_records(&self, _: &RequestContext, request: GetRecords) -> Result<GetRecordsOutput, ApiError> {
        if self.calls.lock().len() >= READS_MAX {
            return std::future::pending().await;
        }
        let output = self.respond(ApiCall::Records(request), |input| GetRecordsOutput {
            records: many(input, record),
            next: (input.byte() & 1 != 0).then(|| ShardIterator(text(input))),
            millis_behind_latest: input.u64(),
            child_shards: many(input, child),
        })?;
        *self.last_output.lock() = ApiOutput::Records(output.clone());
        Ok(output)
    }

    async fn register_stream_consumer(
        &self,
        _: &RequestContext,
        request: RegisterStreamConsumer,
    ) -> Result<Consumer, ApiError> {
        self.respond(ApiCall::RegisterConsumer(request), consumer)
    }

    async fn deregister_stream_consumer(
        &self,
        _: &RequestContext,
        request: DeregisterStreamConsumer,
    ) -> Result<(), ApiError> {
        self.respond(ApiCall::DeregisterConsumer(request), |_| ())
    }

    async fn describe_stream_consumer(
        &self,
        _: &RequestContext,
        request: DescribeStreamConsumer,
    ) -> Result<Consumer, ApiError> {
        self.respond(ApiCall::DescribeConsumer(request), consumer)
    }

    async fn list_stream_consumers(
        &self,
        _: &RequestContext,
        request: ListStreamConsumers,
    ) -> Result<ListStreamConsumersOutput, ApiError> {
        self.respond(ApiCall::Consumers(request), |input| ListStreamConsumersOutput {
            consumers: many(input, consumer),
            next_token: (input.byte() & 1 != 0).then(|| text(input)),
        })
    }

    async fn subscribe_to_shard(&self, _: &RequestContext, request: SubscribeToShard) -> Result<(), ApiError> {
        self.respond(ApiCall::Subscribe(request), |_| ())
    }

    async fn next_event(&self, _: &mut ()) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        Ok(None)
    }

    async fn add_tags_to_stream(&self, _: &RequestContext, request: AddTagsToStream) -> Result<(), ApiError> {
        self.respond(ApiCall::AddTags(request), |_| ())
    }

    async fn remove_tags_from_stream(&self, _: &RequestContext, request: RemoveTagsFromStream) -> Result<(), ApiError> {
        self.respond(ApiCall::RemoveTags(request), |_| ())
    }

    async fn list_tags_for_stream(
        &self,
        _: &RequestContext,
        request: ListTagsForStream,
    ) -> Result<ListTagsForStreamOutput, ApiError> {
        self.respond(ApiCall::ListTags(request), |input| ListTagsForStreamOutput {
            tags: tags(input).into_iter().collect(),
            has_more_tags: input.byte() & 1 != 0,
        })
    }

    async fn tag_resource(&self, _: &RequestContext, request: TagResource) -> Result<(), ApiError> {
        self.respond(ApiCall::Tag(request), |_| ())
    }

    async fn untag_resource(&self, _: &RequestContext, request: UntagResource) -> Result<(), ApiError> {
        self.respond(ApiCall::Untag(request), |_| ())
    }

    async fn list_tags_for_resource(&self, _: &RequestContext, request: ListTagsForResource) -> Result<Tags, ApiError> {
        self.respond(ApiCall::TagsOf(request), tags)
    }

    async fn describe_limits(&self, _: &RequestContext) -> Result<AccountLimits, ApiError> {
        self.respond(ApiCall::Limits, |input| AccountLimits {
            open_shards: input.u32(),
            shard_limit: input.u32(),
            on_demand_streams: input.u32(),
            on_demand_stream_limit: input.u32(),
        })
    }

    async fn update_stream_mode(&self, _: &RequestContext, request: UpdateStreamMode) -> Result<(), ApiError> {
        self.respond(ApiCall::Mode(request), |_| ())
    }

    async fn update_stream_warm_throughput(
        &self,
        _: &RequestContext,
        request: UpdateStreamWarmThroughput,
    ) -> Result<UpdateStreamWarmThroughputOutput, ApiError> {
        self.respond(ApiCall::Warm(request), |input| UpdateStreamWarmThroughputOutput {
            arn: arn(input),
            warm_throughput: warm_throughput(input),
        })
    }

    async fn put_resource_policy(&self, _: &RequestContext, request: PutResourcePolicy) -> Result<(), ApiError> {
        self.respond(ApiCall::PutPolicy(request), |_| ())
    }

    async fn get_resource_policy(&self, _: &RequestContext, request: GetResourcePolicy) -> Result<String, ApiError> {
        self.respond(ApiCall::GetPolicy(request), text)
    }

    async fn delete_resource_policy(&self, _: &RequestContext, request: DeleteResourcePolicy) -> Result<(), ApiError> {
        self.respond(ApiCall::DeletePolicy(request), |_| ())
    }

    async fn start_stream_encryption(
        &self,
        _: &RequestContext,
        request: StartStreamEncryption,
    ) -> Result<(), ApiError> {
        self.respond(ApiCall::StartEncryption(request), |_| ())
    }

    async fn stop_stream_encryption(&self, _: &RequestContext, request: StopStreamEncryption) -> Result<(), ApiError> {
        self.respond(ApiCall::StopEncryption(request), |_| ())
    }

    async fn enable_enhanced_monitoring(
        &self,
        _: &RequestContext,
        request: EnableEnhancedMonitoring,
    ) -> Result<EnhancedMonitoringOutput, ApiError> {
        self.respond(ApiCall::EnableMonitoring(request), monitoring)
    }

    async fn disable_enhanced_monitoring(
        &self,
        _: &RequestContext,
        request: DisableEnhancedMonitoring,
    ) -> Result<EnhancedMonitoringOutput, ApiError> {
        self.respond(ApiCall::DisableMonitoring(request), monitoring)
    }

    async fn describe_account_settings(&self, _: &RequestContext) -> Result<AccountSettings, ApiError> {
        self.respond(ApiCall::AccountSettings, account_settings)
    }

    async fn update_account_settings(
        &self,
        _: &RequestContext,
        request: UpdateAccountSettings,
    ) -> Result<AccountSettings, ApiError> {
        self.respond(ApiCall::UpdateAccount(request), account_settings)
    }
}
