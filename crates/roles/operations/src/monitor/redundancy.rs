//! Warns of a cluster that has too few nodes or zones to survive one failure, or to use all its nodes.

use super::survey::Survey;
use anabranch_catalog::{COPIES, NodeRole, PlacementOptions, has_pairs, members_wanted};
use std::collections::{BTreeMap, BTreeSet};

impl Survey {
    /// One sentence per weakness that placement cannot remove. The catalog is named only if the records are safe.
    pub fn missing_redundancy(&self) -> Vec<String> {
        let roles = [(NodeRole::Storage, "storage"), (NodeRole::Metadata, "metadata")];
        let copies = roles.iter().find_map(|(role, name)| self.missing_copies(*role, name));
        let zones = roles.iter().find_map(|(role, name)| self.missing_zones(*role, name));
        copies.into_iter().chain(zones).collect()
    }

    /// A zone holds at most one of a group's copies, so it cannot use more than a third of the storage nodes.
    pub fn uneven_zones(&self) -> Option<String> {
        let mut counts = BTreeMap::<&str, usize>::new();
        for node in self.map.nodes().filter(|node| node.state.keeps_replicas() && node.roles.has(NodeRole::Storage)) {
            *counts.entry(node.zone.as_str()).or_default() += 1;
        }
        let total: usize = counts.values().sum();
        let without_zone = counts.remove("").unwrap_or(0);
        let is_uneven = counts.len() + without_zone >= COPIES && counts.values().max()? * COPIES > total;

        let listed = Vec::from_iter(counts.iter().map(|(zone, count)| format!("{count} in {zone}"))).join(", ");
        is_uneven.then(|| {
            format!("the smaller zones limit the capacity (storage nodes: {listed}): give each zone the same number")
        })
    }

    fn missing_copies(&self, role: NodeRole, name: &str) -> Option<String> {
        let groups = self.map.groups().filter(|group| NodeRole::of_group(group.id) == role);
        let risk = match groups.map(|group| members_wanted(&self.map, &PlacementOptions::default(), group)).min()? {
            1 if !has_pairs(&self.map) && self.map.active_nodes(role).count() == 2 => {
                "one copy. After the upgrade's finish there are two, and one node that is down stops reads and writes"
            }
            0 | 1 => "one copy, so a lost disk loses data",
            2 => "two copies, so one node that is down stops reads and writes",
            _ => return None,
        };
        let subject = if role == NodeRole::Metadata { "the catalog has" } else { "replication groups have" };
        Some(format!("{subject} only {risk}: run three active {name} nodes"))
    }

    /// A node without a zone counts as a zone of its own, as it does for placement.
    fn missing_zones(&self, role: NodeRole, name: &str) -> Option<String> {
        let nodes = || self.map.nodes().filter(|node| node.state.keeps_replicas() && node.roles.has(role));
        let zones: BTreeSet<_> = nodes().map(|node| (&node.zone, node.zone.is_empty().then_some(node.id))).collect();
        let count = if zones.len() == 1 { "one zone" } else { "two zones" };
        (nodes().count() >= COPIES && zones.len() < COPIES).then(|| {
            format!("the {name} nodes are in only {count}, so a zone's outage can stop the cluster: use three zones")
        })
    }
}
