//! The kinds of faults, and their random schedule.

use crate::disk::CrashKind;
use crate::store::Corruption;
use rand::RngExt;
use rand::rngs::StdRng;
use std::time::Duration;

/// The fault-free time at the start.
const QUIET_FIRST: Duration = Duration::from_millis(500);

/// A scheduled fault. Times count from the start of the fault phase.
#[derive(Debug, Clone)]
pub struct Fault {
    pub from: Duration,
    pub to: Duration,
    pub kind: Kind,
}

/// A kind of fault. Nodes are numbered from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A node crashes after at most `calls` disk operations, and restarts.
    Crash { node: usize, end: CrashKind, calls: u32 },
    /// All nodes crash at once, and restart.
    CrashAll { end: CrashKind },
    /// All disks hang, then all nodes crash and restart. Nothing accepted during the hang is on any disk.
    HangAll,
    /// A node's next sync fails, so it exits. It restarts.
    FailedSync { node: usize },
    /// A node crashes and loses its disk. It rejoins as a new node.
    LostDisk { node: usize },
    /// A node crashes and its log is corrupted. The cluster replaces the quarantined replicas. If the catalog's is among
    /// them, the node fails to start, gets an empty directory, and rejoins as a new node.
    CorruptLog { node: usize },
    /// The store of one of a node's data replicas becomes corrupt. The cluster replaces the replica.
    CorruptStore { node: usize, corruption: Corruption },
    /// These nodes are disconnected from the others in both directions.
    Partition { apart: Vec<usize> },
    /// Two sides are disconnected from each other, but one node reaches both.
    Bridge { sides: [Vec<usize>; 2] },
    /// Messages are dropped in one direction.
    OneWay { from: usize, to: usize },
    /// A node's disk and messages are paused, and later resume.
    Pause { node: usize },
    /// A node is disconnected from the clients, or only its responses are dropped.
    CutOff { node: usize, only_responses: bool },
    /// Messages between two nodes have this latency.
    Slow { one: usize, other: usize, latency: Duration },
    /// Each disk write of a node has this extra latency.
    SlowDisk { node: usize, latency: Duration },
    /// A node's log writes block without an error. The rest of the node keeps running.
    HungDisk { node: usize },
    /// A node's files cannot grow.
    FullDisk { node: usize },
    /// A node's wall clock jumps permanently.
    ClockJump { node: usize, by_ms: i64 },
    /// A new node joins permanently.
    Join { node: usize },
    /// An operator decommissions a node, and stops it once the cluster has removed it.
    Decommission { node: usize },
    /// An operator drains a node and later undrains it.
    Drain { node: usize },
}

impl Kind {
    /// Whether it can leave a group with only two intact members.
    fn costs_a_copy(&self) -> bool {
        matches!(
            self,
            Kind::LostDisk { .. }
                | Kind::CorruptLog { .. }
                | Kind::CorruptStore { .. }
                | Kind::Decommission { .. }
                | Kind::Drain { .. }
        )
    }
}

impl Fault {
    /// Draws the faults for `span` as overlapping sequences: crashes, network faults, and disk or clock faults.
    pub fn draw_all(rng: &mut StdRng, nodes: usize, span: Duration) -> Vec<Fault> {
        let mut all = Fault::draw_sequence(rng, span, |rng| of_process(rng, nodes));
        // Not both: a disk that is lost during a decommission can stall a group.
        match rng.random_range(0..10) {
            0..4 => fail_a_disk(rng, nodes, &mut all),
            4..8 => all.extend(of_membership(rng, nodes, span, 0)),
            _ => {}
        }
        all.extend(Fault::draw_sequence(rng, span, |rng| of_network(rng, nodes)));
        if rng.random_bool(0.5) {
            all.extend(Fault::draw_sequence(rng, span, |rng| of_node(rng, nodes)));
        }
        all.sort_by_key(|fault| fault.from);
        all
    }

    /// Replaces the disk losses and membership changes in `drawn`: two nodes join and two others leave.
    pub fn with_moves(rng: &mut StdRng, nodes: usize, span: Duration, mut drawn: Vec<Fault>) -> Vec<Fault> {
        drawn.retain(|fault| !fault.kind.costs_a_copy() && !matches!(fault.kind, Kind::Join { .. }));
        drawn.extend(of_membership(rng, nodes, span, 2));
        drawn.sort_by_key(|fault| fault.from);
        drawn
    }

    /// Extends each slow disk in `drawn` to some of the other nodes, at the same time and with the same latency.
    pub fn with_more_slow_disks(rng: &mut StdRng, nodes: usize, drawn: Vec<Fault>) -> Vec<Fault> {
        let mut all = Vec::new();
        for fault in drawn {
            if let Kind::SlowDisk { node: first, latency } = fault.kind {
                for node in (1..=nodes).filter(|node| *node != first && rng.random_bool(0.5)) {
                    all.push(Fault { from: fault.from, to: fault.to, kind: Kind::SlowDisk { node, latency } });
                }
            }
            all.push(fault);
        }
        all
    }

