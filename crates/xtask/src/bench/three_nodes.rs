//! Three local nodes: the maximum throughput of each protocol, and the latency at half of it.

use super::Harness;
use super::cell::{self, Load, RECORD_BYTES, Sample};
use super::cluster::{self, Cluster};
use super::contestant::Contestant;
use super::deployment::{self, Deployment};
use super::samples::Samples;
use super::sync_probe::SyncProbe;
use anyhow::Context;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write;

/// Pairs of equally shaped loads, one per protocol.
pub const LOADS: [(Load, Load); 2] = [
    (Load::Put { records: 500, connections: 8 }, Load::Produce { records: 500, connections: 8 }),
    (Load::Put { records: 100, connections: 16 }, Load::Produce { records: 100, connections: 16 }),
];
/// The loads that also run at half of their maximum rate.
pub const AT_HALF: [Load; 2] =
    [Load::Put { records: 100, connections: 16 }, Load::Produce { records: 100, connections: 16 }];

/// The results of all repeats.
#[derive(Debug, Default)]
pub struct ThreeNodes {
    /// How the cluster was started.
    pub command_line: String,
    /// The closed-loop samples, under [`Contestant::Anabranch`].
    pub closed: Samples,
    /// The open loops, at half of the same repeat's maximum rate.
    pub half: Vec<AtHalf>,
    /// The total cost of each repeat.
    pub costs: Vec<Cost>,
}

/// The result of an open loop.
#[derive(Debug, Clone, PartialEq)]
pub struct AtHalf {
    /// The load.
    pub load: Load,
    /// The offered rate in records per second.
    pub offered: f64,
    /// Its latencies start at each request's scheduled time.
    pub sample: Sample,
    /// The p50 latency of a concurrent 4 KiB append with fdatasync on the same disk.
    pub sync_p50_ms: f64,
}

/// The total cost of all nodes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Cost {
    /// CPU time per GiB of acknowledged record data.
    pub cpu_seconds_per_gib: f64,
    /// Disk bytes written per byte of acknowledged record data.
    pub disk_bytes_per_byte: f64,
}

impl ThreeNodes {
    /// Runs one repeat on a new cluster.
    pub fn repeat(&mut self, harness: &Harness, repeat: usize, raw: &mut File) -> anyhow::Result<()> {
        let cluster = Cluster::start(harness, cluster::NODES, cluster::SHARDS).context("three nodes")?;
        self.command_line.clone_from(&cluster.command_line);
        let before = cluster.usage()?;
        // The first writes open connections and files, so they count only towards the cost.
        let mut records = all_records(&cell::run(harness, &cluster, LOADS[0].0).context("warm-up")?);
        let mut loads: Vec<Load> = LOADS.into_iter().flat_map(|(put, produce)| [put, produce]).collect();
        if repeat % 2 == 1 {
            // Alternate the order, because a cluster behaves differently after gigabytes of writes.
            loads.reverse();
        }
        for load in loads {
            let sample = cell::run(harness, &cluster, load).with_context(|| format!("three nodes: {}", load.name()))?;
            records += all_records(&sample);
            report_progress(raw, repeat, load, None, &sample)?;
            if AT_HALF.contains(&load) {
                let half = at_half(harness, &cluster, load, sample.records_per_second)?;
                records += all_records(&half.sample);
                report_progress(raw, repeat, load, Some(half.offered), &half.sample)?;
                self.half.push(half);
            }
            self.closed.add(load, Contestant::Anabranch, sample);
        }
        let used = cluster.usage()? - before;
        let bytes = (records * f64::from(RECORD_BYTES)).max(1.0);
        self.costs.push(Cost {
            cpu_seconds_per_gib: used.cpu_seconds / bytes * (1u64 << 30) as f64,
            disk_bytes_per_byte: used.disk_bytes as f64 / bytes,
        });
        cluster.stop()
    }

    /// The median rate of a load.
    pub fn rate(&self, load: Load) -> Option<f64> {
        self.closed.rate(load, Contestant::Anabranch)
    }

    /// The open-loop repeats of a load.
    pub fn at_half(&self, load: Load) -> impl Iterator<Item = &AtHalf> {
        self.half.iter().filter(move |half| half.load == load)
    }
}

fn at_half(harness: &Harness, cluster: &Cluster, load: Load, max: f64) -> anyhow::Result<AtHalf> {
    let offered = max / 2.0;
    deployment::wait_for_idle(cluster)?;
    let probe = SyncProbe::start(&harness.folder)?;
    let sample = cell::run_at(harness, cluster, load, offered);
    let sync_p50_ms = probe.stop()?;
    let sample = sample.with_context(|| format!("three nodes, at half: {}", load.name()))?;
    Ok(AtHalf { load, offered, sample, sync_p50_ms })
}

/// Acknowledged records, including the warm-up.
fn all_records(sample: &Sample) -> f64 {
    sample.raw.get("all_records").and_then(Value::as_f64).unwrap_or(0.0)
}

fn report_progress(
    raw: &mut File,
    repeat: usize,
    load: Load,
    offered: Option<f64>,
    sample: &Sample,
) -> anyhow::Result<()> {
    let at = offered.map_or(String::new(), |offered| format!(", {offered:.0}/s offered"));
    eprintln!("   {} three nodes: {}{at}: {:.0}/s", repeat + 1, load.name(), sample.records_per_second);
    let line = json!({
        "contestant": "anabranch, three nodes", "load": load.name(), "repeat": repeat, "offered": offered,
        "client": sample.raw,
    });
    Ok(writeln!(raw, "{line}")?)
}
