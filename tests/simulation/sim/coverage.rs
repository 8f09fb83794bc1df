//! Counts how often runs take the paths that only some seeds reach, by their log lines.

use crate::node::SimulatedNode;
use anabranch_cluster::GroupReport;
use anabranch_types::{GroupId, ReplicaId};
use std::collections::BTreeMap;
use std::fmt;

/// The name of each path, and the parts of the line that it logs.
const PATHS: &[(&str, &[&str])] = &[
    ("catch-ups from a log that was kept", &["a lagging voter caught up from the log"]),
    ("snapshots that reused data", &["reusing data that this replica has"]),
    ("replicas that corruption stopped", &["a corrupt replica has stopped"]),
    ("repairs of corrupt replicas", &["repair removes a failed replica", "is_corrupt=true"]),
    ("repairs after a node stayed down", &["repair removes a failed replica", "is_corrupt=false"]),
    ("rewritten buckets", &["rewrote a bucket"]),
    ("buckets indexed after an upgrade", &["indexed a bucket of an earlier version"]),
    ("runs with steps of clocks", &["no record expired young, and expiry resumed"]),
    ("starts with wrong clocks", &["all records outlived a wrong clock"]),
    ("recoveries of a lost majority", &["a lost majority is recovered"]),
    ("recoveries of the catalog", &["the catalog is recovered"]),
    ("recoveries of a stale catalog", &["the catalog is recovered", "is_stale=true"]),
    ("rejections of a stale catalog", &["a stale catalog is rejected"]),
    ("repeated uploads of a channel", &["a channel repeated an upload"]),
    ("changes of distribution", &["changed the distribution during the faults"]),
    ("returns of reads to a follower", &["reads use the nearby follower again"]),
    ("reads of compressed chunks", &["a worker received compressed chunks"]),
    ("runs with bundles", &["a replica applied a bundle"]),
    ("feeds that subscribers shared", &["two subscribers shared a feed"]),
    ("feeds that Follow calls shared", &["two Follow calls shared a feed"]),
    ("lost replies of a feed", &["a feed's reply is lost"]),
    ("repeated replies of a feed", &["a feed's reply is repeated"]),
    ("rebalances", &["stream is rebalanced"]),
    ("detected restores", &["the restored node is detected"]),
    ("receives with redeliveries", &["received records again", "dead_letters=false"]),
    ("receives of dead letters", &["received records again", "dead_letters=true"]),
    ("restores of dead letters", &["restored dead letters"]),
    ("catch-ups over a full link", &["a node has caught up over a slow link"]),
    ("committed group splits", &["group split committed"]),
    ("cancelled group splits", &["group split cancelled"]),
    ("faults at a step of a group split", &["a fault hits a step of a group split"]),
    ("group splits that a recovery settled", &["the recovery settled a split"]),
    ("majorities lost during a group split", &["a lost majority is recovered", "during_split=true"]),
    ("group splits that the cluster planned", &["placement step recorded", "SplitGroup"]),
    ("retirements that the cluster planned", &["placement step recorded", "RetireGroup"]),
    ("discarded data groups", &["a new group was discarded", "is_coordination=false"]),
    ("discarded coordination groups", &["a new group was discarded", "is_coordination=true"]),
    ("retirements on request", &["the client retired a group"]),
    ("reads of released records", &["a released page is read from the tier"]),
    ("repeated uploads to the tier", &["an upload to the tier was repeated"]),
    ("sweeps of the tier", &["deleted the objects of a deleted stream"]),
    ("repairs of missing objects", &["uploaded an object to the tier again", "is missing"]),
    ("repairs of corrupt objects", &["uploaded an object to the tier again", " has a "]),
    ("repairs of failing objects", &["uploaded an object to the tier again", "the store serves other objects"]),
    ("consecutive bad objects", &["the store damages an object", "follows_another=true"]),
    ("trims of a tiered stream", &["the client trimmed a tiered stream"]),
    ("puts of merged calls", &["calls were merged into one put"]),
    ("puts that a cap throttled", &["a put to the trimmed stream was throttled", "has reached its cap"]),
];

/// How often each path ran.
#[derive(Debug, Clone, Copy)]
pub struct Coverage([u64; PATHS.len()]);

impl Default for Coverage {
    fn default() -> Self {
        Coverage([0; PATHS.len()])
    }
}

impl Coverage {
    pub fn count(&mut self, line: &str) {
        for ((_, parts), count) in PATHS.iter().zip(&mut self.0) {
            *count += u64::from(parts.iter().all(|part| line.contains(part)));
        }
    }

    /// Adds the counts that a run has printed.
    pub fn add_printed(&mut self, output: &str) {
        for ((name, _), count) in PATHS.iter().zip(&mut self.0) {
            let printed = output.lines().find_map(|line| line.strip_suffix(name)?.trim().parse::<u64>().ok());
            *count += printed.unwrap_or_default();
        }
    }

    /// The paths that never ran.
    pub fn missed(&self) -> Vec<&'static str> {
        PATHS.iter().zip(self.0).filter(|(_, count)| *count == 0).map(|((name, _), _)| *name).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        PATHS.iter().zip(self.0).try_for_each(|((name, _), count)| writeln!(f, "{count:>9} {name}"))
    }
}

/// Logs each voter that catches up without a snapshot after it has lagged by more than the entries that are always kept.
/// A node logs nothing for that.
#[derive(Debug, Default)]
pub struct CatchUps(BTreeMap<GroupId, BTreeMap<ReplicaId, Voter>>);

#[derive(Debug, Default)]
struct Voter {
    /// The highest index that it has applied.
    applied: u64,
    /// The snapshots that its node has installed for the group.
    snapshots: u64,
    /// While it lags, the index that ends the lag.
    target: Option<u64>,
}

impl CatchUps {
    /// Records the reports of all running replicas at one moment.
    pub fn observe(&mut self, reports: &[(&SimulatedNode, GroupReport)]) {
        for (node, report) in reports {
            if !report.members.iter().any(|member| member.replica == report.replica && member.votes) {
                continue;
            }
            let own = self.0.entry(report.group).or_default().entry(report.replica).or_default();
            let (applied, snapshots) = (report.applied.unwrap_or_default(), node.directory.snapshots(report.group));
            own.applied = own.applied.max(applied);
            if own.target.take_if(|target| *target <= applied).is_some() && own.snapshots == snapshots {
                tracing::info!(node = node.number, group = %report.group, "a lagging voter caught up from the log");
            }
            if own.target.is_none() {
                own.snapshots = snapshots;
            }
        }
        for (node, report) in reports {
            let purgeable = report.flushed.unwrap_or_default().saturating_sub(node.plan.kept_entries);
            for voter in self.0.entry(report.group).or_default().values_mut() {
                if voter.applied < purgeable {
                    voter.target = voter.target.max(Some(purgeable));
                }
            }
        }
    }
}
