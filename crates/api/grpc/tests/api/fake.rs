//! A backend that records requests and responds as its test specifies.

use anabranch_api::*;
use anabranch_runtime::Env;
use anabranch_types::{
    ConsumerArn, Counter, HashKeyRange, KmsKeyId, SequenceNumber, ShardEpoch, ShardId, ShardMetric, ShardMetrics,
    StreamArn, StreamMode, TagKey, TagValue, Tags, Timestamp,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const ARN: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders";
pub const CONSUMER: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders/consumer/billing:1440900000";
pub const CREATED: Timestamp = Timestamp::from_millis(1_440_900_000_045);

type Handler<Q, A> = dyn Fn(Q) -> BoxFuture<'static, Result<A, ApiError>> + Send + Sync;

/// The events of a subscription. After them it waits.
pub type Events = VecDeque<Result<Option<SubscribeToShardEvent>, ApiError>>;

/// Tests script the operations behind the streaming methods. The others return fixed results.
pub struct Fake {
    seen: Mutex<Vec<String>>,
    pub contexts: Mutex<Vec<RequestContext>>,
    put_records: Mutex<Arc<Handler<PutRecords, PutRecordsOutput>>>,
    get_records: Mutex<Arc<Handler<GetRecords, GetRecordsOutput>>>,
    /// The events of the next subscription.
    pub events: Mutex<Events>,
    /// The record size limit of every stream.
    pub record_bytes_max: Arc<AtomicU64>,
    pub env: Env,
}

pub fn epoch(shard: u32) -> ShardEpoch {
    ShardEpoch { created_s: 1_440_900_000, shard: ShardId(shard) }
}

/// The sequence number of the `nth` record of a shard.
pub fn number(shard: u32, nth: u64) -> SequenceNumber {
    SequenceNumber::of_record(epoch(shard), Counter::new(0, nth + 1, 0), CREATED)
}

pub fn stored(shard: u32, nth: u64) -> PutRecordOutput {
    PutRecordOutput { shard: ShardId(shard), sequence_number: number(shard, nth), is_encrypted: false }
}

pub fn record(nth: u64, data: &str) -> Record {
    Record {
        sequence_number: number(1, nth),
        arrival: CREATED,
        data: Bytes::copy_from_slice(data.as_bytes()),
        partition_key: Bytes::from_static("kä".as_bytes()),
        is_encrypted: false,
    }
}

pub fn shard(id: u32) -> Shard {
    Shard {
        id: ShardId(id),
        parent: None,
        adjacent_parent: None,
        range: HashKeyRange::FULL,
        starting: SequenceNumber::starting(epoch(id)),
        ending: None,
    }
}

pub fn child() -> ChildShard {
    ChildShard { id: ShardId(2), parents: vec![ShardId(0), ShardId(1)], range: HashKeyRange::FULL }
}

impl Fake {
    pub fn new(env: Env) -> Self {
        let all_stored = |request: PutRecords| {
            let results = (0..).zip(&request.entries).map(|(nth, _)| Ok(stored(1, nth))).collect();
            Box::pin(std::future::ready(Ok(PutRecordsOutput { results }))) as BoxFuture<'static, _>
        };
        let two = |request: GetRecords| {
            let ended = request.limit.is_some();
            let response = GetRecordsOutput {
                records: vec![record(0, "hello"), record(1, "")],
                next: (!ended).then(|| ShardIterator("BBBB".to_owned())),
                millis_behind_latest: 7,
                child_shards: if ended { vec![child()] } else { Vec::new() },
            };
            Box::pin(std::future::ready(Ok(response))) as BoxFuture<'static, _>
        };
        Fake {
            seen: Mutex::default(),
            contexts: Mutex::default(),
            put_records: Mutex::new(Arc::new(all_stored)),
            get_records: Mutex::new(Arc::new(two)),
            events: Mutex::default(),
            record_bytes_max: Arc::new(AtomicU64::new(1 << 20)),
            env,
        }
    }

    /// The `Debug` output of every request, in order.
    pub fn seen(&self) -> Vec<String> {
        self.seen.lock().expect("the lock is not poisoned").clone()
    }

    /// Sets the handler of PutRecords.
    pub fn on_put(
        &self,
        response: impl Fn(PutRecords) -> BoxFuture<'static, Result<PutRecordsOutput, ApiError>> + Send + Sync + 'static,
    ) {
        *self.put_records.lock().expect("the lock is not poisoned") = Arc::new(response);
    }

    /// Sets the handler of GetRecords.
    pub fn on_get(
        &self,
        response: impl Fn(GetRecords) -> BoxFuture<'static, Result<GetRecordsOutput, ApiError>> + Send + Sync + 'static,
    ) {
        *self.get_records.lock().expect("the lock is not poisoned") = Arc::new(response);
    }

    /// How many requests of an operation there were.
    pub fn count(&self, operation: &str) -> usize {
        self.seen().iter().filter(|request| request.starts_with(&format!("{operation} {{"))).count()
    }

    fn note(&self, context: &RequestContext, request: &impl Debug) {
        self.contexts.lock().expect("the lock is not poisoned").push(context.clone());
        self.seen.lock().expect("the lock is not poisoned").push(format!("{request:?}"));
    }
}

fn arn() -> StreamArn {
    StreamArn::parse(ARN).expect("an arn")
}

pub fn consumer() -> Consumer {
    let arn = ConsumerArn::parse(CONSUMER).expect("an arn");
    Consumer { arn, status: ConsumerStatus::Active, created: CREATED }
}

fn tags() -> Tags {
    let tag = |(key, value)| (TagKey::new(key).expect("a key"), TagValue::new(value).expect("a value"));
    [("stage", ""), ("team", "billing")].into_iter().map(tag).collect()
}

fn monitoring() -> EnhancedMonitoringOutput {
    let before = [ShardMetric::IncomingBytes].into_iter().collect();
    EnhancedMonitoringOutput { arn: arn(), before, after: ShardMetrics::NONE }
}

const WARM: WarmThroughput = WarmThroughput { target_mibps: 100, current_mibps: 4 };

const COMMITMENT: BillingCommitment = BillingCommitment::Ending { started: CREATED, earliest_end: CREATED };

/// Defines operations that record their request and return a fixed result.
macro_rules! noted {
    ($($operation:ident($request:ty) -> $response:ty { $value:expr })*) => {$(
        async fn $operation(&self, context: &RequestContext, request: $request) -> Result<$response, ApiError> {
            self.note(context, &request);
            Ok($value)
        }
    )*};
}

impl PartialKinesis for Fake {
    type Subscription = Events;

    fn record_bytes_max(&self, _: &RequestContext, _: &StreamSelector) -> Option<u64> {
        Some(self.record_bytes_max.load(Ordering::Relaxed))
    }

    noted! {
        increase_stream_retention_period(IncreaseStreamRetentionPeriod) -> () { () }
        decrease_stream_retention_period(DecreaseStreamRetentionPeriod) -> () { () }
        update_max_record_size(UpdateMaxRecordSize) -> () { () }
        update_stream_mode(UpdateStreamMode) -> () { () }
        update_stream_warm_throughput(UpdateStreamWarmThroughput) -> UpdateStreamWarmThroughputOutput {
            UpdateStreamWarmThroughputOutput { arn: arn(), warm_throughput: WARM }
        }
        start_stream_encryption(StartStreamEncryption) -> () { () }
        stop_stream_encryption(StopStreamEncryption) -> () { () }
        enable_enhanced_monitoring(EnableEnhancedMonitoring) -> EnhancedMonitoringOutput { monitoring() }
        disable_enhanced_monitoring(DisableEnhancedMonitoring) -> EnhancedMonitoringOutput { monitoring() }
        register_stream_consumer(RegisterStreamConsumer) -> Consumer { consumer() }
        deregister_stream_consumer(DeregisterStreamConsumer) -> () { () }
        describe_stream_consumer(DescribeStreamConsumer) -> Consumer { consumer() }
        list_stream_consumers(ListStreamConsumers) -> ListStreamConsumersOutput {
            ListStreamConsumersOutput { consumers: vec![consumer()], next_token: Some("more".to_owned()) }
        }
        tag_resource(TagResource) -> () { () }
        untag_resource(UntagResource) -> () { () }
        list_tags_for_resource(ListTagsForResource) -> Tags { tags() }
        put_resource_policy(PutResourcePolicy) -> () { () }
        get_resource_policy(GetResourcePolicy) -> String { "{}".to_owned() }
        delete_resource_policy(DeleteResourcePolicy) -> () { () }
        update_account_settings(UpdateAccountSettings) -> AccountSettings { AccountSettings { commitment: COMMITMENT } }
    }

    async fn describe_limits(&self, _: &RequestContext) -> Result<AccountLimits, ApiError> {
        Ok(AccountLimits { open_shards: 1, shard_limit: 2, on_demand_streams: 3, on_demand_stream_limit: 4 })
    }

    async fn describe_account_settings(&self, _: &RequestContext) -> Result<AccountSettings, ApiError> {
        Ok(AccountSettings { commitment: BillingCommitment::Disabled { ended: Some(CREATED) } })
    }

    async fn subscribe_to_shard(
        &self,
        context: &RequestContext,
        request: SubscribeToShard,
    ) -> Result<Events, ApiError> {
        self.note(context, &request);
        Ok(std::mem::take(&mut *self.events.lock().expect("the lock is not poisoned")))
    }

    async fn next_event(&self, events: &mut Events) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        match events.pop_front() {
            Some(event) => event,
            None => std::future::pending().await,
        }
    }

    async fn create_stream(&self, context: &RequestContext, request: CreateStream) -> Result<(), ApiError> {
        self.note(context, &request);
        if request.name.as_str() == "taken" {
            return Err(messages::stream_exists(&request.name, context.account));
        }
        Ok(())
    }

    async fn delete_stream(&self, context: &RequestContext, request: DeleteStream) -> Result<(), ApiError> {
        self.note(context, &request);
        Ok(())
    }

    async fn describe_stream(
        &self,
        context: &RequestContext,
        request: DescribeStream,
    ) -> Result<StreamDescription, ApiError> {
        self.note(context, &request);
        // A slow call, for tests of deadlines and draining.
        self.env.sleep(Duration::from_secs(3)).await;
        Ok(StreamDescription {
            arn: arn(),
            status: StreamStatus::Active,
            shards: vec![shard(0)],
            has_more_shards: true,
            retention: Duration::from_secs(24 * 3_600),
            created: CREATED,
            mode: StreamMode::Provisioned,
            shard_metrics: ShardMetrics::NONE,
            encryption_key: None,
        })
    }

    async fn describe_stream_summary(
        &self,
        context: &RequestContext,
        request: DescribeStreamSummary,
    ) -> Result<StreamDescriptionSummary, ApiError> {
        self.note(context, &request);
        let name = request.stream.name.clone().unwrap_or_else(|| arn().name);
        if name.as_str() == "sought-after" && self.count("DescribeStreamSummary") == 1 {
            let wait = Duration::from_secs(1);
            return Err(messages::too_many_calls("DescribeStreamSummary", Some(&name), context.account, 20, wait));
        }
        if name.as_str() == "absent" {
            return Err(messages::stream_not_found(&name, context.account));
        }
        Ok(StreamDescriptionSummary {
            arn: arn(),
            status: StreamStatus::Updating,
            retention: Duration::from_secs(24 * 3_600),
            created: CREATED,
            mode: StreamMode::OnDemand,
            shard_metrics: [ShardMetric::IncomingBytes, ShardMetric::IteratorAgeMilliseconds].into_iter().collect(),
            encryption_key: KmsKeyId::new("alias/orders").ok(),
            open_shard_count: 4,
            consumer_count: 2,
            max_record_kib: 1_024,
            warm_throughput: Some(WARM),
        })
    }

    async fn list_streams(
        &self,
        context: &RequestContext,
        request: ListStreams,
    ) -> Result<ListStreamsOutput, ApiError> {
        self.note(context, &request);
        let summary =
            StreamSummary { arn: arn(), status: StreamStatus::Active, mode: StreamMode::Provisioned, created: CREATED };
        Ok(ListStreamsOutput { streams: vec![summary], next_token: request.limit.map(|_| "more".to_owned()) })
    }

    async fn list_shards(&self, context: &RequestContext, request: ListShards) -> Result<ListShardsOutput, ApiError> {
        self.note(context, &request);
        let closed = Shard {
            parent: Some(ShardId(0)),
            adjacent_parent: Some(ShardId(1)),
            ending: Some(SequenceNumber::ending(epoch(2), CREATED)),
            ..shard(2)
        };
        Ok(ListShardsOutput { shards: vec![closed], next_token: Some("next".to_owned()) })
    }

    async fn split_shard(&self, context: &RequestContext, request: SplitShard) -> Result<(), ApiError> {
        self.note(context, &request);
        Ok(())
    }

    async fn merge_shards(&self, context: &RequestContext, request: MergeShards) -> Result<(), ApiError> {
        self.note(context, &request);
        Ok(())
    }

    async fn update_shard_count(
        &self,
        context: &RequestContext,
        request: UpdateShardCount,
    ) -> Result<UpdateShardCountOutput, ApiError> {
        self.note(context, &request);
        Ok(UpdateShardCountOutput { arn: arn(), current: 3, target: request.target.get() })
    }

    async fn put_record(&self, context: &RequestContext, request: PutRecord) -> Result<PutRecordOutput, ApiError> {
        self.note(context, &request);
        Ok(stored(1, 0))
    }

    async fn put_records(&self, context: &RequestContext, request: PutRecords) -> Result<PutRecordsOutput, ApiError> {
        self.note(context, &request);
        let response = Arc::clone(&self.put_records.lock().expect("the lock is not poisoned"));
        response(request).await
    }

    async fn get_shard_iterator(
        &self,
        context: &RequestContext,
        request: GetShardIterator,
    ) -> Result<ShardIterator, ApiError> {
        self.note(context, &request);
        if ShardId::parse(&request.shard).is_err() {
            let name = arn().name;
            return Err(messages::shard_not_found(&request.shard, &name, context.account));
        }
        Ok(ShardIterator("AAAA==".to_owned()))
    }

    async fn get_records(&self, context: &RequestContext, request: GetRecords) -> Result<GetRecordsOutput, ApiError> {
        self.note(context, &request);
        let response = Arc::clone(&self.get_records.lock().expect("the lock is not poisoned"));
        response(request).await
    }
}
