//! Runs seeds in child processes, and defines the checks of the test tiers.

use crate::coverage::Coverage;
use crate::crashes::Role;
use crate::plan::{Plan, Splits};
use crate::replicas::different_records_are_detected;
use anabranch_runtime::planted::Bug;
use anyhow::{Context, bail, ensure};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;

/// The seeds of the full tier.
const SEEDS: RangeInclusive<u64> = 1..=100;
/// Seeds that once found a bug.
const REGRESSIONS: &str = include_str!("../seeds.txt");
/// The seed of the determinism check. It has reshards, setting changes, subscriptions, a consumer group and a queue.
const DETERMINISM_SEED: u64 = 36;
/// The seed of the runs in which a role crashes at each step of a reshard.
const SEED_OF_CRASHES: &str = "1";
/// A planted bug must be found within this many seeds.
const PLANTED_SEEDS_MAX: u64 = 200;
/// This bug re-adds a removed replica, so it shows only with `--moves`.
const FOUND_WHERE_NODES_MOVE: Bug = Bug::AddsByOldView;
/// For each bug, a seed that is known to find it. It is tried first.
const LIKELY_SEEDS: [u64; Bug::ALL.len()] = [
    4, 1, 1, 1, 2, 9, 1, 12, 1, 2, 2, 17, 4, 1, 2, 3, 4, 3, 8, 2, 4, 16, 2, 18, 9, 32, 6, 34, 34, 34, 48, 36, 49, 47,
    44, 47, 16,
];
/// How the message of a panic in the broker starts. The simulator's own checks are under `tests/`.
const BROKER_PANIC: &str = "panicked at crates/";
/// Progress is printed after this many runs.
const PROGRESS_RUNS: usize = 20;
/// The trace of a complete run has more lines than this.
const LINES_MIN: usize = 1_000;

type Check = fn() -> anyhow::Result<()>;

const FAST_CHECKS: &[(&str, Check)] = &[
    ("a_replica_with_different_records_is_detected", different_records_are_detected),
    ("the_regression_seeds_pass", regression_seeds_pass),
];

/// The checks that only the full tier runs.
const SLOW_CHECKS: &[(&str, Check)] = &[
    ("the_first_hundred_seeds_pass", seeds_pass_and_take_every_path),
    ("a_seed_gives_the_same_run_byte_for_byte", runs_are_deterministic),
    ("a_reshard_survives_a_crash_of_every_role_at_every_step", reshards_survive_crashes),
    ("every_planted_bug_is_found", planted_bugs_are_found),
];

/// Runs the checks of a tier whose names contain `filter`.
///
/// # Errors
/// Names the checks that failed.
pub fn check(filter: &str, full: bool) -> anyhow::Result<()> {
    let checks = FAST_CHECKS.iter().chain(if full { SLOW_CHECKS } else { &[] });
    let names = Vec::from_iter(checks.clone().map(|(name, _)| *name));
    // Without `full`, the filter may come from `cargo test`, and name a test of another program.
    ensure!(!full || names.iter().any(|name| name.contains(filter)), "{filter:?} matches none of {names:#?}");

    // The checks are long, so one failure must not hide the others.
    let mut failed = Vec::new();
    for (name, check) in checks.filter(|(name, _)| name.contains(filter)) {
        match check() {
            Ok(()) => println!("test {name} ... ok"),
            Err(error) => {
                println!("test {name} ... FAILED: {error:#}");
                failed.push(name);
            }
        }
    }
    ensure!(failed.is_empty(), "these checks failed: {failed:?}");
    Ok(())
}

fn seeds_pass_and_take_every_path() -> anyhow::Result<()> {
    let missed = run_range(SEEDS)?.missed();
    ensure!(
        missed.is_empty(),
        "the seeds {SEEDS:?} had no {missed:?}: change plan.rs, or the log lines in coverage.rs"
    );
    Ok(())
}

