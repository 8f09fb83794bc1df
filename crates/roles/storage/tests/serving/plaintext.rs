//! A leader rejects plaintext for an encrypted stream, whatever its view of the catalog.

use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, item, log_options, one_item, stored};
use anabranch_catalog::{
    ActivateStream, Bootstrap, Catalog, Command, CreateStream, FEATURE_LEVEL, FinishRetention, NodeAddresses,
    StartStreamEncryption, StopStreamEncryption, TokenSecret,
};
use anabranch_cluster::{Attempt, ClusterView, NewRetention, NodeError, StorageNode, ViewWatch};
use anabranch_runtime::Env;
use anabranch_store::MemoryStore;
use anabranch_types::{
    AccountId, ClusterId, ENCRYPTION_OVERHEAD_BYTES, Incarnation, KmsKeyId, NodeId, RequestId, StreamName, WrappedKey,
};
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

/// Applies `command` and returns the resulting view.
pub fn apply(catalog: &mut Catalog, command: &impl Command) -> ClusterView {
    let index = catalog.changed_at() + 1;
    catalog.apply(index, &command.encode(), &mut Vec::new()).unwrap();
    assert_eq!(catalog.changed_at(), index, "the command is accepted");
    ClusterView { map: catalog.shard_map(), keys: None, feature_level: FEATURE_LEVEL }
}

/// Creates [`STREAM`] in an empty catalog.
pub fn create_stream(catalog: &mut Catalog) -> ClusterView {
    create_stream_of(catalog, NonZeroU32::MIN)
}

pub fn create_stream_of(catalog: &mut Catalog, shard_count: NonZeroU32) -> ClusterView {
    let (uid, now) = (STREAM, START);
    let bootstrap = Bootstrap {
        cluster: ClusterId(7),
        node: NodeId(1),
        incarnation: Incarnation(11),
        addresses: NodeAddresses::default(),
        feature_level: FEATURE_LEVEL,
        data_groups: 1,
        token_secret: TokenSecret::new([1; 32]),
        now,
    };
    apply(catalog, &bootstrap);
    for number in 1..=uid.0 {
        let (account, name) = (AccountId::DEFAULT, StreamName::new(&format!("stream-{number}")).unwrap());
        let request = RequestId(number.into());
        apply(catalog, &CreateStream { account, name, shard_count, now, shard_limit: 100, request });
    }
    apply(catalog, &ActivateStream { uid })
}

/// The views of [`STREAM`] before its encryption starts, after that, and after it has stopped.
fn views() -> [ClusterView; 3] {
    let (catalog, uid, now) = (&mut Catalog::default(), STREAM, START);
    let before = create_stream(catalog);
    let master = KmsKeyId::new("alias/orders").unwrap();
    let wrapped = WrappedKey { master: master.clone(), bytes: vec![1] };
    let started = apply(catalog, &StartStreamEncryption { uid, master, wrapped, now, request: RequestId(100) });
    apply(catalog, &FinishRetention { uid, change: started.map.version() });
    [before, started, apply(catalog, &StopStreamEncryption { uid, now, request: RequestId(101) })]
}

pub async fn start(dir: &Path, view: &ViewWatch) -> World {
    let (env, store) = (Env::simulated(START, 1), Arc::new(MemoryStore::new()));
    World::start_with_options(crate::world::with_view(view.clone()), &[], env, dir, store, None, log_options())
        .await
        .with_shards()
        .await
}

/// Puts one record, and returns whether it was stored or rejected as plaintext.
async fn accepts(world: &World, id: u128, is_encrypted: bool) -> bool {
    let mut item = item(FIRST, &[&"x".repeat(ENCRYPTION_OVERHEAD_BYTES + 1)]);
    let mut records: Vec<_> = anabranch_cluster::PutRecordIn::unpack(&item.records).collect();
    records[0].partition_key.take_if(|_| is_encrypted);
    item.records = records.into_iter().collect();
    let reply = world.storage.put(world.request(id, vec![item]), Attempt::First).await;
    !reply.as_ref().is_err_and(NodeError::is_plaintext_rejected) && stored(&one_item(reply.unwrap())).len() == 1
}

#[tokio::test(start_paused = true)]
async fn a_leader_rejects_plaintext_while_its_view_shows_the_stream_as_encrypted() {
    let (dir, [before, started, stopped]) = (tempfile::tempdir().unwrap(), views());
    let view = ViewWatch::new(before);
    let world = start(dir.path(), &view).await;
    assert!(accepts(&world, 1, false).await);
    view.publish(started);
    assert!(!accepts(&world, 2, false).await);
    assert!(accepts(&world, 2, true).await, "the rejected request id can be used again");
    assert!(accepts(&world, 1, false).await, "a written record is never reported as rejected");
    view.publish(stopped);
    assert!(accepts(&world, 3, false).await);
    assert_eq!(world.texts(FIRST).await.len(), 3);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_view_predates_the_start_of_encryption_rejects_plaintext() {
    let (dir, [before, started, stopped]) = (tempfile::tempdir().unwrap(), views());
    let view = ViewWatch::new(before);
    let world = start(dir.path(), &view).await;
    let fence = NewRetention { stream: STREAM, retention: RETENTION, change: started.map.version() };
    world.storage.set_retention(GROUP, fence).await.unwrap();
    assert!(!accepts(&world, 1, false).await);
    assert!(accepts(&world, 2, true).await);
    view.publish(stopped);
    assert!(accepts(&world, 3, false).await);
    assert_eq!(world.texts(FIRST).await.len(), 2);
    world.crash().await;
}
