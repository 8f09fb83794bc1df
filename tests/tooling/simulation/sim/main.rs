//! Whole clusters in one thread, under simulated time, disks and networks.
//!
//! A seed draws the cluster, its clients and what befalls it, and decides everything that happens: the
//! same seed gives the same run, byte for byte. One process runs one seed (`entropy.rs` says why).
//! `cargo xtask sim` runs many.
#![allow(clippy::disallowed_methods, reason = "the simulated clock, randomness and tasks are made here")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command speaks to its terminal")]

mod args;
mod client;
mod cluster;
mod crashes;
mod disk;
mod door;
mod entropy;
mod faults;
mod history;
mod look;
mod network;
mod node;
mod operator;
mod outage;
mod owner;
mod parts;
mod phases;
mod plan;
mod processes;
mod reader;
mod replicas;
mod resharder;
mod run;
mod subscriber;
mod trace;

use anyhow::{Context, anyhow};
use args::{OneRun, Task};
use parking_lot::Mutex;
use plan::Plan;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::process::ExitCode;
use std::sync::Arc;

fn main() -> ExitCode {
    let done = Task::of(std::env::args().skip(1)).and_then(|task| match task {
        Task::One(one) => simulate(&one),
        Task::Many(seeds) => processes::run_range(seeds).map(|()| true),
        Task::Checks { filter, full } => processes::check(&filter, full).map(|()| true),
    });
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(2)
        }
    }
}

/// Whether the run came to a good end.
fn simulate(one: &OneRun) -> anyhow::Result<bool> {
    entropy::close(one.seed);
    one.planted.into_iter().for_each(anabranch_runtime::planted::plant);
    let mut plan = Plan::draw(one.seed);
    if one.no_faults {
        plan = plan.without_faults();
    }
    if one.moves {
        plan = plan.with_moves();
    }
    if let Some(role) = one.crashes {
        plan = plan.with_crashes(role);
    }
    if one.only_plan {
        println!("{plan:#?}");
        return Ok(true);
    }
    let panicked = note_panics();
    let (trace, history) = (trace::install(file(one.trace.as_deref())?), file(one.history.as_deref())?);
    // Paths below it are the same in every run.
    let room = tempfile::tempdir().context("make a directory for the run")?;
    std::env::set_current_dir(room.path()).context("go to the directory of the run")?;
    let ended = run::run(plan, &trace, history);
    trace.flush();
    let panic = panicked.lock().take();
    match ended.and_then(|report| panic.map_or(Ok(report), |panic| Err(anyhow!("a task panicked: {panic}")))) {
        Ok(report) => {
            println!("seed {}: {report}", one.seed);
            Ok(true)
        }
        Err(error) => {
            println!("seed {}: FAILED: {error:#}", one.seed);
            trace.last_lines().iter().for_each(|line| eprintln!("{line}"));
            Ok(false)
        }
    }
}

/// Keeps the first panic of the run. A task that panics ends alone, as on a node, and its client would take it for
/// an answer that was lost.
fn note_panics() -> Arc<Mutex<Option<String>>> {
    let first = Arc::new(Mutex::new(None));
    let (noted, print) = (Arc::clone(&first), std::panic::take_hook());
    std::panic::set_hook(Box::new(move |panic| {
        noted.lock().get_or_insert_with(|| panic.to_string());
        print(panic);
    }));
    first
}

fn file(path: Option<&str>) -> anyhow::Result<Option<Box<dyn Write + Send>>> {
    let Some(path) = path else { return Ok(None) };
    let file = File::create(path).with_context(|| format!("make {path}"))?;
    Ok(Some(Box::new(BufWriter::new(file))))
}
