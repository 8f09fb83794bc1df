//! `cargo xtask run [--optimised] [-- ARGS]`: builds the server and runs `anabranch dev ARGS`.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::workspace::Workspace;
use anyhow::Context;
use std::os::unix::process::CommandExt;
use std::path::Path;

/// The directory that the README puts on the `PATH`. The binary's own directory depends on the machine.
const LINK_DIRECTORY: &str = "target/bin";
const OPTIMISED: &str = "starting an optimised build";
const UNOPTIMISED: &str =
    "starting an unoptimised build. For more load or to measure speed: cargo xtask run --optimised";

/// Replaces this process with the server, so that signals and the exit code are the server's.
///
/// # Errors
/// When a prerequisite is missing, the build fails, or the server cannot be started.
pub fn run(workspace: &Workspace, optimised: bool, args: &[String]) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Build)?;
    let (profile, description) = if optimised { (Profile::Quick, OPTIMISED) } else { (Profile::Dev, UNOPTIMISED) };
    let binary = Builder::new(workspace, profile).server()?;
    if let Err(error) = link(&binary, &workspace.root().join(LINK_DIRECTORY)) {
        eprintln!("   cannot link {} into {LINK_DIRECTORY}: {error}", binary.display());
    }
    eprintln!("   {description}");
    let error = std::process::Command::new(&binary).arg("dev").args(args).exec();
    Err(error).with_context(|| format!("start {}", binary.display()))
}

fn link(binary: &Path, directory: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let link = directory.join("anabranch");
    if link.is_symlink() {
        std::fs::remove_file(&link)?;
    }
    std::os::unix::fs::symlink(binary, link)
}
