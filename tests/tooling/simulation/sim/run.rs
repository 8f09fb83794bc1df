//! A run from its beginning to its verdict: the cluster grows, is written to and read while things go
//! wrong, is healed, and then has to serve again within a bounded time, without one of its nodes and with all.

use crate::cluster::Cluster;
use crate::crashes::{check_nothing_is_left, crash_at_each_step};
use crate::node::KEY_FILE;
use crate::outage::serve_without_one_node;
use crate::phases::Phase;
use crate::plan::Plan;
use crate::replicas::differences;
use crate::trace::Trace;
use anabranch_kms::KeyFile;
use anabranch_runtime::{BlockingInPlace, SeededRandom};
use anyhow::{bail, ensure};
use std::fmt;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How long a cluster may take to grow to its size.
const GROWTH_MAX: Duration = Duration::from_secs(120);
/// What is asked of a cluster is asked again after so long.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What a run came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Records that were acknowledged.
    pub stored: u64,
    /// Records that readers were answered.
    pub read: u64,
    /// How long the last shard took to serve without one node.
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

/// Runs `plan`; what clients see goes to `history` as well. The entropy of the process must be closed, and
/// this be its first run.
///
/// # Errors
/// A promise was broken, a node stopped by itself, or the cluster did not come to where it should be in time.
pub fn run(plan: Plan, trace: &Trace, history: Option<Box<dyn Write + Send>>) -> anyhow::Result<Report> {
    let _in_place = BlockingInPlace::on_this_thread();
    tracing::info!(?plan, "begins");
    let random = Arc::new(SeededRandom::new(plan.seed_for("master key")));
    KeyFile::new(PathBuf::from(KEY_FILE), random).create_if_missing()?;
    let plan = Arc::new(plan);
    let mut cluster = Cluster::new(&plan, trace.clone(), history);
    let lived = live(&mut cluster, &plan);
    let report = cluster.history().finish();
    lived?;
    let mut findings: Vec<String> = report.findings.violations.iter().map(ToString::to_string).collect();
    // Nobody writes any more, so that replicas have applied the same.
    findings.extend(differences(cluster.staying().map(|node| (node.number, &node.directory))));
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(Report {
        stored: report.stored,
        read: report.read,
        outage_ms: report.longest_wait_ms,
        elapsed: cluster.elapsed(),
    })
}

fn live(cluster: &mut Cluster, plan: &Arc<Plan>) -> anyhow::Result<()> {
    until(cluster, "the cluster has grown", GROWTH_MAX, Cluster::is_whole)?;
    cluster.enter(Phase::Safety);
    until(cluster, "the stream is made", GROWTH_MAX, |cluster| cluster.progress().serves)?;
    let begun = cluster.elapsed();
    cluster.let_links_break(true);
    if let Some(role) = plan.crashes {
        crash_at_each_step(cluster, role)?;
    } else {
        while cluster.elapsed() - begun < plan.safety {
            cluster.begin_and_end_faults(begun);
            cluster.step()?;
        }
    }
    cluster.heal();
    cluster.enter(Phase::Healed);
    until(cluster, "the nodes that stay have all replicas, led and alike", plan.liveness, |cluster| {
        cluster.progress().is_quiet && cluster.is_whole()
    })?;
    serve_without_one_node(cluster, plan)?;
    cluster.heal();
    until(cluster, "the node that failed has caught up", plan.liveness, Cluster::is_whole)?;
    cluster.enter(Phase::Converged);
    let all = "every shard is written to and read, and replicas are alike";
    until(cluster, all, plan.liveness, |cluster| cluster.progress().is_done)?;
    // A reshard that is given up may leave children behind; without faults none is.
    if plan.crashes.is_some() { check_nothing_is_left(cluster) } else { Ok(()) }
}

/// Lets time pass until it is `reached`, at most `within`.
///
/// # Errors
/// It was not, or what [`Cluster::step`] finds.
pub fn until(
    cluster: &mut Cluster,
    what: &str,
    within: Duration,
    reached: impl Fn(&mut Cluster) -> bool,
) -> anyhow::Result<()> {
    let begun = cluster.elapsed();
    let mut looked_at = begun;
    while cluster.elapsed() - begun <= within {
        cluster.step()?;
        if cluster.elapsed() - looked_at >= LOOK_EVERY {
            looked_at = cluster.elapsed();
            if reached(cluster) {
                tracing::info!(what, "reached");
                return Ok(());
            }
        }
    }
    bail!("liveness: not within {within:?}: {what}\n{}", cluster.state())
}