    /// Adds one corrupt store to most schedules in which no other fault costs a copy.
    pub fn with_corrupt_store(rng: &mut StdRng, nodes: usize, span: Duration, mut drawn: Vec<Fault>) -> Vec<Fault> {
        if !drawn.iter().any(|fault| fault.kind.costs_a_copy()) && rng.random_ratio(2, 3) {
            let (at, node) = (span.mul_f64(rng.random_range(0.1..0.8)), rng.random_range(1..=nodes));
            let corruption = if rng.random_ratio(1, 3) { Corruption::Writes } else { Corruption::Reads };
            drawn.push(Fault { from: at, to: at, kind: Kind::CorruptStore { node, corruption } });
            drawn.sort_by_key(|fault| fault.from);
        }
        drawn
    }

    /// Draws a sequence of faults that do not overlap.
    fn draw_sequence(rng: &mut StdRng, span: Duration, draw: impl Fn(&mut StdRng) -> Kind) -> Vec<Fault> {
        let mut row = Vec::new();
        let pause_max = rng.random_range(1_000..=10_000);
        let mut at = QUIET_FIRST;
        loop {
            let from = at + Duration::from_millis(rng.random_range(0..=pause_max));
            let to = from + Duration::from_millis(rng.random_range(100..=4_000));
            if to > span {
                return row;
            }
            row.push(Fault { from, to, kind: draw(rng) });
            at = to;
        }
    }
}

fn end(rng: &mut StdRng) -> CrashKind {
    if rng.random_bool(0.5) { CrashKind::ProcessDeath } else { CrashKind::PowerCut }
}

fn of_process(rng: &mut StdRng, nodes: usize) -> Kind {
    let node = rng.random_range(1..=nodes);
    match rng.random_range(0..8) {
        0 => Kind::CrashAll { end: end(rng) },
        1 => Kind::FailedSync { node },
        2 => Kind::HangAll,
        _ => Kind::Crash { node, end: end(rng), calls: rng.random_range(0..30) },
    }
}

/// Turns one crash into a disk failure. One per run is the limit, because an acknowledged record is on two of three
/// disks.
fn fail_a_disk(rng: &mut StdRng, nodes: usize, ends: &mut [Fault]) {
    if !ends.is_empty() {
        let nth = rng.random_range(0..ends.len());
        let node = rng.random_range(1..=nodes);
        ends[nth].kind = if rng.random_bool(0.5) { Kind::LostDisk { node } } else { Kind::CorruptLog { node } };
    }
}

/// Draws membership changes. One or two nodes join, up to as many leave, and one may be drained temporarily. At least
/// `least` nodes join and leave.
fn of_membership(rng: &mut StdRng, nodes: usize, span: Duration, least: usize) -> Vec<Fault> {
    let mut row = Vec::new();
    let moment = |rng: &mut StdRng| QUIET_FIRST + span.mul_f64(rng.random_range(0.0..0.9));
    let joiners = rng.random_range(1..=2).max(least);
    let mut joins: Vec<Duration> = (0..joiners).map(|_| moment(rng)).collect();
    joins.sort();
    let join = |(nth, at)| Fault { from: at, to: at, kind: Kind::Join { node: nodes + 1 + nth } };
    row.extend(joins.into_iter().enumerate().map(join));
    let first = rng.random_range(0..nodes);
    let mut others = (0..nodes).map(|step| (first + step) % nodes + 1);
    for node in others.by_ref().take(rng.random_range(0..=joiners).max(least)) {
        let at = moment(rng);
        row.push(Fault { from: at, to: at, kind: Kind::Decommission { node } });
    }
    if let Some(node) = others.next().filter(|_| rng.random_bool(0.5)) {
        let from = moment(rng);
        let to = from + Duration::from_millis(rng.random_range(1_000..=8_000));
        row.push(Fault { from, to, kind: Kind::Drain { node } });
    }
    row
}

fn of_network(rng: &mut StdRng, nodes: usize) -> Kind {
    let one = rng.random_range(1..=nodes);
    let other = (one + rng.random_range(1..nodes) - 1) % nodes + 1;
    match rng.random_range(0..6) {
        0 => {
            let mut apart = vec![one];
            if nodes > 3 && rng.random_bool(0.5) {
                apart.push(other);
            }
            Kind::Partition { apart }
        }
        1 => Kind::OneWay { from: one, to: other },
        2 => Kind::Pause { node: one },
        4 => Kind::CutOff { node: one, only_responses: rng.random_bool(0.5) },
        3 => {
            // All nodes except the bridge, in circular order.
            let others: Vec<usize> = (0..nodes - 1).map(|step| (one + step) % nodes + 1).collect();
            let (left, right) = others.split_at(rng.random_range(1..others.len()));
            Kind::Bridge { sides: [left.to_vec(), right.to_vec()] }
        }
        _ => Kind::Slow { one, other, latency: Duration::from_millis(rng.random_range(50..=600)) },
    }
}

fn of_node(rng: &mut StdRng, nodes: usize) -> Kind {
    let node = rng.random_range(1..=nodes);
    match rng.random_range(0..3) {
        0 => Kind::SlowDisk { node, latency: Duration::from_millis(rng.random_range(20..=400)) },
        1 => Kind::FullDisk { node },
        _ => {
            // Sometimes jump further than the retention period.
            let span_ms = if rng.random_bool(0.2) { 30 * 3_600_000 } else { 7_200_000 };
            Kind::ClockJump { node, by_ms: rng.random_range(-span_ms / 10..=span_ms) }
        }
    }
}
