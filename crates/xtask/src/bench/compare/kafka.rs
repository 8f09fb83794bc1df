//! Three Kafka brokers in combined mode, measured with Kafka's own tools.

mod brokers;
mod performance;

use super::super::Harness;
use super::super::cell::{RECORD_BYTES, Sample};
use super::super::usage::Usage;
use super::super::{deployment::Deployment, usage};
use super::replicated::{MAX_THROUGHPUT, OPEN, OPEN_RECORDS_PER_SECOND, READ, Replicated};
use super::results::{Label, Results};
use anyhow::Context;
use brokers::{Brokers, TOPIC};
use performance::{Consumed, Produced};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The number of distinct keys. The payload is random letters, and compression is off.
const KEYS: &str = "100000";
/// The closed loop's warm-up. On two cores, the JIT keeps speeding up the brokers and the producer for about 40
/// seconds, which is about this many records.
const WARM_UP_RECORDS: u64 = 1_500_000;
const COUNTED_RECORDS: u64 = 500_000;
/// The open loop's warm-up, needed because its producer is a new process.
const OPEN_WARM_UP_SECONDS: u64 = 20;
/// A trial divides the three values above by this.
const TRIAL_DIVISOR: u64 = 20;
/// The buffer is only a few times the data in flight, because records left in it from the warm-up are sent during the
/// measured period.
const CLOSED: [&str; 3] = ["batch.size=65536", "linger.ms=5", "buffer.memory=16777216"];
/// No lingering, because this load measures latency.
const OPEN_LOOP: [&str; 2] = ["batch.size=65536", "linger.ms=0"];
const REPORT_INTERVAL_MS: &str = "50";
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const GIB: f64 = (1u64 << 30) as f64;

/// Runs one repeat on a new cluster.
pub fn measure(harness: &Harness, flush: bool, results: &mut Results) -> anyhow::Result<()> {
    let brokers = Brokers::start(harness, flush)?;
    let me = Replicated::Kafka { flush };
    results.started(&me.name(), &brokers.command_line());
    let label = |title, method: &str| Label {
        title,
        contestant: me.name(),
        method: method.to_owned(),
        durability: me.durability(),
    };
    let divisor = if harness.options.trial { TRIAL_DIVISOR } else { 1 };

    // The closed loop runs first, to warm the brokers up for the other loads.
    let (warm_up, records) = (WARM_UP_RECORDS / divisor, (WARM_UP_RECORDS + COUNTED_RECORDS) / divisor);
    let max = produce(&brokers, &CLOSED, None, records, warm_up).context("the closed loop")?;
    results.add(&label(MAX_THROUGHPUT, "ProducerPerformance, 1 producer, batches of 64 KiB, linger 5 ms"), max);

    let due = f64::from(OPEN_RECORDS_PER_SECOND);
    let open_warm_up = u64::from(OPEN_RECORDS_PER_SECOND) * OPEN_WARM_UP_SECONDS / divisor;
    let open_records = open_warm_up + (due * harness.options.seconds()) as u64;
    let open = produce(&brokers, &OPEN_LOOP, Some(due), open_records, open_warm_up).context("the open loop")?;
    results.add(&label(OPEN, "ProducerPerformance, throughput 5,000, linger 0"), open);

    let read = consume(&brokers, records).context("catch-up")?;
    results.add(&label(READ, "ConsumerPerformance, 1 consumer"), read);
    Ok(())
}

/// Sends `records` records, of which the first `warm_up` are not measured.
fn produce(
    brokers: &Brokers,
    properties: &[&str],
    due: Option<f64>,
    records: u64,
    warm_up: u64,
) -> anyhow::Result<Sample> {
    let mut command = brokers.tool("org.apache.kafka.tools.ProducerPerformance");
    command.args(["--topic", TOPIC, "--record-size", &RECORD_BYTES.to_string()]);
    command.args(["--num-records", &records.to_string(), "--warmup-records", &warm_up.to_string()]);
    command.args(["--throughput", &due.map_or("-1".to_owned(), |due| format!("{due:.0}"))]);
    command.args(["--key-distribution", "random", "--record-key-range", KEYS]);
    command.args(["--bootstrap-server", &brokers.addresses(), "--command-property", "acks=all"]).args(properties);
    let ran = run(brokers, command)?;
    let produced = Produced::parse(&ran.output)?;
    let mut sample = ran.sample(records as f64, produced.raw());
    sample.records_per_second = produced.records_per_second;
    (sample.latency_p50_ms, sample.latency_p99_ms) = (produced.p50_ms, produced.p99_ms);
    Ok(sample)
}

fn consume(brokers: &Brokers, records: u64) -> anyhow::Result<Sample> {
    let mut command = brokers.tool("org.apache.kafka.tools.ConsumerPerformance");
    command.args(["--topic", TOPIC, "--bootstrap-server", &brokers.addresses(), "--hide-header"]);
    command.args(["--num-records", &records.to_string(), "--timeout", "20000"]);
    command.args(["--show-detailed-stats", "--reporting-interval", REPORT_INTERVAL_MS]);
    let ran = run(brokers, command)?;
    let consumed = Consumed::parse(&ran.output)?;
    let mut sample = ran.sample(consumed.records, consumed.raw());
    sample.records_per_second = consumed.records_per_second;
    Ok(sample)
}

/// The output of a Kafka tool, and the resources used while it ran.
struct ToolRun {
    output: String,
    brokers: Usage,
    tool: Usage,
    resident_bytes: u64,
    elapsed: f64,
}

fn run(brokers: &Brokers, mut command: Command) -> anyhow::Result<ToolRun> {
    let (started, before) = (Instant::now(), brokers.usage()?);
    let mut tool = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("start java")?;
    let output = read_all(&mut tool);
    // The tool's counters are readable only until it is reaped.
    while !usage::has_ended(tool.id())? {
        std::thread::sleep(POLL_INTERVAL);
    }
    let used = Usage::of(tool.id())?;
    let status = tool.wait()?;
    anyhow::ensure!(status.success(), "{} ended with {status}", crate::workspace::spelled(&command));
    Ok(ToolRun {
        output: output?,
        brokers: brokers.usage()? - before,
        tool: used,
        resident_bytes: brokers.resident_bytes()?,
        elapsed: started.elapsed().as_secs_f64(),
    })
}

fn read_all(tool: &mut Child) -> anyhow::Result<String> {
    let output = tool.stdout.take().context("capture the tool's output")?;
    Ok(std::io::read_to_string(output)?)
}

impl ToolRun {
    /// A sample with the costs of `records`. The caller fills in the rate and latencies.
    fn sample(&self, records: f64, raw: serde_json::Value) -> Sample {
        let gib = records * f64::from(RECORD_BYTES) / GIB;
        Sample {
            records_per_second: 0.0,
            latency_p50_ms: 0.0,
            latency_p99_ms: 0.0,
            cpu_seconds_per_gib: Some(self.brokers.cpu_seconds / gib),
            disk_bytes_per_byte: Some(self.brokers.disk_bytes as f64 / (gib * GIB)),
            client_cpu_share: self.tool.cpu_seconds / self.elapsed,
            syncs_per_second: None,
            resident_bytes: self.resident_bytes,
            refused: 0,
            raw,
        }
    }
}
