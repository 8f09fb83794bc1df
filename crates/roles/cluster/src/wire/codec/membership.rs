//! Reports, leadership, the time, commands of the catalog, and joining.

use super::{CodecError, error_in, error_out, needed, replies, uint128, uint128_in};
use crate::error::NodeError;
use crate::node_identity::NodeIdentity;
use crate::roles::joining::{JoinReply, JoinRequest, Welcome};
use crate::roles::reports::{GroupReport, MemberReport, WallTimes};
use crate::roles::storage::StateHash;
use anabranch_catalog::{NodeAddresses, NodeRoles, ReplicaCondition};
use anabranch_proto::peer::v1 as proto;
use anabranch_runtime::ExpiryDelay;
use anabranch_types::{ClusterId, GroupId, MapVersion, NodeId, ReplicaId, Timestamp};
use bytes::Bytes;
use std::time::Duration;

replies! {
    Bytes as ProposeReply(propose_reply::Applied): |outcome| outcome, |outcome| outcome;
    MapVersion as VersionReply(version_reply::Version): |version| version.0, |version| MapVersion(version);

    Vec<GroupReport> as ReportReply(report_reply::Reports):
        |reports| proto::ReplicaReports { replicas: reports.into_iter().map(report_out).collect() },
        |reports| reports.replicas.into_iter().map(report_in).collect();

    StateHash as StateHashReply(state_hash_reply::State):
        |StateHash { applied, hash }| proto::AppliedHash { applied, hash },
        |proto::AppliedHash { applied, hash }| StateHash { applied, hash };

    Vec<StateHash> as DigestsReply(digests_reply::Recent):
        |all| proto::RecentDigests {
            digests: all.into_iter().map(|StateHash { applied, hash }| proto::AppliedHash { applied, hash }).collect(),
        },
        |all| all.digests.into_iter().map(|proto::AppliedHash { applied, hash }| StateHash { applied, hash }).collect();

    WallTimes as WallTimesReply(wall_times_reply::Times):
        |WallTimes { shown, stamped, delay }| proto::WallTimes {
            shown_ms: shown.as_millis(),
            stamped_ms: stamped.as_millis(),
            deletion_delay_ms: delay.deletion.as_millis() as u64,
            hiding_delay_ms: delay.stepped.as_millis() as u64,
        },
        |times| WallTimes {
            shown: Timestamp::from_millis(times.shown_ms),
            stamped: Timestamp::from_millis(times.stamped_ms),
            delay: ExpiryDelay {
                deletion: Duration::from_millis(times.deletion_delay_ms),
                stepped: Duration::from_millis(times.hiding_delay_ms),
            },
        };
}

fn report_out(report: GroupReport) -> proto::ReplicaReport {
    let member_out = |member: MemberReport| proto::MemberReport {
        replica: member.replica.0,
        node: member.node.0,
        votes: member.votes,
        lag_entries: member.lag_entries,
        lag_bytes: member.lag_bytes,
        needs_snapshot: member.needs_snapshot,
    };
    let condition = match report.condition {
        ReplicaCondition::Unverified => proto::ReplicaCondition::Unspecified,
        ReplicaCondition::Verified => proto::ReplicaCondition::Verified,
        ReplicaCondition::Corrupt => proto::ReplicaCondition::Corrupt,
        ReplicaCondition::Stopped => proto::ReplicaCondition::Stopped,
    };
    proto::ReplicaReport {
        group: report.group.0,
        condition: condition.into(),
        replica: report.replica.0,
        members: report.members.into_iter().map(member_out).collect(),
        leader: report.leader.map(|leader| leader.0),
        term: report.term,
        applied: report.applied,
        flushed: report.flushed,
        failure: report.failure,
        refuses_writes: report.refuses_writes,
    }
}

