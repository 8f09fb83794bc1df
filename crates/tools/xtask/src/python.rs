//! The Python environment with pinned clients and linters, and pytest against the real server.

use crate::build::{Builder, Profile};
use crate::workspace::{self, Workspace, works};
use anyhow::Context;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const REQUIREMENTS: &str = "tests/aws/requirements.txt";
/// A distribution's own `python3` may be too old.
const INTERPRETERS: [&str; 2] = ["python3", "python3.15"];
const CHECK: &str = "import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 15))";
/// Checks the histories that clients record (`tests/checker`).
const CHECKER: &str = "anabranch-checker";
/// Injects network faults between nodes (`tests/proxy`).
pub const FAULT_PROXY: &str = "anabranch-fault-proxy";

/// Builds the programs of `profile` and runs pytest with `args` and additional environment `variables`.
///
/// # Errors
/// When the build or a test fails.
pub fn pytest(
    workspace: &Workspace,
    profile: Profile,
    args: &[&str],
    variables: &[(&str, &str)],
) -> anyhow::Result<()> {
    let builder = Builder::new(workspace, profile);
    pytest_with(workspace, &builder, &builder.server()?, args, variables)
}

/// Like [`pytest`], with a given `server`.
///
/// # Errors
/// When the build of the other programs or a test fails.
pub fn pytest_with(
    workspace: &Workspace,
    builder: &Builder,
    server: &Path,
    args: &[&str],
    variables: &[(&str, &str)],
) -> anyhow::Result<()> {
    build_tools(builder)?;
    pytest_as_built(workspace, builder, server, args, variables)
}

/// Builds the programs that the tests need in addition to the server.
///
/// # Errors
/// When the build fails.
pub fn build_tools(builder: &Builder) -> anyhow::Result<()> {
    builder.build(&["--bin", CHECKER, "--bin", FAULT_PROXY])
}

/// Like [`pytest_with`], but builds nothing.
///
/// # Errors
/// When a test fails.
pub fn pytest_as_built(
    workspace: &Workspace,
    builder: &Builder,
    server: &Path,
    args: &[&str],
    variables: &[(&str, &str)],
) -> anyhow::Result<()> {
    let mut pytest = module(workspace, "pytest")?;
    pytest.args(["-p", "no:cacheprovider"]).args(args);
    pytest.env("ANABRANCH_BIN", server).env("ANABRANCH_CHECKER", builder.program(CHECKER));
    pytest.env("ANABRANCH_FAULT_PROXY", builder.program(FAULT_PROXY));
    // Examples select the dev-dependencies, so an optimised build of them would compile everything again.
    pytest.env("ANABRANCH_EXAMPLES", Builder::new(workspace, Profile::Dev).program("examples"));
    // Where the projects of tests/clients install and build their SDKs.
    pytest.env("ANABRANCH_CLIENTS", workspace.target().join("clients"));
    pytest.env("AWS_EC2_METADATA_DISABLED", "true").envs(variables.iter().copied());
    workspace::run(&mut pytest)
}

/// The command `python -m NAME` in the environment.
///
/// # Errors
/// When the environment cannot be created.
pub fn module(workspace: &Workspace, name: &str) -> anyhow::Result<Command> {
    let mut python = workspace.command(environment(workspace)?.join("bin/python"));
    // Without a cache, each pytest process spends seconds on rewriting the assertions of all test files.
    python.env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", workspace.target().join("pycache"));
    python.args(["-m", name]);
    Ok(python)
}

/// The first Python that is new enough and can create an environment.
///
/// # Errors
/// When there is none.
pub fn interpreter(workspace: &Workspace) -> anyhow::Result<&'static str> {
    let found = INTERPRETERS.into_iter().find(|program| works(workspace.command(program).args(["-c", CHECK])));
    found.context("put Python 3.15 or newer, with venv, on the PATH: the tests and the linters need it")
}

/// Creates the environment, or re-creates it when the pins have changed.
///
/// # Errors
/// When Python or pip fails.
pub fn environment(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let environment = workspace.target().join("aws-clients");
    let stamp = environment.join("made-from.txt");
    let requirements = workspace.root().join(REQUIREMENTS);
    let pins = fs::read_to_string(&requirements).with_context(|| format!("read {REQUIREMENTS}"))?;
    if fs::read_to_string(&stamp).is_ok_and(|made_from| made_from == pins) {
        return Ok(environment);
    }
    eprintln!("   creating the Python environment from {REQUIREMENTS}");
    let mut venv = workspace.command(interpreter(workspace)?);
    workspace::run(venv.args(["-m", "venv", "--clear"]).arg(&environment))?;
    let mut pip = workspace.command(environment.join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--requirement"]).arg(&requirements);
    workspace::run(&mut pip)?;
    fs::write(&stamp, pins)?;
    Ok(environment)
}
