//! RebalanceStream.

use super::leader::call;
use super::world::{START, World, named};
use anabranch_catalog::{CreateGroup, UpdateStreamMode};
use anabranch_service::{ErrorCode, Kinesis, MovingShard, Rebalance, RebalanceStream};
use anabranch_types::{GroupId, NodeId, RequestId, ShardId, StreamMode};

fn orders() -> RebalanceStream {
    RebalanceStream { stream: named("orders") }
}

#[tokio::test(start_paused = true)]
async fn an_on_demand_stream_is_rebalanced_once_there_is_a_new_group() {
    let mut world = World::new();
    let uid = world.active("orders", 8).stream.uid;
    world.apply(UpdateStreamMode {
        uid,
        mode: StreamMode::OnDemand,
        warm_mibps: None,
        now: START,
        stream_limit: 1,
        changes_per_day: 0,
        request: RequestId(1),
    });
    let balanced = world.gateway.rebalance_stream(&call(2), orders()).await.expect("an active stream");
    assert_eq!(balanced, Rebalance::default());

    world.apply(CreateGroup { node: NodeId(1), known: 1 });
    let started = world.gateway.rebalance_stream(&call(3), orders()).await.expect("an active stream");
    let moves = [0, 1, 2, 3].map(|shard| MovingShard { shard: ShardId(shard), from: GroupId(1), to: GroupId(2) });
    assert_eq!(started.moves, moves);
    let again = world.gateway.rebalance_stream(&call(4), orders()).await;
    assert_eq!(again.map_err(|error| error.code), Err(ErrorCode::ResourceInUse));
}
