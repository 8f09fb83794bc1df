//! The node's startup, readiness and liveness state.
//!
//! Components report their state here, and the server's endpoints serve it. Probes never contact peers or the disk.

use anabranch_admin_api::ProbeResult;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A node's lifecycle phase. It only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Phase {
    /// Opening the data directory and replaying the log.
    #[default]
    Starting,
    /// Every component has started.
    Serving,
    /// Finishing in-flight work and rejecting new work.
    Draining,
}

/// The node's health, shared by its components. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Health {
    state: Arc<Mutex<State>>,
    /// Notified when the deployment wants this node back after its removal.
    pub rejoin_requests: Arc<tokio::sync::Notify>,
}

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    /// Whether the node ever reached `Serving`. It may start to drain before that.
    started: bool,
    is_removed: bool,
    /// The components that cannot serve, with their reasons.
    unready: BTreeMap<&'static str, String>,
}

impl Health {
    /// Creates the health of a starting node.
    pub fn new() -> Self {
        Health::default()
    }

    /// Advances to `phase`. Never goes back: a node that began to drain during startup stays draining.
    pub fn enter(&self, phase: Phase) {
        let mut state = self.state.lock();
        state.started |= phase == Phase::Serving;
        state.phase = state.phase.max(phase);
    }

    pub fn phase(&self) -> Phase {
        self.state.lock().phase
    }

    /// Marks `part` as not ready. Replaces its previous reason.
    pub fn unready(&self, part: &'static str, reason: impl Into<String>) {
        self.state.lock().unready.insert(part, reason.into());
    }

    pub fn ready(&self, part: &'static str) {
        self.state.lock().unready.remove(part);
    }

    /// Records that the cluster has removed this node, whose view of it is therefore stale for ever.
    pub fn set_removed(&self) {
        self.state.lock().is_removed = true;
    }

    pub fn is_removed(&self) -> bool {
        self.state.lock().is_removed
    }

    /// The startup probe. Once it passes, it passes until the process exits.
    pub fn has_started(&self) -> ProbeResult {
        let state = self.state.lock();
        match (state.started, state.phase) {
            (true, _) => passed(),
            (false, Phase::Draining) => failed("the node was stopped during startup"),
            (false, Phase::Starting | Phase::Serving) => failed("the node is starting"),
        }
    }

    /// The readiness probe. Fails as soon as the node drains, so that no new clients are sent to it.
    pub fn is_ready(&self) -> ProbeResult {
        let state = self.state.lock();
        let of_phase = match state.phase {
            Phase::Starting => Some("the node is starting".to_owned()),
            Phase::Draining => Some("the node is draining".to_owned()),
            Phase::Serving => None,
        };
        let of_parts = state.unready.iter().map(|(part, reason)| format!("{part}: {reason}"));
        let reasons: Vec<_> = of_phase.into_iter().chain(of_parts).collect();
        ProbeResult { ok: reasons.is_empty(), reasons }
    }

    /// The liveness probe. Always passes, because losing a quorum must not restart the surviving nodes.
    pub fn is_alive(&self) -> ProbeResult {
        passed()
    }
}

fn passed() -> ProbeResult {
    ProbeResult { ok: true, reasons: Vec::new() }
}

fn failed(reason: &str) -> ProbeResult {
    ProbeResult { ok: false, reasons: vec![reason.to_owned()] }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Started, ready, alive.
    fn probes(health: &Health) -> (bool, bool, bool) {
        (health.has_started().ok, health.is_ready().ok, health.is_alive().ok)
    }

    #[test]
    fn a_node_is_started_then_ready_then_only_alive() {
        let health = Health::new();
        assert_eq!(probes(&health), (false, false, true));
        health.enter(Phase::Serving);
        assert_eq!(probes(&health), (true, true, true));
        health.enter(Phase::Draining);
        assert_eq!(probes(&health), (true, false, true));
    }

    #[test]
    fn a_node_that_is_stopped_during_startup_has_not_started() {
        let health = Health::new();
        health.enter(Phase::Draining);
        assert_eq!(probes(&health), (false, false, true));
    }

    #[test]
    fn a_draining_node_does_not_serve_again() {
        let health = Health::new();
        health.enter(Phase::Draining);
        health.enter(Phase::Serving);
        assert_eq!(health.phase(), Phase::Draining);
    }

    #[test]
    fn every_part_that_cannot_serve_is_named_with_its_reason() {
        let health = Health::new();
        health.enter(Phase::Serving);
        health.unready("storage", "group 3 has no leader");
        health.unready("gateway", "no shard map");
        health.unready("gateway", "the shard map is old");
        assert_eq!(health.is_ready().reasons, ["gateway: the shard map is old", "storage: group 3 has no leader"]);
        health.ready("gateway");
        health.ready("storage");
        assert!(health.is_ready().ok);
    }
}
