//! What the catalog accepts at most, each with unit and source.

use std::time::Duration;

/// Data groups that one bootstrap makes. Source: 8 to 32 replicas per node are normal; this
/// leaves room for clusters of a hundred nodes.
pub const BOOTSTRAP_GROUPS_MAX: u32 = 4_096;
/// Shards of one new stream. Source: the design point of 20,000 shards per stream.
pub const STREAM_SHARDS_MAX: u32 = 20_000;
/// Bytes of one address text. Source: RFC 1035 (253 for a name), a colon and a port.
pub const ADDRESS_BYTES_MAX: usize = 260;
/// Bytes of a zone's name. Source: zone names of the large clouds have at most 32; a Kubernetes
/// label value 63.
pub const ZONE_BYTES_MAX: usize = 64;
/// How long the previous token key opens tokens after it was replaced. Source: longer than
/// iterators and page tokens live (300 s each), plus clock differences.
pub const PREVIOUS_TOKEN_KEY_VALID: Duration = Duration::from_secs(600);
/// How long after a rotation tokens are still sealed with the previous key, so that every gateway
/// knows the new key before it meets a token of it. Tokens sealed at its end (300 s) still open
/// within [`PREVIOUS_TOKEN_KEY_VALID`].
pub const TOKEN_KEY_PROPAGATION: Duration = Duration::from_secs(60);
/// Seconds since the Unix epoch that a sequence number can hold (36 bits: the year 4147).
pub const CREATED_SECONDS_MAX: u64 = (1 << 36) - 1;
/// Open shards that UpdateShardCount can ask for, unless a setting says otherwise. Source: AWS API reference,
/// UpdateShardCount.
pub const SCALING_TARGET_MAX: u32 = 10_000;
/// How many times the shards, or which part of them, UpdateShardCount can ask for, unless a setting says
/// otherwise: double or half. Source: AWS API reference, UpdateShardCount.
pub const SCALING_TIMES_MAX: u32 = 2;
/// The time in which calls are counted of which a stream takes so many a day. Source: AWS API reference, UpdateShardCount,
/// UpdateStreamMode, StartStreamEncryption and StopStreamEncryption.
pub const CALLS_WINDOW: Duration = Duration::from_secs(24 * 3600);
/// Calls of UpdateShardCount on a stream within [`CALLS_WINDOW`]. Source: AWS API reference.
pub const SCALINGS_PER_DAY: usize = anabranch_types::limits::SCALINGS_PER_DAY as usize;
/// Changes of a stream's mode within [`CALLS_WINDOW`]. Source: AWS API reference, UpdateStreamMode.
pub const MODE_CHANGES_PER_DAY: usize = anabranch_types::limits::MODE_CHANGES_PER_DAY as usize;
/// Calls that began a reshard of a stream and are known again. Source: AWS takes five a second of
/// an account, a gateway repeats a call for seconds.
pub const RECENT_RESHARD_CALLS_MAX: usize = 64;
/// Calls about the retention of a stream, and as many about its largest record, that are known again. Source: AWS takes
/// five a second of an account, each waits until the stream is active, and a gateway repeats a call for seconds.
pub const RECENT_SETTING_CALLS_MAX: usize = 16;
/// Calls that changed a stream's consumers or their tags and are known again. Source: AWS takes five a
/// second of an account, a gateway repeats a call for seconds.
pub const RECENT_CONSUMER_CALLS_MAX: usize = 64;
/// Shards of a stream, open and closed. Source: the design point of 100,000 shards per cluster.
pub const STREAM_SHARDS_KEPT_MAX: u32 = 100_000;
/// Open shards of a stream while UpdateShardCount is carried out: those that there were and those
/// that are wanted.
pub const SCALING_SHARDS_MAX: u32 = 2 * STREAM_SHARDS_MAX;
/// Bytes of one resource policy. Source: recorded answers of PutResourcePolicy.
pub const POLICY_BYTES_MAX: usize = 20_000;
/// Calls that changed the policy of a resource and are known again. Source: as [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_POLICY_CALLS_MAX: usize = 64;
/// Changes of a stream's encryption within [`CALLS_WINDOW`]. Source: AWS API reference,
/// StartStreamEncryption and StopStreamEncryption.
pub const ENCRYPTION_SWITCHES_PER_DAY: usize = 25;
/// Calls that started or stopped the encryption of a stream and are known again. Source: as
/// [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_ENCRYPTION_CALLS_MAX: usize = 64;
/// Data keys of a stream in its life. Source: one a month for eighty years, or every change of forty days
/// with as many as there may be.
pub const DATA_KEYS_MAX: u32 = 1_000;
/// Calls that changed the tags of a stream and are known again. Source: as [`RECENT_RESHARD_CALLS_MAX`].
pub const RECENT_TAG_CALLS_MAX: usize = 64;
