//! Changes how long a group keeps a stream's records.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NewRetention, NodeError};
use anabranch_shard::{Outcome, Rejection, SetRetention};

/// Also works on a full disk: a shorter retention frees space, and a longer one must apply before records expire (I11).
/// Succeeds without effect if the group does not have the stream.
pub(crate) async fn set_retention(host: &HostedGroup, new: NewRetention) -> Result<(), NodeError> {
    let NewRetention { stream, retention, change } = new;
    match host.propose(SetRetention { stream, retention, change: change.0 }.encode()).await? {
        Outcome::RetentionSet { .. } | Outcome::Rejected(Rejection::NotFound) => Ok(()),
        other => Err(NodeError::Unavailable { reason: format!("failed to set retention: {other:?}") }),
    }
}
