//! Write amplification, measured over a run long enough for flushes, compactions and log segment reuse.

use super::Harness;
use super::cell::{self, RECORD_BYTES};
use super::contestant::Contestant;
use super::deployment::Deployment;
use super::server::{self, Server};
use super::usage;
use anyhow::Context;
use serde_json::Value;

/// The amount of record data to write.
const TOTAL_BYTES: u64 = 4 << 30;

const TRIAL_BYTES: u64 = 64 << 20;

/// The counters of one run.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Amplification {
    /// Bytes of acknowledged record data.
    pub record_bytes: u64,
    /// `write_bytes` of the process.
    pub process_bytes: u64,
    /// Bytes passed to write calls, excluding responses.
    pub call_bytes: u64,
    /// Bytes written to the whole disk, by any process.
    pub disk_bytes: u64,
    /// CPU time of the server, start and stop included, in seconds.
    pub cpu_seconds: f64,
    /// How long the load ran.
    pub seconds: f64,
    /// Syncs of the log.
    pub syncs: u64,
}

impl Amplification {
    /// The amplification according to the process's `write_bytes`.
    pub fn of_process(&self) -> f64 {
        self.per_record_byte(self.process_bytes)
    }

    /// CPU time of the server per GiB of record data.
    pub fn cpu_seconds_per_gib(&self) -> f64 {
        self.cpu_seconds * (1u64 << 30) as f64 / self.record_bytes.max(1) as f64
    }

    /// `bytes` per byte of record data.
    pub fn per_record_byte(&self, bytes: u64) -> f64 {
        bytes as f64 / self.record_bytes.max(1) as f64
    }
}

/// Writes 4 GiB to one node, stops it gracefully and reads the counters.
pub fn measure(harness: &Harness) -> anyhow::Result<Amplification> {
    let disk_before = usage::disk_written_bytes(&harness.folder).unwrap_or(0);
    let server = Server::start(harness, Contestant::Anabranch, server::SHARDS)?;
    let total = if harness.options.trial { TRIAL_BYTES } else { TOTAL_BYTES };
    let (total, record) = (total.to_string(), RECORD_BYTES.to_string());
    let arguments =
        ["put", "--records", "500", "--connections", "8", "--total-bytes", &total, "--record-bytes", &record];
    let raw = cell::client(harness, &server, &arguments.map(str::to_owned))?;
    let number = |name: &str| raw.get(name).and_then(Value::as_f64).with_context(|| format!("no {name} in {raw}"));
    let syncs = server.syncs()?.unwrap_or(0);
    let used = server.stop()?;
    let disk_after = usage::disk_written_bytes(&harness.folder).unwrap_or(0);
    Ok(Amplification {
        record_bytes: number("all_records")? as u64 * u64::from(RECORD_BYTES),
        process_bytes: used.disk_bytes,
        call_bytes: used.call_bytes.saturating_sub(number("answer_bytes")? as u64),
        disk_bytes: disk_after.saturating_sub(disk_before),
        cpu_seconds: used.cpu_seconds,
        seconds: number("seconds")?,
        syncs,
    })
}
