//! Runs one benchmark cell: one load against one deployment.

use super::Harness;
use super::deployment::Deployment;
use super::server::STREAM;
use crate::workspace;
use anyhow::Context;
use serde_json::Value;
use std::process::Command;
use std::time::Instant;

/// Bytes of one record's data in every load.
pub const RECORD_BYTES: u32 = 1024;

/// A workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Load {
    /// PutRecords.
    Put {
        /// Records per request.
        records: u32,
        /// Connections, each with one request at a time.
        connections: u32,
    },
    /// gRPC produce streams, in batches.
    Produce {
        /// Records per batch.
        records: u32,
        /// Connections, each with one stream.
        connections: u32,
    },
    /// GetRecords from the oldest record on.
    Read {
        /// Connections, each with one request at a time.
        connections: u32,
    },
}

impl Load {
    /// The name in tables.
    pub fn name(self) -> String {
        match self {
            Load::Put { records, connections } => format!("PutRecords {records} × 1 KiB, {connections} connections"),
            Load::Produce { records, connections } => format!("gRPC Produce {records} × 1 KiB, {connections} streams"),
            Load::Read { connections } => format!("GetRecords catch-up, {connections} connections"),
        }
    }

    /// The load generator's arguments.
    pub fn arguments(self) -> Vec<String> {
        let (command, connections) = match self {
            Load::Put { connections, .. } => ("put", connections),
            Load::Produce { connections, .. } => ("produce", connections),
            Load::Read { connections } => ("read", connections),
        };
        let mut arguments = vec![command.to_owned(), "--connections".to_owned(), connections.to_string()];
        if let Load::Put { records, .. } | Load::Produce { records, .. } = self {
            arguments.extend(["--records".to_owned(), records.to_string()]);
        }
        arguments
    }
}

/// The result of one cell. Rates cover the measured period, and costs include the warm-up.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    /// Acknowledged or read records.
    pub records_per_second: f64,
    /// Median latency of a request, or of a record in a produce stream.
    pub latency_p50_ms: f64,
    /// p99 latency.
    pub latency_p99_ms: f64,
    /// The server's CPU time per GiB of record data, if anything was acknowledged.
    pub cpu_seconds_per_gib: Option<f64>,
    /// Disk bytes written per byte of record data. Excludes data that is still in memory.
    pub disk_bytes_per_byte: Option<f64>,
    /// The load generator's CPU use, as a share of one core.
    pub client_cpu_share: f64,
    /// Log syncs per second, if the server reports them.
    pub syncs_per_second: Option<f64>,
    /// The server's memory at the end.
    pub resident_bytes: u64,
    /// Rejected records, failed requests and open-loop requests that timed out.
    pub refused: u64,
    /// The load generator's report.
    pub raw: Value,
}

impl Sample {
    /// The p50, p95, p99 and p99.9 latencies.
    pub fn percentiles_ms(&self) -> [Option<f64>; 4] {
        ["latency_p50_ms", "latency_p95_ms", "latency_p99_ms", "latency_p999_ms"]
            .map(|name| self.raw.get(name)?.as_f64())
    }
}

/// Runs `load` in a closed loop.
pub fn run(harness: &Harness, deployment: &dyn Deployment, load: Load) -> anyhow::Result<Sample> {
    measure(harness, deployment, load.arguments(), RECORD_BYTES)
}

/// Runs `load` in an open loop at the given rate.
pub fn run_at(
    harness: &Harness,
    deployment: &dyn Deployment,
    load: Load,
    records_per_second: f64,
) -> anyhow::Result<Sample> {
    let mut arguments = load.arguments();
    arguments.extend(["--records-per-second".to_owned(), records_per_second.to_string()]);
    measure(harness, deployment, arguments, RECORD_BYTES)
}

/// Runs the load generator for one cell and measures the deployment's resource use.
pub fn measure(
    harness: &Harness,
    deployment: &dyn Deployment,
    mut arguments: Vec<String>,
    record_bytes: u32,
) -> anyhow::Result<Sample> {
    let (seconds, warm_up) = (harness.options.seconds().to_string(), harness.options.warm_up_seconds().to_string());
    let more = ["--seconds", &seconds, "--warm-up-seconds", &warm_up, "--record-bytes", &record_bytes.to_string()];
    arguments.extend(more.map(str::to_owned));
    let (started, before, syncs_before) = (Instant::now(), deployment.usage()?, deployment.syncs()?);
    let raw = client(harness, deployment, &arguments)?;
    let (elapsed, used, syncs) = (started.elapsed().as_secs_f64(), deployment.usage()? - before, deployment.syncs()?);
    let number = |name: &str| raw.get(name).and_then(Value::as_f64).with_context(|| format!("no {name} in {raw}"));
    let gib = number("all_records")? * f64::from(record_bytes) / (1u64 << 30) as f64;
    Ok(Sample {
        records_per_second: number("records_per_second")?,
        latency_p50_ms: number("latency_p50_ms")?,
        latency_p99_ms: number("latency_p99_ms")?,
        cpu_seconds_per_gib: (gib > 0.0).then(|| used.cpu_seconds / gib),
        disk_bytes_per_byte: (gib > 0.0).then(|| used.disk_bytes as f64 / (gib * (1u64 << 30) as f64)),
        client_cpu_share: number("client_cpu_seconds")? / elapsed,
        syncs_per_second: syncs.zip(syncs_before).map(|(after, before)| after.saturating_sub(before) as f64 / elapsed),
        resident_bytes: deployment.resident_bytes()?,
        refused: (number("refused")? + number("errors")? + number("missed")?) as u64,
        raw,
    })
}

/// Runs the load generator and parses its report.
pub fn client(harness: &Harness, deployment: &dyn Deployment, arguments: &[String]) -> anyhow::Result<Value> {
    let mut client = client_command(harness, deployment, arguments);
    let line = workspace::stdout_of(&mut client)?;
    serde_json::from_str(line.trim()).with_context(|| format!("the client printed {line:?}"))
}

/// The load generator's command, pointed at `deployment`.
pub fn client_command(harness: &Harness, deployment: &dyn Deployment, arguments: &[String]) -> Command {
    let mut client = Command::new(&harness.client);
    client.args(arguments).args(["--stream", STREAM, "--shards", &deployment.shards().to_string()]);
    client.args(["--address", &deployment.addresses()]);
    client
}
