//! Installs Kafka, and starts three brokers and their client, `KafkaLoad.java`.

use super::deployment::{Deployment, START_TIMEOUT};
use super::loads::System;
use super::{Harness, rivals};
use crate::build::TOOLING;
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = "4.4.0";
const BROKERS: usize = 3;
/// Any 16 bytes in base64.
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
/// The JVM options of Kafka 4's start scripts.
const BROKER_JVM: &str = "-Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35";
const CLIENT_JVM: &str = "-Xms1G -Xmx1G -XX:+UseParallelGC";
/// Unmeasured loads and their seconds. On two cores, the JIT keeps speeding up the JVMs for about 40 seconds. The rate
/// of the first load bounds its disk use on a fast machine.
const WARM_UP: [(&str, u32); 5] = [
    ("produce --records-per-second 50000", 20),
    ("produce", 6),
    ("read", 6),
    ("produce --records-per-second 5000 --sync true", 8),
    ("produce --records-per-second 5000", 10),
];

/// The folder with the jars of Kafka and its dependencies. Needs Java and Maven.
pub fn jars(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    ensure!(workspace::works(workspace.command("javac").arg("-version")), "install a JDK, version 17 or newer");
    let root = rivals::folder(workspace, "kafka", VERSION)?;
    // Maven can fail partway, so a marker file records a complete download.
    let (pom, jars, complete) = (root.join("pom.xml"), root.join("jars"), root.join("complete"));
    if !complete.is_file() {
        eprintln!("   downloading Kafka {VERSION}");
        fs::write(&pom, pom_text())?;
        let mut mvn = workspace.command("mvn");
        mvn.args(["--quiet", "--batch-mode", "dependency:copy-dependencies", "-DincludeScope=runtime", "--file"]);
        workspace::run(mvn.arg(&pom).arg(format!("-DoutputDirectory={}", jars.display())).stdout(std::io::stderr()))?;
        fs::write(complete, "")?;
    }
    Ok(jars)
}

/// Starts the brokers and the client, creates the topics, and warms up all four JVMs.
pub fn start(harness: &Harness) -> anyhow::Result<Deployment> {
    let jars = jars(harness.workspace)?;
    let mut deployment = Deployment::new(harness, System::Kafka, BROKERS)?;
    for index in 0..BROKERS {
        let config = deployment.write_config(&config(&deployment, index))?;
        let mut format = java(&jars, "-XX:TieredStopAtLevel=1");
        format.args(["kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config"]).arg(&config);
        workspace::stdout_of(&mut format).context("format a broker's log")?;
        deployment.spawn(java(&jars, BROKER_JVM).arg("kafka.Kafka").arg(&config))?;
    }
    deployment.wait_until("it listens", START_TIMEOUT, |broker| TcpStream::connect(broker).is_ok())?;
    let source = harness.workspace.root().join(TOOLING).join("bench/KafkaLoad.java");
    deployment.spawn_client(java(&jars, CLIENT_JVM).arg(source))?;
    deployment.run("stream")?;
    for (command, seconds) in WARM_UP {
        let seconds = harness.options.seconds(seconds);
        eprintln!("        warming up for {seconds} s: {command}");
        deployment.run(&format!("{command} --connections 2 --seconds {seconds}"))?;
    }
    Ok(deployment)
}

fn java(jars: &Path, options: &str) -> Command {
    let mut command = Command::new("java");
    command.args(options.split(' ')).arg("-cp").arg(jars.join("*"));
    command
}

/// A broker that is also a controller. Its socket buffers are left to the kernel, because Kafka's defaults are small.
fn config(deployment: &Deployment, index: usize) -> String {
    let (id, broker, controller) = (index + 1, deployment.addresses[index], deployment.peers[index]);
    let voters = deployment.peers.iter().enumerate().map(|(index, peer)| format!("{}@{peer}", index + 1));
    format!(
        "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{broker},CONTROLLER://{controller}\nadvertised.listeners=PLAINTEXT://{broker}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         controller.listener.names=CONTROLLER\nlog.dirs={}\nauto.create.topics.enable=false\nmin.insync.replicas=2\n\
         socket.send.buffer.bytes=-1\nsocket.receive.buffer.bytes=-1\nreplica.socket.receive.buffer.bytes=-1\n",
        voters.collect::<Vec<_>>().join(","),
        deployment.data.join(format!("broker-{id}")).display()
    )
}

/// Lists Kafka's artifacts and the no-op logger, without which Kafka prints warnings.
fn pom_text() -> String {
    let dependency = |group: &str, artifact: &str, version: &str| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>\n"
        )
    };
    let kafka = ["kafka_2.13", "kafka-server", "kafka-tools"].map(|name| dependency("org.apache.kafka", name, VERSION));
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\"><modelVersion>4.0.0</modelVersion>\n\
         <groupId>bench</groupId><artifactId>kafka</artifactId><version>1</version>\n\
         <dependencies>\n{}{}</dependencies></project>\n",
        kafka.concat(),
        dependency("org.slf4j", "slf4j-nop", "1.7.36")
    )
}
