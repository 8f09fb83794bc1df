//! Searches for the layout in which the nodes have even weights.
//!
//! The search lowers one number: half the sum of the squares of the nodes' weights, plus a cost for each replica that
//! ends up on a new node. It therefore terminates. Only the difference between the first and the last layout is carried
//! out, so no replica moves twice.

use super::survey::{FailureDomain, Load, Survey};
use crate::cluster::group::Group;
use crate::cluster::roles::NodeRole;
use anabranch_types::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Only a node above this share of the mean looks for a swap, which is costly to find and to copy.
const SWAP_PERCENT_MIN: i64 = 110;

/// One replica that changes its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shift {
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
}

/// A node that may give and receive replicas.
struct Holder {
    id: NodeId,
    load: Load,
    /// Indexes into [`Layout::groups`].
    held: Vec<usize>,
}

/// A group whose replicas may move.
struct Movable<'a> {
    row: &'a Group,
    load: Load,
    copy_cost: i64,
    before: Vec<NodeId>,
    after: Vec<NodeId>,
}

/// A replica goes to the node `to`, which may give one `back`. All are indexes.
#[derive(Clone, Copy)]
struct Exchange {
    group: usize,
    to: usize,
    back: Option<usize>,
}

struct Layout<'a> {
    survey: &'a Survey<'a>,
    nodes: Vec<Holder>,
    groups: Vec<Movable<'a>>,
}

impl Survey<'_> {
    /// All moves that even out the nodes. A move must close a gap of `margin_percent` of an even share, beyond the
    /// replica's own weight, so smaller errors of measurement cannot reverse it.
    pub fn even_layout(&self, margin_percent: i64) -> Vec<Shift> {
        let mut layout = Layout::new(self, margin_percent);
        while layout.relieve_nodes(false) || layout.relieve_nodes(true) {}
        layout.groups.iter().flat_map(|group| layout.shifts_of(group)).collect()
    }
}

impl<'a> Layout<'a> {
    fn new(survey: &'a Survey<'a>, margin_percent: i64) -> Self {
        let holder = |id: NodeId| Holder { id, load: survey.load(id), held: Vec::new() };
        let mut nodes: Vec<Holder> = survey.free_nodes(NodeRole::Storage).map(|node| holder(node.id)).collect();

        let mut groups = Vec::new();
        for row in survey.movable_groups() {
            let before: Vec<NodeId> = row.members().map(|member| member.node).collect();
            for node in &before {
                if let Ok(index) = nodes.binary_search_by_key(node, |holder| holder.id) {
                    nodes[index].held.push(groups.len());
                }
            }

            let load = survey.replica_load(row.id);
            let copy_cost = load.weight.copy_cost(margin_percent);
            groups.push(Movable { row, load, copy_cost, after: before.clone(), before });
        }
        Layout { survey, nodes, groups }
    }

    /// Repeatedly moves load off the heaviest node that can be relieved. Returns whether anything moved.
    fn relieve_nodes(&mut self, may_swap: bool) -> bool {
        let mut open: BTreeSet<usize> = (0..self.nodes.len()).collect();
        let mut has_changed = false;
        let rank = |node: &Holder| (node.load.weight.dot(node.load.weight), node.load.shards);
        while let Some(from) = open.iter().copied().max_by_key(|index| rank(&self.nodes[*index])) {
            let may_swap = may_swap && self.nodes[from].load.weight.exceeds(SWAP_PERCENT_MIN);
            let Some(Exchange { group, to, back }) = self.best_exchange(from, may_swap) else {
                open.remove(&from);
                continue;
            };
            self.shift(group, from, to);
            if let Some(back) = back {
                self.shift(back, to, from);
            }
            has_changed = true;
        }
        has_changed
    }

    /// The exchange with the highest positive profit. Ties go to the one that best evens out the shard counts.
    fn best_exchange(&self, from: usize, may_swap: bool) -> Option<Exchange> {
        let source = &self.nodes[from];
        let mut best = None;
        for (to, target) in self.nodes.iter().enumerate() {
            let gap = source.load.weight - target.load.weight;
            let returnable = if may_swap { &target.held[..] } else { &[] };
            for &group in &source.held {
                let given = &self.groups[group];
                for back in [None].into_iter().chain(returnable.iter().copied().map(Some)) {
                    let taken = back.map(|back| &self.groups[back]);
                    let shifted = taken.map_or(given.load.weight, |taken| given.load.weight - taken.load.weight);
                    let cost = given.cost(source, target) + taken.map_or(0, |taken| taken.cost(target, source));
                    let profit = shifted.dot(gap - shifted) - cost;

                    let shards_left = source.load.shards - given.load.shards;
                    let shards_max = shards_left.max(target.load.shards + given.load.shards);
                    let rank = (profit, Reverse(shards_max), Reverse(target.load.shards));
                    if profit > 0
                        && best.is_none_or(|(highest, _)| rank > highest)
                        && self.allows(given, source, target)
                        && taken.is_none_or(|taken| self.allows(taken, target, source))
                    {
                        best = Some((rank, Exchange { group, to, back }));
                    }
                }
            }
        }
        best.map(|(_, exchange)| exchange)
    }

    fn allows(&self, group: &Movable<'_>, from: &Holder, to: &Holder) -> bool {
        let is_deleting = !group.before.contains(&to.id) && group.row.replicas.iter().any(|own| own.node == to.id);
        !group.after.contains(&to.id)
            && !is_deleting
            && self.survey.usage.has_space(to.id, to.load.bytes, group.load.bytes)
            && self.survey.spreads_as_well(&group.after, from.id, to.id)
    }

    fn shift(&mut self, index: usize, from: usize, to: usize) {
        let group = &mut self.groups[index];
        let source = &mut self.nodes[from];
        source.load.remove(group.load);
        source.held.retain(|held| *held != index);
        group.after.retain(|node| *node != source.id);
        let target = &mut self.nodes[to];
        target.load.insert(group.load);
        target.held.push(index);
        group.after.push(target.id);
    }

    /// Pairs the nodes that a group leaves with those that it gains. Nodes of one zone pair up, so that the group keeps
    /// its spread between two moves.
    fn shifts_of(&self, group: &Movable<'_>) -> Vec<Shift> {
        let only_in = |these: &[NodeId], those: &[NodeId]| -> Vec<(FailureDomain<'_>, NodeId)> {
            let own = these.iter().filter(|node| !those.contains(node));
            own.map(|node| (self.survey.failure_domain(*node), *node)).collect()
        };

        let mut left = only_in(&group.before, &group.after);
        let mut gained = only_in(&group.after, &group.before);
        left.sort_by_key(|(domain, _)| gained.iter().all(|(other, _)| other != domain));

        let pair = |(domain, from)| {
            let index = gained.iter().position(|(other, _)| *other == domain).unwrap_or(0);
            Shift { group: group.row.id, from, to: gained.remove(index).1 }
        };
        left.into_iter().map(pair).collect()
    }
}

impl Movable<'_> {
    /// Redirecting a planned copy costs nothing, and cancelling one refunds its cost.
    fn cost(&self, from: &Holder, to: &Holder) -> i64 {
        self.copy_cost * (i64::from(self.before.contains(&from.id)) - i64::from(self.before.contains(&to.id)))
    }
}
