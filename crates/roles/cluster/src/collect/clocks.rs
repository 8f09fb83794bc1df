//! Derives a time from the clocks of several nodes, so that one wrong clock cannot delete data (D5).

use crate::roles::reports::WallTimes;
use crate::roles::running_time::{ExpiryCall, ExpiryReply};
use crate::router::Router;
use anabranch_catalog::Stream;
use anabranch_runtime::JUMP_TOLERATED;
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{GroupId, Monotonic, NodeId, Timestamp, majority};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node may take to report its time. Also bounds how far apart the readings are.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// With fewer clocks a wrong one cannot be outvoted.
const CLOCKS_MIN: usize = 3;
/// A proven time up to this marks a node that has joined recently. Such a node counts all time before its start as a
/// gap, so its proven time is 1970 plus its uptime.
const JOINED_BEFORE: Timestamp = Timestamp::EPOCH.plus(RETENTION_MAX);

/// The time on which the clocks of several nodes agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgreedTime {
    /// The latest time that a majority of the nodes has reached, by the clocks that timestamp records.
    pub now: Timestamp,
    /// The largest forward step of a clock, among the nodes whose time is near `now`.
    pub stepped: Duration,
    /// The majority's time without the gaps, which are the spans that a node has not seen pass. Data expires by this
    /// time until its group counts running time.
    pub proven: Option<Timestamp>,
}

impl AgreedTime {
    /// Combines the `times` of the nodes that responded, out of `count` queried nodes. `None` without a majority.
    fn of(times: &[WallTimes], count: usize) -> Option<Self> {
        let now = reached_by_majority(times.iter().map(|one| one.stamped).collect(), count)?;

        let is_near = |time: Timestamp| (now.minus(JUMP_TOLERATED)..=now.plus(JUMP_TOLERATED)).contains(&time);
        let steps = times.iter().filter_map(|one| {
            if is_near(one.stamped) {
                return Some(one.delay.stepped);
            }
            // This node's clock has stepped, but its timestamps do not follow the step yet.
            is_near(one.shown).then(|| one.delay.stepped + Duration::from_millis(now.millis_since(one.stamped)))
        });
        let stepped = steps.max().unwrap_or_default();

        // The gap of a node that has joined recently reaches back to 1970. It has seen no time pass, so it abstains.
        let witnesses = times.iter().filter(|one| one.stamped.minus(one.delay.deletion) > JOINED_BEFORE);
        let proofs = Vec::from_iter(witnesses.map(|one| one.shown.min(one.stamped.minus(one.delay.deletion))));
        let voters = count - (times.len() - proofs.len());
        let proven = reached_by_majority(proofs, voters).map(|time| time.min(now.minus(stepped)));
        debug_assert!(
            times.iter().filter(|one| one.stamped >= now).count() >= majority(count),
            "I11: a majority of clocks has reached the agreed time"
        );
        Some(AgreedTime { now, stepped, proven })
    }
}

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

    /// The time on which a majority of clocks agrees. `None` if too few nodes respond, or while expiry is paused.
    ///
    /// The clocks are those of the voters of `group` and the catalog, or of all nodes if there are too few voters.
    pub async fn agreed_time(&self, group: GroupId) -> Option<AgreedTime> {
        if self.pauses_expiry() {
            return None;
        }
        let voters = [group, GroupId::METADATA].map(|voted_on| self.candidates(voted_on));

        let nodes = counted_nodes(&voters.into_iter().flatten().collect(), self.present());
        let count = nodes.len();
        let times = self.wall_times(nodes).await;
        AgreedTime::of(&Vec::from_iter(times.into_values()), count)
    }

    /// The earliest horizon of `stream` in `groups`, after `ahead` more running time. `None` if a leader does not
    /// respond. Needs feature level 28.
    pub async fn horizon(
        &self,
        stream: &Stream,
        groups: BTreeSet<GroupId>,
        ahead: Duration,
        deadline: Monotonic,
    ) -> Option<Timestamp> {
        let call = &ExpiryCall::Horizon { stream: stream.uid, retention: stream.max_retention(), ahead };
        let query = |group| async move {
            match self.call(group, deadline, |node| async move { node.expiry(group, call.clone()).await }).await {
                Ok(ExpiryReply::Horizon(horizon)) => Some(horizon),
                _ => None,
            }
        };
        futures::future::join_all(groups.into_iter().map(query)).await.into_iter().min().flatten()
    }
}

/// The nodes whose clocks count: the `voters` that are `present`, or all present nodes if those are too few. In a
/// two-node cluster a group has one voter, and only the other node can reveal its wrong clock.
fn counted_nodes(voters: &BTreeSet<NodeId>, present: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let voting = voters & &present;
    if voting.len() < CLOCKS_MIN { present } else { voting }
}

/// The latest time that more than half of `count` clocks have reached, given the known `readings`.
fn reached_by_majority(mut readings: Vec<Timestamp>, count: usize) -> Option<Timestamp> {
    debug_assert!(readings.len() <= count, "I11: each clock counts at most once");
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
    fn new_nodes_do_not_outvote_the_node_that_saw_a_shutdown_or_a_step() {
        let now = Timestamp::from_millis(1_742_000_000_000);
        let gap = Duration::from_secs(200_000);
        let node = |deletion, stepped| {
            let delay = anabranch_runtime::ExpiryDelay { deletion, stepped };
            WallTimes { delay, ..WallTimes::steady(now) }
        };
        let new = node(Duration::from_millis(now.as_millis()), Duration::ZERO);
        let steady = WallTimes::steady(now);
        let unsettled = WallTimes { stamped: now.minus(gap), ..steady };
        let ahead = WallTimes { shown: now.plus(gap), ..steady };

        for (times, stepped, delay) in [
            ([steady, new, new], Duration::ZERO, Duration::ZERO),
            ([node(gap, Duration::ZERO), new, new], Duration::ZERO, gap),
            ([node(gap, gap), steady, steady], gap, gap),
            ([unsettled, new, new], gap, gap),
            ([ahead, steady, steady], Duration::ZERO, Duration::ZERO),
        ] {
            assert_eq!(AgreedTime::of(&times, 3), Some(AgreedTime { now, stepped, proven: Some(now.minus(delay)) }));
        }
    }

    #[test]
    fn there_is_no_agreed_time_without_a_majority() {
        assert_eq!((agreed(&[5], 2), agreed(&[5], 3), agreed(&[5, 6], 4), agreed(&[], 0)), (None, None, None, None));
    }
}
