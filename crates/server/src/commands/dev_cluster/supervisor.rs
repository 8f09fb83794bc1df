//! The parent's main loop: start the nodes, print their addresses, wait for a signal, drain them.

use super::child::{Child, Event};
use super::error::ClusterError;
use super::external_node;
use super::node::{NodePlan, Ready};
use super::plan::ClusterPlan;
use super::replication;
use crate::listeners::{ListenError, announce, listen};
use crate::run::{RunError, Signals, StopSignal};
use anabranch_runtime::Env;
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::sync::mpsc;

/// The target of the parent's log lines. The path of this module would take half of a line.
const LOG: &str = "anabranch_server::dev";
/// The capacity of the event queue: a few events per node.
const EVENTS_MAX: usize = 64;
/// How often to log which nodes the parent is waiting for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long the groups of a new cluster may take to get their replicas.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to retry, and how often, while a process that just exited still holds its ports.
const PORT_TIMEOUT: Duration = Duration::from_secs(2);
const PORT_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Tracks the nodes of a local cluster.
pub(super) struct Supervisor {
    plan: ClusterPlan,
    env: Env,
    sender: mpsc::Sender<Event>,
    events: mpsc::Receiver<Event>,
    /// The running children.
    children: BTreeMap<u8, Child>,
    /// The nodes that are ready, with their pids.
    ready: BTreeMap<u8, (u32, Ready)>,
    /// Whether a node has been given the `--stream` flags.
    streams_assigned: bool,
    /// Whether this process has started any node.
    has_started: bool,
}

/// The next thing for the supervisor to handle.
enum Next {
    Event(Event),
    Signal(StopSignal),
    Progress,
}

impl Supervisor {
    pub(super) fn new(plan: ClusterPlan, env: Env) -> Self {
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let children = BTreeMap::new();
        let ready = BTreeMap::new();
        Supervisor { plan, env, sender, events, children, ready, streams_assigned: false, has_started: false }
    }

    /// Starts the nodes, prints their addresses, and runs until a stop signal.
    ///
    /// # Errors
    /// A node failed to start or to drain, or all nodes exited.
    pub(super) async fn run(mut self, mut signals: Signals) -> anyhow::Result<()> {
        let stopped = match self.start_all(&mut signals).await {
            Ok(Some(signal)) => Ok(signal),
            Ok(None) => {
                self.warn_of_uncreated_streams();
                self.announce();
                self.watch(&mut signals).await
            }
            Err(error) => Err(error),
        };
        match stopped {
            Ok(signal) => {
                tracing::info!(target: LOG, %signal, "stopping the nodes");
                self.drain(&mut signals).await
            }
            Err(error) => {
                // Report the original error, not the result of the drain.
                let _drained = self.drain(&mut signals).await;
                Err(error.into())
            }
        }
    }

    /// Starts the nodes that are not running. Returns the signal if one arrives before all are ready.
    async fn start_all(&mut self, signals: &mut Signals) -> Result<Option<StopSignal>, ClusterError> {
        let mut waves: Vec<Vec<u8>> = vec![self.plan.nodes.keys().copied().collect()];
        let first_alone = self.plan.first_node_bootstraps();
        if first_alone {
            // Start them one at a time, so that node IDs match directory numbers.
            waves = self.plan.nodes.keys().map(|number| vec![*number]).collect();
        }
        for wave in waves {
            for number in &wave {
                if self.plan.directory.is_node_running(*number)? {
                    tracing::info!(target: LOG, node = number, "the node is already running");
                    external_node::watch(&self.plan.nodes[number], &self.sender, &self.env);
                } else {
                    self.start(*number, first_alone && *number == 1).await?;
                }
            }
            let signal = self.wait_until_ready(&wave.into_iter().collect(), first_alone, signals).await?;
            if signal.is_some() {
                return Ok(signal);
            }
        }
        if first_alone { self.wait_until_replicated(signals).await } else { Ok(None) }
    }

