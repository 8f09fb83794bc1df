//! The fixed results of the fake backend. Tests replace the handlers behind the streaming methods.

use crate::harness::account;
use anabranch_runtime::Env;
use anabranch_service::testing::{Events, FakeKinesis};
use anabranch_service::*;
use anabranch_types::{
    ConsumerArn, Counter, HashKeyRange, KmsKeyId, SequenceNumber, ShardEpoch, ShardId, ShardMetric, ShardMetrics,
    StreamArn, StreamMode, TagKey, TagValue, Tags, Timestamp,
};
use bytes::Bytes;
use futures::FutureExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub const ARN: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders";
pub const CONSUMER: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders/consumer/billing:1440900000";
pub const CREATED: Timestamp = Timestamp::from_millis(1_440_900_000_045);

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

pub fn fake(env: Env) -> Arc<FakeKinesis> {
    let fake = FakeKinesis::default();
    describe_streams(&fake, env);
    respond_about_streams(&fake);
    respond_about_records(&fake);
    fake.register_stream_consumer.returns(consumer());
    fake.describe_stream_consumer.returns(consumer());
    let consumers = ListStreamConsumersOutput { consumers: vec![consumer()], next_token: Some("more".to_owned()) };
    fake.list_stream_consumers.returns(consumers);
    fake.publish(Events::new());
    fake.list_tags_for_resource.returns(tags());
    fake.get_resource_policy.returns("{}".to_owned());
    let limits =
        AccountLimits { open_shards: 1, shard_limit: 2, on_demand_streams: 3, on_demand_stream_limit: 4, channels: 0 };
    fake.describe_limits.returns(limits);
    let commitment = BillingCommitment::Disabled { ended: Some(CREATED) };
    fake.describe_account_settings.returns(AccountSettings { commitment });
    fake.update_account_settings.returns(AccountSettings { commitment: COMMITMENT });
    Arc::new(fake)
}

fn describe_streams(fake: &FakeKinesis, env: Env) {
    // A slow call, for tests of deadlines and draining.
    fake.describe_stream.handle(move |_| {
        let env = env.clone();
        async move {
            env.sleep(Duration::from_secs(3)).await;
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
        .boxed()
    });
    fake.describe_stream_summary.respond(move |request| {
        let name = request.stream.name.unwrap_or_else(|| arn().name);
        if name.as_str() == "absent" {
            return Err(messages::stream_not_found(&name, account()));
        }
        Ok(StreamDescriptionSummary {
            uid: anabranch_types::StreamUid(1),
            arn: arn(),
            status: StreamStatus::Updating,
            retention: Duration::from_secs(24 * 3_600),
            created: CREATED,
            mode: StreamMode::OnDemand,
            shard_metrics: [ShardMetric::IncomingBytes, ShardMetric::IteratorAgeMilliseconds].into_iter().collect(),
            encryption_key: KmsKeyId::new("alias/orders").ok(),
            open_shard_count: 4,
            consumer_count: 2,
            queue_count: 3,
            channel_count: 1,
            max_record_kib: 1_024,
            warm_throughput: Some(WARM),
            limits: anabranch_types::StreamLimits::Default,
            distribution: anabranch_types::RecordDistribution::UserPartitionKey,
        })
    });
}

fn respond_about_streams(fake: &FakeKinesis) {
    fake.create_stream.respond(|request| match request.name.as_str() {
        "taken" => Err(messages::stream_exists(&request.name, account())),
        _ => Ok(()),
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
    fake.update_stream_warm_throughput.returns(UpdateStreamWarmThroughputOutput { arn: arn(), warm_throughput: WARM });
    fake.enable_enhanced_monitoring.returns(monitoring());
    fake.disable_enhanced_monitoring.returns(monitoring());
}

fn respond_about_records(fake: &FakeKinesis) {
    fake.record_bytes_max.store(1 << 20, Ordering::Relaxed);
    fake.put_record.returns(stored(1, 0));
    fake.put_records.respond(|request| {
        let results = (0..).zip(&request.entries).map(|(nth, _)| Ok(stored(1, nth))).collect();
        Ok(PutRecordsOutput { results })
    });
    fake.get_shard_iterator.respond(|request| match ShardId::parse(&request.shard) {
        Ok(_) => Ok(ShardIterator("AAAA==".to_owned())),
        Err(_) => Err(messages::shard_not_found(&request.shard, &arn().name, account())),
    });
    fake.get_records.respond(|request| {
        let ended = request.limit.is_some();
        Ok(GetRecordsOutput {
            records: vec![record(0, "hello"), record(1, "")],
            next: (!ended).then(|| ShardIterator("BBBB".to_owned())),
            millis_behind_latest: 7,
            child_shards: if ended { vec![child()] } else { Vec::new() },
            trimmed: None,
            grant: None,
        })
    });
}
