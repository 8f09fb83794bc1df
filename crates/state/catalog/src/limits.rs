//! The catalog's limits, each with its unit and source.

use std::time::Duration;

/// Data groups per bootstrap. Source: 8 to 32 replicas per node are normal, so this allows a hundred nodes.
pub const BOOTSTRAP_GROUPS_MAX: u32 = 4_096;
/// Shards of one new stream. Source: the design point of 20,000 shards per stream.
pub const STREAM_SHARDS_MAX: u32 = 20_000;
/// Bytes of one address text. Source: RFC 1035 (253 for a name), a colon and a port.
pub const ADDRESS_BYTES_MAX: usize = 260;
/// Bytes of a zone's name. Source: zone names of the large clouds have at most 32; a Kubernetes
/// label value 63.
pub const ZONE_BYTES_MAX: usize = 64;
/// How long a replaced token key stays valid. Source: the lifetime of iterators and page tokens (300 s), plus clock
/// skew.
pub const PREVIOUS_TOKEN_KEY_VALID: Duration = Duration::from_secs(600);
/// How long the previous key still issues tokens after a rotation, so that every gateway learns the new key first. Its
/// last tokens (300 s) expire within [`PREVIOUS_TOKEN_KEY_VALID`].
pub const TOKEN_KEY_PROPAGATION: Duration = Duration::from_secs(60);
/// Seconds since the Unix epoch that a sequence number can hold (36 bits: the year 4147).
pub const CREATED_SECONDS_MAX: u64 = (1 << 36) - 1;
/// The default maximum target of UpdateShardCount. Source: AWS API reference, UpdateShardCount.
pub const SCALING_TARGET_MAX: u32 = 10_000;
/// The default factor by which UpdateShardCount can scale up or down. Source: AWS API reference, UpdateShardCount.
pub const SCALING_TIMES_MAX: u32 = 2;
/// The window of the daily quotas. Source: AWS API reference, UpdateShardCount, UpdateStreamMode, StartStreamEncryption
/// and StopStreamEncryption.
pub const CALLS_WINDOW: Duration = Duration::from_secs(24 * 3600);
/// Calls of UpdateShardCount on a stream within [`CALLS_WINDOW`]. Source: AWS API reference.
pub const SCALINGS_PER_DAY: usize = anabranch_types::limits::SCALINGS_PER_DAY as usize;
/// Changes of a stream's mode within [`CALLS_WINDOW`]. Source: AWS API reference, UpdateStreamMode.
pub const MODE_CHANGES_PER_DAY: usize = anabranch_types::limits::MODE_CHANGES_PER_DAY as usize;
/// Deduplicated reshard calls per stream. Source: AWS accepts five per second and account, and a gateway retries for a
/// few seconds.
pub const RECENT_RESHARD_CALLS_MAX: usize = 64;
/// Deduplicated calls per stream setting, such as retention. Source: as [`RECENT_RESHARD_CALLS_MAX`], but each call
/// needs an active stream.
pub const RECENT_SETTING_CALLS_MAX: usize = 16;
/// Deduplicated calls about a stream's consumers and their tags. Source: as [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_CONSUMER_CALLS_MAX: usize = 64;
/// Shards of a stream, open and closed. Source: the design point of 100,000 shards per cluster.
pub const STREAM_SHARDS_KEPT_MAX: u32 = 100_000;
/// Open shards of a stream during UpdateShardCount: the original ones plus the target.
pub const SCALING_SHARDS_MAX: u32 = 2 * STREAM_SHARDS_MAX;
/// A round of a reshard that takes longer is stalled. Source: far above an election, or the restart of a node.
pub const RESHARD_STALLED_AFTER: Duration = Duration::from_secs(30);
/// Bytes of one resource policy. Source: recorded responses of PutResourcePolicy.
pub const POLICY_BYTES_MAX: usize = 20_000;
/// Deduplicated policy calls per resource. Source: as [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_POLICY_CALLS_MAX: usize = 64;
/// Changes of a stream's encryption within [`CALLS_WINDOW`]. Source: AWS API reference,
/// StartStreamEncryption and StopStreamEncryption.
pub const ENCRYPTION_SWITCHES_PER_DAY: usize = 25;
/// Deduplicated encryption calls per stream. Source: as [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_ENCRYPTION_CALLS_MAX: usize = 64;
/// Data keys over a stream's lifetime. Source: monthly rotation for eighty years, or forty days of changes at the daily
/// limit.
pub const DATA_KEYS_MAX: u32 = 1_000;
/// Deduplicated tag calls per stream. Source: as [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_TAG_CALLS_MAX: usize = 64;
/// Deleted streams whose CreateStream call is still deduplicated. Source: a gateway retries for 30 seconds, and AWS
/// accepts five deletions per second.
pub const DELETED_STREAMS_MAX: usize = 1_024;
/// Names of deleted streams that keep their own highest creation second. All other names share the lowest of these.
pub const FLOORS_MAX: usize = 4_096;

/// The length of a node's name. Source: the longest DNS name (RFC 1035).
pub const NODE_NAME_BYTES_MAX: usize = 253;
