//! Which nodes have a wrong clock, by what the others' show (D5).
//!
//! A leader stamps records with its time. What expires does not depend on it: `Router::agreed_time`.

use crate::metrics;
use anabranch_cluster::WallTimes;
use anabranch_types::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A clock that is further than this from the median is wrong. Source: D5.
const SKEWED_ABOVE_MS: u128 = 5_000;
/// It is right again up to this, so that one at the edge does not flap.
const RECOVERED_UP_TO_MS: u128 = 4_000;

/// The nodes whose clock was wrong when it was last looked at.
#[derive(Debug, Default)]
pub(crate) struct SkewedClocks(BTreeSet<NodeId>);

impl SkewedClocks {
    /// Judges what all nodes tell of the time, and says once of each clock that it is wrong, and that it is right
    /// again. Answers the nodes that should not lead for it. Unless the clocks of most of the `nodes` that there are
    /// agree nobody knows which are right: then those that were wrong stay so, and no other one is.
    pub fn evaluate(&mut self, times: &BTreeMap<NodeId, WallTimes>, nodes: usize) -> BTreeSet<NodeId> {
        let ahead = differences(times);
        metrics::clock_difference(ahead.values().map(|ahead_ms| ahead_ms.unsigned_abs()).max().unwrap_or(0));
        let tolerance = |node: &NodeId| if self.0.contains(node) { RECOVERED_UP_TO_MS } else { SKEWED_ABOVE_MS };
        let differs = |(node, ahead_ms): &(&NodeId, &i128)| ahead_ms.unsigned_abs() > tolerance(node);
        let wrong: BTreeSet<NodeId> = ahead.iter().filter(differs).map(|(node, _)| *node).collect();
        if 2 * (ahead.len() - wrong.len()) > nodes {
            for (node, ahead_ms) in &ahead {
                if !wrong.contains(node) {
                    if self.0.remove(node) {
                        tracing::info!(%node, %ahead_ms, "the node's clock agrees with the others' again");
                    }
                } else if self.0.insert(*node) {
                    tracing::warn!(%node, %ahead_ms, "a node's clock differs from the others': it should not lead");
                }
            }
        }
        self.0.iter().copied().filter(|node| ahead.contains_key(node)).collect()
    }
}

/// How many milliseconds each clock is ahead of the median, of two in the middle the earlier one. A clock that
/// has jumped is judged by where it is and by where it was: one of both is wrong.
fn differences(times: &BTreeMap<NodeId, WallTimes>) -> BTreeMap<NodeId, i128> {
    let mut stamped: Vec<Timestamp> = times.values().map(|one| one.stamped).collect();
    stamped.sort_unstable();
    let median = stamped.get(stamped.len().saturating_sub(1) / 2).copied().unwrap_or_default();
    let ahead = |time: Timestamp| i128::from(time.as_millis()) - i128::from(median.as_millis());
    let further = |one: &WallTimes| {
        let (shown, stamped) = (ahead(one.shown), ahead(one.stamped));
        if shown.abs() > stamped.abs() { shown } else { stamped }
    };
    times.iter().map(|(node, one)| (*node, further(one))).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::time::Duration;

    const NOON: Timestamp = Timestamp::from_millis(1_742_000_000_000);

    /// Nodes from 1 on, whose clocks are so many seconds after noon.
    pub fn clocks(seconds: &[u64]) -> BTreeMap<NodeId, WallTimes> {
        let times = seconds.iter().map(|after| NOON.plus(Duration::from_secs(*after)));
        (1..).map(NodeId).zip(times.map(|time| WallTimes { shown: time, stamped: time })).collect()
    }

    /// Of nodes with these clocks, those in `wrong` should not lead.
    fn check(seconds: &[u64], wrong: &[u64]) {
        let wrong: BTreeSet<NodeId> = wrong.iter().copied().map(NodeId).collect();
        assert_eq!(SkewedClocks::default().evaluate(&clocks(seconds), seconds.len()), wrong, "{seconds:?}");
    }

    #[test]
    fn a_clock_is_wrong_that_is_more_than_five_seconds_from_the_median() {
        check(&[100, 105, 95], &[]);
        check(&[100, 106, 100], &[2]);
        check(&[100, 90_000, 94, 100, 101], &[2, 3]);
    }

    #[test]
    fn unless_most_clocks_are_right_all_may_lead() {
        check(&[90_000], &[]);
        check(&[100, 90_000], &[]);
        check(&[100, 90_000, 200], &[]);
        check(&[], &[]);
    }

    #[test]
    fn a_wrong_clock_stays_wrong_while_too_few_others_tell_the_time() {
        for seconds in [[0, 72_000, 72_000], [72_000, 0, 0]] {
            let (mut known, mut times) = (SkewedClocks::default(), clocks(&seconds));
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
    fn a_clock_that_has_jumped_is_wrong_before_its_node_goes_by_it() {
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
