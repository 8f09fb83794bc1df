//! The cells of the matrix. Each combination of replicas and shards gets a new cluster, which runs every record size
//! and protocol at maximum throughput and at fractions of it.

use super::Measured;
use crate::bench::Harness;
use crate::bench::cell::{self, Load, RECORD_BYTES, Sample};
use crate::bench::cluster::Cluster;
use crate::bench::deployment::{self, Deployment};
use crate::bench::options::Options;
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Connections or streams per load. With sixteen, a single node would reject streams for lack of memory for their
/// credits.
const CONNECTIONS: u32 = 8;
/// The maximum number of tailed shards, each on its own connection.
const TAILS: u32 = 16;
const READERS: u32 = 8;
/// Tail latency is measured during this load, because half of the maximum is realistic.
const TAIL_LOAD: Kind = Kind::Share(0.5);
/// The longest wait for idleness. It is short because a run waits about 150 times.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// Estimated seconds of setup per cell, per shape and per idle measurement.
const CELL_OVERHEAD: f64 = 2.0;
const SHAPE_OVERHEAD: f64 = 20.0;
const IDLE_OVERHEAD: f64 = 30.0;
/// Estimated seconds for the write amplification run.
const AMPLIFICATION: f64 = 60.0;

/// The dimensions of the matrix.
pub struct Plan {
    /// Shard counts.
    pub shards: Vec<u32>,
    /// Replica counts.
    pub replicas: Vec<u32>,
    /// Record sizes. The catch-up reads use the first.
    pub records: Vec<Record>,
    /// Open-loop rates, as fractions of the maximum throughput.
    pub shares: Vec<f64>,
    /// Shard counts of the idle measurements.
    pub idle_shards: Vec<u32>,
}

/// A record size and its batch size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    /// Bytes of data per record.
    pub bytes: u32,
    /// Records per request or batch, which total about 50 KiB to 1 MiB.
    pub batch: u32,
}

/// A cluster size and a stream size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// 1 or 3.
    pub replicas: u32,
    /// The stream's shard count.
    pub shards: u32,
}

/// The client protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// PutRecords and GetRecords.
    AwsJson,
    /// Produce and Follow.
    Grpc,
}

/// The kind of measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    /// Writes in a closed loop, at maximum throughput.
    Most,
    /// Writes in an open loop, at this fraction of the maximum.
    Share(f64),
    /// Reads at the tip during writes.
    Tail,
    /// Reads from the oldest record.
    CatchUp,
}

/// One record size and protocol on one cluster.
#[derive(Debug, Clone, Copy)]
struct Case {
    shape: Shape,
    record: Record,
    protocol: Protocol,
}

/// One measured cell.
#[derive(Debug, Clone)]
pub struct Cell {
    /// The cluster and stream size.
    pub shape: Shape,
    /// The record size.
    pub record: Record,
    /// The client protocol.
    pub protocol: Protocol,
    /// The kind of measurement.
    pub kind: Kind,
    /// The result.
    pub sample: Sample,
}

impl Plan {
    /// The full matrix, or a smaller one for a trial.
    pub fn of(options: Options) -> Plan {
        let record = |bytes, batch| Record { bytes, batch };
        let records = vec![record(RECORD_BYTES, 100), record(100, 500), record(64 << 10, 16)];
        if options.trial {
            let (shards, idle_shards) = (vec![1, 16], vec![1, 1_000]);
            return Plan { shards, replicas: vec![1, 3], records, shares: vec![0.5], idle_shards };
        }
        let (shards, idle_shards) = (vec![1, 16, 100, 1_000], vec![1, 1_000, 10_000]);
        Plan { shards, replicas: vec![1, 3], records, shares: vec![0.25, 0.5, 0.75], idle_shards }
    }

    /// All shapes, in the order in which they run.
    pub fn shapes(&self) -> Vec<Shape> {
        let all = self.replicas.iter().flat_map(|replicas| self.shards.iter().map(move |shards| (*replicas, *shards)));
        all.map(|(replicas, shards)| Shape { replicas, shards }).collect()
    }

    /// The number of sequential loads. Tail reads run during other loads and are not counted.
    pub fn cells(&self) -> usize {
        let catch_ups = 2;
        self.shapes().len() * (self.records.len() * 2 * (1 + self.shares.len()) + catch_ups)
    }

