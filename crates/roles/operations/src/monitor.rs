//! Watches the cluster from this node: its gauges, its warnings, and this node's readiness after a start.
//!
//! The catalog's voters survey all nodes, with the polls of their leader controllers. Another node surveys only while
//! it starts or has no usable [`summary`], so all of this works without a quorum.

mod diagnosis;
mod outage;
mod pools;
mod readiness;
mod redundancy;
mod repairs;
mod summary;
mod survey;
mod users_files;
mod writes;

pub use diagnosis::Diagnosis;
pub use survey::{Survey, Surveyor};

use crate::health::Health;
use crate::metrics;
use anabranch_catalog::{Lasting, ShardMap};
use anabranch_cluster::{KnownPeers, Vitals};
use anabranch_metadata::MetadataService;
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{GroupId, Monotonic, NodeId};
use parking_lot::Mutex;
pub use readiness::Readiness;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The pause between surveys.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long a voter waits for its leader controller, which has the same pause, before it polls for itself.
const POLL_WAIT: Duration = Duration::from_millis(2_500);
/// The pause while this node is not ready yet.
const STARTING_INTERVAL: Duration = Duration::from_millis(500);
/// How long a node must be silent, or a group without a leader, before it is reported. An election takes less.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// This module's part of the node's readiness.
const PART: &str = "replicas";

/// The nodes that the monitor considers down. Clones share them.
pub type DownNodes = Arc<Mutex<BTreeSet<NodeId>>>;

/// The repairs that the monitor saw last, one sentence each. Clones share them.
pub type Repairs = Arc<Mutex<Vec<String>>>;

pub struct Monitor {
    pub this: NodeId,
    pub surveyor: Surveyor,
    pub service: MetadataService,
    pub vitals: Arc<Vitals>,
    pub readiness: Readiness,
    pub peers: Arc<KnownPeers>,
    pub health: Health,
    pub down: DownNodes,
    pub repairs: Repairs,
}

impl Monitor {
    /// Runs until the node stops. The only node of a cluster is assessed at once, because that needs no network.
    pub async fn start(mut self, env: &Env) {
        self.health.unready(PART, "the node has not heard from the others yet");
        let is_alone = self.surveyor.view.load().map.nodes().count() == 1;
        let is_ready = is_alone && self.assess(&self.surveyor.survey(None).await, env.clock.monotonic());
        env.tasks.spawn_until_stopped("monitor", OnFailure::ShutDown, self.run(is_ready, env.clone()));
    }

    async fn run(mut self, mut is_ready: bool, env: Env) {
        let mut silent = Faults::new();
        let mut leaderless = Faults::new();
        let mut level = None;
        let mut poll = None;
        loop {
            self.publish_feature_level(&mut level);
            // A node that is still starting does not warn of others that are starting too.
            let warns = is_ready;
            let map = Arc::clone(&self.surveyor.view.load().map);
            let now = env.clock.monotonic();
            if is_ready && let Some(shared) = summary::usable(self.this, &map, self.vitals.all(self.this, now)) {
                self.publish_nodes(&map, silent.update(shared.down.clone(), now), warns);
                log_groups(leaderless.update(BTreeSet::new(), now), warns);
                metrics::cluster(&summary::health(&shared, &map, &silent.reported), 0);
                self.publish_repairs(shared.repairs);
            } else {
                metrics::surveys().increment(1);
                let mut survey = self.surveyor.survey(poll).await;
                // Faults are dated by the start, because the ends of two surveys can be less than an interval apart.
                let ended = env.clock.monotonic();
                is_ready = is_ready || self.assess(&survey, ended);
                if map.votes_on_catalog(self.this) {
                    self.vitals.publish_survey(survey.summary(), ended);
                }
                self.publish_nodes(&survey.map, silent.update(std::mem::take(&mut survey.down), now), warns);
                survey.down.clone_from(&silent.reported);
                log_groups(leaderless.update(survey.groups_without_leader().collect(), now), warns);
                metrics::cluster(&survey.health(), leaderless.reported.len());
                self.publish_repairs(survey.repairs());
            }
            metrics::groups_aged().set(map.aged_groups_in_use().count() as f64);
            if let Some(began) = map.last_backup() {
                metrics::last_backup().set(began.as_secs() as f64);
                metrics::backup_interval().set(map.backup_interval());
            }

            let pause = match is_ready {
                true if map.votes_on_catalog(self.this) => POLL_WAIT,
                true => INTERVAL,
                false => STARTING_INTERVAL,
            };
            poll = self.service.next_poll(pause).await;
        }
    }

    /// Publishes the cluster's feature level, unless it is the `published` one.
    fn publish_feature_level(&self, published: &mut Option<u16>) {
        let level = self.surveyor.view.load().feature_level;
        if published.replace(level) != Some(level) {
            metrics::cluster_feature_level().set(level);
            tracing::info!(cluster_feature_level = level, "the cluster rejects builds below its feature level");
        }
    }

    /// Publishes and logs the nodes that are newly down (true) or up (false).
    fn publish_nodes(&self, map: &ShardMap, changes: Vec<(NodeId, bool)>, warns: bool) {
        for (node, is_down) in changes {
            if is_down {
                self.down.lock().insert(node);
            } else {
                self.down.lock().remove(&node);
            }
            let Some(known) = map.node(node) else { continue };
            let name = known.name.as_str();
            let peer = known.addresses.peer();
            match is_down {
                true if warns && !map.is_disposable(known) => tracing::warn!(%node, name, peer, "node is down"),
                true => tracing::info!(%node, name, peer, "node does not respond"),
                false => tracing::info!(%node, name, peer, "node responds again"),
            }
        }
    }

    /// Publishes `repairs`, and logs the new ones.
    fn publish_repairs(&self, repairs: Vec<String>) {
        let mut known = self.repairs.lock();
        for repair in repairs.iter().filter(|repair| !known.contains(repair)) {
            tracing::info!(repair = repair.as_str(), "a group needs repair");
        }
        *known = repairs;
    }

    /// Publishes this node's readiness, and returns whether it is ready.
    fn assess(&mut self, survey: &Survey, now: Monotonic) -> bool {
        let waiting = self.readiness.waiting_for(survey, &self.peers.callers(), now);
        match &waiting {
            Some(reason) => self.health.unready(PART, reason),
            None => self.health.ready(PART),
        }
        waiting.is_none()
    }
}

fn log_groups(changes: Vec<(GroupId, bool)>, warns: bool) {
    for (group, has_no_leader) in changes {
        match has_no_leader {
            true if warns => tracing::warn!(%group, "group has no leader: it needs a majority of its nodes"),
            true => tracing::info!(%group, "group has no leader yet"),
            false => tracing::info!(%group, "group has a leader again"),
        }
    }
}

/// The faults that have lasted for [`REPORT_AFTER`].
struct Faults<K> {
    lasting: Lasting<K>,
    reported: BTreeSet<K>,
}

impl<K: Ord + Copy> Faults<K> {
    fn new() -> Self {
        Faults { lasting: Lasting::default(), reported: BTreeSet::new() }
    }

    /// Records the `faults` at `now`. Returns those that are newly reported (true) or no longer reported (false).
    fn update(&mut self, faults: BTreeSet<K>, now: Monotonic) -> Vec<(K, bool)> {
        let lasting = self.lasting.observe(faults, REPORT_AFTER, now);
        let before = std::mem::replace(&mut self.reported, lasting.into_iter().collect());
        before.symmetric_difference(&self.reported).map(|key| (*key, self.reported.contains(key))).collect()
    }
}

#[cfg(test)]
mod tests;
