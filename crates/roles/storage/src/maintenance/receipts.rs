//! Divides the node's memory for receipts (I13) among its groups, and exports each group's window.

use crate::config::{FULL_RECEIPT_GROUPS_MAX, StorageOptions};
use crate::hosted_group::HostedGroup;
use crate::metrics;
use anabranch_runtime::Env;
use anabranch_types::GroupId;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Sets the limit that each group's next puts carry.
pub(crate) async fn run(groups: Arc<RwLock<BTreeMap<GroupId, Arc<HostedGroup>>>>, env: Env, options: StorageOptions) {
    let mut sizes = BTreeMap::new();
    loop {
        env.tick(CHECK_INTERVAL).await;

        let hosts = groups.read().clone();
        let size = |(id, host): (&GroupId, &Arc<HostedGroup>)| Some((*id, export(host).or(sizes.get(id).copied())?));
        sizes = hosts.iter().filter_map(size).collect();
        let limit = fair_limit(sizes.values().copied().collect(), options.receipts.bytes_max);
        hosts.values().for_each(|host| host.puts().limit_receipts(limit));
    }
}

/// Returns the size of the group's receipts. `None` during an apply, which may be long.
fn export(host: &HostedGroup) -> Option<u64> {
    let shared = host.shared();
    let state = shared.state.try_read().filter(|state| state.policy().is_some())?;
    metrics::idempotence_window(host.id().to_string()).set(state.receipt_window(host.env().now()));
    metrics::receipt_bytes(host.id().to_string()).set(state.receipt_bytes() as f64);
    Some(state.receipt_bytes())
}

/// The highest limit per group that keeps `sizes` within the node's memory. Only the largest groups meet it, so a busy
/// stream does not shorten the window of a quiet group.
fn fair_limit(mut sizes: Vec<u64>, group_max: u64) -> u64 {
    sizes.sort_unstable();
    let mut left = group_max.saturating_mul(FULL_RECEIPT_GROUPS_MAX);
    for (size, groups_left) in sizes.iter().zip((1..=sizes.len() as u64).rev()) {
        let share = left / groups_left;
        if *size >= share || groups_left == 1 {
            return share.min(group_max);
        }
        left -= size;
    }
    group_max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_groups_are_limited_and_only_when_the_node_is_full() {
        assert_eq!(fair_limit(vec![], 100), 100);
        assert_eq!(fair_limit(vec![0, 90, 5, 0], 100), 100);
        assert_eq!(fair_limit(vec![90, 10, 90, 10, 90], 100), 60);
        assert_eq!(fair_limit(vec![100; 20], 100), 10);
    }

    #[test]
    fn growing_groups_stay_within_one_step_of_the_memory_of_the_node() {
        let rates: Vec<u64> = (0..24).map(|group| group * group).collect();
        let mut sizes = vec![0; rates.len()];
        for _ in 0..1_000 {
            let limit = fair_limit(sizes.clone(), 100_000);
            sizes.iter_mut().zip(&rates).for_each(|(size, rate)| *size = limit.min(*size + rate));
            assert!(sizes.iter().sum::<u64>() <= 200_000 + rates.iter().sum::<u64>(), "{sizes:?}");
        }
        assert_eq!(sizes[2], 4_000, "a quiet group keeps everything");
    }
}
