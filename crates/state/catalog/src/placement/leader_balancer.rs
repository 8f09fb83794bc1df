//! Decides when leadership is balanced by traffic: after a replica has become able to lead, or once an imbalance has
//! lasted. A burst therefore moves no leader.

use super::lasting::Lasting;
use super::leaders::{LeaderAssignment, LeaderMove, ReplicaFault};
use super::usage::{Thresholds, Usage};
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, Monotonic, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long balancing continues once it has started, since one call plans few transfers per node.
const BALANCING_TIME: Duration = Duration::from_secs(10);

/// Plans all leadership transfers over time.
#[derive(Debug)]
pub struct LeaderBalancer {
    lasting: Duration,
    uneven: Lasting<NodeId>,
    /// The replicas that could lead at the previous call.
    candidates: Option<BTreeSet<ReplicaId>>,
    balances_until: Monotonic,
    /// The groups that the previous call transferred for their traffic, each with its leader at the time.
    requested: Vec<(GroupId, NodeId)>,
}

impl LeaderBalancer {
    pub fn new(thresholds: &Thresholds) -> Self {
        let lasting = thresholds.lasting / 2;
        LeaderBalancer {
            lasting,
            uneven: Lasting::default(),
            candidates: None,
            balances_until: Monotonic::ZERO,
            requested: Vec::new(),
        }
    }

    /// Returns the transfers to start at `now`, at most one per group. Each goes to a member on an
    /// active node that is not `ineligible`.
    ///
    /// `leaders` gives the current leaders. A group without one is skipped. Leadership moves off ineligible nodes and
    /// off non-members, and from a replica with a fault to a member with a lesser fault or none. Nothing else moves
    /// while balancing is paused, or while the `usage` is unknown.
    pub fn plan(
        &mut self,
        map: &ShardMap,
        leaders: &BTreeMap<GroupId, NodeId>,
        ineligible: &BTreeSet<NodeId>,
        faults: &BTreeMap<ReplicaId, ReplicaFault>,
        usage: Option<&Usage>,
        now: Monotonic,
    ) -> Vec<LeaderMove> {
        let mut assignment =
            LeaderAssignment::new(map, leaders, ineligible, faults, usage.unwrap_or(&Usage::default()));
        if usage.is_none() || map.is_balancing_paused() {
            return assignment.moves();
        }

        let mut candidates: BTreeSet<ReplicaId> = assignment.candidates().collect();
        let known = self.candidates.take().unwrap_or_else(|| candidates.clone());
        let has_lasted = !self.uneven.observe(assignment.uneven_nodes(), self.lasting, now).is_empty();
        // A new replica rejects leadership until it has caught up.
        let has_failed = self.requested.drain(..).any(|(group, node)| leaders.get(&group) == Some(&node));
        if has_lasted || has_failed || !candidates.is_subset(&known) {
            self.balances_until = now + BALANCING_TIME;
        }

        // A group lacks a leader during a transfer, and its return must not start the next one.
        let leaderless = map.groups().filter(|group| !leaders.contains_key(&group.id));
        let unseen = leaderless.flat_map(|group| group.members()).map(|member| member.id);
        candidates.extend(unseen.filter(|replica| known.contains(replica)));
        self.candidates = Some(candidates);

        if now < self.balances_until {
            assignment.balance_traffic();
            self.requested.extend(assignment.moves().iter().map(|step| (step.group, leaders[&step.group])));
        }
        assignment.balance_counts(map);
        assignment.moves()
    }
}
