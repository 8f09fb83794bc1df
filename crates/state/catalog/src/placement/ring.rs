//! Ranks nodes for a group on a consistent hash ring, so that most rankings survive a node's arrival or departure.
//!
//! Only this file uses the `consistent_hash` crate. The ranking only breaks ties between nodes with equal zones and
//! load, and no stored state depends on it. Records are routed by hash key range, not by this ring.

use anabranch_types::{GroupId, NodeId};
use consistent_hash::{DefaultHash, Node, StaticHashRing};
use std::collections::BTreeMap;

/// Virtual nodes per node, enough for an even distribution.
const POINTS_PER_NODE: usize = 64;

/// Big-endian ids, so that the ring is the same on every platform.
type Key = [u8; 8];

pub(super) struct Ring {
    ring: StaticHashRing<'static, Key, (), DefaultHash>,
}

impl Ring {
    pub fn new(nodes: impl Iterator<Item = NodeId>) -> Self {
        let points = nodes.map(|node| Node::new(node.0.to_be_bytes()).quantity(POINTS_PER_NODE));
        Ring { ring: StaticHashRing::new(DefaultHash, points) }
    }

    /// Each node's rank for `group`.
    pub fn ranks(&self, group: GroupId) -> BTreeMap<NodeId, usize> {
        let order = self.ring.calc_candidates(&group.0.to_be_bytes());
        order.enumerate().map(|(rank, node)| (NodeId(u64::from_be_bytes(node.key)), rank)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(ring: &Ring, group: u32) -> Vec<NodeId> {
        let mut ranks: Vec<_> = ring.ranks(GroupId(group)).into_iter().collect();
        ranks.sort_by_key(|(_, rank)| *rank);
        ranks.into_iter().map(|(node, _)| node).collect()
    }

    #[test]
    fn every_node_is_ranked_and_comes_first_for_some_groups() {
        let ring = Ring::new((1..=5).map(NodeId));
        let mut first = BTreeMap::new();
        for group in 1..=500 {
            let order = order(&ring, group);
            assert_eq!(order.len(), 5);
            *first.entry(order[0]).or_insert(0) += 1;
        }
        assert!(first.len() == 5 && first.values().all(|count| (50..200).contains(count)), "{first:?}");
    }

    #[test]
    fn a_new_node_does_not_change_the_order_of_the_others() {
        let (four, five) = (Ring::new((1..=4).map(NodeId)), Ring::new((1..=5).map(NodeId)));
        for group in 1..=100 {
            let without: Vec<_> = order(&five, group).into_iter().filter(|node| node.0 != 5).collect();
            assert_eq!(order(&four, group), without);
        }
    }
}
