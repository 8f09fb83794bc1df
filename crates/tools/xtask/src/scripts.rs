//! Linters for Python and shell. `ruff.toml` and `mypy.ini` exclude the Python files of commit 3b9b263e.

use crate::python;
use crate::workspace::{self, Workspace};
use std::path::{Path, PathBuf};

/// Runs ruff, mypy and shellcheck.
///
/// # Errors
/// When one of them reports a finding.
pub fn check(workspace: &Workspace) -> anyhow::Result<()> {
    workspace::run(python::module(workspace, "ruff")?.args(["check", "--no-cache"]))?;
    workspace::run(&mut python::module(workspace, "mypy")?)?;
    let scripts: Vec<PathBuf> = workspace.files()?.into_iter().filter(|path| is_shell(workspace, path)).collect();
    workspace::run(workspace.command("shellcheck").args(scripts))
}

fn is_shell(workspace: &Workspace, path: &Path) -> bool {
    let text = workspace.text(path).ok().flatten().unwrap_or_default();
    text.lines().next().is_some_and(|line| line.starts_with("#!") && line.ends_with("sh"))
}
