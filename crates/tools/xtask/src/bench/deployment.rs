//! The running processes of one system, and the client that loads them.

use super::links::Proxy;
use super::loads::System;
use super::relay::Relay;
use super::{Harness, job};
use crate::workspace;
use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a system may take to start.
pub const START_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Servers are idle if they use at most this many cores during `IDLE_SAMPLE`.
const IDLE_CORES: f64 = 0.3;
const IDLE_SAMPLE: Duration = Duration::from_millis(200);
/// Background work that outlasts this is part of the normal cost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Source: proc(5), `sysconf(_SC_CLK_TCK)`.
const TICKS_PER_SECOND: f64 = 100.0;

/// A running system. Dropping it kills the processes and removes their data.
pub struct Deployment {
    system: System,
    /// Names its folder and its logs.
    name: String,
    /// Where clients connect, on loopback.
    pub addresses: Vec<SocketAddr>,
    /// Where the servers listen for each other, on loopback.
    pub peers: Vec<SocketAddr>,
    /// The same, or the ports of the proxy or the relay in front of them.
    pub advertised: Vec<SocketAddr>,
    /// A third address for each server: Kafka's controller, or our TLS port.
    pub extra: Vec<SocketAddr>,
    /// Whether it serves the whole job, which has TLS and more shards.
    pub is_for_job: bool,
    _proxy: Option<Proxy>,
    pub relay: Option<Relay>,
    /// An empty folder for their configuration and data.
    pub data: PathBuf,
    /// The clients' working directory, which also holds the logs.
    folder: PathBuf,
    servers: Vec<Child>,
    client: PathBuf,
    /// A client that replaces the load generator. It reads one command per line and prints one line for each.
    resident_client: Option<Child>,
}

impl Deployment {
    /// Chooses the ports and the folder of `count` servers.
    pub fn new(harness: &Harness, system: System, count: usize) -> anyhow::Result<Deployment> {
        Deployment::named(harness, system, count, &system.name().replace(',', "").replace(' ', "-"))
    }

    /// Like [`Deployment::new`], for a system that runs twice.
    pub fn named(harness: &Harness, system: System, count: usize, name: &str) -> anyhow::Result<Deployment> {
        // All listeners are open at once, so that no port repeats.
        let listeners: Vec<TcpListener> =
            (0..3 * count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<_, _>>()?;
        let mut addresses: Vec<SocketAddr> = listeners.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?;
        let extra = addresses.split_off(2 * count);
        let peers = addresses.split_off(count);
        let proxied = harness.proxy.as_ref().map(|program| Proxy::start(program, harness.options.links, &peers));
        let (proxy, advertised) = proxied.transpose()?.unzip();
        let advertised = advertised.unwrap_or_else(|| peers.clone());
        let data = harness.folder.join("data").join(name);
        recreate(&data)?;
        Ok(Deployment {
            system,
            name: name.to_owned(),
            addresses,
            peers,
            advertised,
            extra,
            is_for_job: false,
            _proxy: proxy,
            relay: None,
            data,
            folder: harness.folder.clone(),
            servers: Vec::new(),
            client: harness.client.clone(),
            resident_client: None,
        })
    }

    /// Writes the configuration file of the next server and returns its path.
    pub fn write_config(&self, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.data.join(format!("{}.conf", self.servers.len() + 1));
        fs::write(&path, text)?;
        Ok(path)
    }

    /// The place for a link to its binary, from the clients' working directory. A client's flag cannot hold a space.
    pub fn program_link(&self) -> String {
        format!("data/{}/program", self.name)
    }

    /// Starts the next server.
    pub fn spawn(&mut self, command: &mut Command) -> anyhow::Result<()> {
        let name = format!("logs/{}-{}.log", self.name, self.servers.len() + 1);
        let log = File::options().create(true).append(true).open(self.folder.join(name))?;
        let server = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        self.servers.push(server.with_context(|| format!("start {}", workspace::spelled(command)))?);
        Ok(())
    }

    /// Kills the servers and keeps their data.
    pub fn kill_servers(&mut self) -> anyhow::Result<()> {
        while let Some(mut server) = self.servers.pop() {
            server.kill()?;
            server.wait()?;
        }
        Ok(())
    }

    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(self.servers.iter().try_for_each(|server| kill_process(Pid::from_child(server), signal))?)
    }

    pub fn server_pids(&self) -> Vec<u32> {
        self.servers.iter().map(Child::id).collect()
    }

    /// The bytes in the first server's files of records. One of ours is stopped, because only that flushes everything.
    pub fn stored_bytes(&mut self) -> anyhow::Result<u64> {
        self.wait_for_idle()?;
        if self.system.is_kafka() {
            let folders = self.data.join("broker-1").read_dir()?.flatten();
            let partitions = folders.filter(|folder| folder.file_name().to_string_lossy().starts_with("bench-"));
            return Ok(partitions.flat_map(|folder| file_sizes(&folder.path(), "log")).sum());
        }

        kill_process(Pid::from_child(&self.servers[0]), Signal::TERM)?;
        let status = self.servers.remove(0).wait()?;
        ensure!(status.success(), "a node stopped with {status}, so it may not have flushed");
        Ok(file_sizes(&self.data.join("node-1/groups"), "sst").iter().sum())
    }

