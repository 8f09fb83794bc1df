//! The interface of the metadata role.

use crate::error::NodeError;
use crate::roles::calls::{metadata_calls, trait_methods};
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
    metadata_calls!(trait_methods);

    /// Deletes a stream and waits until it is gone. False if there was none. Only a router implements it, because the
    /// name must be resolved once for all attempts.
    fn delete_stream(&self, _: AccountId, _: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        Box::pin(std::future::ready(Err(NodeError::unavailable("a leader deletes a stream only by its uid"))))
    }

    /// The leader known to the local replica. `None` if it knows none or the role is remote.
    fn leader(&self) -> Option<NodeId> {
        None
    }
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
