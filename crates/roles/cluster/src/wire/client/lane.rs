//! One connection to another node, opened on demand and reopened after failures.

use super::Common;
use super::connection::Connection;
use super::dial::dial;
use crate::wire::sources::{Source, SourceAddresses};
use anabranch_runtime::{Backoff, OnFailure};
use anabranch_types::{Monotonic, NodeId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::watch;

/// No connection is available, so nothing was sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoLink(pub String);

pub(super) struct Lane {
    /// For logs.
    name: &'static str,
    pub node: NodeId,
    pub common: Arc<Common>,
    /// Whether the last reply to a read was too large to gain from the read stream.
    pub has_large_reads: AtomicBool,
    state: watch::Sender<State>,
    backoff: Mutex<Backoff>,
}

enum State {
    /// Attempts are numbered, so that an abandoned one cannot overwrite the state of the next.
    Idle {
        attempt: u64,
    },
    Connecting {
        attempt: u64,
        address: String,
    },
    Ready {
        attempt: u64,
        connection: Connection,
    },
    /// Backing off until the time `until`, unless the address changes or the node connects to this one.
    Waiting {
        attempt: u64,
        address: String,
        until: Monotonic,
        reason: String,
        /// The node's latest connection to this one when the attempt began.
        source: Option<Source>,
    },
}

enum Step {
    Use(Connection),
    Fail(String),
    Wait,
    /// Start this attempt, then wait.
    Connect(u64),
}

impl State {
    fn attempt(&self) -> u64 {
        match self {
            State::Idle { attempt }
            | State::Connecting { attempt, .. }
            | State::Ready { attempt, .. }
            | State::Waiting { attempt, .. } => *attempt,
        }
    }

    fn step(&self, address: &str, sources: &SourceAddresses, now: Monotonic) -> Step {
        match self {
            State::Ready { connection, .. } if connection.leads_to(address) => Step::Use(connection.clone()),
            State::Connecting { address: connecting, .. } if connecting == address => Step::Wait,
            State::Waiting { address: failed, until, reason, source, .. }
                if failed == address && now < *until && *source == sources.get(address) =>
            {
                Step::Fail(reason.clone())
            }
            State::Idle { .. } | State::Ready { .. } | State::Connecting { .. } | State::Waiting { .. } => {
                Step::Connect(self.attempt() + 1)
            }
        }
    }
}

impl Lane {
    pub fn new(name: &'static str, node: NodeId, common: Arc<Common>) -> Self {
        let backoff = Mutex::new(Backoff::new(common.options.reconnect));
        Lane {
            name,
            node,
            common,
            has_large_reads: AtomicBool::new(false),
            state: watch::Sender::new(State::Idle { attempt: 0 }),
            backoff,
        }
    }

    /// Waits for the connection. Cancel-safe: connecting continues in the background.
    ///
    /// # Errors
    /// [`NoLink`] if the node is unknown, the path is closed, or the lane is backing off after a failure.
    pub async fn connection(self: &Arc<Self>) -> Result<Connection, NoLink> {
        if self.is_closed() {
            return Err(NoLink(format!(
                "the path to node {} is closed, because one of its nodes has withdrawn",
                self.node
            )));
        }
        self.connection_for_probes().await
    }

    pub fn is_closed(&self) -> bool {
        self.common.options.vitals.is_closed(self.common.identification.this.node, self.node)
    }

    /// Like [`Lane::connection`], also on a closed path.
    pub async fn connection_for_probes(self: &Arc<Self>) -> Result<Connection, NoLink> {
        let mut changes = self.state.subscribe();
        loop {
            let peer = self.common.peers.dial_address(self.node);
            let peer = peer.ok_or_else(|| NoLink(format!("node {} is unknown", self.node)))?;
            if peer.address.is_empty() {
                return Err(NoLink(format!("node {} has no peer listener", self.node)));
            }

            match self.step(&peer.address) {
                Step::Use(connection) => return Ok(connection.to(peer.incarnation)),
                Step::Fail(reason) => return Err(NoLink(reason)),
                Step::Connect(attempt) => {
                    let lane = Arc::clone(self);
                    let connecting = async move { lane.run(attempt, peer.address).await };
                    self.common.env.tasks.spawn_until_stopped("peer_link", OnFailure::Log, connecting);
                }
                Step::Wait => {}
            }

            if changes.changed().await.is_err() {
                return Err(NoLink("the link has ended".to_owned()));
            }
        }
    }

    /// The connection, if it is open now.
    pub fn connected(&self) -> Option<Connection> {
        let peer = self.common.peers.dial_address(self.node).filter(|_| !self.is_closed())?;
        let state = self.state.borrow();
        let State::Ready { connection, .. } = &*state else { return None };
        connection.leads_to(&peer.address).then(|| connection.clone().to(peer.incarnation))
    }

    /// Lets the next call open a new connection. The present one closes after its open calls.
    pub fn reconnect(&self) {
        self.state.send_modify(|state| *state = State::Idle { attempt: state.attempt() + 1 });
    }

    /// Waits until the connection is lost or replaced. Cancel-safe.
    pub async fn changed(&self) {
        drop(self.state.subscribe().changed().await);
    }

    /// Decides the next step, and records a new attempt in the state.
    fn step(&self, address: &str) -> Step {
        let now = self.common.env.clock.monotonic();
        let mut step = Step::Wait;
        self.state.send_if_modified(|state| {
            step = state.step(address, &self.common.options.sources, now);
            let Step::Connect(attempt) = step else { return false };
            *state = State::Connecting { attempt, address: address.to_owned() };
            false
        });
        step
    }

    /// Connects and holds the connection until it ends.
    async fn run(&self, attempt: u64, address: String) {
        let source = self.common.options.sources.get(&address);
        let detour = self.common.detours.lock().get(&self.node).cloned();
        let reason = match dial(self, &address, detour).await {
            Ok((connection, driver)) => {
                let since = self.common.env.clock.monotonic();
                let route = connection.route().clone();
                self.become_if_current(attempt, || State::Ready { attempt, connection });
                tracing::info!(node = %self.node, lane = self.name, "connected");

                let ended = tokio::select! {
                    ended = driver => ended,
                    () = route.replaced(&self.common) => Ok(()),
                };

                if self.common.env.clock.monotonic() - since > self.common.options.reconnect.longest {
                    self.backoff.lock().reset();
                }
                let reason = ended.err().map_or_else(|| "it was closed".to_owned(), |error| error.to_string());
                tracing::info!(node = %self.node, lane = self.name, reason, "connection lost");
                reason
            }
            Err(NoLink(reason)) => reason,
        };

        tracing::debug!(node = %self.node, lane = self.name, reason, "no connection");
        self.common.suspected.lock().insert(self.node);
        let wait = self.backoff.lock().next_wait(&*self.common.env.random).unwrap_or_default();
        let until = self.common.env.clock.monotonic() + wait;
        self.become_if_current(attempt, || State::Waiting { attempt, address, until, reason, source });
    }

    fn become_if_current(&self, attempt: u64, next: impl FnOnce() -> State) {
        self.state.send_if_modified(|state| {
            let is_current = state.attempt() == attempt;
            if is_current {
                *state = next();
            }
            is_current
        });
    }
}
