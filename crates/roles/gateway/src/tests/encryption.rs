//! Encrypted streams.

use super::world::{START, World, context, named};
use anabranch_catalog::{FinishRetention, ReshardStep};
use anabranch_cluster::ClusterView;
use anabranch_kms::{DataKey, Kms, KmsError};
use anabranch_memory::MemoryBudget;
use anabranch_service::{
    ApiError, DescribeStreamSummary, ErrorCode, GetRecords, IteratorStart, Kinesis, PutEntry, PutRecords, Record,
    RegisterStreamConsumer, RequestContext, ShardIterator, StartStreamEncryption, StopStreamEncryption, StreamStatus,
    SubscribeToShard, messages,
};
use anabranch_types::{
    ConsumerName, HashKey, KmsKeyId, PartitionKey, RequestId, ShardId, StreamArn, StreamUid, Tags, WrappedKey,
};
use bytes::Bytes;
use futures::future::{BoxFuture, Either, pending, ready, select};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// A fake key service with one master key. It does not really wrap keys, which `anabranch-kms` tests.
#[derive(Debug, Default)]
struct FakeKms {
    /// If set, unwrapping fails with this error.
    failure: Mutex<Option<KmsError>>,
    /// If set, unwrapping never completes.
    is_silent: Mutex<bool>,
    made: Mutex<u8>,
}

impl FakeKms {
    fn fail_with(&self, failure: Option<KmsError>) {
        *self.failure.lock() = failure;
    }
}

fn key(name: &str) -> KmsKeyId {
    KmsKeyId::new(name).expect("valid")
}

impl Kms for FakeKms {
    fn generate_data_key<'a>(
        &'a self,
        name: &'a KmsKeyId,
        _: StreamUid,
    ) -> BoxFuture<'a, Result<WrappedKey, KmsError>> {
        let made = match name.as_str() {
            "alias/orders" | "m-1" => {
                *self.made.lock() += 1;
                Ok(WrappedKey { master: key("m-1"), bytes: vec![*self.made.lock()] })
            }
            "off" => Err(KmsError::Disabled { key: name.clone() }),
            _ => Err(KmsError::NotFound { key: name.clone(), reason: "none".to_owned() }),
        };
        Box::pin(ready(made))
    }

    fn unwrap_data_key<'a>(
        &'a self,
        wrapped: &'a WrappedKey,
        _: StreamUid,
    ) -> BoxFuture<'a, Result<DataKey, KmsError>> {
        if *self.is_silent.lock() {
            return Box::pin(pending());
        }
        let opened = DataKey::new([wrapped.bytes[0]; DataKey::BYTES]);
        Box::pin(ready(self.failure.lock().clone().map_or(Ok(opened), Err)))
    }
}

/// A stream `orders` over storage that keeps records.
fn world() -> (World, Arc<FakeKms>) {
    let (mut world, fake_kms) = (World::new(), Arc::new(FakeKms::default()));
    world.gateway.options_mut().kms = Arc::clone(&fake_kms) as Arc<dyn Kms>;
    world.active("orders", 1);
    *world.storage.kept.lock() = Some(Vec::new());
    (world, fake_kms)
}

fn call(request: u128) -> RequestContext {
    RequestContext { request_id: RequestId(request), ..context() }
}

async fn start(world: &World, request: u128, name: &str) -> Result<(), ApiError> {
    let request_of = StartStreamEncryption { stream: named("orders"), key: key(name) };
    let context = call(request);
    match select(pin!(world.gateway.start_stream_encryption(&context, request_of)), pin!(controller(world))).await {
        Either::Left((started, _)) => started,
        Either::Right((never, _)) => match never {},
    }
}

/// Acts as the controller that notifies the groups.
async fn controller(world: &World) -> Infallible {
    let finish = |view: &ClusterView| {
        let stream = &view.map.streams().find(|map| map.stream.retention_changes.pending.is_some())?.stream;
        Some(FinishRetention { uid: stream.uid, change: stream.retention_changes.last })
    };
    loop {
        let view = world.gateway.view.wait(|view| finish(view).is_some()).await;
        let command = finish(&view).expect("a pending change");
        anabranch_cluster::propose(&world.metadata, &command).await.expect("applied").expect("pending");
    }
}

async fn stop(world: &World, request: u128) -> Result<(), ApiError> {
    stop_by(world, request, "alias/orders").await
}

async fn stop_by(world: &World, request: u128, name: &str) -> Result<(), ApiError> {
    let request_of = StopStreamEncryption { stream: named("orders"), key: key(name) };
    world.gateway.stop_stream_encryption(&call(request), request_of).await
}

