//! Plans the placement of replicas, voters, leaders and shards (D11).
//!
//! A plan is a pure function of the shard map, the unresponsive nodes and the measured [`Usage`], so its executor may
//! stop at any point. Zones and load rank the nodes, and a consistent hash ring breaks ties. A stored placement is
//! never recomputed. [`Balancer`] and [`LeaderBalancer`] add the steps that depend on how long a load has lasted.
//!
//! docs/internals/design/membership.md explains the number of replicas.

mod balance;
mod balancer;
mod cut;
mod lasting;
mod layout;
mod leader_balancer;
mod leaders;
mod metadata_group;
mod new_group;
mod one_group;
mod rebalance;
mod repair;
mod replicas;
mod ring;
mod shards;
mod splits;
mod stored_bytes;
mod survey;
mod usage;
mod voters;
mod weight;
mod zones;

pub use balancer::{Balancer, PlanTime, remaining_moves};
pub use cut::shards_to_split;
pub use lasting::Lasting;
pub use leader_balancer::LeaderBalancer;
pub use leaders::{LeaderMove, ReplicaFault};
pub use new_group::{coordination_step, pending_groups};
pub use rebalance::rebalance_moves;
pub use repair::{Diagnosis, ReplicaCondition};
pub(crate) use shards::{place_children, place_stream};
pub use splits::REPLICAS_PER_NODE_MAX;
pub use usage::{GroupUsage, ShardUsage, Thresholds, Usage, busy_groups};
pub use zones::avoidable_zone_majorities;

use crate::cluster::group::Group;
use crate::cluster::node::NodeState;
use crate::cluster::roles::NodeRole;
use crate::feature_level::PAIRS_LEVEL;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, Incarnation, NodeId, ReplicaId};
use replicas::MemberCounts;
use std::collections::BTreeMap;
use std::time::Duration;
use survey::Survey;

/// The targets of placement, given enough nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlacementOptions {
    /// Members per data group. An even number is rounded down, since the odd number below it tolerates as many
    /// failures.
    pub replication_factor: u32,
    /// Members of the metadata group, also rounded down to an odd number. A large cluster has at least five.
    pub metadata_voters: u32,
    /// Data groups per active node. Groups are added when nodes join, and empty ones retire when nodes leave.
    pub groups_per_node: u32,
    /// Only aged groups retire from a cluster that has at most this many.
    pub groups_min: u32,
    pub thresholds: Thresholds,
}

impl PlacementOptions {
    pub(crate) const DEFAULT: Self = PlacementOptions {
        replication_factor: 3,
        metadata_voters: 3,
        groups_per_node: 2,
        groups_min: 0,
        thresholds: Thresholds::DEFAULT,
    };
}

impl Default for PlacementOptions {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// A command to propose. Each variant has the fields of the command of its name.
///
/// `VerifyReplicas` is no command. It requests a full read from the group's members, which then report
/// [`ReplicaCondition::Verified`] or corruption. `SplitGroup` takes its shards from [`shards_to_split`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    AddReplica { group: GroupId, node: NodeId },
    MoveReplica { group: GroupId, replica: ReplicaId, node: NodeId },
    PromoteReplica { group: GroupId, replica: ReplicaId },
    DemoteReplica { replica: ReplicaId },
    RemoveReplica { group: GroupId, replica: ReplicaId },
    SetNodeState { node: NodeId, incarnation: Incarnation, state: NodeState },
    RemoveNode { node: NodeId },
    CreateGroup { node: NodeId, known: u32 },
    CreateCoordinationGroup { node: NodeId },
    SplitGroup { group: GroupId },
    RetireGroup { group: GroupId },
    VerifyReplicas { group: GroupId },
}

/// Concurrent incoming replicas per node. Each may be a copy of gigabytes.
pub(crate) const JOINING_PER_NODE_MAX: usize = 2;
/// How long a joining replica waits for its node, which may be restarting with most of a large copy. The group gets no
/// other replica meanwhile. Source: the time after which CockroachDB considers a store dead.
pub(crate) const JOINING_DOWN_MAX: Duration = Duration::from_secs(300);
/// How long a node that is only a gateway may be down before it is removed. Enough for a restart.
pub(crate) const GATEWAY_DOWN_MAX: Duration = Duration::from_secs(15);

/// Returns the steps to propose now, in this order: one for the metadata group, at most one per data group, node
/// removals, and new groups if nothing else remains. The result is deterministic, and empty once the cluster has
/// converged.
///
/// `down` gives the unresponsive nodes that are expected back, and for how long each has been down. They receive
/// nothing new, and their replicas are not replaced. A group without a healthy majority gets no step, because it could
/// not execute one, but it is discarded if it is new.
///
/// The cost is proportional to replicas times nodes.
pub fn plan(map: &ShardMap, options: &PlacementOptions, down: &BTreeMap<NodeId, Duration>) -> Vec<Step> {
    plan_with(map, options, down, &Usage::default(), &Diagnosis::default())
}

