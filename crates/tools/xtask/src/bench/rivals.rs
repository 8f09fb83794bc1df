//! Installs the rivals in the target directory if they are missing, and starts ferrokinesis and JetStream.

use super::deployment::{self, Deployment};
use super::loads::{Load, System};
use super::{Harness, kafka};
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const FERROKINESIS_VERSION: &str = "0.7.0";
const NATS_VERSION: &str = "2.15.2";

/// Installs the rivals that `loads` need.
pub fn install(workspace: &Workspace, loads: &BTreeSet<Load>) -> anyhow::Result<()> {
    for system in loads.iter().map(|load| load.0).collect::<BTreeSet<_>>() {
        let installed = match system {
            System::Ferrokinesis => ferrokinesis(workspace),
            System::JetStream => nats_server(workspace),
            System::Kafka(_) | System::SyncedKafka(_) => kafka::jars(workspace),
            _ => continue,
        };
        installed.with_context(|| format!("install {}, or choose other rows with --only", system.name()))?;
    }
    Ok(())
}

/// Creates the installation folder of one version of a rival.
pub fn folder(workspace: &Workspace, name: &str, version: &str) -> anyhow::Result<PathBuf> {
    let folder = workspace.target().join(format!("rivals/{name}-{version}"));
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Starts ferrokinesis without a state directory, and creates the stream.
pub fn start_ferrokinesis(harness: &Harness) -> anyhow::Result<Deployment> {
    let mut deployment = Deployment::new(harness, System::Ferrokinesis, 1)?;
    let mut command = Command::new(ferrokinesis(harness.workspace)?);
    command.args(["--create-stream-ms", "1", "--shard-limit", "1000", "--port"]);
    // Its variables could make it export traces.
    deployment.spawn(command.arg(deployment.addresses[0].port().to_string()).env_clear())?;
    deployment.run("stream")?;
    Ok(deployment)
}

/// Starts three NATS servers that fsync each record before they acknowledge it, and creates the stream.
pub fn start_jetstream(harness: &Harness) -> anyhow::Result<Deployment> {
    let binary = nats_server(harness.workspace)?;
    let mut deployment = Deployment::new(harness, System::JetStream, 3)?;
    let routes: Vec<String> = deployment.peers.iter().map(|peer| format!("\"nats-route://{peer}\"")).collect();
    let routes = routes.join(", ");
    for index in 0..deployment.addresses.len() {
        let listen = deployment.addresses[index];
        let peer = deployment.peers[index];
        let store = deployment.data.join(format!("n{index}"));
        let config = deployment.write_config(&format!(
            "server_name: n{index}\nlisten: \"{listen}\"\n\
             jetstream {{ store_dir: {store:?}, sync_interval: always }}\n\
             cluster {{ name: bench, listen: \"{peer}\", routes: [{routes}] }}\n"
        ))?;
        deployment.spawn(Command::new(&binary).arg("--config").arg(config))?;
    }
    deployment.run("jetstream-create")?;
    Ok(deployment)
}

/// The binary of ferrokinesis. Its listen address is fixed in its source, so this builds a copy that binds loopback.
fn ferrokinesis(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    const EVERY_ADDRESS: &str = "\"0.0.0.0:{port}\"";
    let root = folder(workspace, "ferrokinesis", FERROKINESIS_VERSION)?;
    let binary = root.join("bin/ferrokinesis");
    let source = root.join("source");
    if binary.is_file() {
        return Ok(binary);
    }
    let package = download_crate(workspace, "ferrokinesis", FERROKINESIS_VERSION)?;
    deployment::recreate(&source)?;
    workspace::run(Command::new("cp").arg("-R").arg(package.join(".")).arg(&source))?;
    let main = source.join("src/main.rs");
    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&main)?;
    ensure!(text.contains(EVERY_ADDRESS), "{} does not contain {EVERY_ADDRESS}", main.display());
    fs::write(&main, text.replace(EVERY_ADDRESS, "\"127.0.0.1:{port}\""))?;
    // The target directory may be inside our workspace.
    fs::write(&manifest, fs::read_to_string(&manifest)? + "\n[workspace]\n")?;
    let mut cargo = workspace.command("cargo");
    cargo.args(["install", "--locked", "--path"]).arg(&source).arg("--root").arg(&root);
    workspace::run(cargo.env("CARGO_TARGET_DIR", root.join("build")))?;
    Ok(binary)
}

/// The folder in which Cargo has unpacked a crate.
fn download_crate(workspace: &Workspace, name: &str, version: &str) -> anyhow::Result<PathBuf> {
    workspace::stdout_of(workspace.cargo().args(["info", &format!("{name}@{version}")]))?;
    let default = || env::var_os("HOME").map(|home| Path::new(&home).join(".cargo"));
    let home = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(default).context("set CARGO_HOME or HOME")?;
    let registries = home.join("registry/src").read_dir()?.flatten();
    let mut folders = registries.map(|registry| registry.path().join(format!("{name}-{version}")));
    folders.find(|folder| folder.is_dir()).with_context(|| format!("{name} is not in {}", home.display()))
}

/// The binary of nats-server. Needs Go.
fn nats_server(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let root = folder(workspace, "nats", NATS_VERSION)?;
    let binary = root.join("nats-server");
    if !binary.is_file() {
        eprintln!("   building nats-server {NATS_VERSION}");
        let mut go = workspace.command("go");
        go.args(["install", &format!("github.com/nats-io/nats-server/v2@v{NATS_VERSION}")]);
        workspace::run(go.env("GOBIN", &root))?;
    }
    Ok(binary)
}
