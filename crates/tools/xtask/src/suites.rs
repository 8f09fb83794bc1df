//! The pytest suites of the test tiers: which tests run, against which build, and in how many processes.

use crate::build::{Builder, Profile};
use crate::repeat::Repeat;
use crate::skips::Skips;
use crate::test::Tier;
use crate::workspace::Workspace;
use crate::{last_release, python};
use anyhow::Context;
use std::path::Path;
use std::{env, fs, thread};

/// The options of pytest whose values can look like the path of a test.
const OPTIONS_WITH_NAMES: [&str; 5] = ["-k", "-m", "--basetemp", "--deselect", "--ignore"];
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
            self.last_release = Some(last_release::server(self.workspace, Profile::Dev)?.display().to_string());
        }
        Ok(())
    }

    /// `dev` must have built its programs.
    pub fn fast_aws(&self, dev: &Builder) -> anyhow::Result<()> {
        let processes = processes(|cores| cores * PROCESSES_PER_CORE + 1);
        let args = ["tests/aws", "--tier=fast", "--numprocesses", &processes, "--dist", "worksteal"];
        self.pytest_as_built(dev, "aws", &args)
    }

    pub fn slow_aws_in_parallel(&self) -> anyhow::Result<()> {
        let processes = slow_processes();
        let args = ["tests/aws", "--tier=slow", "-m", "not alone", "--numprocesses", &processes, "--dist", "worksteal"];
        self.pytest(Profile::Optimised, "aws", &args)
    }

    pub fn slow_aws_alone(&self) -> anyhow::Result<()> {
        self.pytest(Profile::Optimised, "aws", &["tests/aws", "--tier=slow", "-m", "alone"])
    }

    /// Runs in one process, because the checker limits how long clients wait.
    pub fn chaos(&self) -> anyhow::Result<()> {
        self.pytest(Profile::Optimised, "chaos", &["tests/chaos"])
    }

    pub fn clients_in_parallel(&self) -> anyhow::Result<()> {
        let processes = slow_processes();
        let args = ["tests/clients", "-m", "not alone", "--numprocesses", &processes, "--dist", "loadgroup"];
        self.pytest(Profile::Optimised, "clients", &args)
    }

    pub fn clients_alone(&self) -> anyhow::Result<()> {
        self.pytest(Profile::Optimised, "clients", &["tests/clients", "-m", "alone"])
    }

    /// Only the full tier waits for an optimised build.
    pub fn selected(&self, part: &str, args: &[String]) -> anyhow::Result<()> {
        let profile = if self.tier == Tier::Full { Profile::Optimised } else { Profile::Dev };
        let args = with_paths(self.workspace.root(), part, args);
        self.pytest(profile, part, &Vec::from_iter(args.iter().map(String::as_str)))
    }

    fn pytest(&self, profile: Profile, part: &str, args: &[&str]) -> anyhow::Result<()> {
        let builder = Builder::new(self.workspace, profile);
        builder.server()?;
        python::build_tools(&builder)?;
        if profile != Profile::Dev {
            // Builds only the client's examples.
            Builder::new(self.workspace, Profile::Dev).build(&[])?;
        }

        let option = if profile == Profile::Optimised { "--full " } else { "" };
        self.pytest_as_built(&builder, &format!("{option}{part}"), args)
    }

    /// `part` has the words that select this suite and this build on the command line.
    fn pytest_as_built(&self, builder: &Builder, part: &str, args: &[&str]) -> anyhow::Result<()> {
        let failures = self.skips.file().with_extension("failed");
        fs::write(&failures, "").with_context(|| format!("create {}", failures.display()))?;
        let failures_to = format!("--failures-to={}", failures.display());
        let skips_to = format!("--skips-to={}", self.skips.file().display());
        let mut options = vec!["--durations=40", "--durations-min=5", &failures_to, &skips_to];
        options.extend((self.tier != Tier::Fast).then_some("--permitted-skips=tests/skips.txt"));
        options.extend(args);

        let release = self.last_release.as_deref().map(|path| (last_release::VARIABLE, path));
        let server = builder.program("anabranch");
        let result = python::pytest_as_built(self.workspace, builder, &server, &options, release.as_slice());

        let failed = fs::read_to_string(&failures)?;
        fs::remove_file(&failures)?;
        Repeat::attach(result, part, failed.lines().collect())
    }
}

/// Makes the paths in `args` relative to `root`. They may be relative to the part's folder, which is the default path.
fn with_paths(root: &Path, part: &str, args: &[String]) -> Vec<String> {
    let folder = format!("tests/{part}");
    let mut resolved = args.to_vec();
    let mut has_path = false;
    let mut is_value = false;
    for word in &mut resolved {
        let file = word.split("::").next().unwrap_or_default();
        if !is_value && !word.starts_with('-') {
            let is_in_folder = Path::new(file).is_relative() && root.join(&folder).join(file).exists();
            has_path |= is_in_folder || root.join(file).exists();
            if is_in_folder {
                *word = format!("{folder}/{word}");
            }
        }
        is_value = OPTIONS_WITH_NAMES.contains(&word.as_str());
    }

    if !has_path {
        resolved.insert(0, folder);
    }
    resolved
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

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(line: &str) -> String {
        let args = Vec::from_iter(line.split(' ').map(String::from));
        with_paths(Workspace::find().unwrap().root(), "aws", &args).join(" ")
    }

    #[test]
    fn a_test_is_named_from_the_root_or_from_its_suite_and_a_filter_searches_the_suite() {
        assert_eq!(resolved("tests/aws/test_tags.py -x"), "tests/aws/test_tags.py -x");
        assert_eq!(resolved("test_tags.py::a[b/c] backup"), "tests/aws/test_tags.py::a[b/c] tests/aws/backup");
        assert_eq!(resolved("-k backup"), "tests/aws -k backup");
    }
}