    /// Waits for a new cluster's groups to get their replicas. Returns the signal if one arrives first. A timeout is
    /// not an error: the cluster serves with fewer replicas.
    async fn wait_until_replicated(&mut self, signals: &mut Signals) -> Result<Option<StopSignal>, ClusterError> {
        let Some(first) = self.plan.nodes.get(&1) else { return Ok(None) };
        replication::watch(first, self.plan.nodes.len(), &self.sender, &self.env);
        let ends_at = self.env.clock.monotonic() + REPLICATION_TIMEOUT;
        loop {
            match self.next(signals).await {
                Next::Signal(signal) => return Ok(Some(signal)),
                Next::Event(Event::Replicated) => return Ok(None),
                Next::Event(Event::Ended { number, status }) => {
                    self.children.remove(&number);
                    let start = self.plan.start_command(number).to_string();
                    return Err(ClusterError::EndedEarly { number, status, start });
                }
                Next::Progress if self.env.clock.monotonic() > ends_at => {
                    tracing::warn!(target: LOG, "some groups still lack replicas; continuing without them");
                    return Ok(None);
                }
                Next::Progress => tracing::info!(target: LOG, "waiting for every group to get its replicas"),
                Next::Event(Event::Ready { .. } | Event::Left { .. } | Event::Unresponsive { .. }) => {}
            }
        }
    }

    async fn start(&mut self, number: u8, bootstraps: bool) -> Result<(), ClusterError> {
        self.wait_for_ports(number).await?;
        let creates_streams = !std::mem::replace(&mut self.streams_assigned, true);
        let command = self.plan.launch_command(number, bootstraps, creates_streams);
        let spawned = Child::spawn(number, self.plan.nodes.len(), &command, &self.sender, &self.env.tasks);
        let start = command.to_string();
        let child = spawned.map_err(|source| ClusterError::Spawn { number, start, source })?;
        tracing::info!(target: LOG, node = number, pid = child.pid, "started the node");
        self.children.insert(number, child);
        self.has_started = true;
        Ok(())
    }

    /// Checks the node's ports first, so that the error can name the port and where it was configured.
    async fn wait_for_ports(&self, number: u8) -> Result<(), ClusterError> {
        let NodePlan { api, tls, peer, .. } = self.plan.nodes[&number];
        for address in [api, tls, peer] {
            self.wait_for_port(address).await.map_err(|source| ClusterError::Port {
                number,
                from_ports_file: self.plan.uses_ports_file,
                source,
            })?;
        }
        Ok(())
    }

    async fn wait_for_port(&self, address: SocketAddr) -> Result<(), ListenError> {
        let ends_at = self.env.clock.monotonic() + PORT_TIMEOUT;
        loop {
            match listen(address).await {
                Err(ListenError::PortTaken { .. }) if self.env.clock.monotonic() < ends_at => {
                    self.env.sleep(PORT_RETRY_INTERVAL).await;
                }
                listened => return listened.map(drop),
            }
        }
    }

    /// Waits until all nodes in `wave` are ready. Returns the signal if one arrives first.
    async fn wait_until_ready(
        &mut self,
        wave: &BTreeSet<u8>,
        first_alone: bool,
        signals: &mut Signals,
    ) -> Result<Option<StopSignal>, ClusterError> {
        loop {
            let awaited: Vec<_> = wave.iter().filter(|number| !self.ready.contains_key(number)).collect();
            if awaited.is_empty() {
                return Ok(None);
            }
            match self.next(signals).await {
                Next::Signal(signal) => return Ok(Some(signal)),
                Next::Progress => {
                    tracing::info!(target: LOG, nodes = listed(&awaited), "waiting for nodes to become ready")
                }
                Next::Event(Event::Ended { number, status }) => {
                    self.children.remove(&number);
                    let start = self.plan.start_command(number).to_string();
                    return Err(ClusterError::EndedEarly { number, status, start });
                }
                Next::Event(Event::Left { number }) => self.start(number, first_alone && number == 1).await?,
                Next::Event(Event::Unresponsive { number }) => {
                    let endpoint = format!("http://{}", self.plan.nodes[&number].local_api());
                    return Err(ClusterError::Unresponsive { number, endpoint });
                }
                Next::Event(Event::Ready { number, pid, ready }) => {
                    self.ready.insert(number, (pid, ready));
                }
                Next::Event(Event::Replicated) => {}
            }
        }
    }

    /// The first node that the parent starts creates the streams. Warns if it started none.
    fn warn_of_uncreated_streams(&self) {
        let streams = self.plan.streams();
        if !self.streams_assigned && !streams.is_empty() {
            tracing::warn!(
                target: LOG,
                %streams,
                "ignoring --stream because all nodes were already running; use CreateStream instead"
            );
        }
    }

