//! A leader removes the shards that its view of the catalog has forgotten.

use crate::plaintext::{apply, create_stream_of, start};
use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, new_shards, read_of, stored};
use anabranch_catalog::{
    AbortReshard, BeginReshard, Catalog, CommitReshard, RemoveShards, ReshardStep, SealParents, SetLocalRetention,
    SetTier, SweepTier, TierSettings,
};
use anabranch_cluster::{ClusterView, NewShards, NodeError, ShardKey, StorageNode, ViewWatch};
use anabranch_queue::{Batch, Call, Claim, Entry, Kind, QueueKey, ShardProgress};
use anabranch_shard::{ObjectStep, Tier, TierStep};
use anabranch_types::{Counter, HashKey, MapVersion, RecordMark, RequestId, ShardId};
use bytes::Bytes;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const RESHARD: RequestId = RequestId(100);
const QUEUE: QueueKey = QueueKey { stream: STREAM, id: 1 };

/// A node whose shard [`FIRST`] has one record, and is being split into the shards 2 and 3.
struct Resharding {
    world: World,
    catalog: Catalog,
    /// It starts from before the reshard.
    view: ViewWatch,
    begun: ClusterView,
    record: RecordMark,
}

impl Resharding {
    async fn start(dir: &Path) -> Self {
        let mut catalog = Catalog::default();
        let view = ViewWatch::new(create_stream_of(&mut catalog, NonZeroU32::new(2).unwrap()));
        let world = start(dir, &view).await;
        world.pass(Duration::from_secs(10)).await;
        let counter = stored(&world.put(1, FIRST, &["old"]).await)[0];
        let record = RecordMark { counter, arrival: world.env.now() };

        let steps = vec![ReshardStep::Split { parent: FIRST.shard, at: HashKey(1 << 100) }];
        let begin = BeginReshard { uid: STREAM, steps, now: START, shard_limit: 100, request: RESHARD };
        let begun = apply(&mut catalog, &begin);
        let shards = begun.map.stream(STREAM).unwrap().round().unwrap().children.clone();
        world.storage.create_shards(GROUP, Arc::new(NewShards { shards, ..new_shards() })).await.unwrap();
        Resharding { world, catalog, view, begun, record }
    }

    /// Commits the reshard, and removes its parent from the catalog by a clock that is ahead.
    async fn remove_parent(&mut self) -> ClusterView {
        let map = self.begun.map.stream(STREAM).unwrap();
        let round = map.round().unwrap().id;
        apply(&mut self.catalog, &SealParents { uid: STREAM, round });
        let mut endings = self.world.storage.seal(GROUP, STREAM, Arc::new([FIRST.shard])).await.unwrap();
        endings[0].epoch = map.shards()[0].epoch();
        apply(&mut self.catalog, &CommitReshard { uid: STREAM, round, endings, now: self.world.env.now() });
        let now = START.plus(RETENTION * 2);
        apply(&mut self.catalog, &RemoveShards { uid: STREAM, shards: vec![FIRST.shard], now })
    }

    async fn shards_after_a_tick(&self) -> Vec<u32> {
        self.world.pass(Duration::from_secs(30)).await;
        let mut found = Vec::new();
        for id in 0..4 {
            match self.world.storage.read(read_of(ShardKey { shard: ShardId(id), ..FIRST }, Counter::ZERO)).await {
                Ok(_) => found.push(id),
                Err(error) => assert!(matches!(error, NodeError::NoSuchShard { .. }), "{error}"),
            }
        }
        found
    }

    async fn propose(&self, command: Bytes) -> Bytes {
        self.world.storage.hosted(GROUP).unwrap().group().propose(command).await.unwrap().outcome
    }

    /// Returns the next batch's `after`. The queue is newer than every view, so that no dispatcher interferes.
    async fn change_queue(&self, batch: Batch) -> u64 {
        let outcome = self.propose(Entry::Batch(MapVersion(u64::MAX), batch).encode(QUEUE)).await;
        anabranch_queue::decode::<Option<anabranch_queue::Outcome>>(&outcome).unwrap().unwrap().applied
    }

    async fn has_cursor(&self) -> bool {
        let reply = self.world.storage.queue(GROUP, Call::Export(FIRST.shard).encode(QUEUE), false).await.unwrap();
        anabranch_queue::decode::<Option<ShardProgress>>(&reply).unwrap().is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn the_children_of_a_reshard_stay_under_a_stale_view_and_leave_once_it_is_aborted() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Resharding::start(dir.path()).await;
    assert_eq!(node.shards_after_a_tick().await, [0, 1, 2, 3]);
    node.view.publish(node.begun.clone());
    assert_eq!(node.shards_after_a_tick().await, [0, 1, 2, 3]);
    node.view.publish(apply(&mut node.catalog, &AbortReshard { uid: STREAM, request: RESHARD }));
    assert_eq!(node.shards_after_a_tick().await, [0, 1]);
    node.world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_shard_leaves_after_its_records_and_cannot_be_created_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Resharding::start(dir.path()).await;
    let removed = node.remove_parent().await;
    node.view.publish(removed);
    assert_eq!(node.shards_after_a_tick().await, [0, 1, 2, 3]);
    node.world.pass(RETENTION).await;
    assert_eq!(node.shards_after_a_tick().await, [1, 2, 3]);
    assert!(node.world.storage.create_shards(GROUP, Arc::new(new_shards())).await.is_err());
    node.world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_waits_for_its_pending_records_and_leaves_no_cursor() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Resharding::start(dir.path()).await;
    let record = (FIRST.shard, node.record.counter);
    let claim = Claim { record, arrival: node.record.arrival, kind: Kind::Ordinary, timeout_ms: 1 };
    let after = node.change_queue(Batch { claims: vec![claim], ..Batch::default() }).await;
    let removed = node.remove_parent().await;
    node.view.publish(removed);
    node.world.pass(RETENTION).await;
    assert_eq!(node.shards_after_a_tick().await, [0, 1, 2, 3]);

    let after = node.change_queue(Batch { after, forgotten: vec![record], ..Batch::default() }).await;
    assert_eq!(node.shards_after_a_tick().await, [1, 2, 3]);
    assert!(!node.has_cursor().await);

    node.change_queue(Batch { after, claims: vec![claim], ..Batch::default() }).await;
    assert!(node.has_cursor().await, "a late delivery");
    node.shards_after_a_tick().await;
    assert!(!node.has_cursor().await);
    node.world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_tiered_shard_outlives_its_objects() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Resharding::start(dir.path()).await;
    let local_retention = Some(Duration::from_secs(3600));
    let graces = [(anabranch_types::NodeId(1), RETENTION)].into();
    let settings = TierSettings { marker: 1, location: "tier".to_owned(), graces, local_retention };
    apply(&mut node.catalog, &SetTier { replaces: None, settings });
    apply(&mut node.catalog, &SetLocalRetention { uid: STREAM, local_retention, request: RequestId(101) });
    let upload = ObjectStep::Begin { generation: 0, number: 0, last: node.record };
    node.propose(Tier { steps: vec![TierStep::Shard(STREAM, FIRST.shard, upload)] }.encode()).await;
    let removed = node.remove_parent().await;
    let emptied = removed.map.tier_garbage().keys().copied().collect();
    node.view.publish(removed);
    node.world.pass(RETENTION).await;
    assert_eq!(node.shards_after_a_tick().await, [0, 1, 2, 3]);

    node.view.publish(apply(&mut node.catalog, &SweepTier { now: START, emptied }));
    assert_eq!(node.shards_after_a_tick().await, [1, 2, 3]);
    node.world.crash().await;
}
