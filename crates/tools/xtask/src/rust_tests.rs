//! Runs the Rust tests of the main workspace, with nextest if it is available.

use crate::build::Builder;
use crate::conda;
use crate::repeat::Repeat;
use crate::skips::{self, Skips};
use crate::test::Tier;
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

const NEXTEST_VERSION: &str = "0.9.132";
/// `.config/nextest.toml` enables this report.
const JUNIT: &str = "target/nextest/default/junit.xml";

#[derive(Clone, Copy)]
pub enum Selection<'a> {
    Fast,
    /// The tests that are marked as ignored.
    Slow,
    /// Names of fast or slow tests, Cargo's options for targets, and options of the runner.
    Args(&'a [String]),
}

/// # Errors
/// When a test fails, none is selected, or one is skipped although `tier` forbids that.
pub fn run(
    workspace: &Workspace,
    dev: &Builder,
    selection: Selection,
    tier: Tier,
    skips: &Skips,
) -> anyhow::Result<()> {
    let mut cargo = dev.cargo();
    cargo.env(skips::VARIABLE, skips.file());
    let earlier_skips = skips.summary()?;

    match (selection, conda::program(workspace, "cargo-nextest", NEXTEST_VERSION)) {
        (Selection::Slow, _) | (_, None) => cargo_test(cargo, selection)?,
        (_, Some(program)) => nextest(workspace, cargo, &program, selection)?,
    }

    ensure!(
        tier == Tier::Fast || skips.summary()? == earlier_skips,
        "tests were skipped; the last lines give the reasons"
    );
    Ok(())
}

/// Runs the tests of all binaries in parallel.
fn nextest(workspace: &Workspace, mut cargo: Command, program: &Path, selection: Selection) -> anyhow::Result<()> {
    let (targets, others) = selection.split();
    cargo.env("PATH", workspace::path_with(program.parent()));
    cargo.args(["nextest", "run", "--workspace", "--no-fail-fast"]).args(targets);
    if let Selection::Args(_) = selection {
        cargo.args(["--run-ignored", "all"]);
    }

    let junit = workspace.root().join(JUNIT);
    if junit.exists() {
        fs::remove_file(&junit).with_context(|| format!("remove {JUNIT}"))?;
    }
    let result = workspace::run(cargo.args(others));
    let report = fs::read_to_string(junit).unwrap_or_default();
    Repeat::attach(result, "rust", failed_in_junit(&report))
}

fn cargo_test(mut cargo: Command, selection: Selection) -> anyhow::Result<()> {
    let (targets, others) = selection.split();
    cargo.args(["test", "--workspace", "--no-fail-fast"]).args(targets).arg("--").args(others);
    match selection {
        Selection::Fast => &mut cargo,
        Selection::Slow => cargo.args(["--ignored", "--show-output"]),
        Selection::Args(_) => cargo.arg("--include-ignored"),
    };

    let mut child = cargo.stdout(Stdio::piped()).spawn().context("start cargo")?;
    let mut results = Vec::new();
    for line in BufReader::new(child.stdout.take().context("read cargo's output")?).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        println!("{line}");
        results.extend(line.strip_prefix("test ").filter(|rest| rest.contains(" ... ")).map(str::to_owned));
    }
    let status = child.wait()?;

    let check = || {
        ensure!(status.success(), "cargo test ended with {status}");
        ensure!(!results.is_empty(), "the arguments select no test");
        Ok(())
    };
    let failed = results.iter().filter(|line| line.ends_with("FAILED")).filter_map(|line| line.split(' ').next());
    Repeat::attach(check(), "rust", failed.collect())
}

impl<'a> Selection<'a> {
    /// Returns Cargo's options for targets, and the other arguments.
    fn split(self) -> (Vec<&'a str>, Vec<&'a str>) {
        let args = if let Selection::Args(args) = self { args } else { &[] };
        let mut targets = Vec::new();
        let mut others = Vec::new();
        let mut words = args.iter().map(String::as_str);
        while let Some(word) = words.next() {
            match word {
                "--lib" | "--bins" | "--tests" => targets.push(word),
                "--test" | "--bin" => targets.extend([word].into_iter().chain(words.next())),
                _ if word.starts_with("--test=") || word.starts_with("--bin=") => targets.push(word),
                _ => others.push(word),
            }
        }

        if targets.is_empty() {
            targets = vec!["--bins", "--tests"];
        }
        (targets, others)
    }
}

/// The name of a Rust test needs no escaping, and the tests' output has no unescaped `<`.
fn failed_in_junit(report: &str) -> Vec<&str> {
    let cases = report.split("<testcase name=\"").skip(1);
    let failed = cases.filter(|case| case.contains("<failure") || case.contains("<error"));
    failed.filter_map(|case| case.split('"').next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_target_replaces_the_default_ones() {
        let args = ["expiry", "--test", "group", "--no-capture"].map(String::from);
        assert_eq!(Selection::Args(&args).split(), (vec!["--test", "group"], vec!["expiry", "--no-capture"]));
        assert_eq!(Selection::Args(&args[..1]).split(), (vec!["--bins", "--tests"], vec!["expiry"]));
    }

    #[test]
    fn only_the_failed_tests_of_a_report_are_named() {
        let report = r#"<testsuite failures="1"><testcase name="a::passes" time="1"></testcase>
            <testcase name="a::fails" time="1"><failure type="test failure">text</failure></testcase></testsuite>"#;
        assert_eq!(failed_in_junit(report), ["a::fails"]);
    }
}
