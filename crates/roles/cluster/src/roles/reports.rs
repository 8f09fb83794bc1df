//! What a node reports about its replicas, clock and load.

use anabranch_catalog::{ReplicaCondition, ShardUsage};
use anabranch_consensus::GroupStatus;
use anabranch_limiter::ShardLoad;
use anabranch_runtime::{Env, ExpiryDelay};
use anabranch_types::{GroupId, NodeId, ReplicaId, ShardId, StreamUid, Timestamp};
use std::time::Duration;

/// One replica of a group, as its node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReport {
    pub group: GroupId,
    pub replica: ReplicaId,
    /// All replicas that the group knows, this one included.
    pub members: Vec<MemberReport>,
    pub leader: Option<ReplicaId>,
    /// The newest term known here.
    pub term: u64,
    /// The newest entry applied here.
    pub applied: Option<u64>,
    /// The newest entry flushed here.
    pub flushed: Option<u64>,
    /// Why the replica stopped, or what is corrupt in its state. Such a replica should not lead.
    pub failure: Option<String>,
    /// What its node knows about its stored data. Only replicas of data groups set this.
    pub condition: ReplicaCondition,
    /// Whether its node rejects writes because its disk is full or stalled, and so should not lead. Only replicas of
    /// data groups set this.
    pub refuses_writes: bool,
}

/// The bytes of one stream in one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredShards {
    /// Whether the replica leads, and has applied every acknowledged put.
    pub is_current: bool,
    /// The shards that have had records, with the bytes of their chunks before compression.
    pub shards: Vec<(ShardId, u64)>,
    /// How long the stream's oldest records can outlive its retention.
    pub expiry_delay: Duration,
}

/// One replica of a group, as another one sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberReport {
    pub replica: ReplicaId,
    pub node: NodeId,
    /// Whether commits need its vote.
    pub votes: bool,
    /// How many entries it is behind. Known only to the leader.
    pub lag_entries: Option<u64>,
    /// The size of the committed ones among them, up to [`MemberReport::LAG_ENTRIES_MAX`] entries. 0 if it is unknown.
    pub lag_bytes: u64,
    /// Whether it lacks entries that the log no longer has. Known only to the leader.
    pub needs_snapshot: bool,
}

impl MemberReport {
    /// A replica that lacks more entries or bytes is catching up, and does not count as a copy.
    pub const LAG_ENTRIES_MAX: u64 = 1_024;
    const LAG_BYTES_MAX: u64 = 32 << 20;

    pub fn is_catching_up(&self) -> bool {
        self.needs_snapshot || self.lag_entries > Some(Self::LAG_ENTRIES_MAX) || self.lag_bytes > Self::LAG_BYTES_MAX
    }
}

impl GroupReport {
    pub fn stopped(group: GroupId, replica: ReplicaId, failure: String) -> Self {
        GroupReport {
            group,
            replica,
            members: Vec::new(),
            leader: None,
            term: 0,
            applied: None,
            flushed: None,
            failure: Some(failure),
            condition: ReplicaCondition::Stopped,
            refuses_writes: false,
        }
    }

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
        let progress = |id| status.progress.iter().find(|other| other.replica == id);
        let member = |(replica, node): &(ReplicaId, NodeId)| MemberReport {
            replica: *replica,
            node: *node,
            votes: status.voters.contains(replica),
            lag_entries: progress(*replica).map(|other| other.lag_entries),
            // The storage role fills this in.
            lag_bytes: 0,
            needs_snapshot: progress(*replica).is_some_and(|other| other.needs_snapshot),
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
            condition: ReplicaCondition::Unverified,
            // The storage role fills this in.
            refuses_writes: false,
        }
    }
}

/// A node's free space, and the size and traffic of its replicas except the catalog's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeUsage {
    /// The bytes that it can still store before it rejects puts, if known.
    pub free_bytes: Option<u64>,
    /// By group.
    pub replicas: Vec<ReplicaUsage>,
    /// The shards that it stores or has recently served. Empty unless requested.
    pub shards: Vec<ShardUsage>,
}

/// What a [`NodeUsage`] lists in addition to the replicas. There may be thousands of streams and shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UsageDetail {
    Groups,
    Streams,
    Shards,
}

/// The size and the traffic of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaUsage {
    pub group: GroupId,
    pub disk_bytes: u64,
    /// A moving average of the writes and reads that it served as the leader.
    pub traffic_bytes_per_second: u64,
    /// The stored bytes of each stream. Empty unless requested.
    pub streams: Vec<(StreamUid, u64)>,
}

/// A node's current time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WallTimes {
    /// The reading of its wall clock.
    pub shown: Timestamp,
    /// The time it stamps on records. Differs from `shown` until a clock jump has settled.
    pub stamped: Timestamp,
    /// Zero for a build without delays.
    pub delay: ExpiryDelay,
}

impl WallTimes {
    /// This node's time.
    pub fn of(env: &Env) -> Self {
        let (stamped, delay) = env.wall.now_and_delay(&*env.clock);
        WallTimes { shown: env.clock.wall(), stamped, delay }
    }

    /// The time of a node that has no doubt about its clock.
    pub fn steady(time: Timestamp) -> Self {
        WallTimes { shown: time, stamped: time, delay: ExpiryDelay::default() }
    }
}

/// The write load of a stream's shards in one group, measured by the group's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamLoad {
    pub stream: StreamUid,
    /// How long the leader has been measuring. It measures only while it is queried regularly.
    pub watched_for: Duration,
    /// The load of the shards that received writes.
    pub shards: Vec<(ShardId, ShardLoad)>,
}
