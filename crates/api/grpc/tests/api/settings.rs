//! Stream and account settings: the backend calls and the responses.

use crate::fake::CREATED;
use crate::harness::{Harness, details, orders};
use anabranch_proto::v1::*;
use anabranch_types::{GroupId, ShardId};

const STREAM: &str = "stream: StreamSelector { name: Some(StreamName(\"orders\")), arn: None }";

fn hours(hours: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds: hours * 3_600, nanos: 0 })
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_created_and_described_with_all_its_settings() {
    let harness = Harness::open();
    let mut client = harness.streams().await;
    let tag = |value: &str| Tag { key: "team".to_owned(), value: value.to_owned() };
    let request = CreateStreamRequest {
        name: "orders".to_owned(),
        shard_count: 0,
        mode: StreamMode::OnDemand.into(),
        warm_throughput_mibps: Some(100),
        record_distribution_strategy: anabranch_proto::v1::RecordDistributionStrategy::Auto.into(),
        max_record_bytes: Some(2 << 20),
        tags: vec![tag("old"), tag("new")],
    };
    client.create_stream(request).await.expect("created");
    assert_eq!(
        harness.fake.seen(),
        [
            "CreateStream { name: StreamName(\"orders\"), shard_count: 1, mode: OnDemand, warm_throughput_mibps: Some(100), \
          max_record_kib: 2048, tags: {TagKey(\"team\"): TagValue(\"new\")}, distribution: Auto }"
        ]
    );
    let request = DescribeStreamSummaryRequest { stream: orders() };
    let summary = client.describe_stream_summary(request).await.expect("described").into_inner();
    assert_eq!((summary.mode(), summary.consumer_count), (StreamMode::OnDemand, 2));
    assert_eq!((summary.queue_count, summary.channel_count), (3, 1));
    assert_eq!(summary.encryption_key_id.as_deref(), Some("alias/orders"));
    let metrics: Vec<_> = summary.shard_metrics().collect();
    assert_eq!(metrics, [ShardMetric::IncomingBytes, ShardMetric::IteratorAgeMilliseconds]);
    assert_eq!(summary.warm_throughput, Some(WarmThroughput { target_mibps: 100, current_mibps: 4 }));
    let request = DescribeStreamRequest { stream: orders(), ..DescribeStreamRequest::default() };
    let described = client.describe_stream(request).await.expect("described").into_inner();
    assert_eq!((described.mode(), described.encryption_key_id.as_deref()), (StreamMode::Provisioned, None));
    assert_eq!(described.shard_metrics, Vec::<i32>::new());
    let page = client.list_streams(ListStreamsRequest::default()).await.expect("listed").into_inner();
    assert_eq!(page.streams[0].mode(), StreamMode::Provisioned);
}

