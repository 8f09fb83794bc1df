//! The leader's part of a read that a follower serves: the barrier and the limits (I5, I8).

use super::{ReadBudget, begin};
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{Attempt, NodeError, ReadGrant, ReadRequest};
use anabranch_shard::ShardState;

/// Admits `request` like a read, and describes the shard instead of scanning it.
pub(crate) async fn grant(host: &HostedGroup, request: ReadRequest) -> Result<ReadGrant, NodeError> {
    host.unless_moved(request.shard, describe(host, request).await)
}

async fn describe(host: &HostedGroup, request: ReadRequest) -> Result<ReadGrant, NodeError> {
    let (shared, no, budget) = begin(host, &request).await?;
    if request.attempt == Attempt::First {
        budget.admit(host, no)?;
    }
    // Read this first, so that `newest` covers every record below it.
    let published = shared.published();
    let state = shared.state.read();
    let shard = state.shard_by_no(no).ok_or(NodeError::NoSuchShard { group: host.id() })?;
    Ok(ReadGrant {
        shard_no: no.0,
        newest: shard.newest.map(|newest| newest.last),
        published,
        is_sealed: matches!(shard.state, ShardState::Sealed { .. }),
        visible_from: state.expired_before(shard, request.from),
        now: host.env.now(),
        is_metered: host.limits_of(request.shard.stream).is_some(),
    })
}

/// Charges the `bytes` that a follower has read under a grant.
pub(crate) fn charge(host: &HostedGroup, request: &ReadRequest, bytes: u64) -> Result<(), NodeError> {
    host.check_leader()?;
    let no = super::shard_no(host, &host.current.load(), request)?;
    ReadBudget::of(request).charge(host, no, bytes)
}
