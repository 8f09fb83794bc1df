//! Tracks the nodes that cannot read the tier. Their replicas' copies may be the only ones that they can serve.
//!
//! If the tier is a directory that is not shared, a release would leave the only copy on the leader's machine.

use anabranch_cluster::TierAccess;
use anabranch_types::{Monotonic, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node holds releases after its last failure, or before its first result. It outlasts a restart.
const HOLD: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Readers {
    /// `None` until the first observation.
    held_until: Option<BTreeMap<NodeId, Monotonic>>,
}

impl Readers {
    /// Takes every node of the cluster, with the access that it reports now.
    pub fn observe(&mut self, nodes: impl Iterator<Item = (NodeId, Option<TierAccess>)>, now: Monotonic) {
        let earlier = self.held_until.take().unwrap_or_default();
        let until = |node, access| match access {
            Some(TierAccess::Full | TierAccess::Copy) => Monotonic::ZERO,
            Some(TierAccess::Failing) => now + HOLD,
            Some(TierAccess::Unproven) | None => earlier.get(&node).copied().unwrap_or(now + HOLD),
        };
        self.held_until = Some(nodes.map(|(node, access)| (node, until(node, access))).collect());
    }

    pub fn holds_release(&self, node: NodeId, now: Monotonic) -> bool {
        self.held_until.as_ref().is_none_or(|nodes| nodes.get(&node).is_some_and(|until| now < *until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TierAccess::{Failing, Full, Unproven};

    /// Each report is its second and the access. Returns whether the node holds releases after the last one.
    fn holds(reports: &[(u64, Option<TierAccess>)]) -> bool {
        let mut readers = Readers::default();
        for (second, access) in reports {
            readers.observe([(NodeId(1), *access)].into_iter(), Monotonic::from_secs(*second));
        }
        readers.holds_release(NodeId(1), Monotonic::from_secs(reports.last().map_or(0, |(second, _)| *second)))
    }

    #[test]
    fn a_node_holds_releases_while_it_fails_but_not_for_long_while_it_is_down() {
        assert!(holds(&[]) && holds(&[(0, None)]) && holds(&[(0, Some(Unproven))]));
        assert!(holds(&[(0, Some(Full)), (900, Some(Failing))]));
        assert!(holds(&[(0, Some(Failing)), (29, None)]));

        assert!(!holds(&[(0, Some(Failing)), (30, None)]) && !holds(&[(0, None), (30, None)]));
        assert!(!holds(&[(0, Some(Failing)), (1, Some(Full))]));
        assert!(!holds(&[(0, Some(Full)), (1, None), (2, Some(Unproven))]));
    }
}