    /// The estimated duration of the run.
    pub fn estimate(&self, options: Options) -> Duration {
        let cell = options.seconds() + options.warm_up_seconds() + CELL_OVERHEAD;
        let overhead = SHAPE_OVERHEAD * self.shapes().len() as f64 + IDLE_OVERHEAD * self.idle_shards.len() as f64;
        Duration::from_secs_f64(cell * self.cells() as f64 + overhead + AMPLIFICATION)
    }
}

/// Formats a count with a singular or plural noun.
pub fn counted(number: u32, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

impl Shape {
    /// The name in progress messages.
    pub fn name(self) -> String {
        format!("{}, {}", counted(self.replicas, "replica"), counted(self.shards, "shard"))
    }

    fn start(self, harness: &Harness) -> anyhow::Result<Cluster> {
        Cluster::start(harness, self.replicas as usize, self.shards)
    }
}

impl Record {
    /// The size with its unit.
    pub fn name(self) -> String {
        if self.bytes < 1024 { format!("{} B", self.bytes) } else { format!("{} KiB", self.bytes / 1024) }
    }
}

impl Protocol {
    /// Both protocols.
    pub const ALL: [Protocol; 2] = [Protocol::AwsJson, Protocol::Grpc];

    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::AwsJson => "AWS JSON",
            Protocol::Grpc => "gRPC",
        }
    }

    fn load(self, record: Record) -> Load {
        let (records, connections) = (record.batch, CONNECTIONS);
        match self {
            Protocol::AwsJson => Load::Put { records, connections },
            Protocol::Grpc => Load::Produce { records, connections },
        }
    }
}

impl Case {
    fn name(self) -> String {
        format!("{}, {} records by {}", self.shape.name(), self.record.name(), self.protocol.name())
    }

    fn cell(self, kind: Kind, sample: Sample) -> Cell {
        let Case { shape, record, protocol } = self;
        Cell { shape, record, protocol, kind, sample }
    }
}

impl Cell {
    /// Bytes of record data per second, in MiB.
    pub fn mib_per_second(&self) -> f64 {
        self.sample.records_per_second * f64::from(self.record.bytes) / f64::from(1 << 20)
    }

    /// The cell as JSON.
    pub fn raw(&self) -> Value {
        let (shape, record) = (self.shape, self.record);
        json!({
            "replicas": shape.replicas, "shards": shape.shards, "record_bytes": record.bytes, "batch": record.batch,
            "wire": self.protocol.name(), "kind": format!("{:?}", self.kind), "client": self.sample.raw,
        })
    }
}

/// Measures all cells of a shape. A failed cell is recorded and does not stop the others.
pub fn measure(harness: &Harness, plan: &Plan, shape: Shape, measured: &mut Measured) -> anyhow::Result<()> {
    let mut cluster = shape.start(harness)?;
    for (index, record) in plan.records.iter().copied().enumerate() {
        let cases = Protocol::ALL.map(|protocol| Case { shape, record, protocol });
        for case in cases {
            if cluster.usage().is_err() {
                // A node exited during the previous load. Restart the cluster so that this load can run.
                drop(cluster);
                cluster = shape.start(harness)?;
            }
            if let Err(error) = write(harness, plan, &cluster, case, measured) {
                measured.fail(&case.name(), &error);
            }
        }
        if index > 0 {
            continue;
        }
        for case in cases {
            if let Err(error) = catch_up(harness, &cluster, case, measured) {
                measured.fail(&format!("{}, catch-up", case.name()), &error);
            }
        }
    }
    Ok(())
}

/// Measures the maximum throughput, then each fraction of it.
fn write(
    harness: &Harness,
    plan: &Plan,
    deployment: &dyn Deployment,
    case: Case,
    measured: &mut Measured,
) -> anyhow::Result<()> {
    let arguments = case.protocol.load(case.record).arguments();
    let max = cell::measure(harness, deployment, arguments, case.record.bytes).context("the closed loop")?;
    let rate = max.records_per_second;
    eprintln!("   {}: {rate:.0}/s", case.name());
    measured.cells.push(case.cell(Kind::Most, max));
    ensure!(rate > 0.0, "nothing was acknowledged");
    for share in plan.shares.iter().copied() {
        if let Err(error) = write_open_loop(harness, deployment, case, Kind::Share(share), rate * share, measured) {
            measured.fail(&format!("{}, at {:.0} %", case.name(), share * 100.0), &error);
        }
    }
    Ok(())
}

