//! `cargo xtask bench quick | compare | full`: how fast we are, beside others, in one run on this machine.
//!
//! docs/benchmarks/method.md says how it measures and how its tables are read.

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

/// What every part of a bench needs.
struct Harness<'a> {
    workspace: &'a Workspace,
    /// The server under test, release profile.
    server: PathBuf,
    /// Load generator and null pipeline, release profile.
    client: PathBuf,
    /// Where data, raw output and rivals lie.
    folder: PathBuf,
    /// As the command line said.
    options: Options,
}

/// Measures, prints tables and keeps them.
///
/// # Errors
/// When something cannot be built or started, or a floor is missed.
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
    /// Builds both binaries, or takes them `as_built`.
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
