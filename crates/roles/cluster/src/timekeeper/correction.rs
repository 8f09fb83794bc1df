//! Finds the forward clock step that has misdated the cluster's records, for a node that did not see it.

use crate::WallTimes;
use anabranch_runtime::{GAP_TOLERATED, JUMP_TOLERATED};
use anabranch_types::Timestamp;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Correction {
    /// Zero if the clock was not set forward.
    pub length: Duration,
    pub age: Duration,
}

/// The longest correction that at least half of the `nodes` have, so that one bad clock cannot delay expiry on the
/// others. Only nodes whose clock agrees with `wall` count.
pub(super) fn shared_by<'a>(nodes: impl Iterator<Item = &'a WallTimes>, wall: Timestamp) -> Option<Correction> {
    let agrees = |node: &&WallTimes| node.shown <= wall.plus(JUMP_TOLERATED) && wall <= node.shown.plus(JUMP_TOLERATED);
    let mut known: Vec<Correction> = nodes.filter(agrees).filter_map(known_to).collect();
    known.sort_by_key(|correction| correction.length);
    known.get(known.len() / 2).copied()
}

/// `None` if the node has no correction, but may have missed one.
fn known_to(node: &WallTimes) -> Option<Correction> {
    let unsettled = Duration::from_millis(node.shown.millis_since(node.stamped));
    if unsettled > GAP_TOLERATED {
        return Some(Correction { length: node.delay.hiding + unsettled, age: Duration::ZERO });
    }
    let is_known = node.delay.deletion.is_zero() || !node.delay.hiding.is_zero();
    is_known.then_some(Correction { length: node.delay.hiding, age: node.delay.correction_age })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::ExpiryDelay;

    const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);
    const STEP: Correction = Correction { length: Duration::from_secs(200_000), age: Duration::from_secs(900) };
    const NO_STEP: Correction = Correction { length: Duration::ZERO, age: Duration::ZERO };

    fn newcomer() -> WallTimes {
        let delay = ExpiryDelay { deletion: STEP.length, ..ExpiryDelay::default() };
        WallTimes { delay, ..WallTimes::steady(NOW) }
    }

    fn witness() -> WallTimes {
        let delay = ExpiryDelay { hiding: STEP.length, correction_age: STEP.age, ..newcomer().delay };
        WallTimes { delay, ..WallTimes::steady(NOW) }
    }

    fn shared(nodes: &[WallTimes]) -> Option<Correction> {
        shared_by(nodes.iter(), NOW)
    }

    #[test]
    fn new_nodes_do_not_outvote_the_node_that_saw_the_step() {
        assert_eq!(shared(&[newcomer(), witness(), newcomer()]), Some(STEP));
        assert_eq!(shared(&[newcomer(), newcomer()]), None);
    }

    #[test]
    fn a_step_spreads_only_from_half_of_the_nodes() {
        let steady = WallTimes::steady(NOW);
        assert_eq!(shared(&[witness(), steady, newcomer()]), Some(STEP));
        assert_eq!(shared(&[steady, witness(), steady, newcomer(), newcomer()]), Some(NO_STEP));
    }

    #[test]
    fn a_step_counts_before_it_settles_if_it_leads_to_this_nodes_time() {
        let corrected = WallTimes { stamped: NOW.minus(STEP.length), ..WallTimes::steady(NOW) };
        assert_eq!(shared(&[corrected]), Some(Correction { age: Duration::ZERO, ..STEP }));

        let ahead = WallTimes { shown: NOW.plus(STEP.length), ..WallTimes::steady(NOW) };
        assert_eq!(shared(&[ahead]), None);
    }
}
