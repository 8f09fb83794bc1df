//! Decides from the reports of all nodes how far an upgrade is.

use anabranch_cluster::UpgradeReport;
use anabranch_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The report of every node in the catalog. `None` if it did not respond.
pub(super) struct Builds(pub BTreeMap<NodeId, Option<UpgradeReport>>);

impl Builds {
    fn reports(&self) -> impl Iterator<Item = &UpgradeReport> {
        self.0.values().flatten()
    }

    /// The level of the newest build.
    pub fn target(&self) -> u16 {
        self.reports().map(|report| report.feature_level).max().unwrap_or(0)
    }

    /// The level of the build of `node`, if it has responded.
    pub fn level(&self, node: NodeId) -> Option<u16> {
        Some(self.0.get(&node)?.as_ref()?.feature_level)
    }

    pub fn older(&self) -> Vec<u64> {
        self.below(self.target()).map(|node| node.0).collect()
    }

    /// The nodes that have reported a build below `level`.
    pub fn below(&self, level: u16) -> impl Iterator<Item = NodeId> {
        let is_below =
            move |report: &Option<UpgradeReport>| report.as_ref().is_some_and(|own| own.feature_level < level);
        self.0.iter().filter(move |(_, report)| is_below(report)).map(|(node, _)| *node)
    }

    pub fn down(&self) -> Vec<u64> {
        self.0.iter().filter(|(_, report)| report.is_none()).map(|(node, _)| node.0).collect()
    }

    /// Each sentence once. None while a node is older, because it rejects the keys that the remedies add.
    pub fn obstacles(&self) -> Vec<String> {
        let all: BTreeSet<_> = self.reports().flat_map(|report| &report.obstacles).collect();
        if self.older().is_empty() { all.into_iter().cloned().collect() } else { Vec::new() }
    }

    /// The lowest count decides, because only the node itself may know that it was rolled back.
    fn waited(&self) -> Duration {
        self.reports().filter_map(|report| report.waited).min().unwrap_or_default()
    }

    /// What is left of the longest wait that a node has configured.
    pub fn remaining(&self) -> Duration {
        self.reports().map(|report| report.wait).max().unwrap_or_default().saturating_sub(self.waited())
    }

    pub fn is_due(&self) -> bool {
        self.older().is_empty() && self.down().is_empty() && self.obstacles().is_empty() && self.remaining().is_zero()
    }

    /// Advances a node's `own` count. A node that is down pauses it, because the new build may be the cause. A new node
    /// adopts the cluster's count, so that scaling does not postpone the end.
    pub fn count(&self, own: Option<Duration>, elapsed: Duration) -> Option<Duration> {
        if !self.older().is_empty() {
            return Some(Duration::ZERO);
        }
        if !self.down().is_empty() {
            return own;
        }
        Some(own.unwrap_or_else(|| self.waited()).saturating_add(elapsed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::Env;
    use anabranch_types::Timestamp;

    const TICK: Duration = Duration::from_secs(1);
    const UPGRADED: UpgradeReport = UpgradeReport {
        feature_level: 17,
        wait: Duration::from_secs(10),
        waited: Some(Duration::ZERO),
        obstacles: Vec::new(),
    };

    fn builds(reports: [Option<UpgradeReport>; 3]) -> Builds {
        Builds((1..).map(NodeId).zip(reports).collect())
    }

    #[test]
    fn the_longest_configured_wait_applies() {
        let eager = Some(UpgradeReport { wait: Duration::ZERO, ..UPGRADED });
        assert_eq!(builds([eager.clone(), eager.clone(), Some(UPGRADED)]).remaining(), UPGRADED.wait);
        assert!(builds([eager.clone(), eager.clone(), eager]).is_due());
    }

    #[test]
    fn an_obstacle_holds_the_upgrade_and_is_shown_once_no_node_is_older() {
        let free = Some(UpgradeReport { wait: Duration::ZERO, ..UPGRADED });
        let held = Some(UpgradeReport { wait: Duration::ZERO, obstacles: vec!["a user".to_owned()], ..UPGRADED });
        let upgraded = builds([held.clone(), held.clone(), free.clone()]);
        assert_eq!((upgraded.is_due(), upgraded.obstacles()), (false, vec!["a user".to_owned()]));
        assert!(builds([held, free, Some(UpgradeReport { feature_level: 16, ..UPGRADED })]).obstacles().is_empty());
    }

    #[test]
    fn an_upgrade_is_due_once_all_nodes_were_up_for_the_wait_since_the_last_rollback() {
        let random = Env::simulated(Timestamp::EPOCH, 17).random;
        let mut nodes = [UPGRADED; 3];
        let mut uptime = Duration::ZERO;
        for step in 0..10_000 {
            let chosen = usize::try_from(random.u128() % 3).expect("small");
            let event = random.u128() % 20;
            let is_old = event == 0;
            let is_down = (1..4).contains(&event);
            let is_unseen_rollback = event == 4;
            let is_replaced = event == 5 && nodes.iter().all(|node| node.waited == Some(uptime));
            if is_old || is_unseen_rollback {
                nodes[chosen] = UPGRADED;
                uptime = Duration::ZERO;
            } else if is_replaced {
                nodes[chosen].waited = None;
            }
            let mut reports = nodes.clone().map(Some);
            let feature_level = if is_old { 16 } else { 17 };
            reports[chosen] = (!is_down).then_some(UpgradeReport { feature_level, ..nodes[chosen].clone() });
            let seen = builds(reports);
            let all_up = !is_old && !is_down;
            assert_eq!(seen.is_due(), all_up && uptime >= UPGRADED.wait, "step {step}");
            nodes = nodes.map(|node| UpgradeReport { waited: seen.count(node.waited, TICK), ..node });
            uptime += TICK * u32::from(all_up);
        }
    }
}