fn regression_seeds_pass() -> anyhow::Result<()> {
    let lines = REGRESSIONS.lines().filter(|line| !line.starts_with('#'));
    let found: Result<Vec<u64>, _> =
        lines.map(|line| line.split_whitespace().next().unwrap_or_default().parse()).collect();
    run_all(found.context("each line of seeds.txt starts with a seed")?).map(drop)
}

fn runs_are_deterministic() -> anyhow::Result<()> {
    let plan = Plan::draw(DETERMINISM_SEED);
    ensure!(
        plan.reshards && plan.changes_settings && plan.subscribes && plan.coordinates && plan.has_queue,
        "seed {DETERMINISM_SEED} lacks reshards, setting changes, subscriptions, a consumer group or a queue"
    );
    ensure!(plan.splits != Splits::Never, "seed {DETERMINISM_SEED} lacks group splits");
    let seed = DETERMINISM_SEED.to_string();
    let traces = ["one", "other"].map(|name| PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("sim-{name}")));
    for trace in &traces {
        let run = simulate(&["--seed", &seed, "--trace", &trace.to_string_lossy()])?;
        ensure!(run.status.success(), "{}\n{}{}", run.status, text(&run.stdout), text(&run.stderr));
    }
    let [one, other] = [lines(&traces[0])?, lines(&traces[1])?];
    ensure!(one.len() > LINES_MIN, "the trace has {} lines", one.len());
    if let Some(nth) = one.iter().zip(&other).position(|(one, other)| one != other) {
        bail!("two runs of seed {seed} diverge at line {}:\n{}\n{}", nth + 1, one[nth], other[nth]);
    }
    ensure!(one.len() == other.len(), "two runs of seed {seed} have {} and {} lines", one.len(), other.len());
    Ok(())
}

fn reshards_survive_crashes() -> anyhow::Result<()> {
    thread::scope(|scope| {
        let runs = Role::ALL.map(|role| scope.spawn(move || survives_crashes_of(role)));
        runs.into_iter().try_for_each(|run| run.join().expect("a worker does not panic"))
    })
}

fn survives_crashes_of(role: Role) -> anyhow::Result<()> {
    let role = format!("{role:?}");
    let words = ["--seed", SEED_OF_CRASHES, "--crashes", &role];
    let run = simulate(&words)?;
    let (status, failure_report, replay) = (run.status, failure_report(&run), words.join(" "));
    ensure!(status.success(), "{status}\n{failure_report}\n   replay it: cargo xtask sim {replay}");
    Ok(())
}

fn planted_bugs_are_found() -> anyhow::Result<()> {
    let (bugs, seeds) = (Mutex::new(Bug::ALL.into_iter().zip(LIKELY_SEEDS)), Mutex::new(BTreeSet::new()));
    on_all_cpus(|| {
        loop {
            let Some((bug, likely_seed)) = bugs.lock().next() else { return Ok(()) };
            let seed = seed_that_finds(bug, likely_seed)?;
            seeds.lock().insert(seed);
        }
    })?;
    // Without the planted bugs the same seeds must pass. Otherwise they found something else.
    run_all(seeds.into_inner().into_iter().collect()).map(drop)
}

fn seed_that_finds(bug: Bug, likely_seed: u64) -> anyhow::Result<u64> {
    let name = format!("{bug:?}");
    let mut words = vec!["--planted", &name];
    words.extend((bug == FOUND_WHERE_NODES_MOVE).then_some("--moves"));
    let found = first_failing(likely_seed..=likely_seed, &words)?;
    if found.is_none() {
        println!("   {name}: seed {likely_seed} no longer finds it; searching for one to put in LIKELY_SEEDS");
    }
    let found = found.map_or_else(|| first_failing(1..=PLANTED_SEEDS_MAX, &words), |found| Ok(Some(found)))?;
    let (seed, failure_report) =
        found.with_context(|| format!("{name} was not found within {PLANTED_SEEDS_MAX} seeds"))?;
    println!("   {name}: found by seed {seed}: {}", failure_report.trim().lines().next().unwrap_or_default());
    if bug == FOUND_WHERE_NODES_MOVE {
        let sound = simulate(&["--seed", &seed.to_string(), "--moves"])?;
        ensure!(sound.status.success(), "seed {seed} fails without {name} as well:\n{}", text(&sound.stdout));
    }
    Ok(seed)
}