/// Like [`plan`], and also respects disk space. If `usage` has weights, it leaves balancing and new groups to the
/// [`Balancer`].
///
/// It replaces the replicas that have failed according to `diagnosis`, whose dead nodes must be in `down`.
pub fn plan_with(
    map: &ShardMap,
    options: &PlacementOptions,
    down: &BTreeMap<NodeId, Duration>,
    usage: &Usage,
    diagnosis: &Diagnosis,
) -> Vec<Step> {
    Survey::new(map, options, down, usage, diagnosis).steps(false)
}

impl Survey<'_> {
    /// Nothing is balanced while the caller `expects_nodes`.
    fn steps(&mut self, expects_nodes: bool) -> Vec<Step> {
        let map = self.map;
        let mut steps: Vec<Step> = self.metadata_step().into_iter().collect();
        let is_fixed = |group: GroupId| map.is_halted(group) || map.split_of(group).is_some();
        for group in map.groups().filter(|group| group.id != GroupId::METADATA && !is_fixed(group.id)) {
            if let Some(step) = self.discard_step(group).or_else(|| self.repair_step(group)) {
                self.planned.insert(group.id);
                steps.push(step);
            }
        }

        steps.extend(self.zone_steps());
        steps.extend(self.shedding_steps());

        // A lightly loaded cluster is balanced by replica counts. These are exact and the replicas are small, so this
        // needs neither a margin nor rounds.
        let balances_counts = self.usage.is_light() && !map.is_balancing_paused() && !expects_nodes;
        if balances_counts {
            let mut shifts = self.even_layout(0);
            steps.extend(self.begin_moves(&mut shifts, &BTreeMap::new()));
        }

        steps.extend(self.stopped_gateways());
        steps.extend(self.removable_nodes().map(|node| Step::RemoveNode { node }));

        if steps.is_empty() && balances_counts {
            steps = self.new_groups();
        }
        if steps.is_empty() {
            steps = self.spare_group();
        }
        steps
    }
}

/// The number of members that `group` has on healthy nodes once it has converged.
pub fn members_wanted(map: &ShardMap, options: &PlacementOptions, group: &Group) -> usize {
    members_possible(map, options, group, |_| true)
}

/// Like [`members_wanted`], while only the nodes for which `is_running` holds can get a new replica.
pub fn members_possible(
    map: &ShardMap,
    options: &PlacementOptions,
    group: &Group,
    is_running: impl Fn(NodeId) -> bool,
) -> usize {
    let role = NodeRole::of_group(group.id);
    let most = if role == NodeRole::Metadata {
        voters::voters_wanted(map, options)
    } else {
        group_size(options.replication_factor)
    };
    let kept = group.members().filter(|member| keeps(map, role, member.node)).count();
    let running = map.active_nodes(role).filter(|node| is_running(node.id));
    let free = running.filter(|node| group.members().all(|member| member.node != node.id)).count();
    MemberCounts { most, kept, departing: group.members().count() - kept, free, has_pairs: has_pairs(map) }.wanted()
}

/// Like [`members_wanted`], but a drain does not excuse a missing copy, unless the group is new and empty.
pub fn members_needed(map: &ShardMap, options: &PlacementOptions, group: &Group) -> usize {
    let wanted = members_wanted(map, options, group);
    let staying = map.nodes().filter(|node| keeps(map, NodeRole::of_group(group.id), node.id)).count();
    let copies = group_size(options.replication_factor);
    if wanted < copies && staying >= copies && !map.is_expendable(group) { copies } else { wanted }
}

/// Whether two nodes keep two copies.
pub fn has_pairs(map: &ShardMap) -> bool {
    map.nodes().map(|node| node.feature_level).min() >= Some(PAIRS_LEVEL)
}

/// Whether the voters that need `role` stay on `node`.
fn keeps(map: &ShardMap, role: NodeRole, node: NodeId) -> bool {
    map.node(node).is_some_and(|node| node.state.keeps_replicas() && node.roles.has(role))
}

/// The odd number of members for a configured number.
fn group_size(configured: u32) -> usize {
    odd_at_most(usize::try_from(configured).unwrap_or(usize::MAX)).max(1)
}

/// The largest odd number up to `count`; 0 for 0.
fn odd_at_most(count: usize) -> usize {
    if count == 0 { 0 } else { count - (count + 1) % 2 }
}
