//! `cargo xtask bench scale`: the rate of an existing stream on 3, 6 and 12 nodes whose links are limited.

use super::Options;
use crate::build::{Builder, Profile};
use crate::python;
use crate::workspace::{self, Workspace};
use anyhow::ensure;

const BENCHMARK: &str = "tests/aws/capacity/bench_scale.py";

/// Parses the arguments after `bench scale`.
pub fn parse(words: &[&str]) -> Result<Options, String> {
    match words.iter().step_by(2).find(|word| !["--server", "--megabits"].contains(word)) {
        Some(other) => Err(format!("bench scale: {other:?} is not an option; use --server PATH and --megabits N")),
        None => Options::parse(words),
    }
}

/// Prints and saves a table and a chart. Fails if a target is missed, or if the CPU limited the rate.
pub fn run(workspace: &Workspace, options: Options) -> anyhow::Result<()> {
    let server = options.server.map_or_else(|| Builder::new(workspace, Profile::Release).server(), Ok)?;
    ensure!(server.is_file(), "{} does not exist: build it, or correct the path", server.display());
    let mut pytest = python::module(workspace, "pytest")?;
    pytest.args(["-p", "no:cacheprovider", BENCHMARK, "-s", "--tb=short"]);
    pytest.env("ANABRANCH_BIN", server).env("AWS_EC2_METADATA_DISABLED", "true");
    pytest.env("BENCH_RESULTS", workspace.target().join("bench"));
    pytest.envs(options.links.megabits.map(|megabits| ("BENCH_MEGABITS", megabits.to_string())));
    workspace::run(&mut pytest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_of_another_suite_is_rejected() {
        assert_eq!(parse(&["--megabits", "80", "--server", "/bin/new"]).unwrap().server, Some("/bin/new".into()));
        assert!(parse(&["--megabits", "80", "--trial"]).unwrap_err().contains("--trial"));
    }
}
