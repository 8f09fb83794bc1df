//! `cargo xtask bench quick | compare | full`: benchmarks Anabranch and its rivals on this machine.
//!
//! docs/benchmarks/method.md describes the method.

mod amplification;
mod cell;
mod cluster;
mod compare;
mod contestant;
mod deployment;
mod full;
mod http;
mod numbers;
mod options;
mod plot;
mod processes;
mod published;
mod quick;
mod rivals;
mod samples;
mod server;
mod sync_probe;
mod table;
mod targets;
mod three_nodes;
mod three_nodes_table;
mod usage;

use crate::build::{Builder, Profile};
use crate::prerequisites;
use crate::prerequisites::Purpose;
use crate::probe;
use crate::workspace::{self, Workspace};
use anyhow::ensure;
use std::path::PathBuf;

pub use options::{Options, Suite};

/// The binaries, paths and options that all benchmarks share.
struct Harness<'a> {
    workspace: &'a Workspace,
    /// The server under test, release profile.
    server: PathBuf,
    /// Load generator and null pipeline, release profile.
    client: PathBuf,
    /// Holds server data, logs and raw output.
    folder: PathBuf,
    options: Options,
}

/// Runs a benchmark suite, and prints and saves its tables. Fails if a target is missed.
pub fn bench(workspace: &Workspace, suite: Suite, options: Options) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Test)?;
    let harness = Harness::prepare(workspace, options)?;
    match suite {
        Suite::Quick => quick::quick(&harness),
        Suite::Compare => compare::compare(&harness),
        Suite::Full => full::full(&harness),
    }
}

impl<'a> Harness<'a> {
    /// Builds both binaries, unless `--as-built` is set.
    fn prepare(workspace: &'a Workspace, options: Options) -> anyhow::Result<Harness<'a>> {
        let release = Builder::new(workspace, Profile::Release);
        let (server, client) = (release.program("anabranch"), release.tooling_program("anabranch-bench"));
        if !options.as_built {
            release.server()?;
            workspace::run(release.tooling_cargo().args(["build", "--release", "--package", "anabranch-bench"]))?;
        }
        for program in [&server, &client] {
            ensure!(program.is_file(), "{} is not built: run this without --as-built", program.display());
        }
        let folder = workspace.target().join("bench");
        std::fs::create_dir_all(&folder)?;
        probe::ensure_free_space(&folder)?;
        Ok(Harness { workspace, server, client, folder, options })
    }
}
