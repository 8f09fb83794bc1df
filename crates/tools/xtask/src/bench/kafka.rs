//! Installs Kafka, starts three brokers and their client, `KafkaLoad.java`, and warms them up.

use super::deployment::{Deployment, START_TIMEOUT};
use super::job::{self, Job};
use super::loads::{Codec, Load, System, Work};
use super::relay::{self, Relay};
use super::{Harness, measure, rivals, settings};
use crate::build::TOOLING;
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = "4.4.0";
const BROKERS: usize = 3;
/// Any 16 bytes in base64.
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
/// The JVM options of Kafka 4's start scripts.
const BROKER_JVM: &str = "-Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35";
const CLIENT_JVM: &str = "-Xms3G -Xmx3G -XX:+UseParallelGC";
/// The brokers replicate through this name, and resolve it in a file of their own. That lets the same warm JVMs run
/// with and without the relay, because a new topic gets new connections.
const PEER_HOST: &str = "peers.invalid";
const HOSTS_FILE: &str = "hosts";
const RESOLVER_JVM: [&str; 2] = ["-Dsun.net.inetaddr.ttl=0", "-Djava.net.preferIPv4Stack=true"];
/// The default socket buffers and fetches are too small for replication at full rate.
const TUNING: &str = "socket.send.buffer.bytes=-1\nsocket.receive.buffer.bytes=-1\n\
    replica.socket.receive.buffer.bytes=-1\nreplica.fetch.max.bytes=8388608\nreplica.fetch.response.max.bytes=33554432\n";
/// Lets a new topic replicate at once, and a deleted one free its space.
const SHORT_DELAYS: &str =
    "replica.fetch.backoff.ms=100\nlog.segment.delete.delay.ms=300\nlog.initial.task.delay.ms=0\n";
/// A pause during the other systems' turns must cause no election, and must not fence a broker.
const FOR_PAUSES: &str = "broker.session.timeout.ms=3600000\ncontroller.quorum.fetch.timeout.ms=3600000\n";
/// The length of each write in a round of the warm-up.
const WARM_UP_SECONDS: u32 = 5;
/// Each round of the job's warm-up needs new topics, and small ones are created faster.
const WARM_UP_SHARDS: &str = "--shards 32";
const WARM_UP_ROUNDS_MAX: usize = 40;
/// The rate has stopped rising when this many rounds gain at most [`RISE_MAX`] on as many before them.
const COMPARED_ROUNDS: usize = 4;
const RISE_MAX: f64 = 1.02;

