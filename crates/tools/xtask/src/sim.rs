//! `cargo xtask sim`: simulates whole clusters, one process per seed. A seed and a build determine a run.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::workspace::{self, Workspace};
use anyhow::Context;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

const DEFAULT: [&str; 2] = ["--seeds", "1..20"];
/// Selects the simulator within the whole workspace, so that the dependencies keep the features of the other tests.
pub const TARGET: [&str; 5] = ["--workspace", "--features", "anabranch-simulation/planted-bugs", "--test", "sim"];
/// How many seeds each commit runs in addition to the fixed ones.
const FRESH_SEEDS: u64 = 4;

/// Passes `words` to the simulator.
///
/// # Errors
/// When the build or a seed fails.
pub fn sim(workspace: &Workspace, words: &[String]) -> anyhow::Result<()> {
    let known = words.first().is_none_or(|word| ["--seed", "--seeds", "--help"].contains(&word.as_str()));
    anyhow::ensure!(known, "unknown arguments {words:?}: use --seeds A..B or --seed N");
    prerequisites::ensure(workspace, Purpose::Build)?;
    let mut simulator = workspace.command(build(workspace)?);
    let started = Instant::now();
    let trace = trace_of(workspace, words)?;
    match &trace {
        Some(trace) => simulator.args(words).arg("--trace").arg(trace),
        None if words.is_empty() => simulator.args(DEFAULT),
        None => simulator.args(words),
    };
    let result = workspace::run(&mut simulator);
    eprintln!("   {:.0} s", started.elapsed().as_secs_f64());
    if let Some(trace) = trace {
        eprintln!("   trace: {}", trace.display());
    }
    result
}

/// Runs the simulator's checks of a test tier, then fresh seeds. The commit hash selects those, so a rerun repeats them.
///
/// # Errors
/// When the build, a check or a seed fails.
pub fn test(workspace: &Workspace, full: bool) -> anyhow::Result<()> {
    let program = build(workspace)?;
    workspace::run(workspace.command(&program).args(full.then_some("--full")))?;
    let commit = workspace::stdout_of(workspace.command("git").args(["rev-parse", "HEAD"])).unwrap_or_default();
    let first = commit.get(..8).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(1);
    workspace::run(workspace.command(&program).args(["--seeds", &format!("{first}..{}", first + FRESH_SEEDS - 1)]))
}

/// Runs the checks of either tier whose names contain a word of `args`, or the seeds that `args` name.
///
/// # Errors
/// When the build, a check or a seed fails.
pub fn selected(workspace: &Workspace, args: &[String]) -> anyhow::Result<()> {
    workspace::run(workspace.command(build(workspace)?).arg("--full").args(args))
}

/// Builds the simulator and returns its path.
fn build(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let mut cargo = Builder::new(workspace, Profile::Simulation).test_cargo();
    cargo.args(["test", "--no-run", "--message-format", "json-render-diagnostics"]).args(TARGET);
    let messages = workspace::stdout_of(&mut cargo)?;
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut artifacts = messages.filter(|message| message["target"]["name"] == "sim");
    artifacts.find_map(|message| message["executable"].as_str().map(PathBuf::from)).context("Cargo built no simulator")
}

/// The default trace file of a single seed.
fn trace_of(workspace: &Workspace, words: &[String]) -> anyhow::Result<Option<PathBuf>> {
    let [first, seed, rest @ ..] = words else { return Ok(None) };
    if first != "--seed" || rest.iter().any(|word| word == "--trace" || word == "--plan") {
        return Ok(None);
    }
    let dir = workspace.target().join("sim");
    fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
    Ok(Some(dir.join(format!("seed-{seed}.trace"))))
}
