//! `cargo xtask test [--full] [--no-skips] [PART]`: the fast tier, the full tier, or one part of either.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::skips::{self, Skips};
use crate::steps::Steps;
use crate::suites::Suites;
use crate::workspace::{self, Workspace};
use crate::{conda, javascript, macos, python, sim};
use anyhow::bail;

const NEXTEST_VERSION: &str = "0.9.132";
const REPEAT_FULL_AWS: &str = "repeat this part: cargo xtask test --full aws";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tier {
    /// Skips the tests for which this machine lacks something.
    Fast,
    FastWithoutSkips,
    /// Permits only the skips of `tests/skips.txt`.
    Full,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Unit and integration tests. The full tier adds rustdoc, the fuzz corpora, the load generator and the ignored tests.
    Rust,
    /// boto3 and the AWS CLI against the real server. The full tier adds the slow tests.
    Aws,
    /// The simulator. The full tier adds more seeds and the planted bugs.
    Sim,
    /// Three real nodes under faults. Full tier only.
    Chaos,
    /// The examples, the SDKs of other languages, KCL and KPL. Full tier only.
    Clients,
    /// A type check for macOS. Full tier only.
    Macos,
}

impl Part {
    pub fn parse(name: &str) -> Option<Part> {
        Some(match name {
            "rust" => Part::Rust,
            "aws" => Part::Aws,
            "sim" => Part::Sim,
            "chaos" => Part::Chaos,
            "clients" => Part::Clients,
            "macos" => Part::Macos,
            _ => return None,
        })
    }
}

/// Runs `only` that part, or every part of the tier.
///
/// # Errors
/// Names the steps that failed.
pub fn test(workspace: &Workspace, only: Option<Part>, tier: Tier) -> anyhow::Result<()> {
    prepare(workspace, only, tier)?;
    let skips = Skips::new(workspace)?;
    let mut steps = Steps::of("test");
    run_parts(workspace, only, tier, &skips, &mut steps);
    let result = steps.finish();
    if let Some(summary) = skips.summary()? {
        eprintln!("-- test: {summary}");
    }
    result
}

/// Checks and installs what the selected parts need, so that nothing is found missing after a long build.
fn prepare(workspace: &Workspace, only: Option<Part>, tier: Tier) -> anyhow::Result<()> {
    let browse = match only {
        Some(Part::Rust | Part::Sim | Part::Macos) => return prerequisites::ensure(workspace, Purpose::Build),
        Some(Part::Chaos) => return prerequisites::ensure(workspace, Purpose::Test),
        None | Some(Part::Aws) if tier == Tier::Fast => Purpose::BrowseIfPossible,
        None | Some(Part::Aws | Part::Clients) => Purpose::Browse,
    };
    prerequisites::ensure_all(workspace, &[Purpose::Test, browse])?;
    python::environment(workspace)?;
    if javascript::has_npm(workspace) {
        match javascript::environment(workspace) {
            // A distribution's Node.js can be too old for these packages.
            Err(error) if browse == Purpose::BrowseIfPossible => eprintln!("   {error:#}; continuing without them"),
            result => drop(result?),
        }
    }
    Ok(())
}

