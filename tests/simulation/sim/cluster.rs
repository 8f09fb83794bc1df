//! The simulated cluster: its hosts and network, and the injection of faults.

use crate::bandwidth::Bandwidth;
use crate::client::World;
use crate::client_port::ClientPort;
use crate::directory::Directory;
use crate::disk::{CrashKind, SimulatedDisk};
use crate::faults::{Fault, Kind};
use crate::history::History;
use crate::network::{CLIENTS, SimulatedNetwork, host};
use crate::node::SimulatedNode;
use crate::observe::{self, Observations};
use crate::operator::DesiredStates;
use crate::phases::{Phase, Progress, play};
use crate::plan::{Plan, START};
use crate::trace::Trace;
use anabranch_catalog::NodeState;
use anyhow::{anyhow, ensure};
use futures::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use turmoil::Sim;

/// A node that should crash during a disk write crashes anyway if it writes nothing for this long.
const CRASH_DEADLINE: Duration = Duration::from_millis(100);

/// The same for a failed sync. It is longer, because an idle log syncs only an occasional witness batch.
const SYNC_FAILURE_DEADLINE: Duration = Duration::from_secs(1);
/// How long a disk hangs before its node crashes. A few requests arrive in that time.
const HANGS_FOR: Duration = Duration::from_millis(500);
/// How long the operator takes to give a node an empty directory.
const REPLACED_AFTER: Duration = Duration::from_secs(1);
/// How often replicas are compared and the history is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub struct Cluster {
    sim: Sim<'static>,
    pub(crate) plan: Arc<Plan>,
    pub(crate) nodes: Vec<SimulatedNode>,
    history: History,
    has_history_ended: bool,
    phase: watch::Sender<Phase>,
    progress: Arc<Mutex<Progress>>,
    trace: Trace,
    downtimes: BTreeMap<usize, Downtime>,
    observations: Observations,
    /// The number of nodes that have ever started. They are the first in `nodes`.
    begun: usize,
    /// The nodes that are being decommissioned.
    leaving: BTreeSet<usize>,
    desired_states: DesiredStates,
    /// The faults that have not begun, in reverse order.
    pending: Vec<Fault>,
    /// The faults in effect.
    open: Vec<Fault>,
}

/// The state of a node that is down or about to crash. Times count from the start of the run.
#[derive(Debug, Clone, Copy)]
enum Downtime {
    Scheduled {
        deadline: Duration,
        back_at: Duration,
        then: DiskOutcome,
    },
    Down {
        back_at: Duration,
    },
    /// It left the cluster.
    Gone,
}

/// What happens to a node's disk when it crashes.
#[derive(Debug, Clone, Copy)]
enum DiskOutcome {
    Intact,
    Lost,
    /// Some bytes of the log are changed.
    Corrupted,
}

impl Cluster {
    /// Sets up the initial nodes and the clients. Nothing runs until the first step.
    pub fn new(plan: &Arc<Plan>, trace: Trace, history: Option<Box<dyn Write + Send>>) -> Self {
        let mut sim = simulation(plan);
        let network = SimulatedNetwork(plan.link_bytes_per_second.map(Bandwidth::new));
        let nodes: Vec<SimulatedNode> =
            (1..=plan.nodes + plan.joiners).map(|number| node(number, plan, &network)).collect();
        nodes[..plan.nodes].iter().for_each(|node| run_on(&mut sim, node));
        let (phase, phases) = watch::channel(Phase::Growing);
        let (history, progress) = (History::new(history), Arc::<Mutex<Progress>>::default());
        let ports = nodes.iter().map(|node| node.port.clone()).collect();
        let world = World { plan: Arc::clone(plan), ports, history: history.clone() };
        let desired_states = DesiredStates::default();
        let play = play(world, Arc::clone(&desired_states), phases, Arc::clone(&progress));
        sim.client(CLIENTS, play.map(Ok));
        let pending = plan.faults.iter().rev().cloned().collect();
        let (plan, downtimes, observations) = (Arc::clone(plan), BTreeMap::new(), Observations::default());
        Cluster {
            sim,
            begun: plan.nodes,
            plan,
            nodes,
            history,
            has_history_ended: false,
            phase,
            progress,
            trace,
            downtimes,
            observations,
            leaving: BTreeSet::new(),
            desired_states,
            pending,
            open: Vec::new(),
        }
    }