#[tokio::test(start_paused = true)]
async fn the_settings_of_a_stream_are_changed() {
    let harness = Harness::open();
    let mut client = harness.streams().await;
    let request = IncreaseStreamRetentionPeriodRequest { stream: orders(), retention: hours(48) };
    client.increase_stream_retention_period(request).await.expect("longer");
    let request = DecreaseStreamRetentionPeriodRequest { stream: orders(), retention: hours(24) };
    client.decrease_stream_retention_period(request).await.expect("shorter");
    let request = UpdateMaxRecordSizeRequest { stream: orders(), max_record_bytes: 10 << 20 };
    client.update_max_record_size(request).await.expect("larger");
    let mode = StreamMode::OnDemand.into();
    let request = UpdateStreamModeRequest { stream: orders(), mode, warm_throughput_mibps: Some(7) };
    client.update_stream_mode(request).await.expect("on demand");
    let request = UpdateStreamWarmThroughputRequest { stream: orders(), warm_throughput_mibps: 100 };
    let warm = client.update_stream_warm_throughput(request).await.expect("under way").into_inner().warm_throughput;
    assert_eq!(warm, Some(WarmThroughput { target_mibps: 100, current_mibps: 4 }));
    let request = StartStreamEncryptionRequest { stream: orders(), key_id: "alias/a".to_owned() };
    client.start_stream_encryption(request).await.expect("encrypted");
    let request = StopStreamEncryptionRequest { stream: orders(), key_id: "alias/a".to_owned() };
    client.stop_stream_encryption(request).await.expect("not encrypted");
    let metrics = vec![ShardMetric::OutgoingBytes.into()];
    let request = EnableEnhancedMonitoringRequest { stream: orders(), metrics };
    let more = client.enable_enhanced_monitoring(request).await.expect("more").into_inner();
    assert_eq!((more.before, more.after), (vec![ShardMetric::IncomingBytes.into()], Vec::new()));
    let request = DisableEnhancedMonitoringRequest { stream: orders(), metrics: vec![ShardMetric::All.into()] };
    let less = client.disable_enhanced_monitoring(request).await.expect("fewer").into_inner();
    assert_eq!((less.before, less.after), (vec![ShardMetric::IncomingBytes.into()], Vec::new()));
    let all = format!("{:?}", anabranch_types::ShardMetrics::ALL);
    assert_eq!(
        harness.fake.seen(),
        [
            format!("IncreaseStreamRetentionPeriod {{ {STREAM}, hours: 48 }}"),
            format!("DecreaseStreamRetentionPeriod {{ {STREAM}, hours: 24 }}"),
            format!("UpdateMaxRecordSize {{ {STREAM}, max_record_kib: 10240 }}"),
            format!("UpdateStreamMode {{ {STREAM}, mode: OnDemand, warm_throughput_mibps: Some(7) }}"),
            format!("UpdateStreamWarmThroughput {{ {STREAM}, warm_throughput_mibps: 100 }}"),
            format!("StartStreamEncryption {{ {STREAM}, key: KmsKeyId(\"alias/a\") }}"),
            format!("StopStreamEncryption {{ {STREAM}, key: KmsKeyId(\"alias/a\") }}"),
            format!("EnableEnhancedMonitoring {{ {STREAM}, metrics: {{OutgoingBytes}} }}"),
            format!("DisableEnhancedMonitoring {{ {STREAM}, metrics: {all} }}"),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_measured_rebalanced_and_given_limits() {
    let harness = Harness::open();
    harness.fake.measure_shard_load.returns(vec![anabranch_service::ShardWriteLoad {
        shard: ShardId(3),
        bytes_per_second: 10,
        records_per_second: 2,
        throttled_per_second: 1,
        per_mille: 0,
        split_at: None,
        heaviest_key: None,
    }]);
    let moves = vec![anabranch_service::MovingShard { shard: ShardId(3), from: GroupId(1), to: GroupId(2) }];
    harness.fake.rebalance_stream.returns(anabranch_service::Rebalance { moves, pending_groups: 4 });
    let mut client = harness.streams().await;
    let shard_id = "shardId-000000000003".to_owned();

    let measured = client.measure_shard_load(MeasureShardLoadRequest { stream: orders() }).await.expect("measured");
    let load = measure_shard_load_response::ShardLoad {
        shard_id: shard_id.clone(),
        bytes_per_second: 10,
        records_per_second: 2,
        throttled_per_second: 1,
    };
    assert_eq!(measured.into_inner().shards, [load]);
    let started = client.rebalance_stream(RebalanceStreamRequest { stream: orders() }).await.expect("started");
    let moves = vec![rebalance_stream_response::Move { shard_id, from_group: 1, to_group: 2 }];
    assert_eq!(started.into_inner(), RebalanceStreamResponse { moves, pending_group_count: 4 });
    let limits = Some(StreamLimits { mode: LimitsMode::Off.into(), ..StreamLimits::default() });
    client.update_stream_limits(UpdateStreamLimitsRequest { stream: orders(), limits }).await.expect("lifted");
    assert_eq!(
        harness.fake.seen(),
        [
            format!("MeasureShardLoad {{ {STREAM} }}"),
            format!("RebalanceStream {{ {STREAM} }}"),
            format!("UpdateStreamLimits {{ {STREAM}, limits: Off }}"),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn settings_that_break_a_rule_are_named() {
    let harness = Harness::open();
    let mut client = harness.streams().await;
    let mut rejected = Vec::new();
    let made = CreateStreamRequest { name: "orders".to_owned(), shard_count: 1, ..CreateStreamRequest::default() };
    let key = Tag { key: String::new(), value: String::new() };
    for request in [
        CreateStreamRequest { mode: 9, ..made.clone() },
        CreateStreamRequest { max_record_bytes: Some(1), ..made.clone() },
        CreateStreamRequest { tags: vec![key], ..made.clone() },
    ] {
        rejected.push(client.create_stream(request).await.expect_err("a bad field"));
    }
    let request = IncreaseStreamRetentionPeriodRequest { stream: orders(), retention: None };
    rejected.push(client.increase_stream_retention_period(request).await.expect_err("no retention"));
    let request = UpdateStreamModeRequest { stream: orders(), ..UpdateStreamModeRequest::default() };
    rejected.push(client.update_stream_mode(request).await.expect_err("no mode"));
    let request = StartStreamEncryptionRequest { stream: orders(), key_id: String::new() };
    rejected.push(client.start_stream_encryption(request).await.expect_err("no key"));
    for metrics in [Vec::new(), vec![1, 0]] {
        let request = EnableEnhancedMonitoringRequest { stream: orders(), metrics };
        rejected.push(client.enable_enhanced_monitoring(request).await.expect_err("no metric"));
    }
    let request = UpdateAccountSettingsRequest { commitment: CommitmentStatus::Ending.into() };
    rejected
        .push(harness.account().await.update_account_settings(request).await.expect_err("not a requestable status"));
    let fields: Vec<_> = rejected.iter().map(|status| details(status).field).collect();
    let expected = [
        "mode",
        "max_record_bytes",
        "tags[0].key",
        "retention",
        "mode",
        "key_id",
        "metrics",
        "metrics[1]",
        "commitment",
    ];
    assert_eq!(fields, expected);
    assert_eq!(harness.fake.seen(), Vec::<String>::new(), "the backend is not called");
}

#[tokio::test(start_paused = true)]
async fn the_account_has_limits_and_settings() {
    let harness = Harness::open();
    let mut client = harness.account().await;
    let limits = client.describe_limits(DescribeLimitsRequest {}).await.expect("described").into_inner();
    let expected = DescribeLimitsResponse {
        open_shard_count: 1,
        shard_limit: 2,
        on_demand_stream_count: 3,
        on_demand_stream_limit: 4,
    };
    assert_eq!(limits, expected);
    let settings = client.describe_account_settings(DescribeAccountSettingsRequest {}).await.expect("described");
    let commitment = settings.into_inner().commitment.expect("a commitment");
    assert_eq!((commitment.status(), commitment.started), (CommitmentStatus::Disabled, None));
    assert_eq!(commitment.ended.expect("a time").seconds, i64::try_from(CREATED.as_secs()).expect("in range"));
    harness.fake.forget_calls();
    let request = UpdateAccountSettingsRequest { commitment: CommitmentStatus::Disabled.into() };
    let commitment = client.update_account_settings(request).await.expect("updated").into_inner().commitment;
    let commitment = commitment.expect("a commitment");
    assert_eq!((commitment.status(), commitment.ended), (CommitmentStatus::Ending, None));
    assert!(commitment.started.is_some() && commitment.earliest_end.is_some());
    assert_eq!(harness.fake.seen(), ["UpdateAccountSettings { is_committed: false }"]);
}
