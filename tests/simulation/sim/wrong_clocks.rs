//! Starts all nodes with the same wrong clock, and then corrects it. No record may be missing afterwards.

use crate::cluster::Cluster;
use crate::ledger::{Caller, first_missing};
use crate::plan::Plan;
use crate::run::{pass, until};
use anyhow::{Context, ensure};
use rand::RngExt;
use std::time::Duration;

const DAY_MS: i64 = 24 * 3_600_000;
/// Both exceed every retention period.
const ERRORS_MS: [i64; 2] = [400 * DAY_MS, -400 * DAY_MS];
/// Every leader checks for expired records twice in this time.
const TWO_TICKS: Duration = Duration::from_secs(5);

/// # Errors
/// A record is missing, the cluster did not serve in time, or [`Cluster::step`] failed.
pub fn start_with_wrong_clocks(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let mut rng = plan.random_for("wrong clocks");
    let caller = Caller { plan, port: cluster.staying().next().context("no node stays")?.port.clone() };
    let mut expected = caller.read_every_shard(cluster)?;
    for (wall_ms, restarts) in [(ERRORS_MS[rng.random_range(0..2)], true), (0, rng.random())] {
        tracing::info!(wall_ms, restarts, "all clocks are set");
        for number in cluster.staying().map(|node| node.number).collect::<Vec<_>>() {
            cluster.nodes[number - 1].faults.lock().wall_ms = wall_ms;
            if restarts {
                cluster.crash(number, Duration::from_millis(rng.random_range(100..2_000)));
            }
        }
        until(cluster, "all nodes serve", plan.liveness, Cluster::has_converged)?;
        expected.extend(caller.put_to_every_shard(cluster)?);
        pass(cluster, TWO_TICKS)?;
    }
    let missing = first_missing(&expected, &caller.read_every_shard(cluster)?);
    ensure!(missing.is_none(), "a wrong clock has cost the record {missing:?}");
    tracing::info!("all records outlived a wrong clock");
    Ok(())
}
