//! `cargo xtask test [--full] [--no-skips] [PART [-- ARGS]]`: a tier, one of its parts, or selected tests.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::rust_tests::{self, Selection};
use crate::skips::Skips;
use crate::steps::Steps;
use crate::suites::Suites;
use crate::workspace::{self, Workspace};
use crate::{javascript, machine, macos, python, sim};
use anyhow::bail;

const FIX_BUILD: &str = "fix the compiler errors above";
const REPEAT_FULL_AWS: &str = "cargo xtask test --full aws";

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
    report(workspace, |skips, steps| run_parts(workspace, only, tier, skips, steps))
}

/// Runs the tests of `part` that `args` select, whichever tier they belong to.
///
/// # Errors
/// When a test fails, or none is selected.
pub fn selected(workspace: &Workspace, part: Part, tier: Tier, args: &[String]) -> anyhow::Result<()> {
    // A few tests need little of what their whole part needs, and a skip names what they lack.
    let lenient = if matches!(part, Part::Clients | Part::Chaos) { Part::Aws } else { part };
    prepare(workspace, Some(lenient), Tier::Fast)?;

    report(workspace, |skips, steps| {
        let suites = Suites::new(workspace, tier, skips);
        steps.run("selected tests", "read the error above", || match part {
            Part::Rust => {
                rust_tests::run(workspace, &Builder::new(workspace, Profile::Dev), Selection::Args(args), tier, skips)
            }
            Part::Aws => suites.selected("aws", args),
            Part::Chaos => suites.selected("chaos", args),
            Part::Clients => suites.selected("clients", args),
            Part::Sim => sim::selected(workspace, args),
            Part::Macos => bail!("macos is one check, and takes no arguments"),
        });
    })
}

fn report(workspace: &Workspace, run: impl FnOnce(&Skips, &mut Steps)) -> anyhow::Result<()> {
    let skips = Skips::new(workspace)?;
    let mut steps = Steps::of("test");
    run(&skips, &mut steps);

    let result = steps.finish();
    if let Some(summary) = skips.summary()? {
        eprintln!("-- test: {summary}");
    }
    result
}

/// Checks and installs what the selected parts need, so that nothing is found missing after a long build.
fn prepare(workspace: &Workspace, only: Option<Part>, tier: Tier) -> anyhow::Result<()> {
    let purposes = purposes(only, tier);
    machine::ensure(workspace, &purposes)?;
    if !purposes.contains(&Purpose::Test) {
        return Ok(());
    }

    python::environment(workspace)?;
    if javascript::has_npm(workspace) {
        match javascript::environment(workspace) {
            // A distribution's Node.js can be too old for these packages.
            Err(error) if !purposes.contains(&Purpose::Browse) => eprintln!("   {error:#}; continuing without them"),
            result => drop(result?),
        }
    }
    Ok(())
}

fn purposes(only: Option<Part>, tier: Tier) -> Vec<Purpose> {
    use Purpose::*;
    match (only, tier) {
        (Some(Part::Rust), Tier::Full) => vec![Faults, Java],
        (Some(Part::Rust | Part::Sim), _) => vec![Build],
        (Some(Part::Macos), _) => vec![Macos],
        (None | Some(Part::Aws), Tier::Fast) => vec![Test, BrowseIfPossible],
        (None | Some(Part::Aws), Tier::FastWithoutSkips) => vec![Test, Browse, Go],
        (Some(Part::Aws), Tier::Full) => vec![Test, Browse, Go, Faults, Deployment],
        (Some(Part::Chaos), Tier::Fast) => vec![Test],
        (Some(Part::Chaos), _) => vec![Test, Faults],
        (Some(Part::Clients), Tier::Fast) => vec![Test, Browse],
        (Some(Part::Clients), _) => vec![Test, Browse, Go, Faults, Deployment, Java],
        (None, Tier::Full) => vec![Test, Browse, Go, Faults, Deployment, Java, Macos],
    }
}

