//! On-demand streams.

use super::leader::{Harness, call, create_stream};
use super::world::named;
use anabranch_service::{
    ApiError, CreateStream, DescribeStream, DescribeStreamSummary, ErrorCode, Kinesis, ListStreams, MergeShards,
    SplitShard, StreamDescriptionSummary, UpdateAccountSettings, UpdateShardCount, UpdateStreamMode,
    UpdateStreamWarmThroughput, WarmThroughput, messages,
};
use anabranch_types::{AccountId, StreamMode, StreamName};
use std::num::NonZeroU32;

fn on_demand(name: &str, warm_throughput_mibps: Option<u32>) -> CreateStream {
    CreateStream { mode: StreamMode::OnDemand, warm_throughput_mibps, ..create_stream(name) }
}

impl Harness {
    async fn summary(&self, name: &str) -> StreamDescriptionSummary {
        let request = DescribeStreamSummary { stream: named(name) };
        self.gateway.describe_stream_summary(&call(0), request).await.expect("a stream")
    }

    async fn turn(&self, request: u128, name: &str, mode: StreamMode, warm: Option<u32>) -> Result<(), ApiError> {
        let change = UpdateStreamMode { stream: named(name), mode, warm_throughput_mibps: warm };
        self.gateway.update_stream_mode(&call(request), change).await
    }

    async fn commit(&self) {
        let begin = UpdateAccountSettings { is_committed: true };
        self.gateway.update_account_settings(&call(900), begin).await.expect("bootstrapped");
    }

    async fn warm(&self, request: u128, name: &str, mibps: u32) -> Result<WarmThroughput, ApiError> {
        let change = UpdateStreamWarmThroughput { stream: named(name), warm_throughput_mibps: mibps };
        let updated = self.gateway.update_stream_warm_throughput(&call(request), change).await?;
        assert_eq!(updated.arn.name.as_str(), name);
        Ok(updated.warm_throughput)
    }
}

