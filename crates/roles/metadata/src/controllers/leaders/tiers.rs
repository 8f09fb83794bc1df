//! Detects replicas that should not lead because their node cannot use the tier, while others can.
//!
//! Only a leader uploads and releases records, and reads them from the tier.

use anabranch_cluster::{NodeVitals, TierAccess};
use anabranch_types::{Monotonic, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// All nodes notice the start and the end of an outage within this. An outage therefore moves no leader.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct FailingTiers {
    /// The time since which each node has failed while another has not.
    since: BTreeMap<NodeId, Monotonic>,
    /// The nodes that have failed for [`PATIENCE`]. They stay here until they report full access, also across a restart.
    pub unfit: BTreeSet<NodeId>,
}

impl FailingTiers {
    /// Records the `vitals` of the nodes that respond at `now`, and logs each change.
    pub fn observe(&mut self, vitals: &BTreeMap<NodeId, NodeVitals>, now: Monotonic) {
        let is_store_up = vitals.values().any(|vitals| vitals.condition.tier_access == Some(TierAccess::Full));
        if !is_store_up {
            self.since.clear();
        }
        for (node, vitals) in vitals {
            match vitals.condition.tier_access {
                Some(TierAccess::Failing | TierAccess::Copy) if is_store_up => {
                    let since = *self.since.entry(*node).or_insert(now);
                    if now >= since + PATIENCE && self.unfit.insert(*node) {
                        tracing::warn!(%node, "node cannot use the tier; it should not lead");
                    }
                }
                Some(TierAccess::Full) => {
                    self.since.remove(node);
                    if self.unfit.remove(node) {
                        tracing::info!(%node, "node can use the tier again");
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TierAccess::{Copy, Failing, Full, Unproven};

    /// Returns the unfit nodes, which are numbered from 1.
    fn observe(tiers: &mut FailingTiers, accesses: &[TierAccess], now_s: u64) -> Vec<u64> {
        let vitals = accesses.iter().map(|access| {
            let mut vitals = NodeVitals::default();
            vitals.condition.tier_access = Some(*access);
            vitals
        });
        tiers.observe(&(1..).map(NodeId).zip(vitals).collect(), Monotonic::from_secs(now_s));
        tiers.unfit.iter().map(|node| node.0).collect()
    }

    #[test]
    fn a_node_that_keeps_failing_is_unfit_until_it_has_full_access() {
        let mut tiers = FailingTiers::default();
        assert!(observe(&mut tiers, &[Full, Copy, Failing], 100).is_empty());
        assert!(observe(&mut tiers, &[Full, Copy, Failing], 129).is_empty());
        assert_eq!(observe(&mut tiers, &[Full, Copy, Failing], 130), [2, 3]);
        assert_eq!(observe(&mut tiers, &[Full, Unproven], 132), [2, 3]);
        assert_eq!(observe(&mut tiers, &[Full, Full, Failing], 134), [3]);
    }

    #[test]
    fn an_outage_that_the_nodes_notice_at_different_times_makes_none_unfit() {
        let mut tiers = FailingTiers::default();
        for (accesses, now_s) in [
            ([Failing, Failing, Full], 100),
            ([Failing, Failing, Failing], 110),
            ([Failing, Failing, Failing], 500),
            ([Full, Failing, Failing], 502),
            ([Full, Full, Failing], 522),
            ([Full, Full, Full], 524),
            ([Full, Full, Failing], 600),
        ] {
            assert!(observe(&mut tiers, &accesses, now_s).is_empty(), "after {now_s} s");
        }
    }
}
