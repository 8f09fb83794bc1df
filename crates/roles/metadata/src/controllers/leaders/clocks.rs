//! Detects nodes whose clock differs from the others' (D5).
//!
//! Such a node should not lead, because a leader stamps records with its own time. Expiry uses `Router::agreed_time`
//! instead.

use crate::metrics;
use anabranch_cluster::WallTimes;
use anabranch_types::{NodeId, Timestamp, majority};
use std::collections::{BTreeMap, BTreeSet};

/// A clock further than this from the median is skewed (D5).
const SKEWED_ABOVE_MS: u128 = 5_000;
/// A skewed clock has recovered within this distance. The gap to the threshold prevents flapping.
const RECOVERED_UP_TO_MS: u128 = 4_000;

/// The nodes whose clock was skewed at the last check.
#[derive(Debug, Default)]
pub(crate) struct SkewedClocks(BTreeSet<NodeId>);

impl SkewedClocks {
    /// Evaluates the clock readings, logs each change, and returns the nodes that should not lead.
    ///
    /// The set changes only if the clocks of a majority of all `nodes` agree. Otherwise there is no way to know which
    /// are correct.
    pub fn evaluate(&mut self, times: &BTreeMap<NodeId, WallTimes>, nodes: usize) -> BTreeSet<NodeId> {
        let ahead = differences(times);
        let largest_ms = ahead.values().map(|ahead_ms| ahead_ms.unsigned_abs()).max().unwrap_or(0);
        metrics::clock_difference().set(largest_ms as f64 / 1_000.0);
        let tolerance = |node: &NodeId| if self.0.contains(node) { RECOVERED_UP_TO_MS } else { SKEWED_ABOVE_MS };
        let differs = |(node, ahead_ms): &(&NodeId, &i128)| ahead_ms.unsigned_abs() > tolerance(node);
        let wrong: BTreeSet<NodeId> = ahead.iter().filter(differs).map(|(node, _)| *node).collect();
        if ahead.len() - wrong.len() >= majority(nodes) {
            for (node, ahead_ms) in &ahead {
                if !wrong.contains(node) {
                    if self.0.remove(node) {
                        tracing::info!(%node, %ahead_ms, "node clock is no longer skewed");
                    }
                } else if self.0.insert(*node) {
                    tracing::warn!(%node, %ahead_ms, "node clock is skewed; the node should not lead");
                }
            }
        }
        self.0.iter().copied().filter(|node| ahead.contains_key(node)).collect()
    }
}

/// How many milliseconds each clock is ahead of the lower median. A clock that has jumped has two readings, and the one
/// further off counts.
fn differences(times: &BTreeMap<NodeId, WallTimes>) -> BTreeMap<NodeId, i128> {
    let mut stamped: Vec<Timestamp> = times.values().map(|one| one.stamped).collect();
    stamped.sort_unstable();
    let median = stamped.get(stamped.len().saturating_sub(1) / 2).copied().unwrap_or_default();
    let ahead = |time: Timestamp| i128::from(time.as_millis()) - i128::from(median.as_millis());
    let further = |one: &WallTimes| {
        let shown = ahead(one.shown);
        let stamped = ahead(one.stamped);
        if shown.abs() > stamped.abs() { shown } else { stamped }
    };
    times.iter().map(|(node, one)| (*node, further(one))).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::time::Duration;

    const NOON: Timestamp = Timestamp::from_millis(1_742_000_000_000);

    /// Nodes numbered from 1, whose clocks are the given seconds past noon.
    pub fn clocks(seconds: &[u64]) -> BTreeMap<NodeId, WallTimes> {
        let times = seconds.iter().map(|after| NOON.plus(Duration::from_secs(*after)));
        (1..).map(NodeId).zip(times.map(WallTimes::steady)).collect()
    }

    /// Asserts that exactly the nodes in `wrong` are skewed.
    fn check(seconds: &[u64], wrong: &[u64]) {
        let wrong: BTreeSet<NodeId> = wrong.iter().copied().map(NodeId).collect();
        assert_eq!(SkewedClocks::default().evaluate(&clocks(seconds), seconds.len()), wrong, "{seconds:?}");
    }

    #[test]
    fn a_clock_more_than_five_seconds_from_the_median_is_skewed() {
        check(&[100, 105, 95], &[]);
        check(&[100, 106, 100], &[2]);
        check(&[100, 90_000, 94, 100, 101], &[2, 3]);
    }

    #[test]
    fn all_nodes_may_lead_unless_a_majority_of_clocks_agrees() {
        check(&[90_000], &[]);
        check(&[100, 90_000], &[]);
        check(&[100, 90_000, 200], &[]);
        check(&[], &[]);
    }

    #[test]
    fn a_skewed_clock_stays_skewed_while_too_few_nodes_respond() {
        for seconds in [[0, 72_000, 72_000], [72_000, 0, 0]] {
            let mut known = SkewedClocks::default();
            let mut times = clocks(&seconds);
            assert_eq!(known.evaluate(&times, 3), BTreeSet::from([NodeId(1)]));
            times.remove(&NodeId(2));
            assert_eq!(known.evaluate(&times, 3), BTreeSet::from([NodeId(1)]), "the second node restarts");
            let mut alone = times.clone();
            alone.remove(&NodeId(3));
            assert_eq!(known.evaluate(&alone, 3), BTreeSet::from([NodeId(1)]), "it agrees with itself");
            times.insert(NodeId(1), times[&NodeId(3)]);
            assert_eq!(known.evaluate(&times, 3), BTreeSet::new(), "it was set right");
        }
    }

    #[test]
    fn a_clock_that_jumped_is_skewed_before_its_node_adopts_the_new_time() {
        let mut times = clocks(&[100, 100, 100]);
        times.insert(NodeId(3), WallTimes { shown: NOON, ..times[&NodeId(3)] });
        assert_eq!(SkewedClocks::default().evaluate(&times, 3), BTreeSet::from([NodeId(3)]));
    }

    #[test]
    fn a_clock_at_the_edge_does_not_flap() {
        let mut known = SkewedClocks::default();
        let skewed_counts = [106, 105, 104, 105].map(|third| known.evaluate(&clocks(&[100, 100, third]), 3).len());
        assert_eq!(skewed_counts, [1, 1, 0, 0]);
    }
}
