//! A gateway with a fake metadata leader that runs every command. Its streams hold no records.

use crate::{Gateway, GatewayOptions};
use anabranch_catalog::{
    ActivateStream, BeginDeleteStream, Bootstrap, Catalog, Command, CommandKind, CreateOnDemandStream,
    CreateStreamError, CreateStreamWithSettings, FinishDeleteStream, NodeAddresses, TokenSecret, kind_of,
};
use anabranch_cluster::{ClusterView, CreateStreamReply, MetadataNode, NodeError, Router, StorageNode, ViewWatch};
use anabranch_runtime::Env;
use anabranch_service::{CreateStream, Kinesis, RequestContext};
use anabranch_types::*;
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use super::world::{START, context};

/// A gateway and its metadata leader.
pub struct Harness {
    pub gateway: Gateway,
    pub leader: Leader,
}

/// A fake metadata leader. Clones share their state.
#[derive(Clone)]
pub struct Leader {
    state: Arc<Mutex<State>>,
    view: ViewWatch,
}

#[derive(Default)]
struct State {
    catalog: Catalog,
    index: u64,
    /// If set, the next proposal fails with this error and is not applied.
    failure: Option<NodeError>,
    /// Whether the gateway's view advances only on a refresh.
    lags: bool,
    /// Version queries fail after this proposal.
    last_proposal: Option<u32>,
    proposals: u32,
}

impl Harness {
    /// A cluster at feature level `level`. Requires a runtime with paused time.
    pub fn at_level(level: u16) -> Self {
        let env = Env::simulated(START, 1);
        let view = ViewWatch::new(ClusterView { map: Arc::default(), keys: None, feature_level: 0 });
        let leader = Leader { state: Arc::default(), view: view.clone() };
        let router = Router::new(BTreeMap::<NodeId, Arc<dyn StorageNode>>::new(), env.clone());
        let gateway = Gateway::new(view, router, Arc::new(leader.clone()), env, GatewayOptions::default());
        let bootstrap = Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(11),
            addresses: NodeAddresses::new("10.0.0.1:4600", "10.0.0.1:4567").expect("valid"),
            feature_level: level,
            data_groups: 1,
            token_secret: TokenSecret::new([1; 32]),
            now: START,
        };
        leader.apply(&bootstrap).expect("the first bootstrap");
        Harness { gateway, leader }
    }

    /// A cluster at this build's feature level.
    pub fn new() -> Self {
        Harness::at_level(anabranch_catalog::FEATURE_LEVEL)
    }

    /// Creates a stream without tags.
    pub async fn create(&self, name: &str) {
        self.gateway.create_stream(&call(1_000), create_stream(name)).await.expect("a new stream");
    }
}

pub fn create_stream(name: &str) -> CreateStream {
    CreateStream::provisioned(StreamName::new(name).expect("valid"), NonZeroU32::MIN)
}

pub fn call(request: u128) -> RequestContext {
    RequestContext { request_id: RequestId(request), ..context() }
}

impl Leader {
    /// Applies a command from another proposer.
    pub fn apply<C: Command>(&self, command: &C) -> Result<C::Output, C::Error> {
        C::decode_outcome(&self.apply_bytes(&command.encode())).expect("an outcome of this command")
    }

    fn apply_bytes(&self, command: &Bytes) -> Bytes {
        let mut state = self.state.lock();
        state.index += 1;
        let index = state.index;
        let outcome = state.catalog.apply(index, command, &mut Vec::new()).expect("a known command");
        if !state.lags {
            self.show(&state.catalog);
        }
        outcome
    }

    /// Applies a gateway's command, which must wait for disk space unless it frees something. Like the real leader, it
    /// creates the shards of a new stream.
    fn carry_out(&self, command: &Bytes) -> Bytes {
        let kind = kind_of(command).expect("a known command");
        let gives_back =
            matches!(kind, CommandKind::SetRetention | CommandKind::DeregisterConsumer | CommandKind::RemovePolicy);
        // An operator must be able to slow the stream that fills the disk.
        assert_ne!(kind.waits_for_disk_space(), gives_back || kind == CommandKind::SetStreamLimits, "{kind:?}");
        let outcome = self.apply_bytes(command);
        if kind == CommandKind::CreateOnDemandStream
            && let Ok(created) = CreateOnDemandStream::decode_outcome(&outcome).expect("an outcome of this command")
        {
            // After a retry, the stream may already be deleted.
            self.apply(&ActivateStream { uid: created.uid }).ok();
        }
        if kind == CommandKind::CreateStreamWithSettings
            && let Ok(created) = CreateStreamWithSettings::decode_outcome(&outcome).expect("an outcome of this command")
        {
            self.apply(&ActivateStream { uid: created.uid }).ok();
        }
        outcome
    }

    fn show(&self, catalog: &Catalog) {
        let feature_level = catalog.cluster().map_or(0, |cluster| cluster.feature_level);
        let (map, keys) = (catalog.shard_map(), catalog.token_keys().cloned());
        self.view.publish(ClusterView { map, keys, feature_level });
    }

    /// The next proposal fails.
    pub fn fail(&self, failure: NodeError) {
        self.state.lock().failure = Some(failure);
    }

    /// From now on the gateway's view advances only on a refresh.
    pub fn lag(&self) {
        self.state.lock().lags = true;
    }

    /// The leader responds to one more proposal and then becomes unavailable.
    pub fn end_after_proposal(&self) {
        let mut state = self.state.lock();
        state.last_proposal = Some(state.proposals + 1);
    }

    /// The number of proposals so far.
    pub fn proposals(&self) -> u32 {
        self.state.lock().proposals
    }

    /// Starts to delete a stream, and completes the deletion if `finish` is set.
    pub fn delete(&self, name: &str, finish: bool) {
        let command = BeginDeleteStream { account: AccountId::DEFAULT, name: StreamName::new(name).expect("valid") };
        let uid = self.apply(&command).expect("the stream exists").uid;
        if finish {
            self.apply(&FinishDeleteStream { uid }).expect("its deletion began");
        }
    }

    /// Creates a stream on behalf of another client.
    pub fn create(&self, request: u128, name: &str) -> CreateStreamReply {
        let command = anabranch_catalog::CreateStream {
            account: AccountId::DEFAULT,
            name: StreamName::new(name).expect("valid"),
            shard_count: NonZeroU32::MIN,
            now: START,
            shard_limit: 20_000,
            request: RequestId(request),
        };
        match self.apply(&command) {
            Ok(created) => {
                self.apply(&ActivateStream { uid: created.uid }).expect("created");
                CreateStreamReply::Created
            }
            Err(CreateStreamError::Exists { .. }) => CreateStreamReply::Exists,
            Err(rejected) => panic!("{rejected}"),
        }
    }
}

impl MetadataNode for Leader {
    fn create_stream(
        &self,
        request: RequestId,
        _: AccountId,
        name: StreamName,
        _: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        Box::pin(ready(Ok(self.create(request.0, name.as_str()))))
    }

    fn delete_stream(&self, _: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        self.delete(name.as_str(), true);
        Box::pin(ready(Ok(true)))
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let failure = {
            let mut state = self.state.lock();
            state.proposals += 1;
            state.failure.take()
        };
        Box::pin(ready(failure.map_or_else(|| Ok(self.carry_out(&command)), Err)))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        let state = self.state.lock();
        if state.last_proposal.is_some_and(|last| state.proposals >= last) {
            return Box::pin(ready(Err(NodeError::unavailable("no leader"))));
        }
        self.show(&state.catalog);
        Box::pin(ready(Ok(state.catalog.shard_map().version())))
    }
}