/// The folder with the jars of Kafka and its dependencies. Needs Java and Maven.
pub fn jars(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    ensure!(workspace::works(workspace.command("javac").arg("-version")), "install a JDK, version 25 or newer");
    let root = rivals::folder(workspace, "kafka", VERSION)?;
    // Maven can fail partway, so a marker file records a complete download.
    let pom = root.join("pom.xml");
    let jars = root.join("jars");
    let complete = root.join("complete");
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

/// Starts the brokers and the client.
pub fn start(harness: &Harness, is_for_job: bool) -> anyhow::Result<Deployment> {
    let jars = jars(harness.workspace)?;
    let mut deployment = Deployment::new(harness, System::Kafka(Codec::Plain), BROKERS)?;
    deployment.is_for_job = is_for_job;
    deployment.relay = Some(Relay::start(&deployment.peers)?);
    set_delay(&deployment, false)?;
    let hosts = format!("-Djdk.net.hosts.file={}", deployment.data.join(HOSTS_FILE).display());
    for index in 0..BROKERS {
        let config = deployment.write_config(&config(harness, &deployment, index))?;
        let mut format = java(&jars, "-XX:TieredStopAtLevel=1");
        format
            .arg(&hosts)
            .args(["kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config"])
            .arg(&config);
        workspace::stdout_of(&mut format).context("format a broker's log")?;
        deployment.spawn(java(&jars, BROKER_JVM).args(RESOLVER_JVM).arg(&hosts).arg("kafka.Kafka").arg(&config))?;
    }
    deployment.wait_until("it listens", START_TIMEOUT, |broker| TcpStream::connect(broker).is_ok())?;
    let source = harness.workspace.root().join(TOOLING).join("bench/KafkaLoad.java");
    deployment.spawn_client(java(&jars, CLIENT_JVM).arg(source))?;
    Ok(deployment)
}

/// Runs every kind of load until the JIT no longer speeds up the writes, and returns the rate of each round.
pub fn warm_up(harness: &Harness, brokers: &mut Deployment) -> anyhow::Result<Vec<f64>> {
    let mut rates = Vec::new();
    while if harness.options.trial { rates.is_empty() } else { is_rising(&rates) } {
        ensure!(rates.len() < WARM_UP_ROUNDS_MAX, "its rate is still rising: {rates:.0?}");
        let rate = if brokers.is_for_job { job_round(harness, brokers)? } else { write_round(harness, brokers)? };
        rates.push(rate);
        eprintln!("        warming up Kafka, round {}: {rate:.0} records/s", rates.len());
    }
    Ok(rates)
}

fn write_round(harness: &Harness, brokers: &mut Deployment) -> anyhow::Result<f64> {
    let synced = Load(System::SyncedKafka(Codec::Compressed), Work::Json);
    let plain = |work| Load(System::Kafka(Codec::Plain), work);
    // The defaults make the most requests, and the JIT compiles what is called often.
    let write = |brokers: &mut Deployment, load: Load| {
        let command = format!("{} {} --seconds {WARM_UP_SECONDS}", load.command(), settings::of(load)[0]);
        let report = measure::run(harness, brokers, &command)?;
        measure::number(&report, "records_per_second")
    };
    let mut product = 1.0;
    for load in [plain(Work::Bulk), synced] {
        create_topic(brokers, load, "")?;
        if load != synced {
            write(brokers, plain(Work::Single5000))?;
        }
        product *= write(brokers, load)?;
        brokers.run("read --connections 2")?;
        delete_topic(brokers)?;
    }
    Ok(f64::sqrt(product))
}

/// The defaults make the most requests, and the second setting adds compression.
fn job_round(harness: &Harness, brokers: &mut Deployment) -> anyhow::Result<f64> {
    let mut product = 1.0;
    for (index, system) in [System::Kafka(Codec::Best), System::SyncedKafka(Codec::Best)].into_iter().enumerate() {
        let load = Load(system, Work::Job(Job::Native));
        create_topic(brokers, load, WARM_UP_SHARDS)?;
        let command = job::command(brokers, load, &settings::of(load)[index]);
        let report =
            measure::run(harness, brokers, &format!("{command} {WARM_UP_SHARDS} --seconds {WARM_UP_SECONDS}"))?;
        product *= measure::number(&report, "records_per_second")?;
        delete_topic(brokers)?;
    }
    Ok(f64::sqrt(product))
}

fn is_rising(rates: &[f64]) -> bool {
    let mut sums = rates.rchunks_exact(COMPARED_ROUNDS).map(|rounds| rounds.iter().sum::<f64>());
    sums.next().zip(sums.next()).is_none_or(|(latest, earlier)| latest > earlier * RISE_MAX)
}

pub fn create_topic(brokers: &mut Deployment, Load(system, work): Load, setting: &str) -> anyhow::Result<()> {
    set_delay(brokers, work.is_delayed())?;
    brokers.run(&format!("stream --sync {} {setting}", matches!(system, System::SyncedKafka(_)))).map(drop)
}

/// Returns once the topic's files are gone.
pub fn delete_topic(brokers: &mut Deployment) -> anyhow::Result<()> {
    brokers.run("delete")?;
    let data = brokers.data.clone();
    brokers.wait_until("the topic is deleted", START_TIMEOUT, |_| {
        let folders = (1..=BROKERS).flat_map(|id| data.join(format!("broker-{id}")).read_dir());
        !folders.flatten().flatten().any(|entry| entry.file_name().to_string_lossy().starts_with("bench-"))
    })
}

fn set_delay(brokers: &Deployment, is_delayed: bool) -> std::io::Result<()> {
    let host = if is_delayed { relay::HOST } else { Ipv4Addr::LOCALHOST };
    fs::write(brokers.data.join(HOSTS_FILE), format!("{host} {PEER_HOST}\n"))
}

fn java(jars: &Path, options: &str) -> Command {
    let mut command = Command::new("java");
    command.args(options.split(' ')).arg("-cp").arg(jars.join("*"));
    command
}

/// A broker that is also a controller.
fn config(harness: &Harness, deployment: &Deployment, index: usize) -> String {
    let id = index + 1;
    let broker = deployment.addresses[index];
    let peer = deployment.peers[index];
    let controller = deployment.extra[index];
    let voters = deployment.extra.iter().enumerate().map(|(index, voter)| format!("{}@{voter}", index + 1));
    let (protocol, tls) = if deployment.is_for_job {
        let key_store = harness.folder.join(job::KEY_STORE);
        ("SSL", format!("ssl.keystore.type=PEM\nssl.keystore.location={}\n", key_store.display()))
    } else {
        ("PLAINTEXT", String::new())
    };
    format!(
        "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
         listeners=CLIENT://{broker},PEER://{peer},CONTROLLER://{controller}\n\
         advertised.listeners=CLIENT://{broker},PEER://{PEER_HOST}:{}\n\
         listener.security.protocol.map=CLIENT:{protocol},PEER:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         controller.listener.names=CONTROLLER\ninter.broker.listener.name=PEER\n\
         log.dirs={}\nauto.create.topics.enable=false\nmin.insync.replicas=2\n{TUNING}\
         {SHORT_DELAYS}{FOR_PAUSES}{tls}",
        voters.collect::<Vec<_>>().join(","),
        peer.port(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warm_up_outlasts_a_slow_rise_and_a_single_bad_round() {
        assert!(is_rising(&[100.0; 7]));
        assert!(is_rising(&[100.0, 101.0, 102.0, 103.0, 104.0, 105.0, 106.0, 107.0]));
        assert!(is_rising(&[60.0, 70.0, 80.0, 90.0, 100.0, 110.0, 120.0, 50.0]));
        assert!(!is_rising(&[10.0, 100.0, 104.0, 98.0, 101.0, 99.0, 103.0, 100.0, 105.0]));
    }
}
