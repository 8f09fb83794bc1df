//! Takes one sample of a running system.

use super::deployment::Deployment;
use super::disk::{self, MIB, STOP_FILE};
use super::job;
use super::loads::{Load, Stage, System, Work};
use super::relay::Relay;
use super::samples::{Figure, Metric, Samples, Step, TRYOUT};
use super::traffic::Traffic;
use super::{Harness, metrics, settings};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::time::Duration;

const TRYOUT_SECONDS: u32 = 5;
const BACKLOG_TIMEOUT_SECONDS: u32 = 300;
/// The sizes that both clients use.
const RANDOM_BYTES: f64 = 1024.0;
const KEY_BYTES: f64 = 20.0;

/// Returns the sample's line for the journal.
pub fn sample(harness: &Harness, deployment: &mut Deployment, step: &Step, samples: &Samples) -> anyhow::Result<Value> {
    let Load(system, work) = step.load;
    let length = Duration::from_secs(seconds(harness, step).into());
    deployment.wait_for_idle()?;
    if system == System::Disk {
        let rate = harness.space.bound(|| harness.space.write_rate(&deployment.data, length))?;
        return Ok(json!({ "report": { "disk_mib_per_second": rate } }));
    }
    let command = match work {
        Work::Job(job) => job::prepare(harness, deployment, job, step, samples)?,
        _ => command(harness, step, samples)?,
    };
    match work.stage() {
        _ if work == Work::ColdFollow => disk::evict(&deployment.data).context("evict the servers' files")?,
        Stage::Reads(_) => drop(run(harness, deployment, &command).context("warm the page cache")?),
        _ => {}
    }
    let nodes = if system.is_ours() { deployment.addresses.clone() } else { Vec::new() };
    let before = metrics::scrape(&nodes)?;
    let mut report = match work.stage() {
        _ if work == Work::Nothing => json!({ "server_cores": deployment.cores_during(length)? }),
        Stage::Bursts => run(harness, deployment, &command)?,
        _ => run_and_count_bytes(harness, deployment, work, &command)?,
    };
    let increases = metrics::increases(&before, metrics::scrape(&nodes)?);
    if work.stage() == Stage::StoredJob {
        let share = stored_share(harness, deployment, number(&report, "total_records")?)?;
        report[Metric::StoredBytes.field_and_unit().0] = share.into();
    }
    if work.is_open_loop() && system.is_ours() {
        eprintln!("        slowest bucket: {}", metrics::slowest(&increases));
    }
    Ok(json!({ "command": command, "report": report, "metrics": increases }))
}

/// The bytes in one replica's files per byte of these JSON events and their keys. No load can follow.
pub fn stored_share(harness: &Harness, deployment: &mut Deployment, records: f64) -> anyhow::Result<f64> {
    Ok(deployment.stored_bytes()? as f64 / (records * (KEY_BYTES + harness.event_bytes)))
}

/// Writes the same number of records to every system.
pub fn write_backlog(harness: &Harness, deployment: &mut Deployment, load: Load) -> anyhow::Result<()> {
    let count = harness.options.backlog_records();
    let setting = settings::for_backlog(load.0);
    let command = format!("{} {setting} --count {count} --seconds {BACKLOG_TIMEOUT_SECONDS}", load.command());
    ensure_whole_backlog(harness, &run(harness, deployment, &command)?)
}

/// Runs a load within the free space, and returns the client's report.
pub fn run(harness: &Harness, deployment: &mut Deployment, command: &str) -> anyhow::Result<Value> {
    let output = harness.space.bound(|| deployment.run(&format!("{command} --stop-file {STOP_FILE}")))?;
    let report: Value = serde_json::from_str(&output).with_context(|| format!("the client printed {output:?}"))?;
    ensure!(number(&report, "records_per_second")? > 0.0, "no record was counted: {report}");
    if let Some(error) = report["first_error"].as_str() {
        eprintln!("        first error: {error}");
    }
    Ok(report)
}

pub fn number(report: &Value, field: &str) -> anyhow::Result<f64> {
    report[field].as_f64().with_context(|| format!("the report has no {field}: rebuild the load generator"))
}

fn seconds(harness: &Harness, step: &Step) -> u32 {
    let seconds = step.load.1.seconds(&harness.options, harness.suite);
    harness.options.seconds(if step.round == TRYOUT { seconds.min(TRYOUT_SECONDS) } else { seconds })
}

fn command(harness: &Harness, step: &Step, samples: &Samples) -> anyhow::Result<String> {
    let mut command = format!("{} {}", step.load.command(), step.setting);
    let warm_up = match step.load.1.stage() {
        Stage::Reads(_) => return Ok(format!("{command} --count {}", harness.options.backlog_records())),
        Stage::Writes(_) if step.round != TRYOUT => harness.options.seconds(2),
        _ => 1,
    };
    if let Some(load) = step.load.prerequisite() {
        let capacity = samples.spread(Figure { build: step.build, load, metric: Metric::Rate });
        command +=
            &format!(" --records-per-second {:.0}", capacity.context("the maximum rate is missing")?.median / 4.0);
    }
    Ok(format!("{command} --warm-up-seconds {warm_up} --seconds {}", seconds(harness, step)))
}

/// The bytes cover the whole load, with its warm-up and the writeback that follows it.
fn run_and_count_bytes(
    harness: &Harness,
    deployment: &mut Deployment,
    work: Work,
    command: &str,
) -> anyhow::Result<Value> {
    let before = Traffic::now(&deployment.peers)?;
    deployment.relay.as_ref().map(Relay::take_bytes);
    let mut report = run(harness, deployment, command)?;
    deployment.wait_for_idle()?;
    let after = Traffic::now(&deployment.peers)?;
    let disk_bytes = if let Stage::Reads(_) = work.stage() {
        ensure_whole_backlog(harness, &report)?;
        (after.disk_read - before.disk_read) as f64
    } else {
        (after.disk_written - before.disk_written) as f64
    };
    let peer_bytes = after.peer_bytes_since(&before);
    if let Some((relayed, all)) = deployment.relay.as_ref().map(Relay::take_bytes).zip(peer_bytes) {
        // A connection that outlived the previous turn would take the wrong path.
        let expected = if work.is_delayed() { all } else { 0 };
        ensure!(relayed.abs_diff(expected) <= all / 10, "{relayed} of {all} bytes between nodes were delayed");
    }
    let records = number(&report, "total_records")?;
    let bytes = records * (KEY_BYTES + if work.has_events() { harness.event_bytes } else { RANDOM_BYTES });
    let disk_rate = disk_bytes / records * number(&report, "records_per_second")? / MIB;
    report[Metric::DiskRate.field_and_unit().0] = disk_rate.into();
    report[Metric::DiskBytes.field_and_unit().0] = (disk_bytes / bytes).into();
    report[Metric::PeerBytes.field_and_unit().0] = peer_bytes.map(|peer_bytes| peer_bytes as f64 / bytes).into();
    Ok(report)
}

fn ensure_whole_backlog(harness: &Harness, report: &Value) -> anyhow::Result<()> {
    let count = harness.options.backlog_records();
    ensure!(report["total_records"] == count, "expected {count} records in all: {report}");
    Ok(())
}
