//! Decides when a node that has started is ready: when it is safe to stop the next one.

use super::survey::{Survey, describe_group, describe_node};
use anabranch_catalog::{Group, NodeRole, PlacementOptions, Usage, coordination_step, members_possible, plan};
use anabranch_metadata::ListedPeers;
use anabranch_types::{GroupId, Monotonic, NodeId, is_majority};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A replica has caught up once it has applied what its leader had applied at most this long ago.
const BEHIND_MAX: Duration = Duration::from_secs(3);

/// The readiness check of one start.
pub struct Readiness {
    this: NodeId,
    listed: ListedPeers,
    /// The index that each replica must apply, and when its leader reported it.
    targets: BTreeMap<GroupId, (Option<u64>, Monotonic)>,
}

impl Readiness {
    pub fn new(this: NodeId, listed: Vec<String>) -> Self {
        Readiness { this, listed: ListedPeers(listed.into()), targets: BTreeMap::new() }
    }

    /// Why the node is not ready, or `None` if it is. `callers` have reached it since it started.
    pub(super) fn waiting_for(
        &mut self,
        survey: &Survey,
        callers: &BTreeSet<NodeId>,
        now: Monotonic,
    ) -> Option<String> {
        let map = &*survey.map;
        // Nobody can repair a group whose majority is lost, so waiting for it would only keep clients away.
        let can_recover = |group: &&Group| is_majority(group.members(), |member| !survey.is_lost(member.node));
        let groups: Vec<_> = map.groups().filter(can_recover).filter(|group| !is_stopped(survey, group)).collect();
        // Check every group, so that each gets its target.
        let behind: Vec<_> = groups.iter().filter_map(|group| self.replica_fault(survey, group, now)).collect();
        let mut others = map.nodes().filter(|node| node.id != self.this && survey.reports.contains_key(&node.id));
        let absent = others.find(|node| !callers.contains(&node.id));
        let absent = absent.map(|node| format!("{} has not reached this node yet", describe_node(node)));
        absent.or(behind.into_iter().next()).or_else(|| self.forming(survey))
    }

    /// What `group` still needs from this node.
    fn replica_fault(&mut self, survey: &Survey, group: &Group, now: Monotonic) -> Option<String> {
        let map = &*survey.map;
        let name = describe_group(group.id);
        let is_member = group.members().any(|member| member.node == self.this);
        let members = group.members().filter(|member| !survey.is_lost(member.node)).count();
        // A group of one member may get no second while the third node is down.
        let is_running = |node| node == self.this || !survey.down.contains(&node);
        let wanted = members_possible(map, &PlacementOptions::default(), group, is_running);
        let can_join = map.active_nodes(NodeRole::of_group(group.id)).any(|node| node.id == self.this);
        // Waiting for a copy that may fail for days would only keep clients away.
        let can_be_copied = survey.corrupt_single_copy(group).is_none();
        if members < wanted && can_join && !is_member && can_be_copied {
            return Some(format!("{name} has {members} of {wanted} replicas"));
        }
        let has_caught_up = if group.id == GroupId::METADATA {
            survey.catalog_version.map(|version| map.version() >= version)
        } else if is_member {
            survey.leader(group).map(|leader| {
                let target = self.targets.entry(group.id).or_insert((leader.applied, now));
                if now > target.1 + BEHIND_MAX {
                    *target = (leader.applied, now);
                }
                survey.report(self.this, group.id).is_some_and(|own| own.applied >= target.0)
            })
        } else {
            return None;
        };
        match has_caught_up {
            None => Some(format!("{name} has no leader")),
            Some(false) => Some(format!("the replica of {name} is catching up")),
            Some(true) => None,
        }
    }

    /// What a new cluster, which is one without streams, still lacks.
    fn forming(&self, survey: &Survey) -> Option<String> {
        let map = &*survey.map;
        if map.streams().next().is_some() {
            return None;
        }
        let missing = self.listed.missing(map);
        if missing > 0 {
            let all = self.listed.0.len();
            return Some(format!("{} of the {all} listed nodes have joined", all - missing));
        }
        // The replicas of a group without a majority cannot be placed.
        if map.groups().any(|group| is_stopped(survey, group)) {
            return None;
        }
        // Only listed nodes are worth waiting for.
        let down = map.nodes().filter(|node| !self.listed.contains(node) && survey.down.contains(&node.id));
        let down: BTreeMap<_, _> = down.map(|node| (node.id, Duration::ZERO)).collect();
        let is_changing = map.groups().filter_map(Group::changing).any(|replica| !down.contains_key(&replica.node));
        let is_placing = is_changing
            || !plan(map, &PlacementOptions::default(), &down).is_empty()
            || coordination_step(map, &down, &Usage::default()).is_some();
        is_placing.then(|| "the new cluster is placing its replicas".to_owned())
    }
}

/// Whether `group` lacks a majority even with this node, so that stopping the next node cannot harm it.
///
/// Both the catalog and this node must find that. The catalog's record may predate this node's return, and this node
/// alone may just be unable to reach the other members.
fn is_stopped(survey: &Survey, group: &Group) -> bool {
    survey.map.is_halted(group.id) || (!survey.map.is_available(group.id) && survey.lacks_majority(group))
}
