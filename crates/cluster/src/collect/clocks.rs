//! What time it is by the clocks of several nodes: a single one that is wrong deletes nothing (D5).

use crate::roles::reports::WallTimes;
use crate::router::Router;
use anabranch_types::{GroupId, NodeId, Timestamp};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long one node may take to tell its time, and so how far apart two clocks are looked at.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Of fewer clocks nobody knows which one is wrong.
const CLOCKS_MIN: usize = 3;

impl Router {
    /// The times of `nodes`, all looked at within a second. One that does not answer is left out.
    pub async fn wall_times(&self, nodes: BTreeSet<NodeId>) -> BTreeMap<NodeId, WallTimes> {
        let queries = nodes.into_iter().filter_map(|id| Some((id, self.node(id)?)));
        let queries = queries.map(|(id, node)| async move {
            let readings = tokio::time::timeout(QUERY_TIMEOUT, node.wall_times()).await;
            readings.ok().and_then(Result::ok).map(|times| (id, times))
        });
        futures::future::join_all(queries).await.into_iter().flatten().collect()
    }

    /// The time by which data of `group` may expire: most of the nodes that vote on it or on the catalog have
    /// reached it, or most of all nodes where few vote. None when too few of them answer.
    pub async fn agreed_time(&self, group: GroupId) -> Option<Timestamp> {
        let voters = [group, GroupId::METADATA].map(|voted_on| self.candidates(voted_on));
        let nodes = counted_nodes(&voters.into_iter().flatten().collect(), self.present());
        let count = nodes.len();
        let times = self.wall_times(nodes).await;
        // Of two times the earlier one: what expires late is not lost.
        reached_by_majority(times.values().map(|one| one.shown.min(one.stamped)).collect(), count)
    }
}

/// Whose clocks count: those of the `voters` that are `present`. On two nodes a group has one voter, and the other node
/// has to tell that its clock is wrong.
fn counted_nodes(voters: &BTreeSet<NodeId>, present: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let voting = voters & &present;
    if voting.len() < CLOCKS_MIN { present } else { voting }
}

/// The latest time that more than half of `count` clocks have reached, of which those in `readings` are known.
fn reached_by_majority(mut readings: Vec<Timestamp>, count: usize) -> Option<Timestamp> {
    readings.sort_unstable_by_key(|time| Reverse(*time));
    readings.get(count / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreed(readings: &[u64], count: usize) -> Option<u64> {
        let readings = readings.iter().copied().map(Timestamp::from_millis).collect();
        reached_by_majority(readings, count).map(Timestamp::as_millis)
    }

    #[test]
    fn all_nodes_are_asked_where_few_vote_and_lost_ones_never() {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        assert_eq!(counted_nodes(&nodes(&[1]), nodes(&[1, 2])), nodes(&[1, 2]));
        assert_eq!(counted_nodes(&nodes(&[1, 2, 3]), nodes(&[1, 2, 3, 4, 5])), nodes(&[1, 2, 3]));
        assert_eq!(counted_nodes(&nodes(&[1, 2, 3, 4]), nodes(&[2, 3, 4, 5])), nodes(&[2, 3, 4]));
    }

    #[test]
    fn one_clock_that_is_ahead_moves_the_time_of_no_other() {
        assert_eq!(agreed(&[9_000, 5, 7], 3), Some(7));
        assert_eq!(agreed(&[6, 9_000, 5, 7, 8], 5), Some(7));
    }

    #[test]
    fn of_two_clocks_the_earlier_one_is_believed_and_one_alone_is_right() {
        assert_eq!(agreed(&[9_000, 5], 2), Some(5));
        assert_eq!(agreed(&[9_000, 5], 3), Some(5), "the third does not answer");
        assert_eq!(agreed(&[9_000], 1), Some(9_000));
    }

    #[test]
    fn without_most_clocks_there_is_no_time() {
        assert_eq!((agreed(&[5], 2), agreed(&[5], 3), agreed(&[5, 6], 4), agreed(&[], 0)), (None, None, None, None));
    }
}
