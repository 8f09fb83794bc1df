//! Runs in processes of their own.

use crate::crashes::Role;
use crate::plan::Plan;
use crate::replicas::other_records_are_found;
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
/// The seed that is run twice: one with reshards, changes of settings and subscriptions.
const SEED_OF_TWO: u64 = 30;
/// The seed of the runs in which a role crashes at each step of a reshard.
const SEED_OF_CRASHES: &str = "1";
/// A planted bug has to be found within so many seeds.
const PLANTED_SEEDS_MAX: u64 = 200;
/// A replica that was taken out is added again where replicas move.
const FOUND_WHERE_NODES_MOVE: Bug = Bug::AddsByOldView;
/// Which seed found each of them lately, to be tried first.
const LIKELY_SEEDS: [u64; Bug::ALL.len()] = [1, 1, 1, 1, 1, 57, 1, 9, 1, 1, 1, 17, 5, 2, 2, 1, 1];
/// Progress is told after so many runs.
const TOLD_EVERY: usize = 20;
/// A trace of a whole run has more lines than this.
const LINES_MIN: usize = 1_000;

type Check = fn() -> anyhow::Result<()>;

const FAST_CHECKS: &[(&str, Check)] = &[
    ("a_replica_with_other_records_is_found", other_records_are_found),
    ("the_regression_seeds_pass", regression_seeds_pass),
];

/// What the full tier adds.
const SLOW_CHECKS: &[(&str, Check)] = &[
    ("the_first_hundred_seeds_pass", || run_range(SEEDS)),
    ("a_seed_is_a_run_byte_for_byte", a_seed_is_a_run),
    ("a_reshard_outlives_a_crash_of_every_role_at_every_step", reshards_outlive_crashes),
    ("every_planted_bug_is_found", planted_bugs_are_found),
];

/// Runs the checks of a tier whose names contain `filter`.
///
/// # Errors
/// The first check that failed.
pub fn check(filter: &str, full: bool) -> anyhow::Result<()> {
    let checks = FAST_CHECKS.iter().chain(if full { SLOW_CHECKS } else { &[] });
    for (name, check) in checks.filter(|(name, _)| name.contains(filter)) {
        check().with_context(|| format!("test {name} ... FAILED"))?;
        println!("test {name} ... ok");
    }
    Ok(())
}

fn regression_seeds_pass() -> anyhow::Result<()> {
    let lines = REGRESSIONS.lines().filter(|line| !line.starts_with('#'));
    let found: Result<Vec<u64>, _> =
        lines.map(|line| line.split_whitespace().next().unwrap_or_default().parse()).collect();
    run_all(found.context("each line of seeds.txt starts with a seed")?)
}

fn a_seed_is_a_run() -> anyhow::Result<()> {
    let plan = Plan::draw(SEED_OF_TWO);
    ensure!(plan.reshards && plan.changes_settings && plan.subscribes, "seed {SEED_OF_TWO} does not draw all of it");
    let seed = SEED_OF_TWO.to_string();
    let traces = ["one", "other"].map(|name| PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("sim-{name}")));
    for trace in &traces {
        let run = simulate(&["--seed", &seed, "--trace", &trace.to_string_lossy()])?;
        ensure!(run.status.success(), "{}\n{}{}", run.status, text(&run.stdout), text(&run.stderr));
    }
    let [one, other] = [lines(&traces[0])?, lines(&traces[1])?];
    ensure!(one.len() > LINES_MIN, "the trace has {} lines", one.len());
    if let Some(nth) = one.iter().zip(&other).position(|(one, other)| one != other) {
        bail!("two runs of seed {seed} part in line {}:\n{}\n{}", nth + 1, one[nth], other[nth]);
    }
    ensure!(one.len() == other.len(), "two runs of seed {seed} tell {} and {} lines", one.len(), other.len());
    Ok(())
}

fn reshards_outlive_crashes() -> anyhow::Result<()> {
    thread::scope(|scope| {
        let runs = Role::ALL.map(|role| scope.spawn(move || outlives_crashes_of(role)));
        runs.into_iter().try_for_each(|run| run.join().expect("a worker does not panic"))
    })
}

