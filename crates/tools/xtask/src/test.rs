//! `cargo xtask test [--full] [PART]`: the fast tier, the full tier, or one part of either.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::steps::Steps;
use crate::suites::Suites;
use crate::workspace::{self, Workspace};
use crate::{conda, macos, python, sim};

const NEXTEST_VERSION: &str = "0.9.132";
const REPEAT_FULL_AWS: &str = "repeat this part: cargo xtask test --full aws";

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
pub fn test(workspace: &Workspace, only: Option<Part>, full: bool) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Test)?;
    let selected = |part| only.is_none_or(|only| only == part);
    let mut suites = Suites::new(workspace, full);
    let dev = Builder::new(workspace, Profile::Dev);
    let mut steps = Steps::of("test");
    if selected(Part::Rust) || selected(Part::Aws) {
        steps.run("build", "fix the compiler errors above", || dev.server().map(drop));
    }
    if selected(Part::Sim) && steps.all_passed() {
        steps.run("build sim", "fix the compiler errors above", || sim::simulator(workspace).map(drop));
    }
    if !steps.all_passed() {
        return steps.finish();
    }
    if full && (selected(Part::Aws) || selected(Part::Clients)) {
        steps.run("last release", "repeat this step: cargo xtask build --last-release", || suites.add_last_release());
    }

    // A simulation does not depend on real time, so it can run while the other tests wait.
    let simulate = |steps: &mut Steps| {
        if selected(Part::Sim) {
            steps.run("sim", "replay the seed as printed above", || sim::test(workspace, full));
        }
    };
    steps.overlap(simulate, |steps| {
        if selected(Part::Rust) {
            steps.run("rust", "repeat this part: cargo xtask test rust", || rust(workspace, &dev));
        }
        if selected(Part::Aws) {
            steps.run("aws", "repeat this part: cargo xtask test aws", || suites.fast_aws());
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
    steps.finish()
}

/// `cargo xtask screenshot`: writes the README's picture of the web console.
///
/// # Errors
/// When the build or the browser fails.
pub fn screenshot(workspace: &Workspace) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Browse)?;
    python::pytest(workspace, Profile::Dev, &["tests/aws/console/screenshot.py"], &[])
}

/// Prefers nextest, which runs the tests of all binaries in parallel.
fn rust(workspace: &Workspace, dev: &Builder) -> anyhow::Result<()> {
    let mut cargo = dev.cargo();
    match conda::program(workspace, "cargo-nextest", NEXTEST_VERSION) {
        Some(nextest) => cargo.env("PATH", workspace::path_with(nextest.parent())).args(["nextest", "run"]),
        None => cargo.arg("test"),
    };
    workspace::run(cargo.args(["--workspace", "--bins", "--tests", "--no-fail-fast"]))
}

fn rustdoc(dev: &Builder) -> anyhow::Result<()> {
    workspace::run(dev.cargo().args(["test", "--workspace", "--doc"]))?;
    [dev.cargo(), dev.tooling_cargo()].into_iter().try_for_each(|mut cargo| {
        workspace::run(cargo.env("RUSTDOCFLAGS", "-D warnings").args(["doc", "--workspace", "--no-deps", "--locked"]))
    })
}
