//! A gateway of a cluster with one encrypted stream, and its storage.

use crate::nodes::{NodeCall, Nodes};
use crate::service::context;
use anabranch_catalog::{
    ActivateStream, Bootstrap, Catalog, Command, CreateStream, FEATURE_LEVEL, NodeAddresses, StartStreamEncryption,
    TokenSecret,
};
use anabranch_cluster::{ClusterView, Router, StorageNode, ViewWatch};
use anabranch_gateway::{Gateway, GatewayOptions};
use anabranch_kms::{DataKey, Kms, KmsError};
use anabranch_runtime::Env;
use anabranch_service::{ApiError, GetRecords, GetRecordsOutput, Kinesis, RequestContext, ShardIterator};
use anabranch_types::{
    AccountId, ClusterId, Incarnation, KmsKeyId, NodeId, RequestId, StreamName, StreamUid, Timestamp, WrappedKey,
};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

pub const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);
/// The key for tokens.
pub const TOKEN_SECRET: [u8; 32] = [7; 32];
/// The stream's only data key, in plaintext.
pub const DATA_KEY: [u8; 32] = [9; 32];
/// The UID of a cluster's first stream.
pub const STREAM: StreamUid = StreamUid(1);

/// Unwraps every data key to [`DATA_KEY`].
#[derive(Debug)]
struct FakeKms;

impl Kms for FakeKms {
    fn generate_data_key<'a>(&'a self, key: &'a KmsKeyId, _: StreamUid) -> BoxFuture<'a, Result<WrappedKey, KmsError>> {
        ready(Ok(WrappedKey { master: key.clone(), bytes: Vec::new() })).boxed()
    }

    fn unwrap_data_key<'a>(&'a self, _: &'a WrappedKey, _: StreamUid) -> BoxFuture<'a, Result<DataKey, KmsError>> {
        ready(Ok(DataKey::new(DATA_KEY))).boxed()
    }
}

pub struct World {
    pub gateway: Gateway,
    pub nodes: Arc<Nodes>,
}

impl World {
    /// Creates a world whose storage builds its responses from `script`.
    pub fn new(script: &[u8]) -> Self {
        let env = Env::simulated(NOW, 1);
        let nodes = Arc::new(Nodes::scripted(script));
        let catalog = catalog();
        let keys = catalog.token_keys().cloned();
        let view = ViewWatch::new(ClusterView { map: catalog.shard_map(), keys, feature_level: FEATURE_LEVEL });
        let storage: Arc<dyn StorageNode> = nodes.clone();
        let router = Router::new(BTreeMap::from([(NodeId(1), storage)]), env.clone());
        let options = GatewayOptions { kms: Arc::new(FakeKms), ..GatewayOptions::default() };
        World { gateway: Gateway::new(view, router, nodes.clone(), env, options), nodes }
    }

    /// Calls GetRecords.
    pub async fn read(&self, iterator: &str) -> Result<GetRecordsOutput, ApiError> {
        let iterator = ShardIterator(iterator.to_owned());
        let read = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
        self.gateway.get_records(&of_default_account(), read).await
    }

    /// Returns the start of the first storage read since the last call, if any.
    pub fn take_read_from(&self) -> Option<u64> {
        self.nodes.take_calls().into_iter().find_map(|call| match call {
            NodeCall::Read(request) => Some(request.from.bits()),
            _ => None,
        })
    }
}

pub fn of_default_account() -> RequestContext {
    RequestContext { account: AccountId::DEFAULT, ..context() }
}

pub fn stream_name() -> StreamName {
    StreamName::new("orders").expect("a name")
}

/// One node, one stream of two shards.
fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    let bootstrap = Bootstrap {
        cluster: ClusterId(7),
        node: NodeId(1),
        incarnation: Incarnation(11),
        addresses: NodeAddresses::new("10.0.0.1:4600", "10.0.0.1:4567").expect("two addresses"),
        feature_level: FEATURE_LEVEL,
        data_groups: 1,
        token_secret: TokenSecret::new(TOKEN_SECRET),
        now: NOW,
    };
    let create = CreateStream {
        account: AccountId::DEFAULT,
        name: stream_name(),
        shard_count: NonZeroU32::new(2).expect("two"),
        now: NOW,
        shard_limit: 10,
        request: RequestId(1),
    };
    let master = KmsKeyId::new("alias/orders").expect("a name");
    let encrypt = StartStreamEncryption {
        uid: STREAM,
        wrapped: WrappedKey { master: master.clone(), bytes: Vec::new() },
        master,
        now: NOW,
        request: RequestId(2),
    };
    applied(&mut catalog, 1, &bootstrap);
    assert_eq!(applied(&mut catalog, 2, &create).uid, STREAM);
    applied(&mut catalog, 3, &ActivateStream { uid: STREAM });
    applied(&mut catalog, 4, &encrypt);
    catalog
}

fn applied<C: Command<Error: std::fmt::Debug>>(catalog: &mut Catalog, index: u64, command: &C) -> C::Output {
    let outcome = catalog.apply(index, &command.encode(), &mut Vec::new()).expect("a command");
    C::decode_outcome(&outcome).expect("an outcome").expect("not rejected")
}
