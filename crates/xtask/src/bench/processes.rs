//! The processes of a rival's cluster.

use super::Harness;
use crate::workspace;
use anyhow::{Context, bail};
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a cluster may take to listen.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Running processes. Dropping this kills them and removes their data.
pub struct Processes {
    children: Vec<Child>,
    /// How each was started.
    pub command_lines: Vec<String>,
    /// The API address of each process.
    pub addresses: Vec<SocketAddr>,
    data: PathBuf,
}

impl Processes {
    /// Starts `commands` and waits until all `addresses` accept connections. Their output goes to the bench folder.
    pub fn start(
        harness: &Harness,
        name: &str,
        data: PathBuf,
        commands: Vec<Command>,
        addresses: Vec<SocketAddr>,
    ) -> anyhow::Result<Processes> {
        let mut processes = Processes { children: Vec::new(), command_lines: Vec::new(), addresses, data };
        for (index, mut command) in commands.into_iter().enumerate() {
            let log = File::create(harness.folder.join(format!("{name}-{}.log", index + 1)))?;
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            let command_line = workspace::spelled(&command);
            processes.children.push(command.spawn().with_context(|| format!("start {command_line}"))?);
            processes.command_lines.push(command_line);
        }
        let addresses = processes.addresses.clone();
        processes.wait_until("listens", || addresses.iter().all(|address| TcpStream::connect(address).is_ok()))?;
        Ok(processes)
    }

    /// Polls `condition`. Fails if a process exits or the timeout passes.
    pub fn wait_until(&mut self, what: &str, condition: impl Fn() -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !condition() {
            for (child, command_line) in self.children.iter_mut().zip(&self.command_lines) {
                if let Some(status) = child.try_wait()? {
                    bail!("{command_line} exited with {status} before it {what}");
                }
            }
            if Instant::now() > deadline {
                bail!("timed out after {TIMEOUT:?} waiting until every process of {:?} {what}", self.command_lines);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// The process ids.
    pub fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// The API addresses, separated by commas.
    pub fn joined_addresses(&self) -> String {
        self.addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // The processes may have exited already.
        for child in &mut self.children {
            let _ = child.kill();
        }
        for child in &mut self.children {
            let _ = child.wait();
        }
        let _ = fs::remove_dir_all(&self.data);
    }
}

/// Creates an empty subfolder of the bench folder.
pub fn fresh_folder(harness: &Harness, name: &str) -> anyhow::Result<PathBuf> {
    let folder = harness.folder.join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Finds unused loopback addresses.
pub fn free_addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    // Keep all listeners open until the end, so that no port repeats.
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<_, _>>()?;
    Ok(listeners.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn free_addresses_differ() {
        let addresses: BTreeSet<SocketAddr> = free_addresses(6).expect("six of them").into_iter().collect();
        assert_eq!(addresses.len(), 6);
    }
}
