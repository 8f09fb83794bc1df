//! Measures the stored bytes and the traffic of a replica, for placement and `anabranch status`.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::{PutRequest, ReplicaUsage};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The time constant of the moving average of traffic.
const TRAFFIC_WINDOW: Duration = Duration::from_secs(30);
/// A written record counts as at least this many bytes, because small records cost CPU rather than bandwidth. Source:
/// the ratio of a shard's two write limits.
const RECORD_BYTES_MIN: u64 = 1 << 10;

/// A moving average of the bytes per second that clients write and read through one replica.
///
/// The average is linear. The sum over a group's replicas therefore does not change when its leadership moves.
#[derive(Default)]
pub(crate) struct Traffic {
    /// The bytes that are not in the average yet.
    pending: AtomicU64,
    /// The average, and the monotonic time of its last update.
    average: Mutex<(u64, Duration)>,
}

impl Traffic {
    pub fn add(&self, bytes: u64) {
        self.pending.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn add_put(&self, request: &PutRequest) {
        let records = request.items.iter().flat_map(|item| item.records.infos());
        self.add(records.map(|record| record.counted_bytes.max(RECORD_BYTES_MIN)).sum());
    }

    /// Updates the average to the monotonic time `now`, and returns it. Call it regularly.
    pub fn update(&self, now: Duration) -> u64 {
        let mut average = self.average.lock();
        let (rate, updated) = *average;
        let bytes = u128::from(self.pending.swap(0, Ordering::Relaxed));
        let (window, elapsed) = (TRAFFIC_WINDOW.as_micros(), now.saturating_sub(updated).as_micros());
        let rate = (u128::from(rate) * window + bytes * 1_000_000) / (window + elapsed);
        *average = (u64::try_from(rate).unwrap_or(u64::MAX), now.max(updated));
        average.0
    }
}

impl HostedGroup {
    /// With `with_streams`, this takes time proportional to the number of streams.
    pub(crate) fn usage(&self, with_streams: bool) -> ReplicaUsage {
        ReplicaUsage {
            group: self.id(),
            disk_bytes: self.disk_bytes(),
            traffic_bytes_per_second: self.traffic.update(self.env.clock.monotonic()),
            streams: if with_streams { self.stream_bytes() } else { Vec::new() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_traffic_of_a_group_does_not_change_when_its_leader_does() {
        let (old, new) = (Traffic::default(), Traffic::default());
        for second in 1..=400 {
            let leader = if second <= 200 { &old } else { &new };
            leader.add(1_000_000);
            let now = Duration::from_secs(second);
            let sum = old.update(now) + new.update(now);
            assert!(second < 150 || (990_000..=1_000_000).contains(&sum), "{sum} after {second} s");
        }
        assert!(old.update(Duration::from_secs(400)) < 10_000);
    }
}
