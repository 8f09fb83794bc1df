//! Measures the stored bytes and the traffic of replicas and shards, for placement and `anabranch status`.

use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use anabranch_catalog::{GroupUsage, ShardUsage};
use anabranch_cluster::{PutRequest, ReplicaUsage, ShardKey, StoredShards};
use anabranch_types::{Monotonic, StreamUid};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The time constant of the moving average of traffic.
const TRAFFIC_WINDOW: Duration = Duration::from_secs(30);
/// A written record counts as at least this many bytes, because small records cost CPU rather than bandwidth. Source:
/// the ratio of a shard's two write limits.
const RECORD_BYTES_MIN: u64 = 1 << 10;
/// A shard's traffic counts reads divided by this. A write crosses its leader's link three times, and a read once.
const READ_DIVISOR: u64 = 3;
/// A leader without a majority must still report its bytes before the caller gives up.
const BARRIER_TIMEOUT: Duration = Duration::from_millis(250);

/// A moving average of the bytes per second that clients write and read through one replica.
///
/// The average is linear. The sum over a group's replicas therefore does not change when its leadership moves.
#[derive(Default)]
pub(crate) struct Traffic {
    /// The bytes that are not in the average yet.
    pending: AtomicU64,
    /// The average, and the time of its last update.
    average: Mutex<(u64, Monotonic)>,
}

impl Traffic {
    fn add(&self, bytes: u64) {
        self.pending.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Updates the average to `now`, and returns it. Call it regularly.
    pub fn update(&self, now: Monotonic) -> u64 {
        let mut average = self.average.lock();
        let (rate, updated) = *average;
        let bytes = self.pending.swap(0, Ordering::Relaxed);
        *average = (averaged(rate, bytes, now.saturating_sub(updated)), now.max(updated));
        average.0
    }
}

/// The moving average `rate` after `bytes` more within `elapsed`.
fn averaged(rate: u64, bytes: u64, elapsed: Duration) -> u64 {
    let window = TRAFFIC_WINDOW.as_micros();
    let rate = (u128::from(rate) * window + u128::from(bytes) * 1_000_000) / (window + elapsed.as_micros());
    u64::try_from(rate).unwrap_or(u64::MAX)
}

/// The moving averages of the shards that a node has served. They belong to the node, so that they outlast the split
/// of a group and the removal of a replica.
#[derive(Debug, Default)]
pub struct ShardTraffic {
    /// The bytes that are not in the averages yet.
    pending: Mutex<BTreeMap<ShardKey, u64>>,
    /// The averages above zero, and the time of their last update.
    averages: Mutex<(BTreeMap<ShardKey, u64>, Monotonic)>,
}

impl ShardTraffic {
    fn add(&self, shard: ShardKey, bytes: u64) {
        *self.pending.lock().entry(shard).or_default() += bytes;
    }

    /// Updates the averages to `now`, and returns them.
    fn update(&self, now: Monotonic) -> BTreeMap<ShardKey, u64> {
        let (rates, updated) = &mut *self.averages.lock();
        let pending = std::mem::take(&mut *self.pending.lock());
        for shard in pending.keys() {
            rates.entry(*shard).or_default();
        }
        rates.retain(|shard, rate| {
            *rate = averaged(*rate, pending.get(shard).copied().unwrap_or(0), now.saturating_sub(*updated));
            *rate > 0
        });
        *updated = now.max(*updated);
        rates.clone()
    }

    /// The traffic of each shard, and its bytes in `hosts`.
    pub(crate) fn measure(&self, hosts: &[Arc<HostedGroup>], now: Monotonic) -> Vec<ShardUsage> {
        let rates = self.update(now).into_iter();
        let mut shards: BTreeMap<_, _> = rates.map(|(key, traffic)| (key, GroupUsage { bytes: 0, traffic })).collect();
        for host in hosts {
            for (shard, bytes) in host.shared().state.read().shard_bytes() {
                shards.entry(ShardKey { stream: shard.stream, shard: shard.epoch.shard }).or_default().bytes = bytes;
            }
        }
        shards.into_iter().map(|(ShardKey { stream, shard }, usage)| ShardUsage { stream, shard, usage }).collect()
    }
}

impl LocalReplica {
    pub(crate) fn count_put(&self, request: &PutRequest) {
        for item in &request.items {
            let bytes = item.records.infos().iter().map(|record| record.counted_bytes.max(RECORD_BYTES_MIN)).sum();
            self.traffic().add(bytes);
            self.options().shard_traffic.add(item.shard, bytes);
        }
    }

    pub(crate) fn count_read(&self, shard: ShardKey, bytes: u64) {
        self.traffic().add(bytes);
        self.options().shard_traffic.add(shard, bytes / READ_DIVISOR);
    }

    /// The bytes that count towards the stream's cap.
    pub(crate) async fn stored_shards(&self, stream: StreamUid) -> StoredShards {
        let is_current = self.check_leader().is_ok()
            && matches!(tokio::time::timeout(BARRIER_TIMEOUT, self.read_barrier()).await, Ok(Ok(())));
        let shared = self.shared();
        let state = shared.state.read();
        let own = state.shard_bytes().filter(|(shard, _)| shard.stream == stream);
        let expiry_delay = state.stream(stream).map(|of| crate::expiry::delay(self, &state, of)).unwrap_or_default();
        StoredShards {
            is_current,
            shards: own.map(|(shard, bytes)| (shard.epoch.shard, bytes)).collect(),
            expiry_delay,
        }
    }

    /// With `with_streams`, this takes time proportional to the number of streams.
    pub(crate) fn usage(&self, with_streams: bool) -> ReplicaUsage {
        ReplicaUsage {
            group: self.id(),
            disk_bytes: self.shared().live_disk_bytes(),
            traffic_bytes_per_second: self.traffic().update(self.monotonic()),
            streams: if with_streams { self.stream_bytes() } else { Vec::new() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::ShardId;

    #[test]
    fn the_traffic_of_a_shard_approaches_its_rate_and_is_forgotten_once_it_ends() {
        let traffic = ShardTraffic::default();
        let shard = ShardKey { stream: StreamUid(1), shard: ShardId(2) };
        let rates = (1..=600).map(|second| {
            traffic.add(shard, if second <= 200 { 1_000_000 } else { 0 });
            traffic.update(Monotonic::from_secs(second)).get(&shard).copied()
        });
        let rates: Vec<Option<u64>> = rates.collect();
        assert!(matches!(rates[199], Some(990_000..=1_000_000)), "{:?}", rates[199]);
        assert_eq!(rates[599], None);
    }

    #[test]
    fn the_traffic_of_a_group_does_not_change_when_its_leader_does() {
        let (old, new) = (Traffic::default(), Traffic::default());
        for second in 1..=400 {
            let leader = if second <= 200 { &old } else { &new };
            leader.add(1_000_000);
            let now = Monotonic::from_secs(second);
            let sum = old.update(now) + new.update(now);
            assert!(second < 150 || (990_000..=1_000_000).contains(&sum), "{sum} after {second} s");
        }
        assert!(old.update(Monotonic::from_secs(400)) < 10_000);
    }
}
