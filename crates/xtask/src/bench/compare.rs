//! `cargo xtask bench compare`: compares three replicas and one durable node with their rivals.

mod anabranch;
mod jetstream;
mod kafka;
mod pages;
mod participant;
mod replicated;
mod results;
mod single;
mod targets;

use super::Harness;
use super::contestant::Contestant;
use super::published::Run;
use super::{amplification, amplification::Amplification};
use crate::probe;
use anyhow::{Context, bail};
use results::Results;

/// The results of a run.
#[derive(Default)]
struct Measured {
    replicated: Results,
    single: Results,
    /// Synced sequential disk throughput in bytes per second, one value per repeat.
    disk: Vec<f64>,
    amplification: Amplification,
}

/// Runs the comparison and writes docs/benchmarks/compare.md with its plots.
///
/// Fails if Anabranch cannot be measured or misses a target. A missing or failing rival is listed on the page, and its
/// targets count as missed.
pub fn compare(harness: &Harness) -> anyhow::Result<()> {
    let mut measured = Measured::default();
    let rivals = participant::installed(&replicated::ALL, harness, &mut measured.replicated);
    let mut single = participant::installed(&Contestant::EMULATORS, harness, &mut measured.single);
    single.extend(Contestant::LIMITS);
    let run = Run::begin(harness, "compare", harness.options.repeats())?;
    for repeat in 0..harness.options.repeats() {
        measured.disk.push(probe::disk_bytes_per_second(&harness.folder)?);
        participant::repeat(&single, harness, repeat, &mut measured.single)?;
        participant::repeat(&rivals, harness, repeat, &mut measured.replicated)?;
    }
    eprintln!("   write amplification");
    measured.amplification = amplification::measure(harness).context("write amplification")?;
    results::save_raw(harness, "compare", &[&measured.replicated, &measured.single])?;
    let verdicts = targets::check(&measured);
    run.publish("Comparison with other systems", &pages::body(&measured, &verdicts), &pages::plots(&measured))?;
    let missed = verdicts.iter().filter(|(holds, _)| !holds).count();
    if missed > 0 {
        bail!("{missed} of {} targets missed", verdicts.len());
    }
    Ok(())
}
