//! What a node tells about itself.

use anabranch_consensus::GroupStatus;
use anabranch_limiter::ShardLoad;
use anabranch_types::{GroupId, NodeId, ReplicaId, ShardId, StreamUid, Timestamp};
use std::time::Duration;

/// One replica of a group, as its node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// This replica.
    pub replica: ReplicaId,
    /// All replicas that the group knows, this one included.
    pub members: Vec<MemberReport>,
    /// Who leads, as far as known here.
    pub leader: Option<ReplicaId>,
    /// The newest term known here.
    pub term: u64,
    /// The newest entry applied here.
    pub applied: Option<u64>,
    /// Up to where the state here is flushed.
    pub flushed: Option<u64>,
    /// Why it stopped, when it did, or what is damaged in its state: it should not lead.
    pub failure: Option<String>,
    /// Whether its node takes no writes now, because its disk is full or hangs: it should not lead. Replicas of the
    /// catalog do not tell, since those of data groups do.
    pub refuses_writes: bool,
}

/// One replica of a group, as another one sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberReport {
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: NodeId,
    /// Whether commits need its vote.
    pub votes: bool,
    /// Entries of the leader's log that it is not known to have; only the leader knows.
    pub lag_entries: Option<u64>,
}

impl GroupReport {
    /// The node that leads, as far as known here.
    pub fn leader_node(&self) -> Option<NodeId> {
        let leader = self.leader?;
        self.members.iter().find(|member| member.replica == leader).map(|member| member.node)
    }

    /// Whether this replica believes that it leads.
    pub fn leads(&self) -> bool {
        self.leader == Some(self.replica)
    }
}

impl From<GroupStatus> for GroupReport {
    fn from(status: GroupStatus) -> Self {
        let lag = |id| status.progress.iter().find(|other| other.replica == id).map(|other| other.lag_entries);
        let member = |(replica, node): &(ReplicaId, NodeId)| MemberReport {
            replica: *replica,
            node: *node,
            votes: status.voters.contains(replica),
            lag_entries: lag(*replica),
        };
        GroupReport {
            group: status.group,
            replica: status.replica,
            members: status.members.iter().map(member).collect(),
            leader: status.leader,
            term: status.term,
            applied: status.applied_index,
            flushed: status.flushed_index,
            failure: status.failure,
            // Only its node knows.
            refuses_writes: false,
        }
    }
}

/// The time as a node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WallTimes {
    /// What its wall clock shows.
    pub shown: Timestamp,
    /// What it stamps on records: another time while the wall clock has jumped and not settled.
    pub stamped: Timestamp,
}

/// What a stream's shards in one group are asked to take, as the group's leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamLoad {
    /// The stream.
    pub stream: StreamUid,
    /// How long the leader has looked at it: it does so while it is asked now and then.
    pub watched_for: Duration,
    /// Of those shards that were written to.
    pub shards: Vec<(ShardId, ShardLoad)>,
}
