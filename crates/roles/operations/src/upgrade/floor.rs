//! Raises a cluster from before the last release to [`LEVEL_MIN`], unless it still has a node of an older build.

use super::Upgrade;
use super::builds::Builds;
use super::wait::INTERVAL;
use anabranch_catalog::{LEVEL_MIN, ShardMap, UpdateNode};
use anabranch_cluster::{MetadataNode, UpgradeCall, propose};
use anabranch_types::{GroupId, NodeId, majority};
use std::time::Duration;

/// How long the others wait for a silent node. One of an older build is silent while it starts.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The cluster can neither use this build's formats, nor run without them.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster is at feature level {level}, this build needs {LEVEL_MIN}, and node {node} runs an older build, at \
     {address}. Start the old binary here again. Then either upgrade to the release before this build and run \
     `anabranch upgrade finish`, or stop all nodes and start them all with this build"
)]
pub struct OlderNode {
    node: NodeId,
    address: String,
    level: u16,
}

impl Upgrade {
    /// Waits for as long as the catalog lacks a majority.
    pub async fn reach_floor(&self) -> Result<(), OlderNode> {
        let mut has_majority_since = None;
        while self.view.load().is_below_floor() {
            let builds = self.call_all(UpgradeCall::Report).await;
            // The stored level is stale on a node that was down, so only a current view may refuse or raise.
            let version = self.metadata.version().await;
            let view = self.view.load();
            let is_due = view.is_below_floor() && version.is_ok_and(|version| version <= view.map.version());
            if let Some(node) = builds.below(self.update.feature_level).next().filter(|_| is_due) {
                let address = view.map.node(node).map(|node| node.addresses.peer().to_string()).unwrap_or_default();
                return Err(OlderNode { node, address, level: view.feature_level });
            }

            let now = self.env.clock.monotonic();
            has_majority_since =
                (is_due && has_majority(&builds, &view.map)).then(|| has_majority_since.unwrap_or(now));
            if has_majority_since.is_some_and(|since| builds.down().is_empty() || now >= since + SILENCE_MAX) {
                self.announce_floor(&builds, &view.map).await;
            }
            self.view.wait_within(INTERVAL, |view| !view.is_below_floor()).await;
        }
        Ok(())
    }

    /// Announces for this node and the silent ones. The others know their own addresses better.
    async fn announce_floor(&self, builds: &Builds, map: &ShardMap) {
        for node in map.nodes().filter(|node| node.feature_level < LEVEL_MIN) {
            let update = match builds.0.get(&node.id) {
                _ if node.id == self.update.node => UpdateNode { feature_level: LEVEL_MIN, ..self.update.clone() },
                Some(None) => UpdateNode::on_behalf_of(node, LEVEL_MIN),
                _ => continue,
            };
            let outcome = propose(&self.metadata, &update).await;
            tracing::info!(node = %node.id, ?outcome, "announced feature level {LEVEL_MIN}");
        }
    }
}

/// Whether a majority of the catalog's voters has reported. A commit proves less: older builds that are starting vote.
fn has_majority(builds: &Builds, map: &ShardMap) -> bool {
    let voters = Vec::from_iter(map.group(GroupId::METADATA).into_iter().flat_map(|catalog| catalog.members()));
    let reported = voters.iter().filter(|voter| matches!(builds.0.get(&voter.node), Some(Some(_))));
    reported.count() >= majority(voters.len())
}
