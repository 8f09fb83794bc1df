//! The expiry of iterators and page tokens (D17).

use super::world::{World, context, named};
use anabranch_service::{
    ErrorCode, IteratorStart, Kinesis, ListShards, ListStreams, ShardFilter, ShardIterator, ShardPage,
};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3_600);
const MINUTE: Duration = Duration::from_secs(60);

/// Page tokens of ListShards and ListStreams.
async fn page_tokens(world: &World) -> (String, String) {
    let page =
        ShardPage::First { stream: named("orders"), after: None, filter: ShardFilter::FromTrimHorizon, created: None };
    let shards = world.gateway.list_shards(&context(), ListShards { page, max_results: Some(1) }).await;
    let request = ListStreams { limit: Some(1), after: None, next_token: None };
    let streams = world.gateway.list_streams(&context(), request).await;
    let (shards, streams) = (shards.expect("a stream of two shards"), streams.expect("two streams"));
    (shards.next_token.expect("two shards"), streams.next_token.expect("two streams"))
}

async fn next_shards(world: &World, token: &str) -> Result<usize, ErrorCode> {
    let page = ShardPage::Next { token: token.to_owned(), stream_name: None, stream_arn: None };
    let answer = world.gateway.list_shards(&context(), ListShards { page, max_results: None }).await;
    answer.map(|page| page.shards.len()).map_err(|error| error.code)
}

async fn next_streams(world: &World, token: &str) -> Result<usize, ErrorCode> {
    let request = ListStreams { limit: None, after: None, next_token: Some(token.to_owned()) };
    let answer = world.gateway.list_streams(&context(), request).await;
    answer.map(|page| page.streams.len()).map_err(|error| error.code)
}

fn world() -> World {
    let mut world = World::new();
    world.active("orders", 2);
    world.active("parcels", 1);
    world
}

#[tokio::test(start_paused = true)]
async fn tokens_are_valid_for_five_minutes_even_across_a_rotation() {
    let mut world = world();
    let iterator = world.iterator("orders", IteratorStart::Latest).await.expect("an active stream");
    let (shards, streams) = page_tokens(&world).await;
    world.rotate();
    world.pass(5 * MINUTE).await;
    assert!(world.read(&iterator).await.is_ok());
    assert_eq!((next_shards(&world, &shards).await, next_streams(&world, &streams).await), (Ok(1), Ok(1)));
    world.pass(Duration::from_millis(1)).await;
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::ExpiredIterator));
    let expired = Err(ErrorCode::ExpiredNextToken);
    assert_eq!((next_shards(&world, &shards).await, next_streams(&world, &streams).await), (expired, expired));
}

#[tokio::test(start_paused = true)]
async fn a_token_held_across_rotations_is_reported_as_expired() {
    let mut world = world();
    let iterator = world.iterator("orders", IteratorStart::Latest).await.expect("an active stream");
    let (shards, streams) = page_tokens(&world).await;
    let expired = Err(ErrorCode::ExpiredNextToken);
    for _ in 0..3 {
        world.rotate();
        world.pass(11 * MINUTE).await;
        assert_eq!(world.read(&iterator).await, Err(ErrorCode::ExpiredIterator));
        assert_eq!((next_shards(&world, &shards).await, next_streams(&world, &streams).await), (expired, expired));
        world.pass(DAY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_of_an_unknown_key_is_invalid() {
    let mut other = world();
    for _ in 0..2 {
        other.rotate();
        other.pass(DAY).await;
    }
    let iterator = other.iterator("orders", IteratorStart::Latest).await.expect("an active stream");
    let (shards, streams) = page_tokens(&other).await;
    let world = world();
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::InvalidArgument));
    let invalid = Err(ErrorCode::InvalidArgument);
    assert_eq!((next_shards(&world, &shards).await, next_streams(&world, &streams).await), (invalid, invalid));
}

#[tokio::test(start_paused = true)]
async fn the_gateway_does_not_strip_quotes_from_an_iterator() {
    let world = world();
    let ShardIterator(iterator) = world.iterator("orders", IteratorStart::Latest).await.expect("an active stream");
    for quoted in [format!("\"{iterator}\""), format!("\"\"{iterator}"), format!("{iterator}\"")] {
        assert_eq!(world.read(&ShardIterator(quoted)).await, Err(ErrorCode::InvalidArgument));
    }
}
