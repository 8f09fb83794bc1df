//! Decides when the cluster balances its replicas by traffic and bytes.
//!
//! It works in rounds. A round splits the heavy groups, plans all moves at once, carries them out, and then splits the
//! groups whose leaders remain overloaded. A round starts after nodes have joined or left, or when an imbalance has
//! lasted. It aims much closer than the imbalance that starts one, so a steady load comes to rest.
//!
//! None of this state is stored. A new leader of the catalog starts at rest, and measures what remains.

use super::lasting::Lasting;
use super::layout::Shift;
use super::survey::Survey;
use super::{Diagnosis, PlacementOptions, Step, Usage};
use crate::cluster::group::Group;
use crate::cluster::roles::NodeRole;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, Monotonic, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An acceptable imbalance, in percent of a node's even share.
struct Tolerance {
    /// The gap between two nodes that a move must close.
    margin: i64,
    /// The bytes or the traffic of one group.
    group: u64,
    /// The traffic that one node leads.
    led: u64,
}

/// More starts a round.
const AT_REST: Tolerance = Tolerance { margin: 10, group: 130, led: 130 };
/// The aim of a round.
const IN_ROUND: Tolerance = Tolerance { margin: 3, group: 75, led: 118 };
/// The default rate of a replica's copy. An imbalance must also last as long as the largest copy would.
const COPY_BYTES_PER_SECOND: u64 = 64 << 20;
const COPY_WAIT_MAX: Duration = Duration::from_secs(540);
/// After more cancellations in a row, a round no longer waits for a split.
const AWAITED_CANCELLATIONS_MAX: u32 = 3;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Resting,
    /// More nodes may join until this time.
    Waiting(Monotonic),
    Splitting,
    /// The moves that have not begun.
    Moving(Vec<Shift>),
    Relieving,
}

/// The time of a plan.
#[derive(Debug, Clone, Copy)]
pub struct PlanTime {
    pub monotonic: Monotonic,
    /// For the wait after a cancelled split, which the catalog records.
    pub wall: Timestamp,
}

/// Plans all placement steps over time.
#[derive(Debug)]
pub struct Balancer {
    options: PlacementOptions,
    phase: Phase,
    /// The storage nodes at the previous call.
    nodes: Option<BTreeSet<NodeId>>,
    uneven: Lasting<()>,
    surplus: Lasting<GroupId>,
}

impl Balancer {
    /// A balancer at rest.
    pub fn new(options: PlacementOptions) -> Self {
        Balancer {
            options,
            phase: Phase::Resting,
            nodes: None,
            uneven: Lasting::default(),
            surplus: Lasting::default(),
        }
    }

    /// The steps of [`super::plan_with`], and the splits, moves and retirements that are due `now`. Call it
    /// about once a second.
    pub fn plan(
        &mut self,
        map: &ShardMap,
        down: &BTreeMap<NodeId, Duration>,
        usage: &Usage,
        diagnosis: &Diagnosis,
        leaders: &BTreeMap<GroupId, NodeId>,
        now: PlanTime,
    ) -> Vec<Step> {
        let mut survey = Survey::new(map, &self.options, down, usage, diagnosis);
        let nodes: BTreeSet<NodeId> = survey.storage_nodes().collect();
        if self.nodes.as_ref().is_some_and(|known| *known != nodes) {
            self.phase = Phase::Waiting(now.monotonic + self.join_pause(map, usage));
        }
        self.nodes = Some(nodes);

        let expects_nodes = matches!(self.phase, Phase::Waiting(until) if now.monotonic < until);
        let mut steps = survey.steps(expects_nodes);
        let retiring = self.surplus.observe(survey.surplus_groups(), self.options.thresholds.lasting, now.monotonic);
        if expects_nodes || map.is_balancing_paused() {
            return steps;
        }

        if usage.is_light() {
            self.rest();
        } else if survey.is_measured() {
            steps.extend(self.advance(&mut survey, leaders, now));
        }

        if steps.is_empty() {
            steps.extend(retiring.into_iter().map(|group| Step::RetireGroup { group }));
        }
        steps
    }

    /// How long to wait for more nodes to join, and for the last one to report its zone. The wait avoids moving data
    /// twice, so it is shorter in a cluster with less data.
    fn join_pause(&self, map: &ShardMap, usage: &Usage) -> Duration {
        if map.streams().next().is_none() {
            return Duration::ZERO;
        }
        self.options.thresholds.lasting / if usage.is_light() { 20 } else { 6 }
    }

    fn rest(&mut self) {
        self.phase = Phase::Resting;
        self.uneven = Lasting::default();
    }

