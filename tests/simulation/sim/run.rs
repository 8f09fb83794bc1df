//! The phases of a run. The cluster grows, serves clients under faults, and is healed. It must then serve within a time
//! limit, first without one node and then with all.

use crate::catalog_recovery::recover_the_catalog;
use crate::clock_steps::step_clocks;
use crate::cluster::Cluster;
use crate::crashes::{check_nothing_is_left, crash_at_each_step};
use crate::full_links::fill_links;
use crate::leftovers::check_each_shard_has_one_group;
use crate::new_group::lose_a_new_group;
use crate::node::KEY_FILE;
use crate::outage::serve_without_one_node;
use crate::phases::Phase;
use crate::plan::{Plan, Splits};
use crate::recovery::recover_from_a_lost_majority;
use crate::replicas::differences;
use crate::restore::{restore_a_node, take_images};
use crate::split_steps::disturb_splits;
use crate::stale_leader::lead_with_a_stale_catalog;
use crate::tier::is_repaired;
use crate::trace::Trace;
use crate::wrong_clocks::start_with_wrong_clocks;
use anabranch_catalog::Group;
use anabranch_kms::KeyFile;
use anabranch_runtime::{BlockingInPlace, SeededRandom};
use anyhow::{bail, ensure};
use std::fmt;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How long a cluster may take to grow to its size.
pub const GROWTH_MAX: Duration = Duration::from_secs(120);
/// Several times as long as a new leader of the catalog needs to start a round of balancing.
const REST: Duration = Duration::from_secs(30);
/// How often [`until`] evaluates its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The statistics of a successful run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Records that were acknowledged.
    pub stored: u64,
    /// Records that readers received.
    pub read: u64,
    /// How long the slowest shard took to recover from the outage of one node.
    pub outage_ms: u64,
    /// Simulated time.
    pub elapsed: Duration,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { stored, read, outage_ms, elapsed } = self;
        write!(f, "{stored} records acknowledged, {read} read, an outage of {outage_ms} ms, {} s", elapsed.as_secs())
    }
}

/// Runs `plan` and copies the client history to `history`. This must be the process's first run, and its entropy must
/// be seeded.
///
/// # Errors
/// An invariant was violated, a node exited unexpectedly, or the cluster did not recover in time.
pub fn run(plan: Plan, trace: &Trace, history: Option<Box<dyn Write + Send>>) -> anyhow::Result<Report> {
    let _in_place = BlockingInPlace::on_this_thread();
    tracing::info!(?plan, "run begins");
    let random = Arc::new(SeededRandom::new(plan.seed_for("master key")));
    KeyFile::new(PathBuf::from(KEY_FILE), random).create_if_missing()?;
    let plan = Arc::new(plan);
    let mut cluster = Cluster::new(&plan, trace.clone(), history);
    let lived = live(&mut cluster, &plan);
    let report = cluster.history().finish();
    lived?;
    let mut findings: Vec<String> = report.findings.violations.iter().map(ToString::to_string).collect();
    // Writes have stopped, so the replicas are at the same index.
    findings.extend(differences(cluster.staying().map(|node| (node.number, &node.directory))));
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    meet_disasters(&mut cluster, &plan)?;
    Ok(Report {
        stored: report.stored,
        read: report.read,
        outage_ms: report.longest_wait_ms,
        elapsed: cluster.elapsed(),
    })
}