fn outlives_crashes_of(role: Role) -> anyhow::Result<()> {
    let role = format!("{role:?}");
    let words = ["--seed", SEED_OF_CRASHES, "--crashes", &role];
    let run = simulate(&words)?;
    let (status, told, replay) = (run.status, told(&run), words.join(" "));
    ensure!(status.success(), "{status}\n{told}\n   replay it: cargo xtask sim {replay}");
    Ok(())
}

fn planted_bugs_are_found() -> anyhow::Result<()> {
    let (bugs, seeds) = (Mutex::new(Bug::ALL.into_iter().zip(LIKELY_SEEDS)), Mutex::new(BTreeSet::new()));
    on_all_processors(|| {
        loop {
            let Some((bug, likely_seed)) = bugs.lock().next() else { return Ok(()) };
            let seed = seed_that_finds(bug, likely_seed)?;
            seeds.lock().insert(seed);
        }
    })?;
    // It was the planted bug that they found: without one they are sound.
    run_all(seeds.into_inner().into_iter().collect())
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
    let (seed, told) = found.with_context(|| format!("{name} was not found within {PLANTED_SEEDS_MAX} seeds"))?;
    println!("   {name}: found by seed {seed}: {}", told.lines().next().unwrap_or_default());
    if bug == FOUND_WHERE_NODES_MOVE {
        let sound = simulate(&["--seed", &seed.to_string(), "--moves"])?;
        ensure!(sound.status.success(), "seed {seed} fails without {name} as well:\n{}", text(&sound.stdout));
    }
    Ok(seed)
}

fn on_all_processors(work: impl Fn() -> anyhow::Result<()> + Sync) -> anyhow::Result<()> {
    let workers = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let work: Vec<_> = (0..workers).map(|_| scope.spawn(&work)).collect();
        work.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
    })
}

/// The first of `seeds` whose run with `words` fails, as several processes come to it, and what it tells.
fn first_failing(seeds: RangeInclusive<u64>, words: &[&str]) -> anyhow::Result<Option<(u64, String)>> {
    let (next, found) = (Mutex::new(seeds), Mutex::new(None));
    on_all_processors(|| {
        while found.lock().is_none() {
            let Some(seed) = next.lock().next() else { break };
            let run = simulate(&[&["--seed", &seed.to_string()], words].concat())?;
            if !run.status.success() {
                found.lock().get_or_insert((seed, text(&run.stdout)));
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

/// Runs every seed of a range and says which failed.
///
/// # Errors
/// Names the seeds that failed.
pub fn run_range(seeds: RangeInclusive<u64>) -> anyhow::Result<()> {
    run_all(seeds.collect())
}

struct Progress {
    to_come: Vec<u64>,
    done: usize,
    failed: Vec<u64>,
}

fn run_all(mut to_come: Vec<u64>) -> anyhow::Result<()> {
    to_come.reverse();
    let progress = Mutex::new(Progress { to_come, done: 0, failed: Vec::new() });
    on_all_processors(|| work(&progress))?;
    let Progress { done, failed, .. } = progress.into_inner();
    ensure!(failed.is_empty(), "{} of {done} seeds failed: {failed:?}", failed.len());
    Ok(())
}

fn work(progress: &Mutex<Progress>) -> anyhow::Result<()> {
    loop {
        let Some(seed) = progress.lock().to_come.pop() else { return Ok(()) };
        let run = simulate(&["--seed", &seed.to_string()])?;
        let mut progress = progress.lock();
        progress.done += 1;
        if !run.status.success() {
            progress.failed.push(seed);
            let told = told(&run);
            println!("seed {seed}: {}\n{told}\n   replay it: cargo xtask sim --seed {seed}", run.status);
        }
        if progress.done.is_multiple_of(TOLD_EVERY) {
            println!("   {} seeds run, {} failed", progress.done, progress.failed.len());
        }
    }
}

fn simulate(words: &[&str]) -> anyhow::Result<Output> {
    let this = std::env::current_exe().context("where this program is")?;
    Command::new(this).args(words).output().context("start this program once more")
}

/// What a run that failed says of it.
fn told(run: &Output) -> String {
    let told = text(&run.stdout);
    if told.trim().is_empty() { last_lines(&text(&run.stderr), 20) } else { told }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
