//! Responses in each stream status, from creation to deletion.

use super::world::{World, context, named};
use anabranch_service::{
    ErrorCode, GetShardIterator, IteratorStart, Kinesis, MergeShards, PutEntry, PutRecord, PutRecords, SplitShard,
    messages,
};
use anabranch_types::{AccountId, PartitionKey, ShardId, StreamName};
use bytes::Bytes;

/// The error codes of PutRecord, PutRecords and GetShardIterator.
async fn answers(world: &World) -> [Option<ErrorCode>; 3] {
    let entry = || PutEntry {
        data: Bytes::from_static(b"x"),
        partition_key: PartitionKey::new("key".to_owned()).expect("valid"),
        explicit_hash_key: None,
    };
    let one = PutRecord { stream: named("orders"), entry: entry(), above: None };
    let one = world.gateway.put_record(&context(), one).await;
    let many = PutRecords { stream: named("orders"), entries: vec![entry()] };
    let many = world.gateway.put_records(&context(), many).await;
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await;
    [one.err().map(|error| error.code), many.err().map(|error| error.code), iterator.err()]
}

#[tokio::test(start_paused = true)]
async fn reads_and_writes_do_not_find_a_creating_or_deleting_stream() {
    let mut world = World::new();
    let not_found = [Some(ErrorCode::ResourceNotFound); 3];
    assert_eq!(answers(&world).await, not_found);
    let uid = world.create("orders", 1);
    assert_eq!(answers(&world).await, not_found);
    world.activate(uid);
    assert_eq!(answers(&world).await, [None; 3]);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    world.delete("orders");
    assert_eq!(answers(&world).await, not_found);
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::ResourceNotFound));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_stream_refreshes_the_view_before_it_is_reported_missing() {
    let mut world = World::new();
    world.active("orders", 1);
    let known = world.iterator("orders", IteratorStart::TrimHorizon).await;
    assert!(known.is_ok());
    assert_eq!(world.asked(), 0, "a known stream needs no refresh");
    let unknown = world.iterator("invoices", IteratorStart::TrimHorizon).await;
    assert_eq!(unknown.err(), Some(ErrorCode::ResourceNotFound));
    assert_eq!(world.asked(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_malformed_shard_id_is_reported_before_a_missing_stream() {
    let world = World::new();
    let (name, account) = (StreamName::new("orders").expect("valid"), AccountId::DEFAULT);
    let iterator = async |shard: &str| {
        let request =
            GetShardIterator { stream: named("orders"), shard: shard.to_owned(), start: IteratorStart::Latest };
        world.gateway.get_shard_iterator(&context(), request).await.expect_err("no stream")
    };
    let split = async |shard: &str| {
        let request = SplitShard { stream: named("orders"), shard: shard.to_owned(), at: "9".to_owned() };
        world.gateway.split_shard(&context(), request).await.expect_err("no stream")
    };
    let merge = async |shard: &str, adjacent: &str| {
        let (shard, adjacent) = (shard.to_owned(), adjacent.to_owned());
        let request = MergeShards { stream: named("orders"), shard, adjacent };
        world.gateway.merge_shards(&context(), request).await.expect_err("no stream")
    };
    let nonsense = messages::shard_not_found("nonsense", &name, account);
    assert_eq!(iterator("nonsense").await, nonsense);
    assert_eq!(split("nonsense").await, nonsense);
    assert_eq!(merge("nonsense", "shard-1").await, nonsense);
    assert_eq!(merge("shard-1", "nonsense").await, nonsense);
    assert_eq!(iterator("shard-5").await, messages::shard_absent(ShardId(5), &name, account));
    let absent = messages::stream_not_found(&name, account);
    assert_eq!((split("shard-5").await, merge("shard-5", "shard-6").await), (absent.clone(), absent));
}