fn live(cluster: &mut Cluster, plan: &Arc<Plan>) -> anyhow::Result<()> {
    lose_a_new_group(cluster, plan)?;
    until(cluster, "the cluster has grown", GROWTH_MAX, Cluster::is_healthy)?;
    cluster.enter(Phase::Safety);
    until(cluster, "the stream is created", GROWTH_MAX, |cluster| cluster.progress().serves)?;
    let begun = cluster.elapsed();
    cluster.set_link_failures(true);
    if let Some(role) = plan.crashes {
        crash_at_each_step(cluster, role)?;
    } else if plan.splits == Splits::StepByStep {
        disturb_splits(cluster, plan)?;
    } else {
        while cluster.elapsed() - begun < plan.safety {
            cluster.begin_and_end_faults(begun);
            cluster.step()?;
        }
    }
    cluster.heal();
    cluster.enter(Phase::Healed);
    until(cluster, "the staying nodes are fully replicated and have converged", plan.liveness, |cluster| {
        cluster.progress().is_quiet && cluster.is_healthy()
    })?;
    if plan.fills_links {
        fill_links(cluster, plan)?;
    }
    if plan.restores {
        take_images(cluster)?;
    }
    let failed = serve_without_one_node(cluster, plan)?;
    cluster.heal();
    if plan.restores {
        restore_a_node(cluster, plan, failed)?;
    }
    until(cluster, "the node that failed has caught up", plan.liveness, Cluster::is_healthy)?;
    // A recovery may adopt objects later, and has no local copy to repair them from.
    if plan.has_tier() {
        until(cluster, "the bad objects of the tier are uploaded again", plan.liveness, is_repaired)?;
    }
    cluster.enter(Phase::Converged);
    let all = "every shard is written to and read, and the replicas are identical";
    // The readers fetch the backlog of full links one after another, in short sessions.
    // The last worker awaits a checkpoint for each batch and shard in turn, which takes several round trips.
    let has_distant_worker = plan.coordinates && plan.link_bytes_per_second.is_some();
    let within = if plan.fills_links || has_distant_worker { plan.liveness * 3 } else { plan.liveness };
    until(cluster, all, within, |cluster| cluster.progress().is_done)?;
    // An aborted reshard may leave children behind. None is aborted in a run with only these crashes.
    if plan.crashes.is_some() { check_nothing_is_left(cluster) } else { Ok(()) }
}

/// Once the clients have ended, the cluster must stop moving replicas, and splitting, creating and retiring groups.
fn check_balancer_rests(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let mut layout: Vec<Group> = Vec::new();
    let mut changed_at = cluster.elapsed();
    until(cluster, "the balancer rests", plan.liveness + REST, |cluster| {
        let Some(map) = cluster.newest_map() else { return false };
        if map.splits().next().is_some() || !map.data_groups().eq(&layout) {
            layout = map.data_groups().cloned().collect();
            changed_at = cluster.elapsed();
        }
        cluster.elapsed() - changed_at >= REST && cluster.is_healthy()
    })
}

/// The history has ended, because these faults may lose or hide records.
fn meet_disasters(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    cluster.end_history();
    if plan.splits == Splits::ByLoad {
        check_balancer_rests(cluster, plan)?;
    }
    if plan.has_stale_leader {
        lead_with_a_stale_catalog(cluster, plan)?;
    }
    if plan.has_wrong_clocks {
        step_clocks(cluster, plan)?;
        start_with_wrong_clocks(cluster, plan)?;
    }
    // The replacement of the survivor would begin before the loss.
    if plan.loses_majority && plan.replace_down_after.is_none() {
        recover_from_a_lost_majority(cluster, plan)?;
    }
    if plan.splits != Splits::Never {
        check_each_shard_has_one_group(cluster, plan)?;
    }
    if plan.loses_majority && plan.replace_down_after.is_none() {
        recover_the_catalog(cluster, plan)?;
    }
    let findings = differences(cluster.staying().map(|node| (node.number, &node.directory)));
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

/// # Errors
/// [`Cluster::step`] failed.
pub fn pass(cluster: &mut Cluster, time: Duration) -> anyhow::Result<()> {
    let end = cluster.elapsed() + time;
    while cluster.elapsed() < end {
        cluster.step()?;
    }
    Ok(())
}

/// Steps the simulation until `reached` holds, for at most `within`.
///
/// # Errors
/// The time ran out, or [`Cluster::step`] failed.
pub fn until(
    cluster: &mut Cluster,
    what: &str,
    within: Duration,
    mut reached: impl FnMut(&mut Cluster) -> bool,
) -> anyhow::Result<()> {
    let begun = cluster.elapsed();
    let mut checked_at = begun;
    while cluster.elapsed() - begun <= within {
        cluster.step()?;
        if cluster.elapsed() - checked_at >= POLL_INTERVAL {
            checked_at = cluster.elapsed();
            if reached(cluster) {
                tracing::info!(what, "reached");
                return Ok(());
            }
        }
    }
    bail!("liveness: not within {within:?}: {what}\n{}", cluster.state())
}
