//! `cargo xtask bench quick | compare`: benchmarks Anabranch and its rivals on this machine.
//!
//! `rows.rs` lists the figures and their targets, and `loads.rs` the loads that measure them.
//! docs/benchmarks/README.md describes the method. It gets the results of a comparison, but no targets.

mod anabranch;
mod chart;
mod deployment;
mod failures;
mod idle_machine;
mod kafka;
mod links;
mod loads;
mod metrics;
mod options;
mod page;
mod rivals;
mod rows;
mod run;
mod samples;
pub mod scale;
mod tables;

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::probe;
use crate::python::FAULT_PROXY;
use crate::workspace::{self, Workspace};
use anyhow::ensure;
use failures::Failures;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

pub use options::{Options, Suite};

/// The programs, paths and options of a run.
struct Harness<'a> {
    workspace: &'a Workspace,
    suite: Suite,
    options: Options,
    /// The server under test.
    server: PathBuf,
    /// The load generator.
    client: PathBuf,
    /// The fault proxy, if the links are shaped.
    proxy: Option<PathBuf>,
    /// Holds the servers' data and logs, and the results.
    folder: PathBuf,
}

/// Runs a suite, and prints and saves its tables. Fails if one of our loads fails or a target is missed.
pub fn bench(workspace: &Workspace, suite: Suite, options: Options) -> anyhow::Result<()> {
    let is_shaped = options.links.are_shaped();
    ensure!(suite == Suite::Quick || !is_shaped, "the rivals' links cannot be shaped: use `bench quick`");
    let rows = rows::select(suite, &options.only)?;
    let harness = Harness::prepare(workspace, suite, options)?;
    let mut loads = rows::loads(&rows, suite);
    let mut failures = Failures { errors: rivals::install(workspace, &mut loads), missing: String::new() };

    match suite {
        _ if harness.options.trial => {}
        // `quick` is run back to back, and the load average would still show the previous run.
        Suite::Quick => idle_machine::wait_for_cpus()?,
        Suite::Compare => idle_machine::wait_for_cpus_and_load_average()?,
    }
    let (started, before) = (Instant::now(), page::machine(&harness.folder)?);
    let samples = run::measure(&harness, &loads, &mut failures)?;
    let head =
        page::head(&harness, &before, started.elapsed())? + &harness.options.links.describe() + &failures.missing;
    let text = format!("{head}\n{}\n{}", tables::rows(&rows, &samples), tables::loads(&loads, &samples));
    let path = harness.folder.join(format!("{}.md", suite.name()));
    fs::write(&path, &text)?;
    let chart = chart::svg(&rows, &samples);
    if suite == Suite::Compare {
        fs::write(path.with_extension("svg"), &chart)?;
    }
    println!("{text}\nsaved as {}, with the raw results in {}.jsonl", path.display(), suite.name());

    ensure!(failures.errors.is_empty(), "the run is incomplete:\n{}", failures.errors.join("\n"));
    if harness.options.trial || is_shaped {
        return Ok(());
    }
    if suite == Suite::Compare && harness.options.only.is_empty() {
        page::publish(workspace, &chart, &format!("{head}\n{}", tables::for_page(&rows, &loads, &samples)))?;
    }
    let missed = rows.iter().filter(|row| row.is_met(&samples) == Some(false)).count();
    ensure!(missed == 0, "missed targets: {missed}");
    Ok(())
}

impl<'a> Harness<'a> {
    /// Builds the programs that the options do not provide.
    fn prepare(workspace: &'a Workspace, suite: Suite, options: Options) -> anyhow::Result<Harness<'a>> {
        let release = Builder::new(workspace, Profile::Release);
        if !options.as_built && options.server.is_none() {
            prerequisites::ensure(workspace, Purpose::Build)?;
            release.server()?;
        }
        if !options.as_built && options.client.is_none() {
            workspace::run(release.tooling_cargo().args(["build", "--release", "--package", "anabranch-bench"]))?;
        }
        let server = options.server.clone().unwrap_or_else(|| release.program("anabranch"));
        let client = options.client.clone().unwrap_or_else(|| release.tooling_program("anabranch-bench"));
        for program in [&server, &client].into_iter().chain(&options.baseline) {
            ensure!(program.is_file(), "{} does not exist: build it, or correct the path", program.display());
        }
        let mut proxy = None;
        if options.links.are_shaped() {
            let optimised = Builder::new(workspace, Profile::Optimised);
            optimised.build(&["--package", FAULT_PROXY])?;
            proxy = Some(optimised.program(FAULT_PROXY));
        }
        let folder = workspace.target().join("bench");
        deployment::recreate(&folder.join("logs"))?;
        probe::ensure_free_space(&folder)?;
        Ok(Harness { workspace, suite, options, server, client, proxy, folder })
    }
}
