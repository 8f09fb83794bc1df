//! `cargo xtask bench turns | quick | compare`: benchmarks Anabranch and its rivals on this machine.
//!
//! `rows.rs` lists the figures and their targets, and `loads.rs` the loads that measure them.
//! docs/benchmarks/README.md describes the method. It gets the results of a comparison, but no targets.

mod anabranch;
mod chart;
mod deployment;
mod disk;
mod idle_machine;
mod job;
mod journal;
mod kafka;
mod links;
mod loads;
mod measure;
mod metrics;
mod options;
mod page;
mod plan;
mod relay;
mod rivals;
mod rows;
mod run;
mod samples;
pub mod scale;
mod settings;
mod tables;
pub mod tier;
mod traffic;
mod turns;

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::python::FAULT_PROXY;
use crate::workspace::{self, Workspace};
use crate::{guided, probe};
use anyhow::ensure;
use journal::Journal;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

pub use options::{Options, Suite};

/// The size of the pool of JSON events. It is far larger than the data in flight, so compression finds no repeats.
const EVENTS: u32 = 1 << 18;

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
    space: disk::Space,
    /// The mean size of a JSON event, if a load needs them.
    event_bytes: f64,
}

/// Runs a suite, and prints and saves its tables. Fails if a sample is missing or a target is missed.
pub fn bench(workspace: &Workspace, suite: Suite, mut options: Options) -> anyhow::Result<()> {
    if suite == Suite::Turns {
        ensure!(
            !options.is_for_samples(),
            "bench turns takes neither --resume nor --seconds; --repeats sets its length"
        );
        return turns::run(workspace, suite, options);
    }

    let mut by_turns = options.clone();
    by_turns.only = options.only.extract_if(.., |name| turns::SHARED_NAMES.contains(&name.as_str())).collect();
    match (by_turns.only.is_empty(), options.only.is_empty()) {
        (true, _) => take_samples(workspace, suite, options),
        (false, true) => turns::run(workspace, suite, by_turns),
        // A missed target of the first does not skip the second.
        (false, false) => turns::run(workspace, suite, by_turns).and(take_samples(workspace, suite, options)),
    }
}

fn take_samples(workspace: &Workspace, suite: Suite, options: Options) -> anyhow::Result<()> {
    let is_shaped = options.links.are_shaped();
    ensure!(suite == Suite::Quick || !is_shaped, "the rivals' links cannot be shaped: use `bench quick`");
    let published = page::published_parts(suite, &options);
    ensure!(
        published.is_empty() || workspace::works(Command::new("ss").arg("-V")),
        "`ss` counts the bytes between nodes: install iproute2"
    );
    let rows = rows::select(suite, &options)?;
    let loads = rows::loads(&rows, suite);
    let steps = plan::steps(&loads, suite, &options);
    rivals::install(workspace, &loads)?;
    let mut harness = Harness::prepare(workspace, suite, options)?;
    let path = harness.folder.join(format!("{}.md", suite.name()));
    let mut journal = Journal::open(&path.with_extension("jsonl"), &harness.conditions()?, harness.options.resume)?;
    if loads.iter().any(|load| load.1.has_events()) {
        harness.write_events(EVENTS)?;
    }
    if loads.iter().any(|load| load.1.is_job()) {
        job::write_certificate(&harness.folder)?;
    }

    match suite {
        _ if harness.options.trial => {}
        // `quick` is run back to back, and the load average would still show the previous run.
        Suite::Quick | Suite::Turns => idle_machine::wait_for_cpus()?,
        Suite::Compare => idle_machine::wait_for_cpus_and_load_average()?,
    }
    let sync_ms_before = probe::sync_ms(&harness.folder)?;
    let samples = run::take(&harness, &steps, &mut journal)?;
    let head = page::head(&harness, sync_ms_before, &journal)?;
    let mut text = format!("{head}\n{}\n{}", tables::rows(&rows, &samples), tables::loads(&samples));
    if suite == Suite::Compare {
        text += &format!("\n{}", tables::settings(&loads, &samples));
        fs::write(path.with_extension("svg"), chart::svg(&rows, &samples))?;
    }
    fs::write(&path, &text)?;
    println!("{text}\nsaved as {}, with the raw results in {}.jsonl", path.display(), suite.name());

    page::ensure_complete(&steps, &samples)?;
    if harness.options.trial || is_shaped {
        return Ok(());
    }
    for part in published {
        page::publish(workspace.root(), part, &head, &samples)?;
    }
    let missed = rows.iter().filter(|row| row.is_missed(&rows, &samples)).count();
    ensure!(missed == 0, "missed targets: {missed}");
    Ok(())
}

