//! The interface of the metadata role.

use crate::error::NodeError;
use anabranch_catalog::Command;
use anabranch_types::{AccountId, MapVersion, NodeId, RequestId, StreamName};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::num::NonZeroU32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateStreamReply {
    /// The stream is ACTIVE.
    Created,
    Exists,
    /// The account would have too many shards.
    ShardLimit {
        /// The account's open shards.
        current: u64,
        /// The account's limit of open shards.
        limit: u64,
    },
}

/// The metadata service's leader.
pub trait MetadataNode: Send + Sync + 'static {
    /// Creates a stream and waits until it is ACTIVE. A retry with the same request id gets the same reply (I12).
    fn create_stream(
        &self,
        request: RequestId,
        account: AccountId,
        name: StreamName,
        shards: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>>;

    /// Deletes a stream and waits until it is gone. False when there was no such stream.
    fn delete_stream(&self, account: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>>;

    /// Proposes an encoded catalog command and returns its encoded outcome. The command must be safe to repeat (I12).
    /// [`propose`] is the typed wrapper.
    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>>;

    /// The leader known to the local replica. `None` if it knows none or the role is remote.
    fn leader(&self) -> Option<NodeId> {
        None
    }

    /// A map version that includes everything acknowledged before this call.
    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>>;
}

/// Proposes `command` and returns the catalog's outcome.
///
/// # Errors
/// [`NodeError`] if it was not applied or its outcome is unknown.
pub async fn propose<C: Command>(
    node: &dyn MetadataNode,
    command: &C,
) -> Result<Result<C::Output, C::Error>, NodeError> {
    let outcome = node.propose(command.encode()).await?;
    C::decode_outcome(&outcome).map_err(|error| NodeError::Corrupt { reason: error.to_string() })
}