fn run_parts(workspace: &Workspace, only: Option<Part>, tier: Tier, skips: &Skips, steps: &mut Steps) {
    let full = tier == Tier::Full;
    let selected = |part| only.is_none_or(|only| only == part);
    let mut suites = Suites::new(workspace, tier, skips);
    let dev = Builder::new(workspace, Profile::Dev);
    if selected(Part::Rust) || selected(Part::Aws) {
        dev.announce_rocksdb();
        let targets: &[&str] = if selected(Part::Rust) { &["--bins", "--tests"] } else { &["--bins"] };
        steps.run("build", "fix the compiler errors above", || dev.build(targets));
    }
    if !steps.all_passed() {
        return;
    }
    if full && (selected(Part::Aws) || selected(Part::Clients)) {
        steps.run("last release", "repeat this step: cargo xtask build --last-release", || suites.add_last_release());
    }

    // A simulation does not depend on real time, so it can be built and run while the other tests wait.
    let simulate = |steps: &mut Steps| {
        if selected(Part::Sim) {
            steps.run("sim", "fix the compiler errors, or replay the seed, above", || sim::test(workspace, full));
        }
    };
    // The API tests come first, because they need no Cargo, which the simulator's build locks.
    steps.overlap(simulate, |steps| {
        if selected(Part::Aws) {
            steps.run("aws", "repeat this part: cargo xtask test aws", || suites.fast_aws(&dev));
        }
        if selected(Part::Rust) {
            steps.run("rust", "repeat this part: cargo xtask test rust", || rust(workspace, &dev, tier, skips));
        }
    });

    if full && selected(Part::Rust) {
        steps.run("rustdoc", "fix the links and examples named above", || rustdoc(&dev));
        steps.run("slow rust", "repeat this part: cargo xtask test --full rust", || {
            let tests = ["test", "--workspace", "--bins", "--tests", "--", "--ignored", "--nocapture"];
            workspace::run(dev.cargo().args(tests))
        });
        steps.run("tooling", "repeat this part: cargo xtask test --full rust", || {
            let targets = ["test", "--workspace", "--no-fail-fast", "--lib", "--bins", "--test", "corpus"];
            workspace::run(dev.tooling_cargo().args(targets))
        });
    }
    if full && selected(Part::Aws) {
        steps.run("slow aws", REPEAT_FULL_AWS, || suites.slow_aws_in_parallel());
        steps.run("slow aws, alone", REPEAT_FULL_AWS, || suites.slow_aws_alone());
    }
    if only.map_or(full, |part| part == Part::Chaos) {
        steps.run("chaos", "replay it: ANABRANCH_SEED=<the seed above> cargo xtask test chaos", || suites.chaos());
    }
    if only.map_or(full, |part| part == Part::Clients) {
        steps.run("clients", "repeat this part: cargo xtask test clients", || suites.clients());
    }
    if only.map_or(full, |part| part == Part::Macos) {
        steps.run("macos", "repeat this part: cargo xtask test macos", || macos::check(workspace));
    }
}

/// `cargo xtask screenshot`: writes the README's picture of the web console.
///
/// # Errors
/// When the build or the browser fails.
pub fn screenshot(workspace: &Workspace) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Browse)?;
    javascript::environment(workspace)?;
    python::pytest(workspace, Profile::Dev, &["tests/aws/console/screenshot.py"], &[])
}

/// Prefers nextest, which runs the tests of all binaries in parallel.
fn rust(workspace: &Workspace, dev: &Builder, tier: Tier, skips: &Skips) -> anyhow::Result<()> {
    let mut cargo = dev.cargo();
    match conda::program(workspace, "cargo-nextest", NEXTEST_VERSION) {
        Some(nextest) => cargo.env("PATH", workspace::path_with(nextest.parent())).args(["nextest", "run"]),
        None => cargo.arg("test"),
    };
    cargo.args(["--workspace", "--bins", "--tests", "--no-fail-fast"]).env(skips::VARIABLE, skips.file());

    eprintln!("   if Cargo waits for a file lock, the simulator is still being built");
    let earlier_skips = skips.summary()?;
    workspace::run(&mut cargo)?;
    if tier != Tier::Fast && skips.summary()? != earlier_skips {
        bail!("tests were skipped; the last lines give the reasons");
    }
    Ok(())
}

fn rustdoc(dev: &Builder) -> anyhow::Result<()> {
    workspace::run(dev.cargo().args(["test", "--workspace", "--doc"]))?;
    [dev.cargo(), dev.tooling_cargo()].into_iter().try_for_each(|mut cargo| {
        workspace::run(cargo.env("RUSTDOCFLAGS", "-D warnings").args(["doc", "--workspace", "--no-deps", "--locked"]))
    })
}