/// Builds the server unless the last build is wanted, and returns its path. A comparison measures what the packages have.
fn server(workspace: &Workspace, suite: Suite, options: &Options) -> anyhow::Result<PathBuf> {
    let builder = Builder::new(workspace, if suite == Suite::Turns { Profile::Quick } else { Profile::Release });
    let is_guided = suite == Suite::Compare && !options.trial;
    if options.as_built {
        let guided = Some(guided::program(workspace)).filter(|path| is_guided && path.is_file());
        return Ok(guided.unwrap_or_else(|| builder.program("anabranch")));
    }

    prerequisites::ensure(workspace, Purpose::Build)?;
    if is_guided { guided::server(workspace) } else { builder.server() }
}

/// Returns the path of the load generator.
fn build_client(release: &Builder<'_>) -> anyhow::Result<PathBuf> {
    workspace::run(release.tooling_cargo().args(["build", "--release", "--package", "anabranch-bench"]))?;
    Ok(release.tooling_program("anabranch-bench"))
}

impl<'a> Harness<'a> {
    /// Builds the programs that the options do not provide.
    fn prepare(workspace: &'a Workspace, suite: Suite, options: Options) -> anyhow::Result<Harness<'a>> {
        let release = Builder::new(workspace, Profile::Release);
        let server = options.server.clone().map_or_else(|| server(workspace, suite, &options), Ok)?;
        if !options.as_built && options.client.is_none() {
            build_client(&release)?;
        }
        let client = options.client.clone().unwrap_or_else(|| release.tooling_program("anabranch-bench"));
        for program in [&server, &client].into_iter().chain(&options.baseline) {
            ensure!(program.is_file(), "{} does not exist: build it, or correct the path", program.display());
        }
        let mut proxy = None;
        if options.links.are_shaped() {
            let optimised = Builder::new(workspace, Profile::Optimised);
            optimised.build(&["--bin", FAULT_PROXY])?;
            proxy = Some(optimised.program(FAULT_PROXY));
        }
        let folder = workspace.target().join("bench");
        deployment::recreate(&folder.join("data"))?;
        if !options.resume {
            deployment::recreate(&folder.join("logs"))?;
        }
        let space = disk::Space::check(&folder, options.trial || suite == Suite::Turns)?;
        Ok(Harness { workspace, suite, options, server, client, proxy, folder, space, event_bytes: 0.0 })
    }

    fn write_events(&mut self, count: u32) -> anyhow::Result<()> {
        let path = self.folder.join("events.jsonl");
        workspace::run(
            Command::new(&self.client).args(["events", "--count", &count.to_string(), "--events"]).arg(&path),
        )?;
        // A line's end is not part of its event.
        self.event_bytes = path.metadata()?.len() as f64 / f64::from(count) - 1.0;
        Ok(())
    }

    /// What a resumed run must share with the first.
    fn conditions(&self) -> anyhow::Result<String> {
        let Options { trial, links, baseline, .. } = &self.options;
        let mut text = format!("trial: {trial}; {} s; {links:?}", self.options.sustained_seconds(self.suite));
        for program in [&self.server, &self.client].into_iter().chain(baseline) {
            text += &format!("; {} of {:?}", program.display(), program.metadata()?.modified()?);
        }
        Ok(text)
    }
}
