//! `cargo xtask sim`: simulates whole clusters, one process per seed. A seed and a build determine a run.

use crate::build::{Builder, Profile, TOOLING};
use crate::prerequisites::{self, Purpose};
use crate::workspace::{self, Workspace};
use anyhow::Context;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

const DEFAULT: [&str; 2] = ["--seeds", "1..20"];
/// Selects the whole workspace, so that the simulator and the other tooling tests share their dependencies' features.
const TEST: [&str; 4] = ["test", "--workspace", "--test", "sim"];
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
    let mut simulator = simulator(workspace)?;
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
    workspace::run(simulator(workspace)?.args(full.then_some("--full")))?;
    let commit = workspace::stdout_of(workspace.command("git").args(["rev-parse", "HEAD"])).unwrap_or_default();
    let first = commit.get(..8).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(1);
    workspace::run(simulator(workspace)?.args(["--seeds", &format!("{first}..{}", first + FRESH_SEEDS - 1)]))
}

/// Builds the simulator and returns the command that starts it.
///
/// # Errors
/// When the build fails.
pub fn simulator(workspace: &Workspace) -> anyhow::Result<Command> {
    let builder = Builder::new(workspace, Profile::Dev);
    let build = ["--no-run", "--message-format", "json-render-diagnostics"];
    check_assertions(&workspace::stdout_of(builder.tooling_cargo().args(TEST).args(build))?)?;
    let mut cargo = builder.tooling_cargo();
    cargo.arg("--quiet").args(TEST).arg("--");
    Ok(cargo)
}

/// Fails unless Cargo's `messages` show that our crates were built with debug assertions and overflow checks.
fn check_assertions(messages: &str) -> anyhow::Result<()> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let name = |message: &Value| message["target"]["name"].as_str().unwrap_or_default().to_owned();
    let ours: Vec<Value> = messages
        .filter(|message| message["reason"] == "compiler-artifact" && name(message).starts_with("anabranch_"))
        .collect();
    anyhow::ensure!(!ours.is_empty(), "cargo reported none of our crates in the simulator's build");
    let is_checked = |profile: &Value| profile["debug_assertions"] == true && profile["overflow_checks"] == true;
    let unchecked: Vec<String> = ours.iter().filter(|message| !is_checked(&message["profile"])).map(name).collect();
    anyhow::ensure!(
        unchecked.is_empty(),
        "the simulator was built without assertions or overflow checks in {}: turn both on under \
         [profile.dev.package] in {TOOLING}/Cargo.toml",
        unchecked.join(", ")
    );
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;

    fn artifact(name: &str, debug_assertions: bool, overflow_checks: bool) -> String {
        let profile = serde_json::json!({"debug_assertions": debug_assertions, "overflow_checks": overflow_checks});
        format!(
            "{}\n",
            serde_json::json!({"reason": "compiler-artifact", "target": {"name": name}, "profile": profile})
        )
    }

    #[test]
    fn a_crate_of_ours_without_assertions_or_overflow_checks_is_named() {
        let passing = artifact("tokio", false, false) + &artifact("anabranch_shard", true, true);
        check_assertions(&passing).unwrap();
        let failing = passing + &artifact("anabranch_catalog", false, true) + &artifact("anabranch_kms", true, false);
        let error = check_assertions(&failing).unwrap_err().to_string();
        assert!(error.contains("in anabranch_catalog, anabranch_kms:"), "{error}");
    }

    #[test]
    fn a_build_without_our_crates_proves_nothing() {
        assert!(check_assertions(&artifact("tokio", true, true)).is_err());
    }
}