    /// Prints one line per node in ID order, then the first node's ready line. The parent prints nothing else to
    /// stdout.
    fn announce(&self) {
        let mut nodes: Vec<_> = self.ready.iter().collect();
        nodes.sort_by_key(|(_, (_, ready))| ready.id);
        for (number, (pid, ready)) in &nodes {
            announce(&ready.node_line(*pid, &self.plan.nodes[number], &self.plan.start_command(**number)));
        }
        if let Some((number, (_, first))) = nodes.first() {
            announce(&first.ready_line(&self.plan.nodes[number]));
        }

        let endpoints: Vec<_> = self.plan.nodes.values().map(|node| format!("http://{}", node.local_api())).collect();
        tracing::info!(target: LOG, "to let commands use every node: export ANABRANCH_ENDPOINT={}", endpoints.join(","));
    }

    /// Waits for a signal. A node that exits is logged and not restarted.
    async fn watch(&mut self, signals: &mut Signals) -> Result<StopSignal, ClusterError> {
        loop {
            match self.next(signals).await {
                Next::Signal(signal) => return Ok(signal),
                Next::Event(Event::Ended { number, status }) => self.log_exit(number, status),
                Next::Progress
                | Next::Event(
                    Event::Ready { .. } | Event::Left { .. } | Event::Unresponsive { .. } | Event::Replicated,
                ) => {}
            }
            if self.has_started && self.children.is_empty() {
                return Err(ClusterError::AllEnded);
            }
        }
    }

    fn log_exit(&mut self, number: u8, status: ExitStatus) {
        let Some(child) = self.children.remove(&number) else { return };
        let id = self.ready.get(&number).map_or(0, |(_, ready)| ready.id.0);
        let start = self.plan.start_command(number);
        tracing::warn!(
            target: LOG,
            node = number, id, pid = child.pid, %status, %start,
            "the node exited and will not be restarted"
        );
    }

    /// Drains the children. A second signal kills them.
    async fn drain(&mut self, signals: &mut Signals) -> anyhow::Result<()> {
        let mut undrained = Vec::new();
        let mut second_signal = None;
        self.children.values().for_each(Child::drain);
        while !self.children.is_empty() {
            match self.next(signals).await {
                Next::Signal(signal) => {
                    second_signal = Some(signal);
                    self.children.values().for_each(Child::end);
                }
                Next::Progress => {
                    tracing::info!(
                        target: LOG,
                        nodes = listed(&self.children.keys().collect::<Vec<_>>()),
                        "waiting for nodes to exit"
                    );
                }
                Next::Event(Event::Ended { number, status }) => {
                    self.children.remove(&number);
                    if !status.success() && !self.terminated_during_startup(number, status) {
                        undrained.push(format!("node {number} exited with {status}"));
                    }
                }
                Next::Event(
                    Event::Ready { .. } | Event::Left { .. } | Event::Unresponsive { .. } | Event::Replicated,
                ) => {}
            }
        }
        match (second_signal, undrained.is_empty()) {
            (Some(signal), _) => Err(RunError::StoppedTwice(signal).into()),
            (None, false) => Err(ClusterError::NotDrained(undrained).into()),
            (None, true) => {
                tracing::info!(target: LOG, "the nodes have drained");
                Ok(())
            }
        }
    }

    /// Whether SIGTERM arrived before the node installed its handler. Such a node had nothing to drain.
    fn terminated_during_startup(&self, number: u8, status: ExitStatus) -> bool {
        !self.ready.contains_key(&number) && status.signal() == Some(Signal::TERM.as_raw())
    }

    async fn next(&mut self, signals: &mut Signals) -> Next {
        tokio::select! {
            signal = signals.next() => Next::Signal(signal),
            event = self.events.recv() => Next::Event(event.expect("the supervisor holds a sender")),
            () = self.env.sleep(PROGRESS_INTERVAL) => Next::Progress,
        }
    }
}

/// Formats as `node 1, node 3`.
fn listed(numbers: &[&u8]) -> String {
    numbers.iter().map(|number| format!("node {number}")).collect::<Vec<_>>().join(", ")
}
