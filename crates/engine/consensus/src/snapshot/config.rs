//! Options and node-wide limits for snapshot transfer.

use super::rate_limit::RateLimit;
use super::space::{PullSpace, ReservedSpace};
use anabranch_runtime::Env;
use anabranch_types::GroupId;
use std::fmt;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

#[derive(Debug, Clone)]
pub struct SnapshotOptions {
    /// Holds `<group>.outgoing` and `<group>.incoming`. Must be on the same file system as the machines' state, because
    /// copies share files with it.
    pub dir: PathBuf,
    /// The maximum number of concurrent pulls, across all groups except the catalog's.
    pub incoming_max: usize,
    /// The rate limit for pulls, across all groups. `None` means unlimited.
    pub bytes_per_second: Option<NonZeroU64>,
    /// The disk space that pulls must leave free so that the node can still accept puts (D3).
    pub reserved_space: ReservedSpace,
    /// The maximum number of 1 MiB pieces in flight per pull of files.
    pub fetches_max: usize,
    /// A copy that no receiver pulls for this long is removed, which lets the log be purged.
    pub idle_max: Duration,
    /// How often a leader repeats its offer to poll the receiver's progress.
    pub offer_every: Duration,
    pub offer_timeout: Duration,
    pub fetch_timeout: Duration,
    /// How often both sides log the progress of a pull.
    pub progress_every: Duration,
}

impl SnapshotOptions {
    /// The defaults, with copies in `dir`: two concurrent pulls and no rate limit.
    pub fn in_dir(dir: PathBuf) -> Self {
        SnapshotOptions {
            dir,
            incoming_max: 2,
            bytes_per_second: None,
            reserved_space: ReservedSpace::default(),
            fetches_max: 4,
            idle_max: Duration::from_secs(300),
            offer_every: Duration::from_millis(500),
            offer_timeout: Duration::from_secs(5),
            fetch_timeout: Duration::from_secs(10),
            progress_every: Duration::from_secs(5),
        }
    }
}

/// Snapshot transfer for all groups of a node. Clones share the limits.
#[derive(Clone)]
pub struct Snapshots(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub options: SnapshotOptions,
    pub env: Env,
    /// Limits concurrent pulls.
    pub incoming: Arc<Semaphore>,
    pub rate_limit: RateLimit,
    pub space: PullSpace,
}

impl Snapshots {
    /// Pulls run as tasks of `env`.
    pub fn new(options: SnapshotOptions, env: Env) -> Self {
        let incoming = Arc::new(Semaphore::new(options.incoming_max.max(1)));
        let rate_limit = RateLimit::new(options.bytes_per_second);
        let space = PullSpace::new(options.reserved_space.clone(), env.disk_space.clone());
        Snapshots(Arc::new(Shared { options, env, incoming, rate_limit, space }))
    }

    pub(crate) fn incoming_dir(&self, group: GroupId) -> PathBuf {
        self.dir_of(group, "incoming")
    }

    pub(crate) fn outgoing_dir(&self, group: GroupId) -> PathBuf {
        self.dir_of(group, "outgoing")
    }

    fn dir_of(&self, group: GroupId, suffix: &str) -> PathBuf {
        Path::new(&self.0.options.dir).join(format!("{:05}.{suffix}", group.0))
    }
}

impl fmt::Debug for Snapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Snapshots").field(&self.0.options).finish()
    }
}
