//! Linters for Python, shell, Go and the GitHub workflows.
//!
//! `ruff.toml` and `mypy.ini` exclude the Python files of commit 3b9b263e.

use crate::workspace::{self, Workspace};
use crate::{conda, python};
use std::path::{Path, PathBuf};

const ACTIONLINT_VERSION: &str = "1.7.12";

/// Runs ruff, mypy, shellcheck, actionlint and gofmt.
///
/// `go vet` needs the dependencies, so it runs with the builds of tests/clients.
///
/// # Errors
/// When one of them reports a finding.
pub fn check(workspace: &Workspace) -> anyhow::Result<()> {
    workspace::run(python::module(workspace, "ruff")?.args(["check", "--no-cache"]))?;
    workspace::run(&mut python::module(workspace, "mypy")?)?;
    let scripts: Vec<PathBuf> = workspace.files()?.into_iter().filter(|path| is_shell(workspace, path)).collect();
    workspace::run(workspace.command("shellcheck").args(scripts))?;
    actionlint(workspace)?;
    gofmt(workspace)
}

fn actionlint(workspace: &Workspace) -> anyhow::Result<()> {
    let program = conda::program(workspace, "actionlint", ACTIONLINT_VERSION).unwrap_or_else(|| "actionlint".into());
    if !workspace::works(workspace.command(&program).arg("-version")) {
        eprintln!("   skipping actionlint: put it or micromamba on the PATH");
        return Ok(());
    }
    workspace::run(&mut workspace.command(program))
}

fn gofmt(workspace: &Workspace) -> anyhow::Result<()> {
    if !workspace::works(workspace.command("go").arg("version")) {
        eprintln!("   skipping gofmt: Go is not installed");
        return Ok(());
    }
    let unformatted = workspace::stdout_of(workspace.command("gofmt").args(["-l", "examples", "tests/clients"]))?;
    anyhow::ensure!(unformatted.is_empty(), "run `gofmt -w` on these files:\n{unformatted}");
    Ok(())
}

fn is_shell(workspace: &Workspace, path: &Path) -> bool {
    let text = workspace.text(path).ok().flatten().unwrap_or_default();
    text.lines().next().is_some_and(|line| line.starts_with("#!") && line.ends_with("sh"))
}