fn run_parts(workspace: &Workspace, only: Option<Part>, tier: Tier, skips: &Skips, steps: &mut Steps) {
    let full = tier == Tier::Full;
    let selected = |part| only.is_none_or(|only| only == part);
    let mut suites = Suites::new(workspace, tier, skips);
    let dev = Builder::new(workspace, Profile::Dev);
    if selected(Part::Rust) || selected(Part::Aws) {
        dev.announce_rocksdb();
        let targets: &[&str] = if selected(Part::Rust) { &["--bins", "--tests"] } else { &["--bins"] };
        // Without the server, every later part would only repeat the same errors.
        if !steps.run("build", FIX_BUILD, || dev.build(targets)) && (!full || dev.server().is_err()) {
            return;
        }
    }
    if full && (selected(Part::Aws) || selected(Part::Clients)) {
        steps.run("last release", "cargo xtask build --last-release", || suites.add_last_release());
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
            steps.run("aws", "cargo xtask test aws", || suites.fast_aws(&dev));
        }
        if selected(Part::Rust) {
            steps.run("rust", "cargo xtask test rust", || {
                eprintln!("   if Cargo waits for a file lock, the simulator is still being built");
                rust_tests::run(workspace, &dev, Selection::Fast, tier, skips)
            });
        }
    });

    if full && selected(Part::Rust) {
        steps.run("rustdoc", "fix the links and examples named above", || rustdoc(&dev));
        steps.run("slow rust", "cargo xtask test --full rust", || {
            rust_tests::run(workspace, &dev, Selection::Slow, tier, skips)
        });
        steps.run("tooling", "cargo xtask test --full rust", || {
            let targets = ["test", "--workspace", "--no-fail-fast", "--lib", "--bins", "--test", "corpus"];
            workspace::run(dev.tooling_cargo().args(targets))
        });
    }
    if full && selected(Part::Aws) {
        steps.run("slow aws", REPEAT_FULL_AWS, || suites.slow_aws_in_parallel());
        steps.run("slow aws, alone", REPEAT_FULL_AWS, || suites.slow_aws_alone());
    }
    if only.map_or(full, |part| part == Part::Chaos) {
        steps.run("chaos", "ANABRANCH_SEED=<the seed above> cargo xtask test chaos", || suites.chaos());
    }
    if only.map_or(full, |part| part == Part::Clients) {
        steps.run("clients", "cargo xtask test clients", || suites.clients_in_parallel());
        steps.run("clients, alone", "cargo xtask test clients", || suites.clients_alone());
    }
    if only.map_or(full, |part| part == Part::Macos) {
        steps.run("macos", "cargo xtask test macos", || macos::check(workspace));
    }
}

/// `cargo xtask screenshot`: writes the pictures of the web console and of a trace.
///
/// # Errors
/// When the build or the browser fails.
pub fn screenshot(workspace: &Workspace) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Browse)?;
    javascript::environment(workspace)?;
    python::pytest(workspace, Profile::Dev, &["tests/aws/console/screenshot.py"], &[])
}

fn rustdoc(dev: &Builder) -> anyhow::Result<()> {
    workspace::run(dev.cargo().args(["test", "--workspace", "--doc"]))?;
    [dev.cargo(), dev.tooling_cargo()].into_iter().try_for_each(|mut cargo| {
        cargo.env("RUSTDOCFLAGS", "-D warnings");
        workspace::run(cargo.args(["doc", "--workspace", "--no-deps", "--locked", "--keep-going"]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workflow_runs_each_part_and_the_whole_tier_checks_what_each_needs() {
        let workflow = include_str!("../../../../.github/workflows/full.yml");
        let list = workflow.lines().find_map(|line| line.trim().strip_prefix("part: [")?.strip_suffix(']')).unwrap();
        let parts = Vec::from_iter(list.split(", ").map(|name| Part::parse(name).unwrap()));
        assert_eq!(parts, [Part::Rust, Part::Aws, Part::Sim, Part::Chaos, Part::Clients, Part::Macos]);

        let checked = purposes(None, Tier::Full);
        for purpose in parts.into_iter().flat_map(|part| purposes(Some(part), Tier::Full)) {
            assert!(purpose == Purpose::Build || checked.contains(&purpose), "{purpose:?}");
        }
    }
}