/// Writes one record per text, and returns whether each was stored encrypted.
async fn put(world: &World, stream: &str, texts: &[&str]) -> Result<Vec<bool>, ErrorCode> {
    let entry = |text: &&str| PutEntry {
        data: Bytes::copy_from_slice(text.as_bytes()),
        partition_key: PartitionKey::new(format!("key of {text:.20}")).expect("valid"),
        explicit_hash_key: Some(HashKey::MIN),
    };
    let request = PutRecords { stream: named(stream), entries: texts.iter().map(entry).collect() };
    let output = world.gateway.put_records(&context(), request).await.map_err(|error| error.code)?;
    Ok(output.results.into_iter().map(|result| result.expect("stored").is_encrypted).collect())
}

async fn read(world: &World) -> Result<Vec<Record>, ErrorCode> {
    let iterator: ShardIterator = world.iterator("orders", IteratorStart::TrimHorizon).await?;
    let request = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
    world.gateway.get_records(&context(), request).await.map(|output| output.records).map_err(|error| error.code)
}

fn told(records: &[Record]) -> Vec<(String, String, bool)> {
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).expect("a text");
    records.iter().map(|record| (text(&record.data), text(&record.partition_key), record.is_encrypted)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_readable_across_changes_of_its_encryption() {
    let (world, _) = world();
    let shown = async || {
        let request = DescribeStreamSummary { stream: named("orders") };
        let summary = world.gateway.describe_stream_summary(&context(), request).await.expect("a stream");
        summary.encryption_key.map(|key| key.to_string())
    };
    assert_eq!(put(&world, "orders", &["before"]).await, Ok(vec![false]));
    assert_eq!(shown().await, None);
    start(&world, 1, "alias/orders").await.expect("a key");
    assert_eq!(shown().await.as_deref(), Some("alias/orders"));
    assert_eq!(put(&world, "orders", &["secret one", "secret two", ""]).await, Ok(vec![true; 3]));
    start(&world, 2, "m-1").await.expect("another data key");
    let large = "secret ".repeat(100_000);
    assert_eq!(put(&world, "orders", &["secret three", &large]).await, Ok(vec![true; 2]));
    stop(&world, 3).await.expect("encrypted");
    assert_eq!(shown().await, None);
    assert_eq!(put(&world, "orders", &["after"]).await, Ok(vec![false]));

    let stored = world.storage.kept.lock().clone().expect("kept");
    let sealed: Vec<_> = stored.iter().filter(|record| record.partition_key.is_none()).collect();
    assert_eq!(sealed.len(), 5);
    assert!(sealed.iter().all(|record| !record.data.windows(6).any(|part| part == b"secret" || part == b"key of")));
    let counted: Vec<u64> = stored.iter().map(|record| record.counted_bytes()).collect();
    assert_eq!(counted[..4], [6 + 13, 10 + 17, 10 + 17, 7], "limits count what clients sent (I8)");

    let expected = [
        ("before", false),
        ("secret one", true),
        ("secret two", true),
        ("", true),
        ("secret three", true),
        (large.as_str(), true),
        ("after", false),
    ];
    let expected = expected.map(|(text, is_encrypted)| (text.to_owned(), format!("key of {text:.20}"), is_encrypted));
    assert_eq!(told(&read(&world).await.expect("all keys are there")), expected);
}

#[tokio::test(start_paused = true)]
async fn a_revoked_key_takes_effect_within_minutes_and_affects_only_its_stream() {
    let (mut world, fake_kms) = world();
    world.active("others", 1);
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["one"]).await.expect("stored");
    fake_kms.fail_with(Some(KmsError::AccessDenied { key: key("m-1"), reason: "away".to_owned() }));
    put(&world, "orders", &["two"]).await.expect("the key is known for a while");
    world.pass(Duration::from_secs(300)).await;
    assert_eq!(put(&world, "orders", &["three"]).await, Err(ErrorCode::KmsAccessDenied));
    assert_eq!(read(&world).await, Err(ErrorCode::KmsAccessDenied));
    assert_eq!(put(&world, "others", &["one"]).await, Ok(vec![false]));
    fake_kms.fail_with(None);
    world.pass(Duration::from_secs(1)).await;
    put(&world, "orders", &["four"]).await.expect("the key is back");
    let texts: Vec<_> =
        told(&read(&world).await.expect("the key is back")).into_iter().map(|(text, ..)| text).collect();
    assert_eq!(texts, ["one", "two", "one", "four"], "storage keeps one list for all streams");
}

