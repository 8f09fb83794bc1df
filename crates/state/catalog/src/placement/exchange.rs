//! Evens out a weight, such as bytes or traffic, between two nodes without making their group counts less even.
//!
//! Exchanges terminate, because each lowers the sum of the squares of the nodes' weights. The required gain exceeds the
//! noise of the measurements, so noise cannot make the reverse exchange look like a gain.

use anabranch_types::{GroupId, NodeId};
use std::collections::BTreeMap;

/// An exchange must lower the weight of the heavier node by this share.
const GAIN_PERCENT_MIN: u64 = 10;

/// The groups that each node holds or leads, with their weights.
pub(super) type Weights = BTreeMap<NodeId, Vec<(GroupId, u64)>>;

/// One group that changes its node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shift {
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
}

/// The best exchange: a group goes to a lighter node, and a lighter group comes back. None needs to come back from a
/// node that has fewer groups. Empty if no exchange gains enough.
///
/// The gain is the amount by which the higher of the two nodes' weights falls. `cost` gives the gain that it takes to
/// justify moving a weight.
pub(super) fn best_exchange(
    weights: &Weights,
    cost: impl Fn(u64) -> u64,
    is_allowed: impl Fn(Shift) -> bool,
) -> Vec<Shift> {
    let total = |groups: &[(GroupId, u64)]| groups.iter().map(|(_, weight)| weight).sum::<u64>();
    let mut best: Option<(u64, Vec<Shift>)> = None;
    for (&from, ours) in weights {
        let heavier = total(ours);
        let gain_min = heavier / 100 * GAIN_PERCENT_MIN;
        for (&to, theirs) in weights {
            let gap = heavier.saturating_sub(total(theirs));
            let nothing = (ours.len() > theirs.len()).then_some((None, 0));
            let returned = theirs.iter().map(|&(group, weight)| (Some(group), weight));
            for (back, back_weight) in nothing.into_iter().chain(returned) {
                for &(group, weight) in ours {
                    let shifted = weight.saturating_sub(back_weight);
                    let gain = shifted.min(gap.saturating_sub(shifted));
                    let profit = gain.saturating_sub(cost(weight + back_weight));
                    if gain < gain_min || profit <= best.as_ref().map_or(0, |(most, _)| *most) {
                        continue;
                    }
                    let mut shifts = vec![Shift { group, from, to }];
                    shifts.extend(back.map(|group| Shift { group, from: to, to: from }));
                    if shifts.iter().all(|shift| is_allowed(*shift)) {
                        best = Some((profit, shifts));
                    }
                }
            }
        }
    }
    best.map(|(_, shifts)| shifts).unwrap_or_default()
}