fn on_all_cpus(work: impl Fn() -> anyhow::Result<()> + Sync) -> anyhow::Result<()> {
    let workers = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let work: Vec<_> = (0..workers).map(|_| scope.spawn(&work)).collect();
        work.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
    })
}

/// Runs `seeds` with `words` in parallel until one fails. Returns that seed and its report.
///
/// A run in which the broker panics does not count, because the simulator must find a bug without the assertions.
fn first_failing(seeds: RangeInclusive<u64>, words: &[&str]) -> anyhow::Result<Option<(u64, String)>> {
    let (next, found) = (Mutex::new(seeds), Mutex::new(None));
    on_all_cpus(|| {
        while found.lock().is_none() {
            let Some(seed) = next.lock().next() else { break };
            let run = simulate(&[&["--seed", &seed.to_string()], words].concat())?;
            if !run.status.success() && !text(&run.stderr).contains(BROKER_PANIC) {
                found.lock().get_or_insert((seed, failure_report(&run)));
            }
        }
        Ok(())
    })?;
    Ok(found.into_inner())
}

fn lines(path: &Path) -> anyhow::Result<Vec<String>> {
    let bytes = fs::read(path).with_context(|| format!("read {}", path.display()))?;
    Ok(text(&bytes).lines().map(str::to_owned).collect())
}

/// Runs every seed in a range, and returns the paths that they took.
///
/// # Errors
/// Names the seeds that failed.
pub fn run_range(seeds: RangeInclusive<u64>) -> anyhow::Result<Coverage> {
    run_all(seeds.collect())
}

struct Progress {
    pending: Vec<u64>,
    done: usize,
    failed: Vec<u64>,
    coverage: Coverage,
}

fn run_all(mut pending: Vec<u64>) -> anyhow::Result<Coverage> {
    pending.reverse();
    let progress = Mutex::new(Progress { pending, done: 0, failed: Vec::new(), coverage: Coverage::default() });
    on_all_cpus(|| work(&progress))?;
    let Progress { done, failed, coverage, .. } = progress.into_inner();
    print!("   {} seeds passed, with:\n{coverage}", done - failed.len());
    ensure!(failed.is_empty(), "{} of {done} seeds failed: {failed:?}", failed.len());
    Ok(coverage)
}

fn work(progress: &Mutex<Progress>) -> anyhow::Result<()> {
    loop {
        let Some(seed) = progress.lock().pending.pop() else { return Ok(()) };
        let run = simulate(&["--seed", &seed.to_string()])?;
        let mut progress = progress.lock();
        progress.done += 1;
        progress.coverage.add_printed(&text(&run.stdout));
        if !run.status.success() {
            progress.failed.push(seed);
            let failure_report = failure_report(&run);
            println!("seed {seed}: {}\n{failure_report}\n   replay it: cargo xtask sim --seed {seed}", run.status);
        }
        if progress.done.is_multiple_of(PROGRESS_RUNS) {
            println!("   {} seeds run, {} failed", progress.done, progress.failed.len());
        }
    }
}

fn simulate(words: &[&str]) -> anyhow::Result<Output> {
    let this = std::env::current_exe().context("find this executable")?;
    Command::new(this).args(words).output().context("start a child process")
}

fn failure_report(run: &Output) -> String {
    let failure_report = text(&run.stdout);
    if !failure_report.trim().is_empty() {
        return failure_report;
    }

    let errors = text(&run.stderr);
    errors.find("panicked at").map_or_else(|| last_lines(&errors, 20), |start| errors[start..].to_owned())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