fn report_in(report: proto::ReplicaReport) -> GroupReport {
    let member_in = |member: proto::MemberReport| MemberReport {
        replica: ReplicaId(member.replica),
        node: NodeId(member.node),
        votes: member.votes,
        lag_entries: member.lag_entries,
        lag_bytes: member.lag_bytes,
        needs_snapshot: member.needs_snapshot,
    };
    let condition = match report.condition() {
        proto::ReplicaCondition::Unspecified => ReplicaCondition::Unverified,
        proto::ReplicaCondition::Verified => ReplicaCondition::Verified,
        proto::ReplicaCondition::Corrupt => ReplicaCondition::Corrupt,
        proto::ReplicaCondition::Stopped => ReplicaCondition::Stopped,
    };
    GroupReport {
        group: GroupId(report.group),
        condition,
        replica: ReplicaId(report.replica),
        members: report.members.into_iter().map(member_in).collect(),
        leader: report.leader.map(ReplicaId),
        term: report.term,
        applied: report.applied,
        flushed: report.flushed,
        failure: report.failure,
        refuses_writes: report.refuses_writes,
    }
}

pub(in crate::wire) fn join_out(request: &JoinRequest) -> proto::JoinRequest {
    proto::JoinRequest {
        peer_address: request.addresses.peer().to_owned(),
        client_address: request.addresses.client().to_owned(),
        feature_level: u32::from(request.feature_level),
        roles: request.roles.bits().into(),
    }
}

/// `caller` is the identity from the request header.
pub(in crate::wire) fn join_in(request: &proto::JoinRequest, caller: NodeIdentity) -> Result<JoinRequest, CodecError> {
    let addresses = NodeAddresses::new(&request.peer_address, &request.client_address);
    let roles = match request.roles {
        0 => Some(NodeRoles::ALL),
        bits => u8::try_from(bits).ok().and_then(NodeRoles::from_bits),
    };
    Ok(JoinRequest {
        roles: roles.ok_or_else(|| CodecError::invalid("roles", request.roles))?,
        caller,
        addresses: addresses.map_err(|error| CodecError::invalid("address", error))?,
        feature_level: u16::try_from(request.feature_level)
            .map_err(|error| CodecError::invalid("feature level", error))?,
    })
}

pub(in crate::wire) fn join_reply_out(reply: Result<JoinReply, NodeError>) -> proto::JoinReply {
    use proto::join_reply::Outcome;
    let outcome = match reply {
        Ok(JoinReply::Welcome(welcome)) => Outcome::Welcome(welcome_out(welcome)),
        Ok(JoinReply::NoCluster) => Outcome::NoCluster(proto::Empty {}),
        Ok(JoinReply::Rejected { reason }) => Outcome::Refused(reason),
        Err(error) => Outcome::Error(error_out(error)),
    };
    proto::JoinReply { outcome: Some(outcome) }
}

pub(in crate::wire) fn join_reply_in(reply: proto::JoinReply) -> Result<Result<JoinReply, NodeError>, CodecError> {
    use proto::join_reply::Outcome;
    Ok(match needed(reply.outcome, "outcome")? {
        Outcome::Welcome(welcome) => Ok(JoinReply::Welcome(welcome_in(welcome)?)),
        Outcome::NoCluster(proto::Empty {}) => Ok(JoinReply::NoCluster),
        Outcome::Refused(reason) => Ok(JoinReply::Rejected { reason }),
        Outcome::Error(error) => Err(error_in(error)?),
    })
}

fn welcome_out(welcome: Welcome) -> proto::Welcome {
    let Welcome { cluster, node, metadata_replica } = welcome;
    proto::Welcome { cluster: Some(uint128(cluster.0)), node: node.0, metadata_replica: metadata_replica.0 }
}

fn welcome_in(welcome: proto::Welcome) -> Result<Welcome, CodecError> {
    Ok(Welcome {
        cluster: ClusterId(uint128_in(welcome.cluster, "cluster")?),
        node: NodeId(welcome.node),
        metadata_replica: ReplicaId(welcome.metadata_replica),
    })
}