    /// Starts a command of the load generator that serves [`Deployment::request`].
    pub fn spawn_generator(&mut self, command: &str) -> anyhow::Result<()> {
        let line = self.with_common_flags(command);
        self.spawn_client(Command::new(&self.client).args(line.split_whitespace()))
    }

    pub fn client_pid(&self) -> Option<u32> {
        self.resident_client.as_ref().map(Child::id)
    }

    pub fn kill_client(&mut self) {
        self.resident_client.take().iter_mut().for_each(kill);
    }

    /// Starts a client that runs all later commands.
    pub fn spawn_client(&mut self, command: &mut Command) -> anyhow::Result<()> {
        let client = command.current_dir(&self.folder).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        self.resident_client = Some(client.with_context(|| format!("start {}", workspace::spelled(command)))?);
        Ok(())
    }

    /// Polls until `holds` for every address. Fails if a server exits or the timeout passes.
    pub fn wait_until(
        &mut self,
        what: &str,
        timeout: Duration,
        holds: impl Fn(SocketAddr) -> bool,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + timeout;
        while !self.addresses.iter().copied().all(&holds) {
            for server in &mut self.servers {
                if let Some(status) = server.try_wait()? {
                    bail!("a server ended with {status} before {what}");
                }
            }
            ensure!(Instant::now() < deadline, "timed out after {timeout:?} waiting until {what}");
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits for the flushes, compactions and writeback that the previous load left behind.
    pub fn wait_for_idle(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + IDLE_TIMEOUT;
        loop {
            rustix::fs::sync();
            if self.cores_during(IDLE_SAMPLE)? <= IDLE_CORES || Instant::now() > deadline {
                return Ok(());
            }
        }
    }

    /// The cores that all servers use during the next `period`.
    pub fn cores_during(&self, period: Duration) -> anyhow::Result<f64> {
        let ticks = || self.servers.iter().map(cpu_ticks).sum::<anyhow::Result<u64>>();
        let before = ticks()?;
        let started = Instant::now();
        std::thread::sleep(period);
        Ok(ticks()?.saturating_sub(before) as f64 / TICKS_PER_SECOND / started.elapsed().as_secs_f64())
    }

    /// Runs a command of the load generator against the servers, and returns its output.
    pub fn run(&mut self, command: &str) -> anyhow::Result<String> {
        let line = self.with_common_flags(command);
        if self.resident_client.is_some() {
            return self.request(&line);
        }
        workspace::stdout_of(Command::new(&self.client).current_dir(&self.folder).args(line.split_whitespace()))
    }

    fn with_common_flags(&self, command: &str) -> String {
        let addresses = joined(&self.addresses);
        let pids: Vec<String> = self.servers.iter().map(|server| server.id().to_string()).collect();
        let pids = pids.join(",");
        let shape = if self.is_for_job {
            format!("--shards {} --ca-file {}", job::SHARDS, job::CERTIFICATE)
        } else {
            format!("--shards {}", self.system.shards())
        };
        // The command's own flags come last, so that they override these.
        let (name, flags) = command.split_once(' ').unwrap_or((command, ""));
        format!("{name} --address {addresses} --pids {pids} --stream bench {shape} {flags}")
    }

    /// Sends a line to the running client, and returns its response.
    pub fn request(&mut self, line: &str) -> anyhow::Result<String> {
        let client = self.resident_client.as_mut().context("no client is running")?;
        let (stdin, stdout) = client.stdin.as_mut().zip(client.stdout.as_mut()).context("the client has no pipes")?;
        writeln!(stdin, "{line}").context("the client has exited")?;
        let mut output = String::new();
        ensure!(BufReader::new(stdout).read_line(&mut output)? > 0, "the client exited during `{line}`");
        Ok(output)
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        self.resident_client.iter_mut().chain(&mut self.servers).for_each(kill);
        let _ = fs::remove_dir_all(&self.data);
    }
}

fn kill(process: &mut Child) {
    // It may have exited already.
    let _ = process.kill();
    let _ = process.wait();
}

/// The value of a client's `--address`.
pub fn joined(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
}

/// The size of each file below `path` that has `extension`.
pub fn file_sizes(path: &Path, extension: &str) -> Vec<u64> {
    match path.read_dir() {
        Ok(entries) => entries.flatten().flat_map(|entry| file_sizes(&entry.path(), extension)).collect(),
        Err(_) if path.extension().is_some_and(|own| own == extension) => {
            path.metadata().iter().map(|file| file.len()).collect()
        }
        Err(_) => Vec::new(),
    }
}

/// Replaces `folder` with an empty one.
pub fn recreate(folder: &Path) -> anyhow::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))
}

/// The user and system time of a process. Source: proc(5), stat, fields 14 and 15.
fn cpu_ticks(process: &Child) -> anyhow::Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.id())).context("read a server's CPU time")?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    Ok(after_name.split_whitespace().skip(11).take(2).filter_map(|word| word.parse::<u64>().ok()).sum())
}
