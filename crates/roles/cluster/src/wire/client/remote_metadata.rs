//! The metadata role of another node.

use super::PeerLinks;
use super::connection::Connection;
use crate::call_deadline;
use crate::error::NodeError;
use crate::roles::metadata::{CreateStreamReply, MetadataNode};
use crate::roles::upgrade::{UpgradeCall, UpgradeReport};
use crate::wire::codec::{self, CodecError};
use anabranch_proto::peer::v1::metadata_calls_client::MetadataCallsClient;
use anabranch_proto::peer::v1::{
    CreateStreamRequest, DeleteStreamRequest, Empty, ProposeRequest, UpgradeReply, UpgradeRequest,
};
use anabranch_types::{AccountId, GroupId, MapVersion, NodeId, RequestId, StreamName};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::future::Future;
use std::num::NonZeroU32;
use std::time::Duration;
use tonic::{Code, Request, Response, Status};

/// Calls the metadata role of one node. A call without a reply fails with [`NodeError::NotLeader`] if it was certainly
/// not sent, and with [`NodeError::Unknown`] otherwise.
#[derive(Debug, Clone)]
pub struct RemoteMetadata {
    links: PeerLinks,
    node: NodeId,
}

type Client = MetadataCallsClient<Connection>;

impl RemoteMetadata {
    pub(super) fn new(links: PeerLinks, node: NodeId) -> Self {
        RemoteMetadata { links, node }
    }

    /// Returns the node's part in an upgrade, or `None` if its build is too old to have this call.
    pub fn upgrade(&self, call: UpgradeCall) -> BoxFuture<'_, Result<Option<UpgradeReport>, NodeError>> {
        let message = UpgradeRequest { finish: call == UpgradeCall::Finish };
        let send = |mut client: Client, request: Request<UpgradeRequest>| async move {
            match client.upgrade(request).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(UpgradeReply::default())),
                reply => reply,
            }
        };
        let read = |reply: UpgradeReply| {
            let feature_level =
                u16::try_from(reply.feature_level).map_err(|error| CodecError::invalid("feature level", error))?;
            let wait = Duration::from_secs(reply.wait_seconds);
            let waited = reply.waited_seconds.map(Duration::from_secs);
            Ok(Ok((feature_level > 0).then_some(UpgradeReport { feature_level, wait, waited })))
        };
        self.call(message, send, read).boxed()
    }

    /// Makes one call and decodes its reply with `read`.
    async fn call<Q, P, T, Fut>(
        &self,
        message: Q,
        call: impl FnOnce(Client, Request<Q>) -> Fut,
        read: impl FnOnce(P) -> Result<Result<T, NodeError>, CodecError>,
    ) -> Result<T, NodeError>
    where
        Fut: Future<Output = Result<Response<P>, Status>>,
    {
        let options = &self.links.common.options;
        let within = call_deadline::left(self.links.common.env.clock.monotonic()).unwrap_or(options.call_max);
        let reply_max = options.call_bytes_max;
        let link = self.links.link(self.node);
        let send = |connection: Connection, request| {
            let origin = connection.origin();
            call(MetadataCallsClient::with_origin(connection, origin).max_decoding_message_size(reply_max), request)
        };
        link.calls.call_role((GroupId::METADATA, within), message, send, read).await
    }
}

impl MetadataNode for RemoteMetadata {
    fn create_stream(
        &self,
        request: RequestId,
        account: AccountId,
        name: StreamName,
        shards: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<CreateStreamRequest>| async move {
                client.create_stream(request).await
            };
            let message = codec::create_stream_out(request, account, &name, shards);
            self.call(message, call, codec::create_stream_reply_in).await
        }
        .boxed()
    }

    fn delete_stream(&self, account: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<DeleteStreamRequest>| async move {
                client.delete_stream(request).await
            };
            self.call(codec::delete_stream_out(account, &name), call, codec::delete_stream_reply_in).await
        }
        .boxed()
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        async move {
            let call =
                |mut client: Client, request: Request<ProposeRequest>| async move { client.propose(request).await };
            self.call(ProposeRequest { command }, call, codec::propose_reply_in).await
        }
        .boxed()
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<Empty>| async move { client.version(request).await };
            self.call(Empty {}, call, codec::version_reply_in).await
        }
        .boxed()
    }
}
