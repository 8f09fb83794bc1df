//! The AWS clients' tests: a Python environment of their own, with pinned clients, against the
//! real binary.

use crate::build::{self, Profile};
use crate::house::{self, House};
use anyhow::Context;
use std::fs;
use std::path::PathBuf;

/// The pinned clients.
const REQUIREMENTS: &str = "tests/aws/requirements.txt";

/// Builds the binary and runs every test of the AWS clients.
///
/// # Errors
/// When the build or a test fails.
pub fn test(house: &House) -> anyhow::Result<()> {
    pytest(house, Profile::Optimised, &["tests/aws"], &[])
}

/// Builds the binary and runs the examples and the programs of the SDKs of other languages, which are installed and
/// built below the target directory.
///
/// # Errors
/// When the build or a test fails.
pub fn test_projects(house: &House) -> anyhow::Result<()> {
    let projects = house.target().join("clients");
    let projects = projects.to_str().context("the target directory's path is UTF-8")?;
    pytest(house, Profile::Optimised, &["tests/clients"], &[("ANABRANCH_CLIENTS", projects)])
}

/// Builds the binary of `profile` and runs pytest with `args` and more `variables`.
///
/// # Errors
/// When the build or a test fails.
pub fn pytest(house: &House, profile: Profile, args: &[&str], variables: &[(&str, &str)]) -> anyhow::Result<()> {
    let binary = build::binary(house, profile)?;
    let environment = environment(house)?;
    let mut python = house.command(environment.join("bin/python"));
    python.args(["-m", "pytest", "-p", "no:cacheprovider"]).args(args);
    python.env("ANABRANCH_BIN", &binary).env("ANABRANCH_CHECKER", build::checker(house, profile));
    python.env("ANABRANCH_FAULT_PROXY", build::fault_proxy(house, profile));
    python.env("PYTHONDONTWRITEBYTECODE", "1");
    python.envs(variables.iter().copied());
    house::run(&mut python)
}

/// The Python environment with the pinned clients, made anew when the pins changed.
fn environment(house: &House) -> anyhow::Result<PathBuf> {
    let environment = house.target().join("aws-clients");
    let stamp = environment.join("made-from.txt");
    let requirements = house.root().join(REQUIREMENTS);
    let pins = fs::read_to_string(&requirements).with_context(|| format!("read {REQUIREMENTS}"))?;
    if fs::read_to_string(&stamp).is_ok_and(|made_from| made_from == pins) {
        return Ok(environment);
    }
    eprintln!("   making the AWS clients' Python environment from {REQUIREMENTS}");
    let mut venv = house.command("python3");
    house::run(venv.args(["-m", "venv", "--clear"]).arg(&environment))?;
    let mut pip = house.command(environment.join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--requirement"]).arg(&requirements);
    house::run(&mut pip)?;
    fs::write(&stamp, pins)?;
    Ok(environment)
}
