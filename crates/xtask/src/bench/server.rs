//! A single-node contestant, started with empty data.

use super::Harness;
use super::contestant::Contestant;
use super::deployment::Deployment;
use super::http;
use super::usage::{self, Usage};
use crate::workspace;
use anyhow::{Context, bail};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The stream that is written and read.
pub const STREAM: &str = "bench";
/// The default number of shards.
pub const SHARDS: u32 = 64;
/// How long a contestant may take to stop, flushes included.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running contestant. Dropping it kills the process and removes its data.
pub struct Server {
    child: Child,
    /// Where it listens.
    address: SocketAddr,
    /// How it was started.
    pub command_line: String,
    data: PathBuf,
    shards: u32,
    counts_syncs: bool,
}

impl Server {
    /// Starts the contestant and waits until its stream is writable. Its output goes to the bench folder.
    pub fn start(harness: &Harness, contestant: Contestant, shards: u32) -> anyhow::Result<Server> {
        let data = harness.folder.join("data");
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        fs::create_dir_all(&data)?;
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let mut command = contestant.command(harness, &data, port)?;
        let log = fs::File::create(harness.folder.join("server.log"))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let command_line = workspace::spelled(&command);
        let child = command.spawn().with_context(|| format!("start {command_line}"))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let server = Server { child, address, command_line, data, shards, counts_syncs: contestant.counts_syncs() };
        server.wait_until(|address| TcpStream::connect(address).is_ok())?;
        if contestant.has_streams() {
            // A server with a readiness endpoint returns 503 until it is ready. The others are ready by now.
            server.wait_until(|address| {
                http::get(address, "/health/ready").is_ok_and(|response| !is_unavailable(&response))
            })?;
            let mut client = Command::new(&harness.client);
            client.args([
                "stream",
                "--stream",
                STREAM,
                "--shards",
                &shards.to_string(),
                "--address",
                &address.to_string(),
            ]);
            workspace::run(&mut client)?;
        }
        Ok(server)
    }

    fn wait_until(&self, serves: impl Fn(SocketAddr) -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !serves(self.address) {
            if Instant::now() > deadline || usage::has_ended(self.child.id())? {
                bail!("{} did not become ready", self.command_line);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Stops the server gracefully and returns its total resource use.
    pub fn stop(mut self) -> anyhow::Result<Usage> {
        let pid = self.child.id();
        workspace::run(Command::new("kill").args(["-TERM", &pid.to_string()]))?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !usage::has_ended(pid)? {
            if Instant::now() > deadline {
                bail!("{} did not stop in time", self.command_line);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        let usage = Usage::of(pid)?;
        self.child.wait()?;
        Ok(usage)
    }
}

impl Deployment for Server {
    fn addresses(&self) -> String {
        self.address.to_string()
    }

    fn shards(&self) -> u32 {
        self.shards
    }

    fn pids(&self) -> Vec<u32> {
        vec![self.child.id()]
    }

    fn syncs(&self) -> anyhow::Result<Option<u64>> {
        if !self.counts_syncs {
            return Ok(None);
        }
        Ok(http::syncs_in(&http::get(self.address, "/metrics")?))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process and its data may be gone already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.data);
    }
}

fn is_unavailable(response: &[u8]) -> bool {
    response.starts_with(b"HTTP/1.1 503")
}
