//! `cargo xtask bench tier`: the cost of uploads to the tier, and the speed of reads from it.

use super::Options;
use crate::build::{Builder, Profile};
use crate::python;
use crate::workspace::{self, Workspace};

const BENCHMARK: &str = "tests/aws/tiering/bench_tier.py";

/// Parses the arguments after `bench tier`.
pub fn parse(words: &[&str]) -> Result<Options, String> {
    match words.iter().step_by(2).find(|word| !["--server", "--client"].contains(word)) {
        Some(other) => Err(format!("bench tier: {other:?} is not an option; use --server PATH and --client PATH")),
        None => Options::parse(words),
    }
}

/// Prints each figure. Fails if a target is missed.
pub fn run(workspace: &Workspace, options: Options) -> anyhow::Result<()> {
    let release = Builder::new(workspace, Profile::Release);
    let server = options.server.map_or_else(|| release.server(), Ok)?;
    let client = options.client.map_or_else(|| super::build_client(&release), Ok)?;
    let mut pytest = python::module(workspace, "pytest")?;
    pytest.args(["-p", "no:cacheprovider", BENCHMARK, "-s", "--tb=short"]);
    pytest.env("ANABRANCH_BIN", server).env("BENCH_CLIENT", client).env("AWS_EC2_METADATA_DISABLED", "true");
    workspace::run(&mut pytest)
}
