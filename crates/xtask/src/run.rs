//! `cargo xtask run [-- ARGS]`: builds an optimised server and runs `anabranch dev ARGS`.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::workspace::Workspace;
use anyhow::Context;
use std::os::unix::process::CommandExt;

/// Replaces this process with the server, so that signals and the exit code are the server's.
///
/// # Errors
/// When a prerequisite is missing, the build fails, or the server cannot be started.
pub fn run(workspace: &Workspace, args: &[String]) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Build)?;
    let binary = Builder::new(workspace, Profile::Optimised).server()?;
    let error = std::process::Command::new(&binary).arg("dev").args(args).exec();
    Err(error).with_context(|| format!("start {}", binary.display()))
}