#[tokio::test(start_paused = true)]
async fn an_on_demand_stream_starts_with_four_shards_or_its_warm_throughput() {
    let harness = Harness::new();
    harness.commit().await;
    harness.gateway.create_stream(&call(1), on_demand("orders", None)).await.expect("a new stream");
    let summary = harness.summary("orders").await;
    assert_eq!((summary.mode, summary.open_shard_count), (StreamMode::OnDemand, 4));
    assert_eq!(summary.warm_throughput, None);
    harness.gateway.create_stream(&call(2), on_demand("warm", Some(9))).await.expect("a new stream");
    let summary = harness.summary("warm").await;
    let warm = WarmThroughput { target_mibps: 9, current_mibps: 9 };
    assert_eq!((summary.open_shard_count, summary.warm_throughput), (9, Some(warm)));
    harness.create("plain").await;
    let whole = DescribeStream { stream: named("warm"), limit: None, after: None };
    assert_eq!(harness.gateway.describe_stream(&call(0), whole).await.expect("a stream").mode, StreamMode::OnDemand);
    let listed = ListStreams { limit: None, after: None, next_token: None };
    let listed = harness.gateway.list_streams(&call(0), listed).await.expect("streams").streams;
    let modes: Vec<_> = listed.iter().map(|stream| (stream.arn.name.as_str(), stream.mode)).collect();
    let (on_demand, provisioned) = (StreamMode::OnDemand, StreamMode::Provisioned);
    assert_eq!(modes, [("orders", on_demand), ("plain", provisioned), ("warm", on_demand)]);
    assert_eq!(harness.gateway.describe_limits(&call(0)).await.expect("limits").on_demand_streams, 2);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_on_demand_stream_is_rejected_and_not_created() {
    let harness = Harness::new();
    harness.commit().await;
    harness.create("taken").await;
    let name = StreamName::new("taken").expect("valid");
    let exists = Err(messages::stream_exists(&name, AccountId::DEFAULT));
    assert_eq!(harness.gateway.create_stream(&call(1), on_demand("taken", None)).await, exists);
    let too_warm = harness.gateway.create_stream(&call(2), on_demand("warm", Some(10_241))).await;
    assert_eq!(too_warm, Err(messages::warm_throughput_too_high(10_240)));
    let provisioned = CreateStream { warm_throughput_mibps: Some(3), ..create_stream("warm") };
    let rejected = harness.gateway.create_stream(&call(3), provisioned).await;
    assert_eq!(rejected, Err(messages::warm_throughput_of_provisioned()));
    for nth in 0..50 {
        harness
            .gateway
            .create_stream(&call(100 + nth), on_demand(&format!("s{nth}"), None))
            .await
            .expect("up to fifty");
    }
    let rejected = harness.gateway.create_stream(&call(4), on_demand("warm", None)).await.expect_err("the 51st");
    assert_eq!(rejected.code, ErrorCode::LimitExceeded);
    assert!(rejected.message.ends_with("Current count: 50. Limit: 50."), "{}", rejected.message);
    let unknown = DescribeStreamSummary { stream: named("warm") };
    let unknown = harness.gateway.describe_stream_summary(&call(0), unknown).await.expect_err("unknown key");
    assert_eq!(unknown.code, ErrorCode::ResourceNotFound);
}

#[tokio::test(start_paused = true)]
async fn i12_a_call_that_is_repeated_while_its_on_demand_stream_is_deleted_has_created_it() {
    let harness = Harness::new();
    let request = CreateStream { max_record_kib: 2_048, ..on_demand("orders", None) };
    harness.gateway.create_stream(&call(1), request.clone()).await.expect("a new stream");
    harness.leader.delete("orders", false);
    assert_eq!(harness.gateway.create_stream(&call(1), request.clone()).await, Ok(()));
    let rejected = harness.gateway.create_stream(&call(2), request).await.expect_err("the name is not free yet");
    assert_eq!(rejected.code, ErrorCode::ResourceInUse);
}

#[tokio::test(start_paused = true)]
async fn custom_on_demand_quotas_are_enforced_and_reported() {
    let mut harness = Harness::new();
    harness.gateway.options_mut().on_demand_streams_max = 1;
    harness.gateway.options_mut().mode_changes_per_day = 0;
    harness.create("orders").await;
    for request in 1..=6 {
        let mode = if request % 2 == 1 { StreamMode::OnDemand } else { StreamMode::Provisioned };
        harness.turn(request, "orders", mode, None).await.expect("no daily limit");
    }
    harness.gateway.create_stream(&call(7), on_demand("first", None)).await.expect("the only one");
    let limits = [
        harness.gateway.create_stream(&call(8), on_demand("second", None)).await,
        harness.turn(9, "orders", StreamMode::OnDemand, None).await,
    ];
    for rejected in limits.map(|rejected| rejected.expect_err("the second")) {
        assert!(rejected.message.ends_with("Current count: 1. Limit: 1."), "{}", rejected.message);
    }
    assert_eq!(harness.gateway.describe_limits(&call(0)).await.expect("limits").on_demand_stream_limit, 1);
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_an_on_demand_stream_does_not_reshard_it() {
    let harness = Harness::new();
    harness.create("orders").await;
    harness.turn(1, "orders", StreamMode::OnDemand, None).await.expect("active");
    let name = StreamName::new("orders").expect("valid");
    let rejected = messages::shards_on_demand(&name, AccountId::DEFAULT);
    assert_eq!(rejected.code, ErrorCode::Validation);
    let (stream, shard) = (named("orders"), "shardId-000000000000".to_owned());
    let split = SplitShard { stream: stream.clone(), shard: shard.clone(), at: "9".to_owned() };
    assert_eq!(harness.gateway.split_shard(&call(2), split.clone()).await, Err(rejected.clone()));
    let merge = MergeShards { stream: stream.clone(), shard: shard.clone(), adjacent: shard };
    assert_eq!(harness.gateway.merge_shards(&call(3), merge).await, Err(rejected.clone()));
    let scale = UpdateShardCount { stream, target: NonZeroU32::new(2).expect("2") };
    assert_eq!(harness.gateway.update_shard_count(&call(4), scale).await, Err(rejected));
    harness.turn(5, "orders", StreamMode::Provisioned, None).await.expect("active");
    harness.gateway.split_shard(&call(6), split).await.expect("its owner's again");
}

#[tokio::test(start_paused = true)]
async fn a_mode_is_changed_twice_a_day_at_most() {
    let harness = Harness::new();
    harness.commit().await;
    harness.create("orders").await;
    assert_eq!(
        harness.turn(1, "orders", StreamMode::Provisioned, Some(3)).await,
        Err(messages::warm_throughput_of_provisioned())
    );
    harness.turn(2, "orders", StreamMode::OnDemand, Some(6)).await.expect("active");
    let warm = WarmThroughput { target_mibps: 6, current_mibps: 1 };
    assert_eq!(harness.summary("orders").await.warm_throughput, Some(warm), "its one shard is split later");
    harness.turn(3, "orders", StreamMode::Provisioned, None).await.expect("active");
    assert_eq!(harness.summary("orders").await.warm_throughput, None);
    let rejected = harness.turn(4, "orders", StreamMode::OnDemand, None).await.expect_err("the third");
    assert_eq!(rejected.code, ErrorCode::LimitExceeded);
    assert!(rejected.message.contains("the mode of the stream may be changed again at"), "{}", rejected.message);
    let unknown = harness.turn(5, "nobodys", StreamMode::OnDemand, None).await;
    assert_eq!(unknown.map_err(|error| error.code), Err(ErrorCode::ResourceNotFound));
}

#[tokio::test(start_paused = true)]
async fn warm_throughput_is_for_on_demand_streams() {
    let harness = Harness::new();
    harness.commit().await;
    harness.create("orders").await;
    assert_eq!(harness.warm(1, "orders", 5).await, Err(messages::warm_throughput_of_provisioned()));
    harness.turn(2, "orders", StreamMode::OnDemand, None).await.expect("active");
    let told = harness.warm(3, "orders", 5).await;
    assert_eq!(told, Ok(WarmThroughput { target_mibps: 5, current_mibps: 1 }));
    assert_eq!(harness.warm(4, "orders", 10_241).await, Err(messages::warm_throughput_too_high(10_240)));
    assert_eq!(harness.warm(5, "orders", 0).await, Ok(WarmThroughput { target_mibps: 0, current_mibps: 0 }));
}

#[tokio::test(start_paused = true)]
async fn an_account_without_a_commitment_has_no_warm_streams() {
    let harness = Harness::new();
    harness.create("orders").await;
    let rejected = messages::not_committed(AccountId::DEFAULT);
    assert_eq!(rejected.code, ErrorCode::Validation);
    let text = "Account 000000000000 is not enabled for minimum throughput billing commitment";
    assert_eq!(rejected.message, text);
    assert_eq!(harness.warm(1, "nobodys", 5).await, Err(rejected.clone()), "whether the stream is there or not");
    assert_eq!(harness.turn(2, "orders", StreamMode::OnDemand, Some(5)).await, Err(rejected.clone()));
    assert_eq!(harness.gateway.create_stream(&call(3), on_demand("warm", Some(5))).await, Err(rejected.clone()));
    harness.turn(4, "orders", StreamMode::OnDemand, None).await.expect("not warm");
    assert_eq!(harness.warm(5, "orders", 5).await, Err(rejected));
    harness.commit().await;
    harness.warm(6, "orders", 5).await.expect("committed");
}
