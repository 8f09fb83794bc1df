//! A node that follows a catalog, which the test changes in place of the controllers.

use crate::plaintext::{apply, create_stream_of, start};
use crate::world::{GROUP, SECOND, START, STREAM, World, read_of, texts};
use anabranch_catalog::{BeginSplit, CancelSplit, Catalog, Command, CommitSplit, Group, Replica, ShardMap};
use anabranch_cluster::{
    ClusterView, CreateStreamReply, MetadataNode, NodeError, ReadRequest, Replicas, SplitCall, SplitVerdict,
    StorageNode, ViewWatch, Writable,
};
use anabranch_runtime::OnFailure;
use anabranch_storage::{FilesError, HostParts, Hosting, ReplicaFiles, initial_members};
use anabranch_store::{MemoryStore, Store};
use anabranch_types::{AccountId, Counter, GroupId, MapVersion, NodeId, RequestId, StreamName};
use anabranch_walog::Walog;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::num::NonZeroU32;
use std::sync::Arc;
use tempfile::TempDir;

pub const CHILD: GroupId = GroupId(2);

pub struct Node {
    catalog: Mutex<Catalog>,
    pub view: ViewWatch,
    log: Walog,
    parent: Arc<dyn Store>,
    pub child: Mutex<Option<Arc<MemoryStore>>>,
    dir: TempDir,
}

impl Node {
    /// The catalog has begun to move [`SECOND`] to [`CHILD`].
    pub async fn start() -> (World, Arc<Node>) {
        let dir = tempfile::tempdir().unwrap();
        let mut catalog = Catalog::default();
        create_stream_of(&mut catalog, NonZeroU32::new(2).unwrap());
        let view =
            ViewWatch::new(apply(&mut catalog, &BeginSplit { parent: GROUP, shards: [(STREAM, SECOND.shard)].into() }));
        let world = start(&dir.path().join("log"), &view).await;
        let parent = Arc::clone(&world.store);
        let node =
            Node { catalog: Mutex::new(catalog), view, log: world.log.clone(), parent, child: Mutex::default(), dir };
        (world, Arc::new(node))
    }

    pub async fn follow_catalog(self: &Arc<Self>, world: &World) {
        let hosting = Hosting {
            node: NodeId(1),
            storage: Arc::clone(&world.storage),
            replicas: Replicas::default(),
            view: self.view.clone(),
            metadata: Arc::clone(self) as _,
            router: world.router.clone(),
            files: Arc::clone(self) as _,
            env: world.env.clone(),
        };
        world.env.tasks.spawn("hosting", OnFailure::ShutDown, hosting.follow());
        world.settle().await;
    }

    pub fn apply(&self, command: &impl Command) {
        self.view.publish(apply(&mut self.catalog.lock(), command));
    }

    pub fn commit(&self) {
        self.apply(&CommitSplit { child: CHILD, recovered_in: 0 });
    }

    pub fn cancel(&self) {
        self.apply(&CancelSplit { child: CHILD, recovered_in: 0, reason: String::new(), now: START });
    }
}

pub async fn run_split(world: &World) -> SplitVerdict {
    world.storage.split(GROUP, SplitCall::Run(CHILD)).await.unwrap()
}

pub async fn child_texts(world: &World, from: Counter) -> Vec<String> {
    texts(&world.storage.read(ReadRequest { group: CHILD, ..read_of(SECOND, from) }).await.unwrap())
}

impl ReplicaFiles for Node {
    fn open(&self, group: &Group, own: Replica, map: &ShardMap) -> BoxFuture<'_, Result<HostParts, FilesError>> {
        let log = self.log.group(group.id);
        let members = initial_members(group, own, map, &log);
        let group = group.id;
        Box::pin(async move {
            let initial_members = members?;
            let store = if group == GROUP { Arc::clone(&self.parent) } else { self.child.lock().clone().unwrap() };
            Ok(HostParts { group, initial_members, replica: own.id, log, store, home: None, writable: Writable::new() })
        })
    }

    fn fork(&self, parent: Arc<dyn Store>, _: GroupId) -> BoxFuture<'_, Result<(), FilesError>> {
        Box::pin(async move {
            let dir = self.dir.path().join("fork");
            parent.fork(&dir)?;
            *self.child.lock() = Some(Arc::new(MemoryStore::from_checkpoint(&dir)?));
            Ok(())
        })
    }

    fn delete(&self, group: GroupId) -> BoxFuture<'_, Result<(), FilesError>> {
        assert_eq!(group, CHILD);
        *self.child.lock() = None;
        Box::pin(std::future::ready(Ok(())))
    }
}

impl MetadataNode for Node {
    fn create_stream(
        &self,
        _: RequestId,
        _: AccountId,
        _: StreamName,
        _: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        unreachable!("only gateways create streams")
    }

    fn delete_stream(&self, _: AccountId, _: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        unreachable!("only gateways delete streams")
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let mut catalog = self.catalog.lock();
        let index = catalog.changed_at() + 1;
        let outcome = catalog.apply(index, &command, &mut Vec::new()).unwrap();
        self.view.publish(ClusterView { map: catalog.shard_map(), ..ClusterView::clone(&self.view.load()) });
        Box::pin(std::future::ready(Ok(outcome)))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        Box::pin(std::future::ready(Ok(self.view.load().map.version())))
    }
}