    /// The started nodes that are not being decommissioned.
    pub fn staying(&self) -> impl Iterator<Item = &SimulatedNode> {
        self.nodes[..self.begun].iter().filter(|node| !self.leaving.contains(&node.number))
    }

    /// The simulated time since the start.
    pub fn elapsed(&self) -> Duration {
        self.sim.elapsed()
    }

    pub fn history(&self) -> &History {
        &self.history
    }

    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// Moves the clients to `phase`.
    pub fn enter(&mut self, phase: Phase) {
        tracing::info!(?phase, "entering a phase");
        self.phase.send_replace(phase);
    }

    /// Advances all hosts by one tick, and periodically checks the invariants.
    ///
    /// # Errors
    /// A node exited unexpectedly, or an invariant is violated.
    pub fn step(&mut self) -> anyhow::Result<()> {
        self.sim.step().map_err(|error| anyhow!("a node exited unexpectedly: {error}"))?;
        self.trace.at(self.sim.elapsed());
        self.replace_corrupt_disks();
        self.crash_and_restart_nodes();
        if !self.has_history_ended && self.elapsed() - self.observations.at >= CHECK_INTERVAL {
            self.observations.at = self.elapsed();
            self.stop_removed_nodes();
            let mut findings = observe::watch(&self.nodes, &mut self.observations, &self.history);
            findings.extend(self.history.findings());
            ensure!(findings.is_empty(), "{}", findings.join("\n"));
        }
        Ok(())
    }

    /// Begins and ends the faults that are due. Their times count from `begun`.
    pub fn begin_and_end_faults(&mut self, begun: Duration) {
        let now = self.elapsed() - begun;
        while let Some(fault) = self.pending.pop_if(|fault| fault.from <= now) {
            tracing::info!(?fault, "fault begins");
            self.begin(&fault.kind, begun + fault.to);
            self.open.push(fault);
        }
        let (over, open) = std::mem::take(&mut self.open).into_iter().partition(|fault| fault.to <= now);
        self.open = open;
        let over: Vec<Fault> = over;
        for fault in over {
            tracing::info!(?fault, "fault ends");
            self.end(&fault.kind);
        }
    }

    /// Injects an unplanned fault that lasts until [`Cluster::heal`].
    pub fn begin_until_healed(&mut self, kind: Kind) {
        tracing::info!(?kind, "fault begins and lasts until healed");
        self.begin(&kind, Duration::MAX);
        self.open.push(Fault { from: Duration::ZERO, to: Duration::MAX, kind });
    }

    /// Runs `clients` on a new host, which no fault disconnects.
    pub fn add_clients(&mut self, host: &str, clients: impl Future<Output = ()> + 'static) {
        self.sim.client(host, clients.map(Ok));
    }

    /// Crashes the node now and restarts it after `span`.
    pub fn crash(&mut self, number: usize, span: Duration) {
        let now = self.elapsed();
        let scheduled = Downtime::Scheduled { deadline: now, back_at: now + span, then: DiskOutcome::Intact };
        self.downtimes.insert(number, scheduled);
        self.crash_and_restart_nodes();
    }

    /// Crashes the node, which then joins with an empty disk.
    pub fn replace_disk(&mut self, number: usize) {
        self.fail_disk(number, DiskOutcome::Lost, self.elapsed() + REPLACED_AFTER);
    }

    /// Ends the periodic checks.
    pub fn end_history(&mut self) {
        self.has_history_ended = true;
    }

