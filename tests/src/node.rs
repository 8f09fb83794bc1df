//! Runs a node as a child process, and stops, kills and restarts it.

use crate::client::{ACCESS_KEY, Client, SECRET_KEY};
use crate::deadline::{self, TIMEOUT};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc;

/// The log lines that a failed test prints.
const LOG_LINES_SHOWN: usize = 40;

/// How to start a node, always on free ports of loopback.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    arguments: Vec<String>,
    log: PathBuf,
}

/// A running node. Killed when it is dropped.
pub struct Node {
    child: Child,
    /// Kept open, so that the node does not log a write error.
    _stdout: BufReader<ChildStdout>,
    address: SocketAddr,
    log: PathBuf,
}

impl NodeSpec {
    /// `anabranch dev` with its data and its log in `folder`.
    pub fn dev(folder: &Path, more: &[&str]) -> Self {
        let data_dir = folder.join("data").display().to_string();
        let fixed = ["dev", "--listen", "127.0.0.1:0", "--tls-listen", "127.0.0.1:0", "--data-dir", &data_dir];
        let arguments = fixed.iter().chain(more).map(|word| (*word).to_owned()).collect();
        NodeSpec { arguments, log: folder.join("node.log") }
    }

    /// `anabranch server` with its configuration and log in `folder` and its data in `data_dir`. It has the credentials
    /// of [`Client::new`] and no limits. Its memtables are smaller than a twentieth of the tests' small disk.
    ///
    /// # Panics
    /// When the configuration cannot be written.
    pub fn server(folder: &Path, data_dir: &Path) -> Self {
        let config = folder.join("node.toml");
        let text = format!(
            "data_dir = {data_dir:?}\nlisten = \"127.0.0.1:0\"\ntls_listen = \"127.0.0.1:0\"\nlimits = \"off\"\n\
             credentials = [{{ access_key = \"{ACCESS_KEY}\", secret_key = \"{SECRET_KEY}\" }}]\n\
             [cluster]\nbootstrap = true\n[log]\nsegment_bytes = 67108864\n[memory]\nmemtable_bytes = 16777216\n"
        );
        fs::write(&config, text).expect("the folder can be written");
        let arguments = vec!["server".to_owned(), "--config".to_owned(), config.display().to_string()];
        NodeSpec { arguments, log: folder.join("node.log") }
    }
    /// Starts the node and waits until it serves.
    ///
    /// # Panics
    /// If the binary is missing or the node does not become ready.
    pub fn start(&self) -> Node {
        let log = File::options().create(true).append(true).open(&self.log).expect("the log's folder is there");
        let mut command = Command::new(binary());
        let variables = std::env::vars_os().map(|(name, _)| name);
        for name in variables.filter(|name| name.to_string_lossy().starts_with("ANABRANCH_")) {
            command.env_remove(name);
        }
        command.args(&self.arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn().expect("the binary can be started");
        let stdout = child.stdout.take().expect("stdout is a pipe");
        match first_line(stdout) {
            Some((line, stdout)) if ready_address(&line).is_some() => {
                let address = ready_address(&line).expect("checked above");
                Node { child, _stdout: stdout, address, log: self.log.clone() }
            }
            _ => {
                // It may already have exited.
                let _killed = child.kill();
                let status = child.wait().expect("a child can be waited for");
                panic!("the node did not get ready, {status}; its log:\n{}", tail(&self.log));
            }
        }
    }
}

impl Node {
    /// Where it serves without TLS.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// A client of this node.
    pub fn client(&self) -> Client {
        Client::new(self.address)
    }

    /// Its process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process is still running.
    ///
    /// # Panics
    /// If `waitpid` fails.
    pub fn is_alive(&mut self) -> bool {
        self.child.try_wait().expect("try_wait succeeds").is_none()
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        tail(&self.log)
    }

    /// Sends SIGTERM and waits for a clean exit.
    ///
    /// # Panics
    /// If the exit is not clean.
    pub fn stop(mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("the process is ours");
        let status: ExitStatus =
            deadline::until("the node's end", || self.child.try_wait().expect("try_wait succeeds"));
        assert!(status.success(), "SIGTERM ended the node with {status}; its log:\n{}", self.log());
    }

    /// Sends SIGKILL.
    ///
    /// # Panics
    /// If the node had already exited.
    pub fn kill(mut self) {
        assert!(self.is_alive(), "the node exited on its own; its log:\n{}", self.log());
        self.end();
    }

    fn end(&mut self) {
        // Both fail only if the child has already been reaped.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
        if std::thread::panicking() {
            crate::settings::report(&format!("the node's log ends with:\n{}", self.log()));
        }
    }
}

/// The server under test: `ANABRANCH_BIN`, or the one that `cargo test --workspace` builds with this test.
fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("ANABRANCH_BIN").filter(|path| !path.is_empty()) {
        return PathBuf::from(path);
    }
    let test = std::env::current_exe().expect("a test has a path");
    let binary = test.ancestors().nth(2).expect("a test is in the deps folder of its profile").join("anabranch");
    assert!(binary.is_file(), "{} is not built: run `cargo test --workspace`", binary.display());
    binary
}

/// Reads the first line of a node's stdout, with a timeout.
fn first_line(stdout: ChildStdout) -> Option<(String, BufReader<ChildStdout>)> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut stdout = BufReader::new(stdout);
        let mut line = String::new();
        // A read error leaves the line empty. The receiver is gone after a timeout.
        let _read = (&mut stdout).take(64 << 10).read_line(&mut line);
        let _sent = sender.send((line, stdout));
    });
    receiver.recv_timeout(TIMEOUT).ok()
}

/// The address of `anabranch ready api=http://ADDRESS …`.
fn ready_address(line: &str) -> Option<SocketAddr> {
    line.strip_prefix("anabranch ready api=http://")?.split_whitespace().next()?.parse().ok()
}

fn tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
}
