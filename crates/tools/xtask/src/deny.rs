//! cargo-deny: licences, bans and sources always, advisories if a database has been fetched.

use crate::build::TOOLING;
use crate::conda;
use crate::workspace::{self, Workspace};
use std::path::{Path, PathBuf};

const VERSION: &str = "0.19.0";

/// Runs cargo-deny with deny.toml, after installing it under the target directory.
///
/// # Errors
/// When it cannot be built, or finds something.
pub fn check(workspace: &Workspace) -> anyhow::Result<()> {
    let program = conda::program(workspace, "cargo-deny", VERSION).map_or_else(|| installed(workspace), Ok)?;
    let deny = |checks: &[&str]| {
        [".", TOOLING].into_iter().try_for_each(|folder| {
            let mut deny = workspace.command(&program);
            deny.current_dir(workspace.root().join(folder));
            deny.args(["--locked", "--log-level", "error", "check", "--hide-inclusion-graph", "--config"]);
            workspace::run(deny.arg(workspace.root().join("deny.toml")).args(checks))
        })
    };
    deny(&["bans", "licenses", "sources"])?;
    if !has_advisory_database() {
        eprintln!("   SKIPPED: advisories (no local database; `cargo deny fetch` gets it)");
        return Ok(());
    }
    deny(&["--disable-fetch", "advisories"])
}

/// Builds the program from source, once, in a temporary target directory.
fn installed(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let root = workspace.target().join("tools").join(format!("cargo-deny-{VERSION}"));
    let program = root.join("bin/cargo-deny");
    if !program.is_file() {
        eprintln!("   building cargo-deny {VERSION}, once; some minutes");
        let mut cargo = workspace.command("cargo");
        cargo.args(["install", "cargo-deny", "--version", VERSION, "--locked", "--quiet", "--root"]).arg(&root);
        workspace::run(cargo.env("CARGO_TARGET_DIR", root.join("build")))?;
        std::fs::remove_dir_all(root.join("build"))?;
    }
    Ok(program)
}

fn has_advisory_database() -> bool {
    let home = std::env::var_os("CARGO_HOME").map(Into::into).or_else(|| {
        let home = std::env::var_os("HOME")?;
        Some(Path::new(&home).join(".cargo"))
    });
    let databases = home.map(|home| home.join("advisory-dbs"));
    databases.and_then(|path| path.read_dir().ok()).is_some_and(|mut entries| entries.next().is_some())
}
