//! Installs the rivals in the target directory. Each function installs its rival only if it is missing.

use super::Harness;
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::fs;
use std::path::{Path, PathBuf};

/// The NATS server, which includes JetStream.
pub const NATS_VERSION: &str = "2.15.2";
/// Apache Kafka.
pub const KAFKA_VERSION: &str = "4.4.0";
/// The no-op logger for Kafka, which warns if it has no logger.
const SLF4J_VERSION: &str = "1.7.36";
const KINESIS_MOCK_VERSION: &str = "0.6.2";
const MOTO_VERSION: &str = "5.2.5";

/// The binary of ferrokinesis 0.7.0.
pub fn ferrokinesis(harness: &Harness) -> anyhow::Result<PathBuf> {
    let root = harness.workspace.target().join("rivals");
    let binary = root.join("bin/ferrokinesis");
    if !binary.is_file() {
        let mut cargo = harness.workspace.command("cargo");
        cargo.args(["install", "ferrokinesis@0.7.0", "--locked", "--root"]).arg(&root);
        workspace::run(cargo.env("CARGO_TARGET_DIR", root.join("build"))).context("install ferrokinesis")?;
    }
    ensure!(binary.is_file(), "cargo did not create {}", binary.display());
    Ok(binary)
}

/// The executable of kinesalite 3.3.3. Needs npm.
pub fn kinesalite(harness: &Harness) -> anyhow::Result<PathBuf> {
    let root = harness.workspace.target().join("rivals");
    let command = root.join("node_modules/.bin/kinesalite");
    if !command.is_file() {
        std::fs::create_dir_all(&root)?;
        let mut npm = harness.workspace.command("npm");
        npm.args(["install", "kinesalite@3.3.3", "--omit=optional", "--no-audit", "--no-fund", "--prefix"]).arg(&root);
        workspace::run(npm.stdout(std::io::stderr())).context("install kinesalite")?;
    }
    ensure!(command.is_file(), "npm did not create {}", command.display());
    Ok(command)
}

/// The folder of kinesis-mock. Needs npm.
pub fn kinesis_mock(harness: &Harness) -> anyhow::Result<PathBuf> {
    let root = folder(harness.workspace, "kinesis-mock", KINESIS_MOCK_VERSION)?;
    let package = root.join("node_modules/kinesis-local");
    if !package.join("main.js").is_file() {
        let mut npm = harness.workspace.command("npm");
        npm.args(["install", &format!("kinesis-local@{KINESIS_MOCK_VERSION}"), "--no-audit", "--no-fund", "--prefix"]);
        workspace::run(npm.arg(&root).stdout(std::io::stderr())).context("install kinesis-mock")?;
    }
    ensure!(package.join("main.js").is_file(), "npm did not create {}", package.display());
    Ok(package)
}

/// The executable of moto, in its own virtual environment.
pub fn moto(harness: &Harness) -> anyhow::Result<PathBuf> {
    let root = folder(harness.workspace, "moto", MOTO_VERSION)?;
    let command = root.join("bin/moto_server");
    if !command.is_file() {
        let mut python = harness.workspace.command("python3");
        workspace::run(python.args(["-m", "venv"]).arg(&root)).context("create a virtual environment for moto")?;
        let mut pip = harness.workspace.command(root.join("bin/pip"));
        pip.args(["install", "--quiet", &format!("moto[server]=={MOTO_VERSION}")]);
        workspace::run(pip.stdout(std::io::stderr())).context("install moto")?;
    }
    ensure!(command.is_file(), "pip did not create {}", command.display());
    Ok(command)
}

/// The binary of nats-server. Needs Go.
pub fn nats_server(harness: &Harness) -> anyhow::Result<PathBuf> {
    let root = folder(harness.workspace, "nats", NATS_VERSION)?;
    let binary = root.join("nats-server");
    if !binary.is_file() {
        let mut go = harness.workspace.command("go");
        go.args(["install", &format!("github.com/nats-io/nats-server/v2@v{NATS_VERSION}")]);
        workspace::run(go.env("GOBIN", &root)).context("install nats-server")?;
    }
    ensure!(binary.is_file(), "go did not create {}", binary.display());
    Ok(binary)
}

/// The folder with the jars of Kafka and its dependencies. Needs Java and Maven.
pub fn kafka(harness: &Harness) -> anyhow::Result<PathBuf> {
    ensure!(workspace::works(harness.workspace.command("java").arg("-version")), "java is not installed");
    let root = folder(harness.workspace, "kafka", KAFKA_VERSION)?;
    // Maven can fail partway, so a marker file records a complete download.
    let (jars, complete) = (root.join("jars"), root.join("complete"));
    if !complete.is_file() {
        fs::write(root.join("pom.xml"), kafka_pom())?;
        let mut mvn = harness.workspace.command("mvn");
        mvn.args(["--quiet", "--batch-mode", "--file"]).arg(root.join("pom.xml"));
        mvn.args(["dependency:copy-dependencies", "-DincludeScope=runtime"]);
        mvn.arg(format!("-DoutputDirectory={}", jars.display()));
        workspace::run(mvn.stdout(std::io::stderr())).context("install Kafka")?;
        fs::write(complete, "")?;
    }
    Ok(jars)
}

/// Creates the installation folder of a rival.
fn folder(workspace: &Workspace, name: &str, version: &str) -> anyhow::Result<PathBuf> {
    let folder = versioned(&workspace.target().join("rivals"), name, version);
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Each version has its own folder, so changing a version triggers an install.
fn versioned(rivals: &Path, name: &str, version: &str) -> PathBuf {
    rivals.join(format!("{name}-{version}"))
}

/// The POM that lists Kafka's artifacts.
fn kafka_pom() -> String {
    let dependency = |group: &str, artifact: &str, version: &str| {
        format!(
            "    <dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>\n"
        )
    };
    let kafka = ["kafka_2.13", "kafka-server", "kafka-tools"];
    let kafka = kafka.map(|artifact| dependency("org.apache.kafka", artifact, KAFKA_VERSION));
    let logger = dependency("org.slf4j", "slf4j-nop", SLF4J_VERSION);
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n  <modelVersion>4.0.0</modelVersion>\n  \
         <groupId>bench</groupId>\n  <artifactId>kafka</artifactId>\n  <version>1</version>\n  \
         <dependencies>\n{}{logger}  </dependencies>\n</project>\n",
        kafka.concat()
    )
}

#[cfg(test)]
mod tests {
    use super::super::contestant::Contestant;
    use super::*;

    #[test]
    fn each_version_has_its_own_folder() {
        let folder = |version| versioned(Path::new("rivals"), "kafka", version);
        assert_eq!(folder("4.4.0"), Path::new("rivals/kafka-4.4.0"));
        assert_ne!(folder("4.4.0"), folder("4.4.1"));
    }

    #[test]
    fn the_tables_name_the_versions_that_are_installed() {
        assert!(Contestant::KinesisMock.name().ends_with(KINESIS_MOCK_VERSION));
        assert!(Contestant::Moto.name().ends_with(MOTO_VERSION));
    }

    #[test]
    fn all_of_kafka_is_of_one_version() {
        let pom = kafka_pom();
        assert_eq!(pom.matches(KAFKA_VERSION).count(), 3, "{pom}");
        assert!(pom.contains("<artifactId>kafka-tools</artifactId><version>"), "{pom}");
    }
}
