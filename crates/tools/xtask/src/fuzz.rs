//! `cargo xtask fuzz [--minutes M] [--grow] [TARGET…]`: runs the targets of `tests/tooling/fuzz` under libFuzzer.
//!
//! The time is divided equally among the targets. A failing input is added to the corpus, so the tests fail until the
//! bug is fixed. `--grow` also adds inputs that reach new code. See docs/internals/testing.md#fuzzing.

mod corpus;
mod report;

use crate::prerequisites;
use crate::prerequisites::Purpose;
use crate::workspace::{self, Workspace};
use anyhow::{Context, bail, ensure};
use corpus::Corpus;
use report::Report;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

const MINUTES_DEFAULT: f64 = 5.0;
/// The environment variable that selects the fuzzer's target.
const VARIABLE: &str = "ANABRANCH_FUZZ_TARGET";
/// The maximum input size: large enough for each format, and small enough to be fast.
const INPUT_BYTES_MAX: u32 = 4096;
/// An input that takes longer is a finding.
const INPUT_SECONDS_MAX: u32 = 10;
/// More memory than this is a finding.
const MEMORY_MIB_MAX: u32 = 1024;
const REPORT_INTERVAL: Duration = Duration::from_secs(20);
/// Enables libFuzzer's edge coverage and overflow checks, for our code and its dependencies.
const INSTRUMENTED: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1 -Cdebug-assertions -Coverflow-checks";

/// Runs the fuzzers selected by the command-line arguments. Fails if any target fails.
pub fn fuzz(workspace: &Workspace, words: &[String]) -> anyhow::Result<()> {
    let options = parse_options(words)?;
    prerequisites::ensure(workspace, Purpose::Build)?;
    let program = build(workspace)?;
    let known = targets(workspace, &program)?;
    let chosen = if options.targets.is_empty() { known.clone() } else { options.targets };
    if let Some(unknown) = chosen.iter().find(|name| !known.contains(name)) {
        bail!("unknown target {unknown}; choose from {}", known.join(", "));
    }
    let seconds = ((options.minutes * 60.0) / chosen.len() as f64).ceil().max(1.0) as u64;
    eprintln!("   {} targets, {seconds} s each", chosen.len());
    let mut found = Vec::new();
    for name in chosen {
        let corpus = Corpus::of(workspace, &name)?;
        let search = Search { workspace, program: &program, corpus: &corpus };
        search.run(seconds)?;
        found.extend(corpus.take_findings()?);
        if options.grow {
            search.grow()?;
        }
    }
    if found.is_empty() {
        return Ok(());
    }
    for input in &found {
        eprintln!("   FOUND {input}");
    }
    bail!("{} inputs fail their targets; reproduce them with `cargo xtask test --full rust`", found.len())
}

/// The parsed command line.
#[derive(Debug, PartialEq)]
struct Options {
    minutes: f64,
    grow: bool,
    /// Empty means all targets.
    targets: Vec<String>,
}

fn parse_options(words: &[String]) -> anyhow::Result<Options> {
    let mut options = Options { minutes: MINUTES_DEFAULT, grow: false, targets: Vec::new() };
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--minutes" => {
                let minutes: Option<f64> = words.next().and_then(|word| word.parse().ok());
                options.minutes =
                    minutes.filter(|minutes| *minutes > 0.0).context("--minutes needs a positive number")?;
            }
            "--grow" => options.grow = true,
            option if option.starts_with('-') => {
                bail!("unknown option {option}; use --minutes M, --grow or target names")
            }
            name => options.targets.push(name.to_owned()),
        }
    }
    Ok(options)
}

/// Builds the fuzzer in its own target directory, because every dependency is instrumented. Naming the triple keeps
/// build scripts uninstrumented.
fn build(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let version = workspace::stdout_of(workspace.command("rustc").arg("-vV"))?;
    let triple =
        version.lines().find_map(|line| line.strip_prefix("host: ")).context("`rustc -vV` printed no host triple")?;
    let target = workspace.target().join("fuzz");
    let mut cargo = workspace.cargo();
    cargo.current_dir(workspace.root().join(crate::build::TOOLING));
    cargo.args(["build", "-p", "anabranch-fuzz", "--features", "libfuzzer", "--target", triple]);
    workspace::run(cargo.env("CARGO_TARGET_DIR", &target).env("RUSTFLAGS", INSTRUMENTED))?;
    let program = target.join(triple).join("debug/anabranch-fuzz");
    ensure!(program.is_file(), "the build did not create {}", program.display());
    Ok(program)
}

