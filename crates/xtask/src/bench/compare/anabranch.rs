//! Anabranch with three replicas, over gRPC and AWS JSON.

use super::super::Harness;
use super::super::cell::{self, Load, RECORD_BYTES};
use super::super::cluster::{self, Cluster};
use super::super::deployment;
use super::replicated::{MAX_THROUGHPUT, OPEN, OPEN_RECORDS_PER_SECOND, READ, Replicated};
use super::results::{Label, Results};
use anyhow::Context;

/// Closed loops.
const LOADS: [Load; 4] = [
    Load::Produce { records: 100, connections: 16 },
    Load::Produce { records: 500, connections: 8 },
    Load::Put { records: 100, connections: 16 },
    Load::Put { records: 500, connections: 8 },
];
/// The open loop sends single records, as it does for the rivals.
const OPEN_LOAD: Load = Load::Produce { records: 1, connections: 16 };
/// The number of catch-up readers.
const READERS: &str = "8";

/// Runs one repeat on a new cluster.
pub fn measure(harness: &Harness, results: &mut Results) -> anyhow::Result<()> {
    let cluster = Cluster::start(harness, cluster::NODES, cluster::SHARDS)?;
    let me = Replicated::Anabranch;
    results.started(&me.name(), &cluster.command_line);
    let label = |title, method: String| Label { title, contestant: me.name(), method, durability: me.durability() };
    let due = f64::from(OPEN_RECORDS_PER_SECOND);
    let open = cell::run_at(harness, &cluster, OPEN_LOAD, due).context("the open loop")?;
    results.add(&label(OPEN, "gRPC Produce, 16 streams".to_owned()), open);
    for load in LOADS {
        let sample = cell::run(harness, &cluster, load).with_context(|| load.name())?;
        results.add(&label(MAX_THROUGHPUT, load.name()), sample);
    }
    deployment::wait_for_idle(&cluster)?;
    let follow = ["follow", "--from", "trim_horizon", "--connections", READERS].map(str::to_owned).to_vec();
    let sample = cell::measure(harness, &cluster, follow, RECORD_BYTES).context("gRPC Follow")?;
    results.add(&label(READ, format!("gRPC Follow, {READERS} connections")), sample);
    let read = cell::run(harness, &cluster, Load::Read { connections: 8 }).context("GetRecords")?;
    results.add(&label(READ, format!("GetRecords, {READERS} connections")), read);
    cluster.stop()
}