    /// Stops the node until [`Cluster::bring_back`]. It no longer counts as staying.
    pub fn lose(&mut self, number: usize) {
        self.crash(number, Duration::from_secs(1));
        self.downtimes.insert(number, Downtime::Gone);
        self.leaving.insert(number);
        self.nodes[number - 1].faults.lock().leaves = true;
    }

    pub fn bring_back(&mut self, number: usize) {
        self.downtimes.insert(number, Downtime::Down { back_at: Duration::ZERO });
    }

    /// Starts a lost node again with an empty disk. It counts as staying.
    pub fn replace(&mut self, number: usize) {
        self.leaving.remove(&number);
        self.nodes[number - 1].faults.lock().leaves = false;
        let now = self.elapsed();
        let scheduled = Downtime::Scheduled { deadline: now, back_at: now + REPLACED_AFTER, then: DiskOutcome::Lost };
        self.downtimes.insert(number, scheduled);
        self.crash_and_restart_nodes();
    }

    /// Enables or disables random link failures.
    pub fn set_link_failures(&mut self, enabled: bool) {
        let rate = if enabled { f64::from(self.plan.broken_per_million) / 1e6 } else { 0.0 };
        self.sim.set_fail_rate(rate);
    }

    /// Ends all faults and restarts the nodes that are down.
    pub fn heal(&mut self) {
        self.set_link_failures(false);
        for fault in std::mem::take(&mut self.open) {
            self.end(&fault.kind);
        }
        self.pending.clear();
        for one in 1..=self.begun {
            self.between(&[one], |sim, one, other| sim.repair(one, other));
            self.sim.repair(host(one), CLIENTS);
        }
        for downtime in self.downtimes.values_mut() {
            if let Downtime::Down { back_at } | Downtime::Scheduled { back_at, .. } = downtime {
                *back_at = Duration::ZERO;
            }
        }
    }

    fn begin(&mut self, kind: &Kind, until: Duration) {
        match kind {
            Kind::Crash { node, end, calls } => self.schedule_crash(*node, *end, *calls, until),
            Kind::CrashAll { end } => (1..=self.begun).for_each(|node| self.schedule_crash(node, *end, 0, until)),
            Kind::HangAll => (1..=self.begun).for_each(|node| self.hang(node, until)),
            Kind::Partition { apart } => self.between(apart, |sim, one, other| sim.partition(one, other)),
            Kind::FailedSync { node } => {
                if self.is_down(*node) {
                    return;
                }
                self.nodes[*node - 1].directory.disk.fail_next_sync();
                let deadline = self.elapsed() + SYNC_FAILURE_DEADLINE;
                let scheduled = Downtime::Scheduled { deadline, back_at: until, then: DiskOutcome::Intact };
                self.downtimes.insert(*node, scheduled);
            }
            Kind::LostDisk { node } => self.fail_disk(*node, DiskOutcome::Lost, until),
            Kind::CorruptLog { node } => self.fail_disk(*node, DiskOutcome::Corrupted, until),
            Kind::CorruptStore { node, corruption } => self.corrupt_store(*node, *corruption),
            Kind::Bridge { sides } => self.across(sides, |sim, one, other| sim.partition(one, other)),
            Kind::SlowDisk { node, latency } => self.nodes[*node - 1].faults.lock().disk_latency = *latency,
            Kind::HungDisk { node } => self.nodes[*node - 1].faults.lock().is_paused = true,
            Kind::FullDisk { node } => self.nodes[*node - 1].directory.disk.set_full(true),
            Kind::ClockJump { node, by_ms } => self.nodes[*node - 1].faults.lock().wall_ms += *by_ms,
            Kind::Join { node } => {
                self.begun = *node;
                run_on(&mut self.sim, &self.nodes[*node - 1]);
            }
            Kind::Decommission { node } => {
                self.leaving.insert(*node);
                self.nodes[*node - 1].faults.lock().leaves = true;
                self.desired_states.lock().insert(*node, NodeState::Decommissioning);
            }
            Kind::Drain { node } => drop(self.desired_states.lock().insert(*node, NodeState::Draining)),
            Kind::OneWay { from, to } => self.sim.partition_oneway(host(*from), host(*to)),
            Kind::Pause { node } => {
                self.nodes[*node - 1].faults.lock().is_paused = true;
                self.between(&[*node], |sim, one, other| sim.hold(one, other));
                self.sim.hold(host(*node), CLIENTS);
            }
            Kind::CutOff { node, only_responses: true } => self.sim.partition_oneway(host(*node), CLIENTS),
            Kind::CutOff { node, only_responses: false } => self.sim.partition(host(*node), CLIENTS),
            Kind::Slow { one, other, latency } => self.sim.set_link_latency(host(*one), host(*other), *latency),
        }
    }