fn write_open_loop(
    harness: &Harness,
    deployment: &dyn Deployment,
    case: Case,
    kind: Kind,
    records_per_second: f64,
    measured: &mut Measured,
) -> anyhow::Result<()> {
    deployment::wait_for_idle_within(deployment, IDLE_TIMEOUT)?;
    let tail =
        (case.protocol == Protocol::Grpc && kind == TAIL_LOAD).then(|| Tail::start(harness, deployment)).transpose()?;
    let mut arguments = case.protocol.load(case.record).arguments();
    arguments.extend(["--records-per-second".to_owned(), records_per_second.to_string()]);
    let sample = cell::measure(harness, deployment, arguments, case.record.bytes)?;
    let tail = tail.map(|tail| tail.stop(&sample));
    measured.cells.push(case.cell(kind, sample));
    if let Some(tail) = tail {
        measured.cells.push(case.cell(Kind::Tail, tail.context("readers at the tip")?));
    }
    Ok(())
}

/// Must run while all stored records have the same size.
fn catch_up(harness: &Harness, deployment: &dyn Deployment, case: Case, measured: &mut Measured) -> anyhow::Result<()> {
    deployment::wait_for_idle_within(deployment, IDLE_TIMEOUT)?;
    let connections = READERS.to_string();
    let arguments = match case.protocol {
        Protocol::AwsJson => Load::Read { connections: READERS }.arguments(),
        Protocol::Grpc => {
            ["follow", "--from", "trim_horizon", "--connections", &connections].map(str::to_owned).to_vec()
        }
    };
    let sample = cell::measure(harness, deployment, arguments, case.record.bytes)?;
    measured.cells.push(case.cell(Kind::CatchUp, sample));
    Ok(())
}

/// A process of readers at the tip. Dropping it kills the process.
struct Tail(Child);

impl Tail {
    fn start(harness: &Harness, deployment: &dyn Deployment) -> anyhow::Result<Tail> {
        let options = harness.options;
        let connections = deployment.shards().min(TAILS).to_string();
        // The extra second covers the writers' preparation.
        let (seconds, warm_up) = (options.seconds() + 1.0, options.warm_up_seconds());
        let arguments = ["follow", "--from", "latest", "--connections", &connections];
        let mut client: Command = cell::client_command(harness, deployment, &arguments.map(str::to_owned));
        client.args(["--seconds", &seconds.to_string(), "--warm-up-seconds", &warm_up.to_string()]);
        Ok(Tail(client.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("start the readers")?))
    }

    /// Waits for the readers to exit. The costs come from `writers`, whose sample covers both.
    fn stop(mut self, writers: &Sample) -> anyhow::Result<Sample> {
        let output = self.0.stdout.take().context("capture the readers' output")?;
        let output = std::io::read_to_string(output)?;
        let status = self.0.wait()?;
        ensure!(status.success(), "the readers ended with {status}");
        let raw: Value =
            serde_json::from_str(output.trim()).with_context(|| format!("the readers printed {output:?}"))?;
        let number = |name: &str| raw.get(name).and_then(Value::as_f64).with_context(|| format!("no {name} in {raw}"));
        let (records_per_second, latency_p50_ms) = (number("records_per_second")?, number("latency_p50_ms")?);
        let latency_p99_ms = number("latency_p99_ms")?;
        Ok(Sample { records_per_second, latency_p50_ms, latency_p99_ms, refused: 0, raw, ..writers.clone() })
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_knows_how_many_cells_it_has_and_how_long_they_take() {
        let (whole, trial) = (Options::default(), Options { trial: true, ..Options::default() });
        assert_eq!(Plan::of(whole).cells(), 2 * 4 * (3 * 2 * 4 + 2));
        let minutes = |options| Plan::of(options).estimate(options).as_secs() / 60;
        assert!((20..30).contains(&minutes(whole)), "{}", minutes(whole));
        assert!(minutes(trial) < 10, "{}", minutes(trial));
    }

    #[test]
    fn shape_names_use_singular_and_plural() {
        let names = [(1, 16), (3, 1)].map(|(replicas, shards)| Shape { replicas, shards }.name());
        assert_eq!(names, ["1 replica, 16 shards", "3 replicas, 1 shard"]);
    }

    #[test]
    fn no_batch_exceeds_the_request_limits() {
        for record in Plan::of(Options::default()).records {
            assert!(record.batch <= 500 && record.batch * record.bytes <= 1 << 20, "{record:?}");
        }
    }

    #[test]
    fn catch_up_reads_records_of_one_kibibyte() {
        assert_eq!(Plan::of(Options::default()).records[0].bytes, RECORD_BYTES);
    }
}
