//! `cargo xtask bench compare`: three replicas and one durable node beside rivals, in turn, in one run.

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

/// All that a run gave.
#[derive(Default)]
struct Measured {
    replicated: Results,
    single: Results,
    /// Bytes per second that the disk takes in order, synced, by each repeat.
    disk: Vec<f64>,
    amplification: Amplification,
}

/// Measures, and writes docs/benchmarks/compare.md with its plots.
///
/// # Errors
/// When we cannot be measured, or a floor is missed. A rival that cannot be installed or fails is
/// told in the page, and the floor beside it is missed.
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
    run.publish("Beside others", &pages::body(&measured, &verdicts), &pages::plots(&measured))?;
    let missed = verdicts.iter().filter(|(holds, _)| !holds).count();
    if missed > 0 {
        bail!("{missed} of {} floors missed", verdicts.len());
    }
    Ok(())
}