    fn end(&mut self, kind: &Kind) {
        match kind {
            Kind::Crash { .. } | Kind::CrashAll { .. } | Kind::HangAll | Kind::FailedSync { .. } => {}
            Kind::LostDisk { .. } | Kind::CorruptLog { .. } | Kind::Join { .. } | Kind::Decommission { .. } => {}
            Kind::ClockJump { .. } | Kind::CorruptStore { .. } => {}
            Kind::Drain { node } => drop(self.desired_states.lock().insert(*node, NodeState::Active)),
            Kind::SlowDisk { node, .. } => self.nodes[*node - 1].faults.lock().disk_latency = Duration::ZERO,
            Kind::HungDisk { node } => self.nodes[*node - 1].faults.lock().is_paused = false,
            Kind::FullDisk { node } => self.nodes[*node - 1].directory.disk.set_full(false),
            Kind::Bridge { sides } => self.across(sides, |sim, one, other| sim.repair(one, other)),
            Kind::Partition { apart } => self.between(apart, |sim, one, other| sim.repair(one, other)),
            Kind::OneWay { from, to } => self.sim.repair_oneway(host(*from), host(*to)),
            Kind::Pause { node } => {
                self.nodes[*node - 1].faults.lock().is_paused = false;
                self.between(&[*node], |sim, one, other| sim.release(one, other));
                self.sim.release(host(*node), CLIENTS);
            }
            Kind::CutOff { node, .. } => self.sim.repair(host(*node), CLIENTS),
            Kind::Slow { one, other, .. } => {
                let usual = self.plan.latency_max;
                self.sim.set_link_latency(host(*one), host(*other), self.plan.latency_min);
                self.sim.set_link_max_message_latency(host(*one), host(*other), usual);
            }
        }
    }

