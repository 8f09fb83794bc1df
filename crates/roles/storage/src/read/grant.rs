//! The leader's part of a read that a follower serves: the barrier and the limits.
//!
//! Only the leader can prove that a read is not stale (I5), and only it keeps the shard's budget (I8).

use super::backlog::Backlog;
use super::{ClientRead, ReadBudget, count_served, cut_from};
use crate::hosted_group::HostedGroup;
use crate::shared_state::SharedState;
use anabranch_cluster::{LeaderRead, NodeError, ReadGrant, ReadOutline, ReadReply, ReadRequest, Referral};
use anabranch_shard::{ShardNo, ShardState};
use anabranch_types::NodeId;

/// Fewer bytes of records cost less to send than a referral and an early commit notification.
const REFERRED_BYTES_MIN: u64 = 256;

/// Admits `request` like a read, and describes the shard instead of scanning it. It does not wait for records.
pub(crate) async fn grant(host: &HostedGroup, request: ReadRequest) -> Result<ReadGrant, NodeError> {
    let granted = async {
        let read = ClientRead::begin(host, request).await?;
        read.admit(host)?;
        describe(host, &read.shared, read.no, &request)
    };
    host.unless_moved(request.shard, granted.await)
}

/// Serves `request` like a read, but leaves its records to the replica on `follower`, unless they are very few.
#[tracing::instrument(level = "debug", name = "storage.read", skip_all, fields(group = %host.id(), shard = %request.shard.shard))]
pub(crate) async fn read_or_refer(
    host: &HostedGroup,
    request: ReadRequest,
    follower: NodeId,
) -> Result<LeaderRead, NodeError> {
    let read = host.unless_moved(request.shard, refer(host, request).await)?;
    if let LeaderRead::Referred(referral) = &read {
        hurry(host, follower, referral);
    }
    Ok(read)
}

/// Notifies `follower` of the commit that it needs for `referral`.
pub(super) fn hurry(host: &HostedGroup, follower: NodeId, referral: &Referral) {
    if let Some(record) = referral.awaited {
        // A restored record has the index of another log.
        host.group().hurry_commit(follower, record.log_index().min(referral.grant.published.log_index()));
    }
}

async fn refer(host: &HostedGroup, request: ReadRequest) -> Result<LeaderRead, NodeError> {
    let mut read = ClientRead::begin(host, request).await?;
    read.wait_at_tip(host).await?;
    read.admit(host)?;

    let ClientRead { ref shared, no, .. } = read;
    let backlog = Backlog::of(host, shared, &read.request);
    if backlog.is_some() && cut_from(shared, no, request.from).is_none() {
        // This ends a subscription that was taken over while it waited.
        read.budget.charge(host, no, 0)?;
        let grant = describe(host, shared, no, &request)?;
        let awaited = grant.newest.filter(|_| backlog == Some(Backlog::NearTip));
        return Ok(LeaderRead::Referred(Referral { grant, awaited, outline: None }));
    }

    // A small scan costs less than a second round trip, which would have to charge the follower's bytes.
    let reply = read.scan_and_charge(host).await?;
    let is_local = !super::tiered::is_released(shared, no, request.from);
    if is_local && let Some(referral) = outline(host, shared, no, &request, &reply) {
        return Ok(LeaderRead::Referred(referral));
    }
    count_served(host, &request, &reply);
    Ok(LeaderRead::Served(reply))
}

/// The referral that replaces `reply`, unless the leader should send its records.
pub(super) fn outline(
    host: &HostedGroup,
    shared: &SharedState,
    no: ShardNo,
    request: &ReadRequest,
    reply: &ReadReply,
) -> Option<Referral> {
    let outline = ReadOutline::of(reply).filter(|outline| outline.bytes >= REFERRED_BYTES_MIN)?;
    let grant = describe(host, shared, no, request).ok()?;
    Some(Referral { grant, awaited: Some(outline.last), outline: Some(outline) })
}

fn describe(
    host: &HostedGroup,
    shared: &SharedState,
    no: ShardNo,
    request: &ReadRequest,
) -> Result<ReadGrant, NodeError> {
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
        now: host.env().now(),
        is_metered: host.limits_of(request.shard.stream).is_some(),
    })
}

/// Charges the `bytes` that a follower has read under a grant.
pub(crate) fn charge(host: &HostedGroup, request: &ReadRequest, bytes: u64) -> Result<(), NodeError> {
    host.check_leader()?;
    let no = super::shard_no(host, &host.shared(), request)?;
    ReadBudget::of(host, request).charge(host, no, bytes)
}