    fn advance(&mut self, survey: &mut Survey<'_>, leaders: &BTreeMap<GroupId, NodeId>, now: PlanTime) -> Vec<Step> {
        match &mut self.phase {
            Phase::Resting => return self.watch(survey, leaders, now),
            Phase::Waiting(_) if survey.is_moving() => {}
            Phase::Waiting(_) => self.phase = Phase::Splitting,
            Phase::Splitting => match survey.begin_splits(survey.heavy_groups(IN_ROUND.group), now.wall) {
                Some(steps) => return steps,
                None => self.phase = Phase::Moving(survey.even_layout(IN_ROUND.margin)),
            },
            Phase::Moving(shifts) if !shifts.is_empty() => return survey.begin_moves(shifts, leaders),
            Phase::Moving(_) if survey.is_moving() => {}
            Phase::Moving(_) => {
                // The moves may have created the space for more splits.
                let has_heavy_group = survey.can_split_any(&survey.heavy_groups(AT_REST.group), now.wall);
                self.phase = if has_heavy_group { Phase::Splitting } else { Phase::Relieving };
            }
            // The traffic of a group without a leader would be missing.
            Phase::Relieving if survey.movable_groups().any(|group| !leaders.contains_key(&group.id)) => {}
            Phase::Relieving => match survey.begin_splits(survey.hot_groups(leaders, IN_ROUND.led), now.wall) {
                Some(steps) => return steps,
                None => self.rest(),
            },
        }
        Vec::new()
    }

    /// Starts a round if an imbalance has lasted. Adds the missing groups that no split can provide.
    fn watch(&mut self, survey: &Survey<'_>, leaders: &BTreeMap<GroupId, NodeId>, now: PlanTime) -> Vec<Step> {
        let has_heavy_group = survey.can_split_any(&survey.heavy_groups(AT_REST.group), now.wall);
        let is_uneven = has_heavy_group
            || survey.can_split_any(&survey.hot_groups(leaders, AT_REST.led), now.wall)
            || !survey.even_layout(AT_REST.margin).is_empty();
        let largest = survey.usage.groups.values().map(|group| group.bytes).max().unwrap_or(0);
        let copy_time = Duration::from_secs(largest / COPY_BYTES_PER_SECOND).min(COPY_WAIT_MAX);
        let lasting = self.options.thresholds.lasting + copy_time;
        if !self.uneven.observe(is_uneven.then_some(()), lasting, now.monotonic).is_empty() {
            self.phase = Phase::Splitting;
        }
        if has_heavy_group { Vec::new() } else { survey.new_groups() }
    }
}

impl Survey<'_> {
    /// Begins to split those of `wanted` whose nodes have no other split. `None` once there is nothing to wait for.
    fn begin_splits(&self, wanted: Vec<&Group>, now: Timestamp) -> Option<Vec<Step>> {
        let parents = self.map.splits().filter_map(|split| self.map.group(split.parent));
        let running = parents.filter(|group| self.has_quorum(group, None));
        let mut busy: BTreeSet<NodeId> = running.flat_map(Group::members).map(|member| member.node).collect();

        let mut awaits_retry = false;
        let mut steps = Vec::new();
        for group in wanted.into_iter().filter(|group| self.has_space_to_split(group)) {
            if !self.map.may_split(group.id, now) {
                let cancelled = self.map.cancelled_splits(group.id);
                awaits_retry |= cancelled.is_some_and(|cancelled| cancelled.count <= AWAITED_CANCELLATIONS_MAX);
            } else if group.members().all(|member| !busy.contains(&member.node)) {
                busy.extend(group.members().map(|member| member.node));
                steps.push(Step::SplitGroup { group: group.id });
            }
        }

        (awaits_retry || !busy.is_empty()).then_some(steps)
    }

    fn can_split_any(&self, groups: &[&Group], now: Timestamp) -> bool {
        groups.iter().any(|group| self.has_space_to_split(group) && self.map.may_split(group.id, now))
    }

    /// Whether the usage covers every node and group that balancing could change. A new one is missing at first.
    fn is_measured(&self) -> bool {
        self.free_nodes(NodeRole::Storage).all(|node| self.usage.capacities.contains_key(&node.id))
            && self.movable_groups().all(|group| self.usage.groups.contains_key(&group.id))
    }
}

/// The group of each balancing move that has yet to begin. An estimate, since splits may come first.
pub fn remaining_moves(map: &ShardMap, usage: &Usage, down: &BTreeSet<NodeId>) -> Vec<GroupId> {
    let options = PlacementOptions::default();
    let down = down.iter().map(|node| (*node, Duration::ZERO)).collect();
    let usage = usage.clone().significant(&options.thresholds, &Usage::default());
    let diagnosis = Diagnosis::default();
    let shifts = Survey::new(map, &options, &down, &usage, &diagnosis).even_layout(AT_REST.margin);
    shifts.into_iter().map(|shift| shift.group).collect()
}
