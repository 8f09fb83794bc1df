//! The server of the packages, which `deploy/packages/compile` builds with profile-guided optimisation.

use crate::build::{Builder, Profile};
use crate::conda;
use crate::workspace::{self, Workspace};
use anyhow::Context;
use std::path::{Path, PathBuf};

/// Builds the server and returns its path. It is a plain release build on macOS, or without `llvm-profdata`.
///
/// # Errors
/// When a build or its training fails.
pub fn server(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let plain = || Builder::new(workspace, Profile::Release).server();
    if !cfg!(target_os = "linux") {
        return plain();
    }
    let Some(profdata) = llvm_profdata(workspace)? else {
        eprintln!("   building a slower server, without a profile: run `rustup component add llvm-tools` for one");
        return plain();
    };

    let mut compile = workspace.command(workspace.root().join("deploy/packages/compile"));
    workspace::run(compile.arg(folder(workspace)).env("LLVM_PROFDATA", profdata))?;
    Ok(program(workspace))
}

/// The path of the profile-guided server, built or not.
pub fn program(workspace: &Workspace) -> PathBuf {
    folder(workspace).join("anabranch")
}

fn folder(workspace: &Workspace) -> PathBuf {
    workspace.target().join("guided").join(workspace.checkout_name())
}

/// The format of the counts changes with LLVM, so the program must have the compiler's version.
fn llvm_profdata(workspace: &Workspace) -> anyhow::Result<Option<PathBuf>> {
    let rustc = |args: &[&str]| workspace::stdout_of(workspace.command("rustc").args(args));
    let libraries = rustc(&["--print", "target-libdir"])?;
    let of_rustup = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    if of_rustup.is_file() {
        return Ok(Some(of_rustup));
    }

    let versions = rustc(&["--version", "--verbose"])?;
    let llvm = versions.lines().find_map(|line| line.strip_prefix("LLVM version: ")).context("rustc names no LLVM")?;
    let file = "bin/llvm-profdata";
    Ok(conda::install(workspace, "llvm-tools", llvm, file).map(|prefix| prefix.join(file)))
}
