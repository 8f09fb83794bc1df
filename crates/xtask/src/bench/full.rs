//! `cargo xtask bench full`: Anabranch's speed and cost by shard count, record size, replicas, protocol and rate.

mod idle;
mod matrix;
mod pages;

use super::Harness;
use super::amplification::{self, Amplification};
use super::published::Run;
use anyhow::{Context, bail};
use matrix::{Cell, Plan, Shape};
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

/// The results of a run.
#[derive(Debug, Default)]
struct Measured {
    cells: Vec<Cell>,
    idle: Vec<idle::Idle>,
    amplification: Option<Amplification>,
    /// Failed measurements, with the reason.
    failures: Vec<String>,
}

/// Measures each cell once and writes docs/benchmarks/full.md with its plots. If a cell fails, the page is still
/// written and an error is returned.
pub fn full(harness: &Harness) -> anyhow::Result<()> {
    let plan = Plan::of(harness.options);
    let shapes = plan.shapes();
    eprintln!("   {} cells, about {:.0} minutes", plan.cells(), plan.estimate(harness.options).as_secs_f64() / 60.0);
    let run = Run::begin(harness, "full", 1)?;
    let started = Instant::now();
    let mut measured = Measured::default();
    for (index, shape) in shapes.iter().enumerate() {
        report_progress(started, index, shapes.len(), *shape);
        if let Err(error) = matrix::measure(harness, &plan, *shape, &mut measured) {
            measured.fail(&shape.name(), &error);
        }
    }
    for shards in &plan.idle_shards {
        match idle::measure(harness, *shards) {
            Ok(idle) => measured.idle.push(idle),
            Err(error) => measured.fail(&format!("{shards} idle shards"), &error),
        }
    }
    eprintln!("   write amplification");
    match amplification::measure(harness) {
        Ok(amplification) => measured.amplification = Some(amplification),
        Err(error) => measured.fail("write amplification", &error),
    }
    save_raw(harness, &measured).context("save the raw output")?;
    run.publish(
        "Speed and cost of one and three nodes",
        &pages::body(&plan, &measured),
        &pages::plots(&plan, &measured),
    )?;
    if !measured.failures.is_empty() {
        bail!("{} parts could not be measured", measured.failures.len());
    }
    Ok(())
}

impl Measured {
    /// Records a failed measurement.
    fn fail(&mut self, what: &str, error: &anyhow::Error) {
        let line = format!("{what}: {error:#}");
        eprintln!("   {line}");
        self.failures.push(line.lines().next().unwrap_or_default().to_owned());
    }
}

fn report_progress(started: Instant, done: usize, all: usize, shape: Shape) {
    let elapsed = started.elapsed();
    let left = (done > 0).then(|| elapsed / done as u32 * (all - done) as u32);
    let left = left.map_or(String::new(), |left: Duration| format!(", {:.0} minutes left", left.as_secs_f64() / 60.0));
    eprintln!("   {}/{all}: {}{left}", done + 1, shape.name());
}

/// Saves the raw results, one line per cell.
fn save_raw(harness: &Harness, measured: &Measured) -> anyhow::Result<()> {
    let mut file = File::create(harness.folder.join("full.jsonl"))?;
    for cell in &measured.cells {
        writeln!(file, "{}", cell.raw())?;
    }
    Ok(())
}
