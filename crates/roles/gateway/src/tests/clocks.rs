//! Clock skew between a gateway and the group leaders.

use super::world::{START, World, context, named};
use anabranch_service::{ErrorCode, Kinesis, PutEntry, PutRecord};
use anabranch_types::PartitionKey;
use bytes::Bytes;
use std::time::Duration;

/// A stream `orders` whose leader's clock is a minute behind the gateway's.
fn world() -> World {
    let mut world = World::new();
    world.active("orders", 1);
    *world.storage.clock.lock() = Some(START.minus(Duration::from_secs(60)));
    world
}

async fn put(world: &World) -> Result<(), ErrorCode> {
    let partition_key = PartitionKey::new("key".to_owned()).expect("valid");
    let entry = PutEntry { data: Bytes::from_static(b"x"), partition_key, explicit_hash_key: None };
    let request = PutRecord { stream: named("orders"), entry, above: None };
    world.gateway.put_record(&context(), request).await.map(drop).map_err(|error| error.code)
}

#[tokio::test(start_paused = true)]
async fn a_put_through_a_gateway_whose_clock_is_ahead_is_written_once_as_a_new_request() {
    let world = world();
    assert_eq!(put(&world).await, Ok(()));
    let puts = world.storage.puts.lock();
    assert_eq!(puts.len(), 1);
    assert_ne!(puts[0].0, context().request_id);
}

#[tokio::test(start_paused = true)]
async fn i12_a_put_is_not_reissued_if_its_first_attempt_may_have_been_written() {
    let world = world();
    let group = world.gateway.view.load().map.streams().next().expect("one").shards()[0].group;
    *world.storage.silent.lock() = Some(group);
    let recovers = async {
        world.pass(Duration::from_secs(1)).await;
        *world.storage.silent.lock() = None;
    };
    let (answered, ()) = futures::future::join(put(&world), recovers).await;
    assert_eq!(answered, Err(ErrorCode::InternalFailure));
    assert!(world.storage.puts.lock().is_empty());
}
