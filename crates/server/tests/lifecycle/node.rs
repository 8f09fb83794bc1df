//! A test harness for one node process.

use rustix::process::{Pid, Signal, kill_process};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

/// Only ends a hung test. Nothing here takes nearly this long.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A running node that logs JSON. It is killed on drop.
pub struct Node {
    child: Child,
    stdout: Box<dyn BufRead>,
    stderr: BufReader<ChildStderr>,
    /// Dropping this cancels the watchdog.
    _watchdog: Sender<()>,
}

/// A node's exit code and its unread output.
#[derive(Debug)]
pub struct End {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Node {
    /// `anabranch dev` with its data in `data_dir`, on free ports.
    pub fn start(data_dir: &Path, more: &[&str]) -> Self {
        Node::start_with(data_dir, more, &[])
    }

    /// Starts it with extra environment variables.
    pub fn start_with(data_dir: &Path, more: &[&str], variables: &[(&str, &Path)]) -> Self {
        Node::start_by(dev(data_dir, more).envs(variables.iter().copied()))
    }

    /// Starts it with a closed stdout.
    pub fn start_with_closed_stdout(data_dir: &Path, more: &[&str]) -> Self {
        let (reader, writer) = io::pipe().expect("a pipe");
        drop(reader);
        Node::spawn(&mut dev(data_dir, more), writer.into())
    }

    /// Runs `command` as the node.
    pub fn start_by(command: &mut Command) -> Self {
        Node::spawn(command, Stdio::piped())
    }

    fn spawn(command: &mut Command, stdout: Stdio) -> Self {
        command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary starts");
        let stdout: Box<dyn BufRead> = match child.stdout.take() {
            Some(pipe) => Box::new(BufReader::new(pipe)),
            None => Box::new(io::empty()),
        };
        let stderr = BufReader::new(child.stderr.take().expect("a pipe"));
        let (_watchdog, called_off) = mpsc::channel::<()>();
        let pid = Pid::from_child(&child);
        std::thread::spawn(move || {
            if called_off.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                let _may_have_ended = kill_process(pid, Signal::KILL);
            }
        });
        Node { child, stdout, stderr, _watchdog }
    }

    pub fn pid(&self) -> i32 {
        Pid::from_child(&self.child).as_raw_nonzero().get()
    }

    /// Reads a line from stdout. Returns an empty string at EOF.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).expect("stdout is text");
        line
    }

    /// Waits for the ready line and returns the API address.
    pub fn ready(&mut self) -> SocketAddr {
        let line = self.line();
        let address = line.strip_prefix("anabranch ready api=http://").and_then(|rest| rest.split(' ').next());
        address.and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("no ready line: {line:?}"))
    }

    /// Waits until the health endpoints are served, which is before the node is ready. Returns their address.
    pub fn listening(&mut self) -> SocketAddr {
        let fields = self.logged("serving health endpoints");
        fields["address"].as_str().and_then(|text| text.parse().ok()).expect("an address")
    }

    /// Waits for a log message that starts with `begin`, and returns its fields.
    pub fn logged(&mut self, begin: &str) -> serde_json::Value {
        loop {
            let mut line = String::new();
            assert_ne!(self.stderr.read_line(&mut line).expect("stderr is text"), 0, "it ended");
            let mut event: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
            if event["fields"]["message"].as_str().is_some_and(|message| message.starts_with(begin)) {
                return event["fields"].take();
            }
        }
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
    }

    /// Waits for it to exit.
    pub fn end(&mut self) -> End {
        let (mut stdout, mut stderr) = (String::new(), String::new());
        self.stdout.read_to_string(&mut stdout).expect("stdout is text");
        self.stderr.read_to_string(&mut stderr).expect("stderr is text");
        End { code: self.child.wait().expect("a child can be waited for").code(), stdout, stderr }
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(mut self) {
        self.signal(Signal::TERM);
        let end = self.end();
        assert_eq!(end.code, Some(0), "{end:?}");
    }
}

/// `anabranch dev` with its data in `data_dir`, on free ports.
fn dev(data_dir: &Path, more: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_anabranch"));
    command.args(["dev", "--listen", "127.0.0.1:0", "--tls-listen", "127.0.0.1:0", "--log-format", "json"]);
    command.arg("--data-dir").arg(data_dir).args(more);
    command
}

impl Drop for Node {
    fn drop(&mut self) {
        // Both fail only if the child has already been reaped.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
    }
}

/// Connects with a read timeout.
pub fn connect(address: SocketAddr) -> TcpStream {
    let connection = TcpStream::connect(address).expect("it listens");
    connection.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    connection
}

/// Sends one request on a new connection and returns the status and body. Returns `None` if the node closes the
/// connection, as it may when it starts to drain.
fn try_send(address: SocketAddr, request: &str) -> Option<(u16, String)> {
    let mut connection = connect(address);
    let mut response = String::new();
    connection.write_all(request.as_bytes()).and_then(|()| connection.read_to_string(&mut response)).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some((status, body.to_owned()))
}

fn send(address: SocketAddr, request: &str) -> (u16, String) {
    try_send(address, request).expect("a response")
}

/// Returns the status and body of `GET path`.
pub fn get(address: SocketAddr, path: &str) -> (u16, String) {
    send(address, &format!("GET {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n"))
}

/// An unsigned API request.
const CALL: &str = "POST / HTTP/1.1\r\nhost: node\r\nx-amz-target: Kinesis_20131202.ListStreams\r\n\
                    content-type: application/x-amz-json-1.1\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";

/// Sends an unsigned API request and returns the status and body.
pub fn call(address: SocketAddr) -> (u16, String) {
    send(address, CALL)
}

/// Waits until the node rejects API requests because it is draining.
pub fn wait_until_draining(address: SocketAddr) {
    while try_send(address, CALL).is_none_or(|(status, _)| status != 503) {}
}
