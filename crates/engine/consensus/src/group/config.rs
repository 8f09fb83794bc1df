//! Timeouts and sizes of a group.

use crate::error::StartError;
use crate::log::in_flight::InFlight;
use crate::snapshot::Snapshots;
use crate::transport::{NoPeers, Transport};
use std::sync::Arc;
use std::time::Duration;

/// The default segment size of the log.
const SEGMENT_BYTES: u64 = 64 << 20;

/// Longer gaps between heartbeats would make a healthy follower look unresponsive ([`crate::Progress::is_responsive`]).
const HEARTBEAT_MAX: Duration = Duration::from_millis(150);

/// Options of a group. The defaults come from measurements (docs/internals/design/replication.md).
#[derive(Debug, Clone)]
pub struct GroupOptions {
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// A follower starts an election `election_max` after the last heartbeat, plus a random delay between
    /// `election_min` and `election_max`. Must exceed two heartbeats.
    pub election_min: Duration,
    /// See `election_min`. Also the length of a leader's lease.
    pub election_max: Duration,
    /// The maximum number of entries in one replication message.
    pub payload_entries_max: u64,
    /// How many applied and flushed entries stay in the log for lagging followers, unless the log grows long. Use
    /// [`GroupOptions::KEPT_ENTRIES`] if the group has followers, otherwise 0.
    pub kept_entries: u64,
    /// Whether the log also keeps the entries that a voter lacks, as far as [`anabranch_walog::GroupLog::can_keep`]
    /// allows. Only [`crate::Group::reclaim_log_space`] purges such a log.
    pub keeps_log_for_voters: bool,
    /// How long to wait for a follower's response to a delivered message before reopening its append stream. Must
    /// exceed the time of a sync on a busy disk.
    pub append_timeout: Duration,
    /// How long a log under pressure delays a purge for lagging followers. After that they get a snapshot.
    pub purge_wait_max: Duration,
    /// The transport to the other replicas. [`NoPeers`] for a group of one.
    pub transport: Arc<dyn Transport>,
    /// The limit on commands that are not durable yet, across all groups that share this value. Must be smaller than
    /// the shared log's reserve.
    pub in_flight: InFlight,
    /// Transfers snapshots to and from other nodes. `None` for a group of one.
    pub snapshots: Option<Snapshots>,
}

impl Default for GroupOptions {
    fn default() -> Self {
        GroupOptions::with_election_timeout(GroupOptions::ELECTION_TIMEOUT)
    }
}

impl GroupOptions {
    /// The default of `election_max`.
    pub const ELECTION_TIMEOUT: Duration = Duration::from_millis(400);

    /// The default options, with `timeout` as `election_max` and the other Raft timing derived from it.
    pub fn with_election_timeout(timeout: Duration) -> Self {
        GroupOptions {
            heartbeat: (timeout / 8).min(HEARTBEAT_MAX),
            election_min: timeout * 5 / 8,
            election_max: timeout,
            payload_entries_max: 64,
            kept_entries: 0,
            keeps_log_for_voters: false,
            append_timeout: timeout * 5 / 2,
            purge_wait_max: Duration::from_secs(10),
            transport: Arc::new(NoPeers),
            in_flight: InFlight::new(InFlight::bytes_for_segments(SEGMENT_BYTES)),
            snapshots: None,
        }
    }

    /// The number of entries that a group keeps for its followers.
    ///
    /// A busy group appends 50 to 250 entries a second, so a learner can restart (at most a minute) without needing a
    /// snapshot. Each entry costs about 100 bytes of memory. Full entries would take 10 GiB of disk, but
    /// [`crate::Group::reclaim_log_space`] purges them before that.
    pub const KEPT_ENTRIES: u64 = 10_000;

    /// How long the response to a heartbeat counts. A follower that is silent for longer has started an election.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        2 * self.election_max
    }

    /// How many entries openraft keeps when it purges by itself after a flush.
    pub(crate) fn entries_kept_by_raft(&self) -> u64 {
        if self.keeps_log_for_voters { u64::MAX } else { self.kept_entries }
    }

    pub(crate) fn raft_config(&self, name: &str) -> Result<Arc<openraft::Config>, StartError> {
        let millis = |span: Duration| span.as_millis() as u64;
        let config = openraft::Config {
            cluster_name: name.to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            // Below the interval, so that a late heartbeat does not suppress the next one.
            heartbeat_min_interval: Some(millis(self.heartbeat) * 3 / 4),
            // The pacer triggers the heartbeats. Elections have their own timer.
            enable_tick: false,
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            // Without pre-vote, a replica that returns from a partition deposes a healthy leader.
            enable_pre_vote: Some(true),
            // A restarted leader would campaign without a pre-vote, and so could depose its successor.
            enable_leader_restore: Some(false),
            // A follower can lose its last batch after acknowledging it. The leader then resends it.
            allow_log_reversion: Some(true),
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_payload_entries: self.payload_entries_max,
            max_in_snapshot_log_to_keep: self.entries_kept_by_raft(),
            purge_batch_size: 1,
            // A barrier then gets its read index without waking openraft's task. It still needs its confirmations.
            enable_local_lease_read: Some(true),
            ..Default::default()
        };
        config.validate().map(Arc::new).map_err(|error| StartError::Options(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_options_are_valid() {
        assert!(GroupOptions::default().raft_config("test").is_ok());
    }

    #[test]
    fn the_timing_derived_from_any_election_timeout_is_valid() {
        for millis in 100..=10_000 {
            let options = GroupOptions::with_election_timeout(Duration::from_millis(millis));
            assert!(options.raft_config("test").is_ok(), "{millis} ms");
        }
    }

    #[test]
    fn an_empty_election_window_is_rejected() {
        let options = GroupOptions { election_min: Duration::from_millis(400), ..GroupOptions::default() };
        assert!(matches!(options.raft_config("test"), Err(StartError::Options(_))));
    }
}
