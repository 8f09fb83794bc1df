//! On-demand streams.

use super::leader::{Led, call, create_stream};
use super::world::named;
use anabranch_api::{
    ApiError, CreateStream, DescribeStream, DescribeStreamSummary, ErrorCode, Kinesis, ListStreams, MergeShards,
    SplitShard, StreamDescriptionSummary, UpdateAccountSettings, UpdateShardCount, UpdateStreamMode,
    UpdateStreamWarmThroughput, WarmThroughput, messages,
};
use anabranch_types::{AccountId, StreamMode, StreamName};
use std::num::NonZeroU32;

fn on_demand(name: &str, warm_throughput_mibps: Option<u32>) -> CreateStream {
    CreateStream { mode: StreamMode::OnDemand, warm_throughput_mibps, ..create_stream(name) }
}

impl Led {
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
async fn an_on_demand_stream_begins_with_four_shards_or_as_warm_as_asked() {
    let led = Led::new();
    led.commit().await;
    led.gateway.create_stream(&call(1), on_demand("orders", None)).await.expect("a new stream");
    let summary = led.summary("orders").await;
    assert_eq!((summary.mode, summary.open_shard_count), (StreamMode::OnDemand, 4));
    assert_eq!(summary.warm_throughput, None);
    led.gateway.create_stream(&call(2), on_demand("warm", Some(9))).await.expect("a new stream");
    let summary = led.summary("warm").await;
    let warm = WarmThroughput { target_mibps: 9, current_mibps: 9 };
    assert_eq!((summary.open_shard_count, summary.warm_throughput), (9, Some(warm)));
    led.create("plain").await;
    let whole = DescribeStream { stream: named("warm"), limit: None, after: None };
    assert_eq!(led.gateway.describe_stream(&call(0), whole).await.expect("a stream").mode, StreamMode::OnDemand);
    let listed = ListStreams { limit: None, after: None, next_token: None };
    let listed = led.gateway.list_streams(&call(0), listed).await.expect("streams").streams;
    let modes: Vec<_> = listed.iter().map(|stream| (stream.arn.name.as_str(), stream.mode)).collect();
    let (on_demand, provisioned) = (StreamMode::OnDemand, StreamMode::Provisioned);
    assert_eq!(modes, [("orders", on_demand), ("plain", provisioned), ("warm", on_demand)]);
    assert_eq!(led.gateway.describe_limits(&call(0)).await.expect("limits").on_demand_streams, 2);
}

#[tokio::test(start_paused = true)]
async fn an_on_demand_stream_that_cannot_be_is_refused_and_not_made() {
    let led = Led::new();
    led.commit().await;
    led.create("taken").await;
    let name = StreamName::new("taken").expect("valid");
    let exists = Err(messages::stream_exists(&name, AccountId::DEFAULT));
    assert_eq!(led.gateway.create_stream(&call(1), on_demand("taken", None)).await, exists);
    let too_warm = led.gateway.create_stream(&call(2), on_demand("warm", Some(10_241))).await;
    assert_eq!(too_warm, Err(messages::warm_throughput_too_high(10_240)));
    let provisioned = CreateStream { warm_throughput_mibps: Some(3), ..create_stream("warm") };
    let refused = led.gateway.create_stream(&call(3), provisioned).await;
    assert_eq!(refused, Err(messages::warm_throughput_of_provisioned()));
    for nth in 0..50 {
        led.gateway.create_stream(&call(100 + nth), on_demand(&format!("s{nth}"), None)).await.expect("up to fifty");
    }
    let refused = led.gateway.create_stream(&call(4), on_demand("warm", None)).await.expect_err("the 51st");
    assert_eq!(refused.code, ErrorCode::LimitExceeded);
    assert!(refused.message.ends_with("Current count: 50. Limit: 50."), "{}", refused.message);
    let unknown = DescribeStreamSummary { stream: named("warm") };
    let unknown = led.gateway.describe_stream_summary(&call(0), unknown).await.expect_err("never made");
    assert_eq!(unknown.code, ErrorCode::ResourceNotFound);
}

#[tokio::test(start_paused = true)]
async fn i12_a_call_that_is_repeated_while_its_on_demand_stream_is_deleted_has_created_it() {
    let led = Led::new();
    let request = CreateStream { max_record_kib: 2_048, ..on_demand("orders", None) };
    led.gateway.create_stream(&call(1), request.clone()).await.expect("a new stream");
    led.leader.delete("orders", false);
    assert_eq!(led.gateway.create_stream(&call(1), request.clone()).await, Ok(()));
    let refused = led.gateway.create_stream(&call(2), request).await.expect_err("the name is not free yet");
    assert_eq!(refused.code, ErrorCode::ResourceInUse);
}

#[tokio::test(start_paused = true)]
async fn other_quotas_of_on_demand_streams_are_kept_and_told() {
    let mut led = Led::new();
    led.gateway.options.on_demand_streams_max = 1;
    led.gateway.options.mode_changes_per_day = 0;
    led.create("orders").await;
    for request in 1..=6 {
        let mode = if request % 2 == 1 { StreamMode::OnDemand } else { StreamMode::Provisioned };
        led.turn(request, "orders", mode, None).await.expect("as often as anybody wants");
    }
    led.gateway.create_stream(&call(7), on_demand("first", None)).await.expect("the only one");
    let limits = [
        led.gateway.create_stream(&call(8), on_demand("second", None)).await,
        led.turn(9, "orders", StreamMode::OnDemand, None).await,
    ];
    for refused in limits.map(|refused| refused.expect_err("the second")) {
        assert!(refused.message.ends_with("Current count: 1. Limit: 1."), "{}", refused.message);
    }
    assert_eq!(led.gateway.describe_limits(&call(0)).await.expect("limits").on_demand_stream_limit, 1);
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_an_on_demand_stream_does_not_reshard_it() {
    let led = Led::new();
    led.create("orders").await;
    led.turn(1, "orders", StreamMode::OnDemand, None).await.expect("active");
    let name = StreamName::new("orders").expect("valid");
    let refused = messages::shards_on_demand(&name, AccountId::DEFAULT);
    assert_eq!(refused.code, ErrorCode::Validation);
    let (stream, shard) = (named("orders"), "shardId-000000000000".to_owned());
    let split = SplitShard { stream: stream.clone(), shard: shard.clone(), at: "9".to_owned() };
    assert_eq!(led.gateway.split_shard(&call(2), split.clone()).await, Err(refused.clone()));
    let merge = MergeShards { stream: stream.clone(), shard: shard.clone(), adjacent: shard };
    assert_eq!(led.gateway.merge_shards(&call(3), merge).await, Err(refused.clone()));
    let scale = UpdateShardCount { stream, target: NonZeroU32::new(2).expect("2") };
    assert_eq!(led.gateway.update_shard_count(&call(4), scale).await, Err(refused));
    led.turn(5, "orders", StreamMode::Provisioned, None).await.expect("active");
    led.gateway.split_shard(&call(6), split).await.expect("its owner's again");
}

#[tokio::test(start_paused = true)]
async fn a_mode_is_changed_twice_a_day_at_most() {
    let led = Led::new();
    led.commit().await;
    led.create("orders").await;
    assert_eq!(
        led.turn(1, "orders", StreamMode::Provisioned, Some(3)).await,
        Err(messages::warm_throughput_of_provisioned())
    );
    led.turn(2, "orders", StreamMode::OnDemand, Some(6)).await.expect("active");
    let warm = WarmThroughput { target_mibps: 6, current_mibps: 1 };
    assert_eq!(led.summary("orders").await.warm_throughput, Some(warm), "its one shard is split later");
    led.turn(3, "orders", StreamMode::Provisioned, None).await.expect("active");
    assert_eq!(led.summary("orders").await.warm_throughput, None);
    let refused = led.turn(4, "orders", StreamMode::OnDemand, None).await.expect_err("the third");
    assert_eq!(refused.code, ErrorCode::LimitExceeded);
    assert!(refused.message.contains("the mode of the stream may be changed again at"), "{}", refused.message);
    let unknown = led.turn(5, "nobodys", StreamMode::OnDemand, None).await;
    assert_eq!(unknown.map_err(|error| error.code), Err(ErrorCode::ResourceNotFound));
}

#[tokio::test(start_paused = true)]
async fn warm_throughput_is_for_on_demand_streams() {
    let led = Led::new();
    led.commit().await;
    led.create("orders").await;
    assert_eq!(led.warm(1, "orders", 5).await, Err(messages::warm_throughput_of_provisioned()));
    led.turn(2, "orders", StreamMode::OnDemand, None).await.expect("active");
    let told = led.warm(3, "orders", 5).await;
    assert_eq!(told, Ok(WarmThroughput { target_mibps: 5, current_mibps: 1 }));
    assert_eq!(led.warm(4, "orders", 10_241).await, Err(messages::warm_throughput_too_high(10_240)));
    assert_eq!(led.warm(5, "orders", 0).await, Ok(WarmThroughput { target_mibps: 0, current_mibps: 0 }));
}

#[tokio::test(start_paused = true)]
async fn an_account_without_a_commitment_has_no_warm_streams() {
    let led = Led::new();
    led.create("orders").await;
    let refused = messages::not_committed(AccountId::DEFAULT);
    assert_eq!(refused.code, ErrorCode::Validation);
    let text = "Account 000000000000 is not enabled for minimum throughput billing commitment";
    assert_eq!(refused.message, text);
    assert_eq!(led.warm(1, "nobodys", 5).await, Err(refused.clone()), "whether the stream is there or not");
    assert_eq!(led.turn(2, "orders", StreamMode::OnDemand, Some(5)).await, Err(refused.clone()));
    assert_eq!(led.gateway.create_stream(&call(3), on_demand("warm", Some(5))).await, Err(refused.clone()));
    led.turn(4, "orders", StreamMode::OnDemand, None).await.expect("not warm");
    assert_eq!(led.warm(5, "orders", 5).await, Err(refused));
    led.commit().await;
    led.warm(6, "orders", 5).await.expect("committed");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_with_an_older_node_has_provisioned_streams_only() {
    let led = Led::at_level(6);
    led.create("orders").await;
    let below = messages::cluster_below_level();
    assert_eq!(led.gateway.create_stream(&call(1), on_demand("new", None)).await, Err(below.clone()));
    assert_eq!(led.turn(2, "orders", StreamMode::OnDemand, None).await, Err(below.clone()));
    assert_eq!(led.warm(3, "orders", 5).await, Err(below));
    assert_eq!(led.leader.proposals(), 0);
}
