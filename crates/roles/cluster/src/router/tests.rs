use super::*;
use anabranch_catalog::Command;
use anabranch_catalog::{
    Bootstrap, Catalog, CreateStream, FEATURE_LEVEL, FinishDeleteStream, NodeAddresses, TokenSecret,
};
use anabranch_types::{ClusterId, Incarnation, Timestamp};
use futures::future::ready;
use parking_lot::Mutex;
use std::collections::BTreeMap;

const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);

/// A catalog leader on which every deleted stream is immediately re-created.
struct Leader {
    /// The catalog and the index of its last entry.
    catalog: Mutex<(Catalog, u64)>,
    view: ViewWatch,
    loses_replies: bool,
    /// How many version queries fail before it leads.
    rejections_left: Mutex<u32>,
}

impl Leader {
    fn new() -> Self {
        let view = ViewWatch::new(ClusterView { map: Arc::default(), keys: None, feature_level: FEATURE_LEVEL });
        let leader = Leader { catalog: Mutex::default(), view, loses_replies: true, rejections_left: Mutex::default() };
        leader.apply(&Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(11),
            addresses: NodeAddresses::new("10.0.0.1:4600", "").expect("valid"),
            feature_level: FEATURE_LEVEL,
            data_groups: 1,
            token_secret: TokenSecret::new([1; 32]),
            now: NOW,
        });
        leader
    }

    fn apply<C: Command>(&self, command: &C) -> C::Output {
        let outcome = self.apply_bytes(&command.encode());
        C::decode_outcome(&outcome).expect("its outcome").map_err(|_| ()).expect("the command is accepted")
    }

    fn apply_bytes(&self, command: &Bytes) -> Bytes {
        let (catalog, index) = &mut *self.catalog.lock();
        *index += 1;
        let outcome = catalog.apply(*index, command, &mut Vec::new()).expect("of this build");
        self.view.publish(ClusterView { map: catalog.shard_map(), keys: None, feature_level: FEATURE_LEVEL });
        outcome
    }

    fn create(&self, name: &StreamName) -> StreamUid {
        let (account, name, shard_count) = (AccountId::DEFAULT, name.clone(), NonZeroU32::MIN);
        let request = RequestId(self.catalog.lock().1.into());
        self.apply(&CreateStream { account, name, shard_count, now: NOW, shard_limit: 10, request }).uid
    }

    /// A router to this leader, on a node that sees `view`.
    fn behind(self, view: ViewWatch) -> MetadataRouter {
        let env = Env::simulated(NOW, 1);
        let nodes = BTreeMap::from([(NodeId(1), Arc::new(self) as Arc<dyn MetadataNode>)]);
        MetadataRouter { leaders: LeaderCalls::new(nodes, env.clone()), view, env }
    }
}

fn named(name: &str) -> StreamName {
    StreamName::new(name).expect("valid")
}

impl MetadataNode for Leader {
    fn create_stream(
        &self,
        _: RequestId,
        _: AccountId,
        _: StreamName,
        _: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        Box::pin(ready(Ok(CreateStreamReply::Exists)))
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let outcome = self.apply_bytes(&command);
        let Ok(deleting) = BeginDeleteStreamByUid::decode_outcome(&outcome).expect("a deletion") else {
            return Box::pin(ready(Ok(outcome)));
        };
        self.apply(&FinishDeleteStream { uid: deleting.uid });
        self.create(&named("orders"));
        let lost = NodeError::Unknown { reason: "no response".to_owned() };
        Box::pin(ready(if self.loses_replies { Err(lost) } else { Ok(outcome) }))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        let mut rejections_left = self.rejections_left.lock();
        if *rejections_left > 0 {
            *rejections_left -= 1;
            return Box::pin(ready(Err(NodeError::NotLeader { group: GroupId::METADATA, leader: None })));
        }
        Box::pin(ready(Ok(self.view.load().map.version())))
    }
}

#[tokio::test(start_paused = true)]
async fn i12_a_retried_deletion_spares_a_new_stream_with_the_same_name() {
    let leader = Leader::new();
    let name = named("orders");
    let (old, view) = (leader.create(&name), leader.view.clone());
    let router = leader.behind(view.clone());
    assert!(router.delete_stream(AccountId::DEFAULT, name.clone()).await.expect("it is deleted"));
    let named = view.load().map.stream_named(AccountId::DEFAULT, &name).map(|map| map.stream.uid);
    assert_eq!(named, Some(StreamUid(old.0 + 1)), "the first re-created stream survives");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_waits_for_a_leader_until_its_deadline() {
    // The router retries ten times a second.
    let leader = Leader { rejections_left: Mutex::new(100), ..Leader::new() };
    leader.create(&named("orders"));
    let view = leader.view.clone();
    let router = leader.behind(view);
    assert!(router.delete_stream(AccountId::DEFAULT, named("orders")).await.expect("it is deleted"));
    assert!(router.env.clock.monotonic().since_start() > VERSION_TIMEOUT * 2);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_view_lags_deletes_the_streams_that_it_knows() {
    let leader = Leader { loses_replies: false, ..Leader::new() };
    leader.create(&named("orders"));
    let lagging = ViewWatch::new(ClusterView::clone(&leader.view.load()));
    leader.create(&named("newer"));
    let router = leader.behind(lagging);
    assert!(router.delete_stream(AccountId::DEFAULT, named("orders")).await.expect("it is deleted"));
    let unknown = router.delete_stream(AccountId::DEFAULT, named("newer")).await;
    assert!(unknown.is_err(), "it must not be reported as missing");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_from_a_stale_view_neither_deletes_the_new_stream_nor_succeeds() {
    let (leader, name) = (Leader::new(), named("orders"));
    let old = leader.create(&name);
    let (view, lagging) = (leader.view.clone(), ViewWatch::new(ClusterView::clone(&leader.view.load())));
    leader.apply(&BeginDeleteStreamByUid { uid: old });
    leader.apply(&FinishDeleteStream { uid: old });
    let new = leader.create(&name);
    let deleted = leader.behind(lagging).delete_stream(AccountId::DEFAULT, name).await;
    assert!(matches!(deleted, Err(NodeError::Unknown { .. })), "{deleted:?}");
    assert!(view.load().map.stream(new).is_some());
}