/// Lists the targets by running the fuzzer without one.
fn targets(workspace: &Workspace, program: &Path) -> anyhow::Result<Vec<String>> {
    // Ignore stderr, which only has warnings about missing sanitizer functions.
    let output = workspace.command(program).env_remove(VARIABLE).output().context("start the fuzzer")?;
    ensure!(output.status.success(), "the fuzzer failed to list its targets: {}", output.status);
    let listing = String::from_utf8(output.stdout)?;
    Ok(listing.lines().filter_map(|line| line.split('\t').next()).map(str::to_owned).collect())
}

/// One target under libFuzzer.
struct Search<'a> {
    workspace: &'a Workspace,
    program: &'a Path,
    corpus: &'a Corpus,
}

impl Search<'_> {
    /// Searches for `seconds`, or until the target fails.
    fn run(&self, seconds: u64) -> anyhow::Result<()> {
        let mut fuzzer = self.workspace.command(self.program);
        fuzzer.env(VARIABLE, self.corpus.target());
        fuzzer.args([format!("-max_total_time={seconds}"), format!("-max_len={INPUT_BYTES_MAX}")]);
        fuzzer.args([format!("-timeout={INPUT_SECONDS_MAX}"), format!("-rss_limit_mb={MEMORY_MIB_MAX}")]);
        fuzzer.args(["-print_final_stats=1", "-reload=0", "-len_control=20"]);
        // A backtrace would push the panic message out of the report.
        fuzzer.env("RUST_BACKTRACE", "0");
        fuzzer.arg(format!("-artifact_prefix={}/", self.corpus.findings().display()));
        fuzzer.arg(self.corpus.work()).arg(self.corpus.kept());
        let mut fuzzer = fuzzer.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().context("start the fuzzer")?;
        let stderr = fuzzer.stderr.take().context("capture the fuzzer's stderr")?;
        let mut report = Report::default();
        let mut last_report = Instant::now();
        for line in BufReader::new(stderr).split(b'\n') {
            // A panic message may not be UTF-8.
            let line = String::from_utf8_lossy(&line?).into_owned();
            report.take(&line);
            if last_report.elapsed() >= REPORT_INTERVAL {
                eprintln!("   {}: {report}", self.corpus.target());
                last_report = Instant::now();
            }
        }
        let status = fuzzer.wait()?;
        eprintln!("   {}: {report}, {}", self.corpus.target(), if status.success() { "done" } else { "FAILED" });
        if !status.success() {
            eprintln!("{}", report.end());
            ensure!(self.corpus.has_findings()?, "the fuzzer of {} ended with {status}", self.corpus.target());
        }
        Ok(())
    }

    /// Replaces the corpus with a minimal set of inputs that covers the edges of the corpus and the search.
    fn grow(&self) -> anyhow::Result<()> {
        let merged = self.corpus.merged()?;
        let mut fuzzer = self.workspace.command(self.program);
        fuzzer.env(VARIABLE, self.corpus.target());
        // Merge by edges only. Hit counts would keep ten times as many inputs.
        fuzzer.args(["-set_cover_merge=1", "-use_counters=0", "-use_cmp=0", &format!("-max_len={INPUT_BYTES_MAX}")]);
        fuzzer.arg(format!("-artifact_prefix={}/", self.corpus.findings().display()));
        fuzzer.arg(&merged).arg(self.corpus.kept()).arg(self.corpus.work());
        let output = fuzzer.stdin(Stdio::null()).output().context("start the fuzzer")?;
        ensure!(output.status.success(), "merging {}: {}", self.corpus.target(), output.status);
        let (inputs, bytes) = self.corpus.keep(&merged)?;
        eprintln!("   {}: {inputs} inputs kept, {bytes} bytes", self.corpus.target());
        fs::remove_dir_all(merged).context("remove the merge folder")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> anyhow::Result<Options> {
        parse_options(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn minutes_growth_and_targets_are_read_in_any_order_and_nothing_else() {
        let all = Options { minutes: MINUTES_DEFAULT, grow: false, targets: Vec::new() };
        assert_eq!(parse("").expect("nothing is needed"), all);
        let some = Options { minutes: 0.5, grow: true, targets: vec!["a-b".to_owned(), "c".to_owned()] };
        assert_eq!(parse("a-b --grow --minutes 0.5 c").expect("everything"), some);
        for line in ["--minutes", "--minutes x", "--minutes 0", "--jobs 2"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
