//! Derives a time from the clocks of several nodes, so that one wrong clock cannot delete data (D5).

use crate::roles::reports::WallTimes;
use crate::router::Router;
use anabranch_types::{GroupId, NodeId, Timestamp, majority};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node may take to report its time. Also bounds how far apart the readings are.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// With fewer clocks a wrong one cannot be outvoted.
const CLOCKS_MIN: usize = 3;

impl Router {
    /// Reads the clocks of `nodes` within one second, omitting nodes that do not respond.
    pub async fn wall_times(&self, nodes: BTreeSet<NodeId>) -> BTreeMap<NodeId, WallTimes> {
        let queries = nodes.into_iter().filter_map(|id| Some((id, self.node(id)?)));
        let queries = queries.map(|(id, node)| async move {
            let readings = tokio::time::timeout(QUERY_TIMEOUT, node.wall_times()).await;
            readings.ok().and_then(Result::ok).map(|times| (id, times))
        });
        futures::future::join_all(queries).await.into_iter().flatten().collect()
    }

    /// The time by which data of `group` may be deleted: the latest that a majority of nodes has proven. `None` if too
    /// few nodes respond. While expiry is paused, it is the epoch, by which nothing is due.
    ///
    /// The clocks are those of the voters of `group` and the catalog, or of all nodes if there are too few voters.
    pub async fn agreed_time(&self, group: GroupId) -> Option<Timestamp> {
        if self.pauses_expiry() {
            return Some(Timestamp::EPOCH);
        }
        let voters = [group, GroupId::METADATA].map(|voted_on| self.candidates(voted_on));
        let nodes = counted_nodes(&voters.into_iter().flatten().collect(), self.present());
        let count = nodes.len();
        let times = self.wall_times(nodes).await;
        // Use each node's earlier time: expiring late loses no data.
        reached_by_majority(
            times.values().map(|one| one.shown.min(one.stamped.minus(one.delay.deletion))).collect(),
            count,
        )
    }
}

/// The nodes whose clocks count: the `voters` that are `present`, or all present nodes if those are too few. In a
/// two-node cluster a group has one voter, and only the other node can reveal its wrong clock.
fn counted_nodes(voters: &BTreeSet<NodeId>, present: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let voting = voters & &present;
    if voting.len() < CLOCKS_MIN { present } else { voting }
}

/// The latest time that more than half of `count` clocks have reached, given the known `readings`.
pub(crate) fn reached_by_majority(mut readings: Vec<Timestamp>, count: usize) -> Option<Timestamp> {
    readings.sort_unstable_by_key(|time| Reverse(*time));
    readings.get(majority(count) - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreed(readings: &[u64], count: usize) -> Option<u64> {
        let readings = readings.iter().copied().map(Timestamp::from_millis).collect();
        reached_by_majority(readings, count).map(Timestamp::as_millis)
    }

    #[test]
    fn all_nodes_count_when_few_vote_and_lost_nodes_never_count() {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        assert_eq!(counted_nodes(&nodes(&[1]), nodes(&[1, 2])), nodes(&[1, 2]));
        assert_eq!(counted_nodes(&nodes(&[1, 2, 3]), nodes(&[1, 2, 3, 4, 5])), nodes(&[1, 2, 3]));
        assert_eq!(counted_nodes(&nodes(&[1, 2, 3, 4]), nodes(&[2, 3, 4, 5])), nodes(&[2, 3, 4]));
    }

    #[test]
    fn one_clock_that_is_ahead_does_not_move_the_agreed_time() {
        assert_eq!(agreed(&[9_000, 5, 7], 3), Some(7));
        assert_eq!(agreed(&[6, 9_000, 5, 7, 8], 5), Some(7));
    }

    #[test]
    fn the_earlier_of_two_clocks_wins_and_a_single_clock_is_trusted() {
        assert_eq!(agreed(&[9_000, 5], 2), Some(5));
        assert_eq!(agreed(&[9_000, 5], 3), Some(5), "the third does not respond");
        assert_eq!(agreed(&[9_000], 1), Some(9_000));
    }

    #[test]
    fn there_is_no_agreed_time_without_a_majority() {
        assert_eq!((agreed(&[5], 2), agreed(&[5], 3), agreed(&[5, 6], 4), agreed(&[], 0)), (None, None, None, None));
    }
}
