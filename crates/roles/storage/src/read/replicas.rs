//! Reads from the other replicas when the leader cannot read its own copy.
//!
//! Applied records are committed on every replica, so a follower needs no barrier to serve them (I5). Records count as
//! corrupt only if every voter has found them so. A voter that is silent or lags may still have a good copy.

use crate::local_replica::LocalReplica;
use anabranch_cluster::{NodeError, QUICK_REPLY_BYTES, ReadReply, ReadRequest, call_within};
use anabranch_types::Timestamp;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::time::Duration;

/// Below the router's two-second attempt timeout, so that the caller learns why the read failed.
const TIMEOUT: Duration = Duration::from_millis(1_500);

/// Returns `own`, the result of the leader's scan, unless it failed on this node's disk.
///
/// # Errors
/// [`NodeError::CorruptRecords`] if no voter has the next records. [`NodeError::Corrupt`] if that is not certain.
pub(super) async fn or_other_copy(
    replica: &LocalReplica,
    request: ReadRequest,
    own: Result<ReadReply, NodeError>,
) -> Result<ReadReply, NodeError> {
    let (mut corrupt_until, mut reason) = match own {
        Err(NodeError::CorruptRecords { next, reason }) => (Some(next), reason),
        Err(NodeError::Corrupt { reason }) => (None, reason),
        other => return other,
    };
    // The failed scan may have passed leadership on.
    replica.check_leader()?;

    // Every replica responds at once, and all but one reply are dropped.
    let request = ReadRequest { bytes_max: request.bytes_max.min(QUICK_REPLY_BYTES), ..request };
    let status = replica.group().status();
    let router = replica.router();
    let others = status.voters.iter().filter(|voter| **voter != status.replica);
    let reads = others.map(|voter| {
        let node = status.node_of(*voter).zip(router.as_ref()).and_then(|(node, router)| router.node(node));
        async move { (voter, async { call_within(replica.env(), TIMEOUT, node?.read_replica(request)).await }.await) }
    });

    let mut reads: FuturesUnordered<_> = reads.collect();
    while let Some((voter, result)) = reads.next().await {
        match result {
            Some(Ok(reply)) if reply.next > request.from => return as_from_leader(replica, &request, reply),
            Some(Err(NodeError::CorruptRecords { next, .. })) if next > request.from => {
                corrupt_until = corrupt_until.map(|until| until.min(next));
            }
            _ => {
                corrupt_until = None;
                reason = format!("{reason}; replica {voter} is unavailable or lags");
            }
        }
    }
    Err(match corrupt_until {
        Some(next) => NodeError::CorruptRecords { next, reason },
        None => NodeError::Corrupt { reason },
    })
}

/// A follower may lag, so it knows neither the tip nor all that has expired (I11).
fn as_from_leader(replica: &LocalReplica, request: &ReadRequest, mut reply: ReadReply) -> Result<ReadReply, NodeError> {
    let shared = replica.shared();
    let state = shared.state.read();
    let shard = state.shard(request.shard.stream, request.shard.shard);

    let plan = shard.and_then(|shard| state.read_plan(shard.no, reply.next));
    let visible_from = plan.as_ref().map_or(Timestamp::EPOCH, |plan| plan.visible_from);
    if reply.records.first().is_some_and(|first| first.arrival < visible_from) {
        reply.records = reply.records.into_records()?.filter(|record| record.arrival >= visible_from).collect();
    }

    let cut = shard.and_then(|shard| shard.cut);
    if let Some(cut) = cut.filter(|cut| request.from <= cut.counter) {
        super::pass_over(&mut reply, cut)?;
    }

    let released = shard.and_then(|shard| shard.released());
    let is_behind =
        plan.is_some_and(|plan| !plan.steps.is_empty()) || released.is_some_and(|last| last.counter >= reply.next);
    Ok(ReadReply { millis_behind_latest: reply.millis_behind_latest.max(is_behind.into()), ..reply })
}