    /// Applies `act` to every link between `these` nodes and the others.
    fn between(&self, these: &[usize], act: impl Fn(&Sim<'static>, String, String)) {
        for one in these {
            for other in (1..=self.begun).filter(|other| !these.contains(other)) {
                act(&self.sim, host(*one), host(other));
            }
        }
    }

    /// Applies `act` to every link between two sides.
    fn across(&self, [these, those]: &[Vec<usize>; 2], act: impl Fn(&Sim<'static>, String, String)) {
        for one in these {
            those.iter().for_each(|other| act(&self.sim, host(*one), host(*other)));
        }
    }

    /// Schedules a crash, if possible during a disk operation.
    fn schedule_crash(&mut self, number: usize, end: CrashKind, calls: u32, back_at: Duration) {
        if self.is_down(number) {
            return;
        }
        self.nodes[number - 1].directory.disk.crash_after(end, calls);
        let deadline = self.elapsed() + CRASH_DEADLINE;
        self.downtimes.insert(number, Downtime::Scheduled { deadline, back_at, then: DiskOutcome::Intact });
    }

    /// Hangs the node's disk and schedules a crash.
    fn hang(&mut self, number: usize, back_at: Duration) {
        if self.is_down(number) {
            return;
        }
        self.nodes[number - 1].directory.disk.hang();
        let deadline = self.elapsed() + HANGS_FOR;
        self.downtimes.insert(number, Downtime::Scheduled { deadline, back_at, then: DiskOutcome::Intact });
    }

    /// Schedules a power cut that also loses or corrupts the disk.
    fn fail_disk(&mut self, number: usize, what: DiskOutcome, back_at: Duration) {
        self.schedule_crash(number, CrashKind::PowerCut, 0, back_at);
        if let Some(Downtime::Scheduled { then, .. }) = self.downtimes.get_mut(&number) {
            *then = what;
        }
    }

    /// Whether the node is not running or is about to crash.
    fn is_down(&self, number: usize) -> bool {
        number > self.begun || self.downtimes.contains_key(&number)
    }

    /// Permanently stops the nodes that the cluster has removed.
    fn stop_removed_nodes(&mut self) {
        for number in self.leaving.clone() {
            let is_gone = matches!(self.downtimes.get(&number), Some(Downtime::Gone));
            if !is_gone && self.has_removed(number) {
                tracing::info!(node = number, "has left the cluster");
                let node = &self.nodes[number - 1];
                *node.serving.lock() = None;
                self.sim.crash(host(number));
                self.downtimes.insert(number, Downtime::Gone);
            }
        }
    }

    /// Gives an empty directory to each node that found its log corrupt or its disk restored.
    fn replace_corrupt_disks(&mut self) {
        let back_at = self.elapsed() + REPLACED_AFTER;
        for node in self.nodes.iter().filter(|node| std::mem::take(&mut node.faults.lock().cannot_start)) {
            tracing::info!(node = node.number, "gets an empty directory");
            self.sim.crash(host(node.number));
            node.directory.lose();
            self.downtimes.insert(node.number, Downtime::Down { back_at });
        }
    }

    fn crash_and_restart_nodes(&mut self) {
        let now = self.elapsed();
        for (number, downtime) in self.downtimes.clone() {
            let node = &self.nodes[number - 1];
            match downtime {
                Downtime::Scheduled { deadline, back_at, then } => {
                    let in_call = node.directory.disk.is_failed();
                    if in_call || deadline <= now {
                        tracing::info!(node = number, in_call, disk = ?then, "crashes");
                        *node.serving.lock() = None;
                        self.sim.crash(host(number));
                        match then {
                            DiskOutcome::Intact => {}
                            DiskOutcome::Lost => node.directory.lose(),
                            DiskOutcome::Corrupted => node.directory.disk.corrupt_log(),
                        }
                        self.downtimes.insert(number, Downtime::Down { back_at });
                    }
                }
                Downtime::Down { back_at } if back_at <= now => {
                    self.downtimes.remove(&number);
                    self.sim.bounce(host(number));
                }
                Downtime::Down { .. } | Downtime::Gone => {}
            }
        }
    }
}

fn simulation(plan: &Plan) -> Sim<'static> {
    let mut builder = turmoil::Builder::new();
    builder
        .rng_seed(plan.seed_for("turmoil"))
        .epoch(SystemTime::UNIX_EPOCH + Duration::from_millis(START.as_millis()))
        .simulation_duration(Duration::from_secs(24 * 3600))
        .tick_duration(plan.tick)
        .min_message_latency(plan.latency_min)
        .max_message_latency(plan.latency_max)
        .repair_rate(0.5)
        .tcp_capacity(4096)
        .enable_random_order();
    builder.fs().sync_probability(0.0).block_size(512);
    builder.build()
}

/// Starts a node on its host.
fn run_on(sim: &mut Sim<'static>, node: &SimulatedNode) {
    let of_host = node.clone();
    sim.host(host(node.number), move || {
        let node = of_host.clone();
        async move { node.live().await.map_err(|error| format!("{error:#}").into()) }
    });
}

fn node(number: usize, plan: &Arc<Plan>, network: &SimulatedNetwork) -> SimulatedNode {
    let disk = SimulatedDisk::new(plan.seed_for(&format!("disk of node {number}")));
    SimulatedNode {
        number,
        plan: Arc::clone(plan),
        directory: Directory::new(disk),
        port: ClientPort::new(number),
        network: network.clone(),
        serving: Arc::default(),
        faults: Arc::default(),
    }
}
