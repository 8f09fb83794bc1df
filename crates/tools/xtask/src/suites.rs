//! The pytest suites of the test tiers: which tests run, against which build, and in how many processes.

use crate::build::{Builder, Profile};
use crate::skips::Skips;
use crate::test::Tier;
use crate::workspace::Workspace;
use crate::{last_release, python};
use anyhow::Context;
use std::{env, fs, thread};

/// Lists the tests of `tests/aws` that only the full tier runs.
const SLOW: &str = "tests/aws/slow.txt";
/// Most tests wait for timeouts and other processes, so more of them than cores can run at once.
const PROCESSES_PER_CORE: usize = 2;
/// A test's cluster needs about a gigabyte.
const PROCESSES_MAX: usize = 8;

pub struct Suites<'a> {
    workspace: &'a Workspace,
    tier: Tier,
    skips: &'a Skips,
    last_release: Option<String>,
}

impl<'a> Suites<'a> {
    pub fn new(workspace: &'a Workspace, tier: Tier, skips: &'a Skips) -> Suites<'a> {
        Suites { workspace, tier, skips, last_release: None }
    }

    /// Gives later suites the last release's binary, unless the environment names one.
    pub fn add_last_release(&mut self) -> anyhow::Result<()> {
        if env::var_os(last_release::VARIABLE).is_none_or(|path| path.is_empty()) {
            self.last_release = Some(last_release::server(self.workspace)?.display().to_string());
        }
        Ok(())
    }

    /// `dev` must have built its programs.
    pub fn fast_aws(&self, dev: &Builder) -> anyhow::Result<()> {
        // Each process imports a file that is only deselected.
        let omit = |test: &String| {
            if test.contains("::") { format!("--deselect={test}") } else { format!("--ignore=tests/aws/{test}") }
        };
        let omitted: Vec<String> = self.slow_tests()?.iter().map(omit).collect();
        let processes = processes(|cores| cores * PROCESSES_PER_CORE + 1);
        let mut args = vec!["tests/aws", "--numprocesses", &processes, "--dist", "worksteal"];
        args.extend(omitted.iter().map(String::as_str));
        self.pytest_as_built(dev, &args)
    }

    pub fn slow_aws_in_parallel(&self) -> anyhow::Result<()> {
        self.slow_aws(&["-m", "not alone", "--numprocesses", &slow_processes(), "--dist", "worksteal"])
    }

    pub fn slow_aws_alone(&self) -> anyhow::Result<()> {
        self.slow_aws(&["-m", "alone"])
    }

    /// Runs in one process, because the checker limits how long clients wait.
    pub fn chaos(&self) -> anyhow::Result<()> {
        self.pytest(Profile::Optimised, &["tests/chaos"])
    }

    pub fn clients(&self) -> anyhow::Result<()> {
        let processes = slow_processes();
        let parallel = ["tests/clients", "-m", "not alone", "--numprocesses", &processes, "--dist", "loadgroup"];
        let result = self.pytest(Profile::Optimised, &parallel);
        result.and(self.pytest(Profile::Optimised, &["tests/clients", "-m", "alone"]))
    }

    fn slow_aws(&self, options: &[&str]) -> anyhow::Result<()> {
        let tests: Vec<String> = self.slow_tests()?.iter().map(|test| format!("tests/aws/{test}")).collect();
        let mut args: Vec<&str> = tests.iter().map(String::as_str).collect();
        args.extend(options);
        self.pytest(Profile::Optimised, &args)
    }

    fn slow_tests(&self) -> anyhow::Result<Vec<String>> {
        let list = fs::read_to_string(self.workspace.root().join(SLOW)).with_context(|| format!("read {SLOW}"))?;
        let lines = list.lines().map(str::trim);
        Ok(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(Into::into).collect())
    }

    fn pytest(&self, profile: Profile, args: &[&str]) -> anyhow::Result<()> {
        let builder = Builder::new(self.workspace, profile);
        builder.server()?;
        python::build_tools(&builder)?;
        self.pytest_as_built(&builder, args)
    }

    fn pytest_as_built(&self, builder: &Builder, args: &[&str]) -> anyhow::Result<()> {
        let skips_to = format!("--skips-to={}", self.skips.file().display());
        let mut args = args.to_vec();
        args.extend(["--durations=40", "--durations-min=5", &skips_to]);
        args.extend((self.tier != Tier::Fast).then_some("--permitted-skips=tests/skips.txt"));
        let release = self.last_release.as_deref().map(|path| (last_release::VARIABLE, path));
        python::pytest_as_built(self.workspace, builder, &builder.program("anabranch"), &args, release.as_slice())
    }
}

fn slow_processes() -> String {
    processes(|cores| cores * PROCESSES_PER_CORE)
}

/// How many tests run at once. pytest-xdist's own variable overrides it.
fn processes(for_cores: fn(usize) -> usize) -> String {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let default = for_cores(cores).min(PROCESSES_MAX);
    env::var("PYTEST_XDIST_AUTO_NUM_WORKERS").unwrap_or_else(|_| default.to_string())
}
