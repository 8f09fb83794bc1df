//! Feature levels. A rule applies only once every node of the cluster supports it (D15).

/// The highest feature level that this build supports. Level 1 is a single node. The constants below describe the
/// others.
pub const FEATURE_LEVEL: u16 = 30;

/// The lowest level at which this build serves, which is that of the last release. A cluster below it rises first. Only
/// the rules of apply still depend on the levels up to this one.
pub const LEVEL_MIN: u16 = 29;

/// The remedy in every error about a feature above the cluster's level.
pub const UPGRADE_ADVICE: &str = "upgrade all nodes, then run `anabranch upgrade finish`";

/// Nodes can join and leave, and replicas have states.
pub(crate) const MEMBERSHIP_LEVEL: u16 = 2;

/// Groups are created as nodes join, and shards go to fully replicated groups.
pub(crate) const GROUPS_LEVEL: u16 = 3;

/// A stream uses only as many groups as its shards need.
pub(crate) const FEW_GROUPS_LEVEL: u16 = 4;

/// Shards can be split and merged.
pub(crate) const RESHARD_LEVEL: u16 = 5;

/// The retention period and the maximum record size can be changed.
pub(crate) const SETTINGS_LEVEL: u16 = 6;
/// Streams can have consumers.
pub(crate) const CONSUMERS_LEVEL: u16 = 6;
/// Streams can have tags.
pub(crate) const TAGS_LEVEL: u16 = 6;

/// Capacity modes, policies, encryption, enhanced monitoring and account settings.
pub(crate) const CONTROL_PLANE_LEVEL: u16 = 7;

/// The last active node stays active, shards avoid groups that have permanently lost their majority, and replicas can
/// be moved.
pub(crate) const PLACEMENT_LEVEL: u16 = 8;
/// A call dated in the future by a wrong clock does not block a daily quota until then. Calls about retention and
/// record size are deduplicated even if they changed nothing.
pub(crate) const CALLS_LEVEL: u16 = 8;

/// The coordination group can be created.
pub(crate) const COORDINATION_LEVEL: u16 = 9;

/// Nodes have roles and names.
pub(crate) const ROLES_LEVEL: u16 = 10;

/// Streams are deleted by uid, and the calls that created deleted streams are still deduplicated.
pub(crate) const DELETED_STREAMS_LEVEL: u16 = 10;
/// A stream is updating until its groups know that its encryption has started.
pub(crate) const ENCRYPTION_FENCE_LEVEL: u16 = 10;

/// Streams can be rebalanced, and placement weighs stored bytes and traffic.
pub(crate) const REBALANCE_LEVEL: u16 = 11;
/// Corrupt replicas and those of dead nodes are replaced, and the promotion of a catalog observer can be cancelled.
pub const REPAIR_LEVEL: u16 = 11;
/// Backups can be created and restored.
pub const BACKUP_LEVEL: u16 = 11;

/// A restore can take chosen streams into a cluster that is in use, and can be cancelled.
pub const STREAM_RESTORE_LEVEL: u16 = 13;
/// The catalog records the groups without a majority. New shards avoid them, and deletions do not wait for them.
pub(crate) const OUTAGE_LEVEL: u16 = 13;

/// The catalog records which nodes enforce the shard limits. A stream whose limits fit in one group stays in one.
pub(crate) const NODE_LIMITS_LEVEL: u16 = 14;

/// A stream can have its own shard limits, or none.
pub(crate) const STREAM_LIMITS_LEVEL: u16 = 15;

/// An on-demand stream can spread its records evenly, and then accepts records without a partition key.
pub const DISTRIBUTION_LEVEL: u16 = 16;
/// Streams can have queues.
pub const QUEUES_LEVEL: u16 = 16;

/// One command creates a stream with its tags and record size. A scaling is rejected unless all its shards fit.
pub(crate) const WHOLE_CALLS_LEVEL: u16 = 18;
/// A group that has lost its majority can continue from a survivor.
pub(crate) const RECOVERY_LEVEL: u16 = 18;

/// Data groups can be split and retired, and balancing can be paused.
pub const SPLITS_LEVEL: u16 = 19;

/// A stream can be capped, trimmed and protected, and can have a retention below 24 hours.
pub const STORAGE_LIMITS_LEVEL: u16 = 20;

/// Streams can move their older records to object storage.
pub const TIERING_LEVEL: u16 = 22;

/// Data groups forget the shards that have left the catalog.
pub const FORGET_SHARDS_LEVEL: u16 = 23;

/// A data group that has used half of its log indexes is replaced.
pub(crate) const AGED_GROUPS_LEVEL: u16 = 23;
/// The catalog keeps a bounded number of the names of deleted streams.
pub(crate) const BOUNDED_FLOORS_LEVEL: u16 = 23;

/// Allows releases that name the checked records, and rows that are extended from the objects.
pub const CHECKED_TIER_LEVEL: u16 = 24;

/// The catalog can be recovered, and has five voters from five nodes on.
pub const CATALOG_RECOVERY_LEVEL: u16 = 25;
/// The catalog records the interval of a continuous backup.
pub(crate) const BACKUP_INTERVAL_LEVEL: u16 = 25;
/// A restore replaces the streams of its backup that the cluster has without records.
pub(crate) const DECLARED_STREAMS_LEVEL: u16 = 25;

/// A new group that has lost its majority is discarded, so the cluster can create the coordination group early.
pub(crate) const DISCARD_LEVEL: u16 = 26;

/// The catalog records which decommissions belong to a scale-in.
pub const SCALE_IN_LEVEL: u16 = 26;

/// A stream uses one data group per node until it needs more.
pub const GROUP_PER_NODE_LEVEL: u16 = 28;

/// A stream of up to 32 shards can start in one data group.
pub(crate) const MEDIUM_STREAMS_LEVEL: u16 = 29;

/// Nodes with a secret reject plaintext from each other.
pub const PEER_ENCRYPTION_LEVEL: u16 = 30;
/// A user without policies has no rights.
pub const EXPLICIT_OPERATORS_LEVEL: u16 = 30;
/// Two nodes keep two copies.
pub(crate) const PAIRS_LEVEL: u16 = 30;
/// A node without a zone uses its machine as one. A leader below this level would move all crowded groups at once, and
/// during a rolling restart.
pub const MACHINES_LEVEL: u16 = 30;
/// The time from a backup to the end of its restore does not count towards the retention.
pub const RESTORE_GAP_LEVEL: u16 = 30;
/// A backup compresses its segments. Below this level, a rollback could leave a job that cannot read its location.
pub const COMPRESSED_BACKUP_LEVEL: u16 = 30;
/// A leader counts the records of a shard from a position on.
pub const BACKLOG_LEVEL: u16 = 30;
