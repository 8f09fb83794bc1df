//! Quotas of consumer groups. The state machine enforces the counts, so changing one needs a new feature level.

use std::ops::RangeInclusive;
use std::time::Duration;

pub const GROUPS_PER_STREAM_MAX: usize = 50;
/// Consumer groups of the cluster.
pub const GROUPS_MAX: usize = 10_000;
pub const WORKERS_MAX: usize = 1_000;
pub const WORKER_NAME_BYTES_MAX: usize = 128;
/// How long a lease lasts without renewal, unless the group sets another time.
pub const LEASE_TIME_DEFAULT: Duration = Duration::from_secs(10);
/// The lease times that a group may set.
pub const LEASE_TIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3_600);
/// How long a handover waits for an owner that keeps confirming its lease, unless the lease time is longer.
pub const HANDOVER_TIME: Duration = Duration::from_secs(300);
