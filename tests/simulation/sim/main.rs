//! A deterministic simulator: it runs a whole cluster on one thread, with simulated time, disks and network.
//!
//! A seed determines the cluster, its clients, the faults and every scheduling decision. The same seed gives the same
//! run, byte for byte. A process runs one seed (see `entropy.rs`), and `cargo xtask sim` runs many. The API frontends
//! and RocksDB are not simulated.
//!
//! Start reading at `plan.rs` for what a seed draws, and at `run.rs` for the phases of a run.
#![allow(clippy::disallowed_methods, reason = "this crate provides the simulated clock, randomness and tasks")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this is a command-line program")]

#[cfg(not(tokio_unstable))]
compile_error!("a seed determines a run only with `--cfg tokio_unstable`: use `cargo xtask sim`");

mod args;
mod bandwidth;
mod bucket;
mod catalog_recovery;
mod channel;
mod client;
mod client_port;
mod clock_steps;
mod cluster;
mod counter;
mod coverage;
mod crashes;
mod directory;
mod disk;
mod distribution;
mod entropy;
mod fan_out;
mod faults;
mod full_links;
mod history;
mod ledger;
mod leftovers;
mod load;
mod network;
mod new_group;
mod node;
mod observe;
mod operator;
mod outage;
mod phases;
mod plan;
mod processes;
mod queue;
mod reader;
mod recovery;
mod repair;
mod replicas;
mod resender;
mod resharder;
mod restore;
mod run;
mod scratch;
mod settings;
mod split_steps;
mod splitter;
mod stale_leader;
mod store;
mod subscriber;
mod tier;
mod tier_store;
mod trace;
mod trimmer;
mod workers;
mod wrong_clocks;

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
        Task::Many(seeds) => processes::run_range(seeds).map(|_| true),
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

/// Runs one seed and returns whether it passed.
fn simulate(one: &OneRun) -> anyhow::Result<bool> {
    // When a name is taken, as by a parallel or a killed run, tempfile draws random bytes. They must not be the seed's.
    let scratch = tempfile::tempdir().context("create a directory for the run")?;
    entropy::seed(one.seed);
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
    // Relative paths are the same in every run.
    std::env::set_current_dir(scratch.path()).context("enter the directory of the run")?;
    let ended = run::run(plan, &trace, history);
    trace.flush();
    let panic = panicked.lock().take();
    match ended.and_then(|report| panic.map_or(Ok(report), |panic| Err(anyhow!("a task panicked: {panic}")))) {
        Ok(report) => {
            print!("seed {}: {report}\n{}", one.seed, trace.coverage());
            Ok(true)
        }
        Err(error) => {
            println!("seed {}: FAILED: {error:#}", one.seed);
            trace.last_lines().iter().for_each(|line| eprintln!("{line}"));
            Ok(false)
        }
    }
}

/// Captures the run's first panic. A panic ends only its task, as on a real node, so clients would see just a lost
/// response.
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
    let file = File::create(path).with_context(|| format!("create {path}"))?;
    Ok(Some(Box::new(BufWriter::new(file))))
}