#[tokio::test(start_paused = true)]
async fn other_calls_keep_using_a_data_key_while_one_refreshes_it() {
    let (world, fake_kms) = world();
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["one"]).await.expect("stored");
    world.pass(Duration::from_secs(300)).await;
    *fake_kms.is_silent.lock() = true;
    let mut unwrap_calls = Box::pin(put(&world, "orders", &["two"]));
    assert!(futures::poll!(&mut unwrap_calls).is_pending());
    let others = async {
        put(&world, "orders", &["three"]).await.expect("stored");
        read(&world).await.expect("the key is known").len()
    };
    let seen = tokio::time::timeout(Duration::from_secs(60), others).await;
    assert_eq!(seen.expect("no other call waits for the key service"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_cannot_be_used_starts_nothing() {
    let (world, _) = world();
    assert_eq!(start(&world, 1, "nobody's").await, Err(messages::kms_key_not_found(&key("nobody's"))));
    assert_eq!(start(&world, 2, "off").await, Err(messages::kms_key_not_enabled()));
    assert_eq!(put(&world, "orders", &["one"]).await, Ok(vec![false]));
}

#[tokio::test(start_paused = true)]
async fn stopping_encryption_needs_an_encrypted_stream_and_an_existing_key() {
    let (world, _) = world();
    assert_eq!(stop(&world, 1).await, Err(messages::stream_not_encrypted()));
    start(&world, 2, "alias/orders").await.expect("a key");
    assert_eq!(stop_by(&world, 3, "nobody's").await, Err(messages::invalid_key_id()));
    assert_eq!(put(&world, "orders", &["one"]).await, Ok(vec![true]));
    assert_eq!(stop_by(&world, 4, "m-1").await, Ok(()), "another name of the key");
    assert_eq!(stop_by(&world, 4, "m-1").await, Ok(()), "the same call");
    assert_eq!(stop(&world, 5).await, Err(messages::stream_not_encrypted()));
}

#[tokio::test(start_paused = true)]
async fn a_disabled_key_is_reported_by_the_name_that_the_owner_gave() {
    let (world, fake_kms) = world();
    start(&world, 1, "alias/orders").await.expect("a key");
    fake_kms.fail_with(Some(KmsError::Disabled { key: key("m-1") }));
    let entry = PutEntry {
        data: Bytes::from_static(b"x"),
        partition_key: PartitionKey::new("key".to_owned()).expect("valid"),
        explicit_hash_key: None,
    };
    let put = world.gateway.put_records(&context(), PutRecords { stream: named("orders"), entries: vec![entry] }).await;
    assert_eq!(put.map(drop), Err(messages::kms_key_disabled(&key("alias/orders"))));
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_encrypted_record_is_an_error_and_never_wrong_data() {
    let (world, _) = world();
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["one", "two"]).await.expect("stored");
    let good = world.storage.kept.lock().clone().expect("kept");
    for at in 0..good[0].data.len() {
        let mut data = good[0].data.to_vec();
        data[at] ^= 1;
        world.storage.kept.lock().as_mut().expect("kept")[0].data = data.into();
        assert_eq!(read(&world).await, Err(ErrorCode::InternalFailure), "byte {at}");
    }
    *world.storage.kept.lock() = Some(good);
    assert_eq!(read(&world).await.map(|records| records.len()), Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_read_stops_before_an_undecryptable_record_and_the_next_read_fails() {
    let (world, fake_kms) = world();
    put(&world, "orders", &["before"]).await.expect("stored");
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["one", "two"]).await.expect("stored");
    let mut damaged = world.storage.kept.lock().as_ref().expect("kept")[2].data.to_vec();
    *damaged.last_mut().expect("sealed") ^= 1;
    world.storage.kept.lock().as_mut().expect("kept")[2].data = damaged.into();
    assert_eq!(read(&world).await.map(|records| records.len()), Ok(2));

    fake_kms.fail_with(Some(KmsError::Disabled { key: key("m-1") }));
    world.pass(Duration::from_secs(300)).await;
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    let request = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
    let page = world.gateway.get_records(&context(), request).await.expect("the first record is plain");
    assert_eq!(told(&page.records), [("before".to_owned(), "key of before".to_owned(), false)]);
    assert!(page.millis_behind_latest > 0, "there is more");
    assert_eq!(world.read(&page.next.expect("there is more")).await, Err(ErrorCode::KmsDisabled));
}

#[tokio::test(start_paused = true)]
async fn the_grant_of_a_read_covers_its_decrypted_records() {
    const MEMORY_BYTES: usize = 100_000;
    let (mut world, _) = world();
    let memory = MemoryBudget::new(MEMORY_BYTES);
    world.gateway.options_mut().memory = memory.clone();
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["x".repeat(1_000).as_str()]).await.expect("stored");
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    let request = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
    let page = world.gateway.get_records(&context(), request).await.expect("below the limit");
    assert!((1_500..2_000).contains(&(MEMORY_BYTES - memory.free_bytes())), "{}", memory.free_bytes());
    drop(page);
    assert_eq!(memory.free_bytes(), MEMORY_BYTES);
}

#[tokio::test(start_paused = true)]
async fn encrypted_records_hold_memory_until_their_group_responds() {
    const MEMORY_BYTES: usize = 10_000;
    let (mut world, _) = world();
    let memory = MemoryBudget::new(MEMORY_BYTES);
    world.gateway.options_mut().encryption_memory = memory.clone();
    start(&world, 1, "alias/orders").await.expect("a key");
    let group = world.gateway.view.load().map.streams().next().expect("one").shards()[0].group;
    *world.storage.silent.lock() = Some(group);
    let text = "x".repeat(1_000);
    let texts = [text.as_str()];
    let waiting = async {
        world.pass(Duration::from_secs(1)).await;
        *world.storage.silent.lock() = None;
        memory.free_bytes()
    };
    let (stored, free_bytes) = futures::future::join(put(&world, "orders", &texts), waiting).await;
    assert_eq!(stored, Ok(vec![true]));
    assert!(free_bytes < MEMORY_BYTES - 1_000, "{free_bytes}");
    assert_eq!(memory.free_bytes(), MEMORY_BYTES);

    let others = memory.charge(MEMORY_BYTES).expect("all of it");
    assert_eq!(put(&world, "orders", &texts).await, Err(ErrorCode::ServiceUnavailable), "to be sent again");
    assert_eq!(world.storage.kept.lock().as_ref().map(Vec::len), Some(1), "nothing was written");
    let returned = async {
        world.pass(Duration::from_secs(2)).await;
        drop(others);
    };
    let (stored, ()) = futures::future::join(put(&world, "orders", &texts), returned).await;
    assert_eq!(stored, Ok(vec![true]), "it has waited for them");
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_sees_lag_while_its_records_wait_for_memory() {
    const MEMORY_BYTES: usize = 100_000;
    let (mut world, _) = world();
    let memory = MemoryBudget::new(MEMORY_BYTES);
    world.gateway.options_mut().memory = memory.clone();
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["one"]).await.expect("stored");
    let stream = StreamArn::parse("arn:aws:kinesis:eu-west-1:000000000000:stream/orders").expect("an arn");
    let name = ConsumerName::new("audit").expect("valid");
    let register = RegisterStreamConsumer { stream, name, tags: Tags::new() };
    let consumer = world.gateway.register_stream_consumer(&call(2), register).await.expect("a new name").arn;

    let others = memory.charge(MEMORY_BYTES).expect("all of it");
    let shard = "shardId-000000000000".to_owned();
    let request = SubscribeToShard { consumer, shard, start: IteratorStart::TrimHorizon };
    let mut subscription = world.gateway.subscribe_to_shard(&call(3), request).await.expect("a consumer and a shard");
    let quiet = subscription.next_event().await.expect("no error").expect("not the end");
    assert!(quiet.records.is_empty() && quiet.millis_behind_latest > 0, "{quiet:?}");
    drop(others);
    let event = subscription.next_event().await.expect("no error").expect("not the end");
    assert_eq!((event.records.len(), event.millis_behind_latest), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_record_rerouted_to_a_child_keeps_its_ciphertext() {
    let (mut world, _) = world();
    start(&world, 1, "alias/orders").await.expect("a key");
    let uid = world.gateway.view.load().map.streams().next().expect("one").stream.uid;
    world.seal(uid, ReshardStep::Split { parent: ShardId(0), at: HashKey(1 << 127) });
    let (gateway, asking) = (world.gateway.clone(), context());
    let entry = PutEntry {
        data: Bytes::from_static(b"x"),
        partition_key: PartitionKey::new("key".to_owned()).expect("valid"),
        explicit_hash_key: None,
    };
    let put = gateway.put_records(&asking, PutRecords { stream: named("orders"), entries: vec![entry] });
    let committed = async {
        world.pass(Duration::from_secs(1)).await;
        stop(&world, 2).await.expect_err("the stream is being resharded");
        world.commit(uid);
    };
    let (answer, ()) = futures::future::join(put, committed).await;
    assert!(answer.expect("no error of the whole call").results[0].as_ref().expect("stored").is_encrypted);
    let puts = world.storage.puts.lock();
    assert_eq!((puts.len(), &puts[0].2), (2, &puts[1].2));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_data_key_refreshes_the_view() {
    let (world, _) = world();
    start(&world, 1, "alias/orders").await.expect("a key");
    put(&world, "orders", &["one"]).await.expect("stored");
    let stored = world.storage.kept.lock().clone();
    // Simulate another node, whose view of the stream is stale.
    let (mut late, _) = self::world();
    let uid = late.gateway.view.load().map.streams().next().expect("one").stream.uid;
    late.lag();
    late.apply(anabranch_catalog::StartStreamEncryption {
        uid,
        master: key("alias/orders"),
        wrapped: WrappedKey { master: key("m-1"), bytes: vec![1] },
        now: START,
        request: RequestId(1),
    });
    *late.storage.kept.lock() = stored;
    assert_eq!(late.gateway.view.load().map.stream(uid).expect("known").data_keys().count(), 0);
    assert_eq!(read(&late).await.map(|records| records.len()), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_data_key_is_rotated_after_a_month() {
    let (world, _) = world();
    start(&world, 1, "alias/orders").await.expect("a key");
    let keys = || {
        let map = world.gateway.view.load().map.streams().next().cloned().expect("one");
        (map.active_key().expect("encrypted").key.0, map.data_keys().count())
    };
    world.pass(Duration::from_secs(30 * 24 * 3600 - 1)).await;
    put(&world, "orders", &["one"]).await.expect("stored");
    assert_eq!(keys(), (1, 1));
    world.pass(Duration::from_secs(1)).await;
    assert!(world.gateway.now() >= START.plus(Duration::from_secs(30 * 24 * 3600)));
    put(&world, "orders", &["two", "three"]).await.expect("stored");
    world.gateway.view.wait(|view| view.map.streams().any(|stream| stream.data_keys().count() == 2)).await;
    assert_eq!(keys(), (2, 2));
    put(&world, "orders", &["four"]).await.expect("stored");
    assert_eq!(read(&world).await.map(|records| records.len()), Ok(4));
}

#[tokio::test(start_paused = true)]
async fn a_gateway_with_a_stale_view_encrypts_the_records_that_the_leader_rejects() {
    let (mut world, _) = world();
    let uid = world.gateway.view.load().map.streams().next().expect("one").stream.uid;
    world.lag();
    let (master, wrapped) = (key("alias/orders"), WrappedKey { master: key("m-1"), bytes: vec![1] });
    world.apply(anabranch_catalog::StartStreamEncryption { uid, master, wrapped, now: START, request: RequestId(1) });
    *world.storage.plaintext_rejections.lock() = u32::MAX;
    assert_eq!(put(&world, "orders", &["one", "two"]).await, Ok(vec![true, true]));
    let expected = ["one", "two"].map(|text| (text.to_owned(), format!("key of {text}"), true));
    assert_eq!(told(&read(&world).await.expect("readable")), expected);
}

#[tokio::test(start_paused = true)]
async fn plaintext_is_sent_again_until_the_leaders_view_catches_up_or_the_put_times_out() {
    let (world, _) = world();
    *world.storage.plaintext_rejections.lock() = 3;
    assert_eq!(put(&world, "orders", &["one"]).await, Ok(vec![false]));
    *world.storage.plaintext_rejections.lock() = u32::MAX;
    assert_eq!(put(&world, "orders", &["two"]).await, Err(ErrorCode::ServiceUnavailable));
    assert_eq!(read(&world).await.map(|records| records.len()), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn the_stream_stays_updating_if_a_group_does_not_confirm_the_start_of_encryption() {
    let (world, _) = world();
    // No controller runs, so the call returns after its timeout.
    let request = StartStreamEncryption { stream: named("orders"), key: key("alias/orders") };
    world.gateway.start_stream_encryption(&call(1), request).await.expect("recorded");
    let request = DescribeStreamSummary { stream: named("orders") };
    let summary = world.gateway.describe_stream_summary(&context(), request).await.expect("a stream");
    assert_eq!(summary.status, StreamStatus::Updating);
    assert_eq!(put(&world, "orders", &["one"]).await, Ok(vec![true]));
}
