//! The metadata role of another node.

use super::PeerLinks;
use super::role_call::{RoleCall, remote_methods};
use crate::error::NodeError;
use crate::roles::calls::metadata_calls;
use crate::roles::metadata::{CreateStreamReply, MetadataNode};
use crate::roles::upgrade::{UpgradeCall, UpgradeReport};
use crate::wire::codec::{CodecError, Field, Reply};
use crate::wire::untyped::AnyMessage;
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::metadata_calls_server::SERVICE_NAME;
use anabranch_types::{AccountId, GroupId, MapVersion, NodeId, RequestId, StreamName};
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use std::num::NonZeroU32;
use std::time::Duration;

/// Calls the metadata role of one node. A call without a reply fails with [`NodeError::NotLeader`] if it was certainly
/// not sent, and with [`NodeError::Unknown`] otherwise.
#[derive(Debug, Clone)]
pub struct RemoteMetadata {
    links: PeerLinks,
    node: NodeId,
}

impl RemoteMetadata {
    pub(super) fn new(links: PeerLinks, node: NodeId) -> Self {
        RemoteMetadata { links, node }
    }

    /// Returns the node's part in an upgrade, or `None` if its build is too old to have this call.
    pub fn upgrade(&self, call: UpgradeCall) -> BoxFuture<'_, Result<Option<UpgradeReport>, NodeError>> {
        let message = proto::UpgradeRequest { finish: call == UpgradeCall::Finish };
        let read = |reply: proto::UpgradeReply| {
            let feature_level =
                u16::try_from(reply.feature_level).map_err(|error| CodecError::invalid("feature level", error))?;
            let wait = Duration::from_secs(reply.wait_seconds);
            let waited = reply.waited_seconds.map(Duration::from_secs);
            Ok(Ok((feature_level > 0).then_some(UpgradeReport {
                feature_level,
                wait,
                waited,
                obstacles: reply.obstacles,
            })))
        };
        Box::pin(async move {
            let call = RoleCall { is_optional: true, ..self.prepare("Upgrade", GroupId::METADATA, message)? };
            call.run(&self.links.link(self.node).calls, read).await
        })
    }

    /// Calls the node's [`RecoveryNode`](crate::RecoveryNode).
    pub fn recover(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move {
            let call = self.prepare("Recover", GroupId::METADATA, proto::ProposeRequest { command })?;
            call.run(&self.links.link(self.node).calls, Bytes::reply_in).await
        })
    }

    fn prepare(
        &self,
        method: &'static str,
        group: GroupId,
        message: impl Message + 'static,
    ) -> Result<RoleCall, NodeError> {
        Ok(RoleCall::new(SERVICE_NAME, method, group, AnyMessage::new(message)))
    }
}

impl MetadataNode for RemoteMetadata {
    metadata_calls!(remote_methods);
}
