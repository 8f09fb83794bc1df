//! Runs a node as a child process, always on free ports of loopback.

use super::client::{ACCESS_KEY, Client, SECRET_KEY};
use super::{deadline, settings};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tempfile::NamedTempFile;

/// The log lines that a failed test prints.
const LOG_LINES_SHOWN: usize = 40;

/// The binary under test: `ANABRANCH_BIN`, or the one that Cargo builds with this test.
pub fn binary() -> OsString {
    let chosen = std::env::var_os("ANABRANCH_BIN").filter(|path| !path.is_empty());
    chosen.unwrap_or_else(|| env!("CARGO_BIN_EXE_anabranch").into())
}

/// The binary under test, without the `ANABRANCH_` variables of the test's environment.
pub fn command() -> Command {
    let mut command = Command::new(binary());
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ANABRANCH_")) {
        command.env_remove(name);
    }
    command
}

/// `anabranch dev`, logging JSON.
pub fn dev(data_dir: &Path, more: &[&str]) -> Command {
    let mut command = command();
    command.args(["dev", "--listen", "127.0.0.1:0", "--tls-listen", "127.0.0.1:0", "--log-format", "json"]);
    command.arg("--data-dir").arg(data_dir).args(more);
    command
}

/// `anabranch server` with its configuration in `folder`. It has the credentials of [`Client::new`] and no limits. Its
/// memtables are smaller than a twentieth of the tests' small disk.
pub fn server(folder: &Path, data_dir: &Path) -> Command {
    let config = folder.join("node.toml");
    let text = format!(
        "data_dir = {data_dir:?}\nlisten = \"127.0.0.1:0\"\ntls_listen = \"127.0.0.1:0\"\nlimits = \"off\"\n\
         credentials = [{{ access_key = \"{ACCESS_KEY}\", secret_key = \"{SECRET_KEY}\" }}]\n\
         [cluster]\nbootstrap = true\n[log]\nsegment_bytes = 67108864\n\
         [memory]\nbudget_bytes = 402653184\nmemtable_bytes = 16777216\n"
    );
    fs::write(&config, text).expect("the folder can be written");
    let mut command = command();
    command.args(["server", "--config"]).arg(config);
    command
}

/// A running node. It is killed on drop.
pub struct Node {
    child: Child,
    stdout: Capture,
    stderr: Capture,
    address: Option<SocketAddr>,
}

/// A node's exit code and its unread output.
#[derive(Debug)]
pub struct End {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Node {
    /// Starts [`dev`], and does not wait for it.
    pub fn start(data_dir: &Path, more: &[&str]) -> Self {
        Node::start_by(&mut dev(data_dir, more))
    }

    pub fn start_by(command: &mut Command) -> Self {
        Node::spawn(command, None, None)
    }

    /// Starts `command` and waits until the node is ready.
    pub fn serving(command: &mut Command) -> Self {
        let mut node = Node::start_by(command);
        node.ready();
        node
    }

    pub fn start_with_closed_stdout(data_dir: &Path, more: &[&str]) -> Self {
        let (reader, writer) = io::pipe().expect("a pipe");
        drop(reader);
        Node::spawn(&mut dev(data_dir, more), Some(writer.into()), None)
    }

    /// Its stderr is a pipe that stays open and is never read.
    pub fn start_with_blocked_stderr(data_dir: &Path, more: &[&str]) -> Self {
        Node::spawn(&mut dev(data_dir, more), None, Some(Stdio::piped()))
    }

    /// Captures the output that `out` and `err` do not redirect.
    fn spawn(command: &mut Command, out: Option<Stdio>, err: Option<Stdio>) -> Self {
        let (stdout, stderr) = (Capture::new(), Capture::new());
        command.stdout(out.unwrap_or_else(|| stdout.writer())).stderr(err.unwrap_or_else(|| stderr.writer()));
        let child = command.stdin(Stdio::null()).spawn().expect("the binary starts");
        Node { child, stdout, stderr, address: None }
    }

    pub fn pid(&self) -> i32 {
        Pid::from_child(&self.child).as_raw_nonzero().get()
    }

    pub fn is_alive(&mut self) -> bool {
        is_alive(&mut self.child)
    }

    /// Waits for a line on stdout.
    pub fn line(&mut self) -> String {
        self.stdout.line("a line on stdout", &mut self.child)
    }

    /// Waits for the ready line and returns the API address.
    pub fn ready(&mut self) -> SocketAddr {
        let line = self.line();
        let address = line.strip_prefix("anabranch ready api=http://").and_then(|rest| rest.split(' ').next());
        let address = address.and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("no ready line: {line:?}"));
        *self.address.insert(address)
    }

    /// The API address without TLS.
    pub fn address(&self) -> SocketAddr {
        self.address.expect("the test has waited for the ready line")
    }

    pub fn client(&self) -> Client {
        Client::new(self.address())
    }

    /// Waits until the health endpoints are served, which is before the node is ready. Returns their address.
    pub fn listening(&mut self) -> SocketAddr {
        let fields = self.logged("serving health endpoints");
        fields["address"].as_str().and_then(|text| text.parse().ok()).expect("an address")
    }

    /// Waits for a JSON log message that starts with `begin`, and returns its fields.
    pub fn logged(&mut self, begin: &str) -> serde_json::Value {
        deadline::until(begin, || {
            let line = self.stderr.line(begin, &mut self.child);
            let mut event: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
            let is_wanted = event["fields"]["message"].as_str().is_some_and(|message| message.starts_with(begin));
            is_wanted.then(|| event["fields"].take())
        })
    }

    /// The end of its log, whether or not the test has read it.
    pub fn log(&self) -> String {
        let text = fs::read_to_string(self.stderr.file.path()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
    }

    /// Waits for it to exit.
    pub fn end(&mut self) -> End {
        let status = deadline::until("the node's exit", || self.child.try_wait().expect("waitpid succeeds"));
        End { code: status.code(), stdout: self.stdout.rest(), stderr: self.stderr.rest() }
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.end().code, Some(0), "the exit code after SIGTERM");
    }

    /// Sends SIGKILL to a node that must still be running.
    pub fn kill(mut self) {
        assert!(self.is_alive(), "the node exited on its own");
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Both fail only if the child has already been reaped.
        let _killed = self.child.kill();
        let status = self.child.wait();
        if std::thread::panicking() {
            settings::report(&format!("the node ended with {status:?}; its log ends with:\n{}", self.log()));
        }
    }
}

fn is_alive(child: &mut Child) -> bool {
    child.try_wait().expect("waitpid succeeds").is_none()
}

/// An output of a node. It is a file, because a pipe would block the node whenever the test does not read.
struct Capture {
    file: NamedTempFile,
    unread: BufReader<File>,
}

impl Capture {
    fn new() -> Self {
        let file = NamedTempFile::new().expect("a temporary file");
        Capture { unread: BufReader::new(file.reopen().expect("the file exists")), file }
    }

    fn writer(&self) -> Stdio {
        self.file.reopen().expect("the file exists").into()
    }

    /// Waits until `writer` has completed the next line. `what` names the line if it never comes.
    fn line(&mut self, what: &str, writer: &mut Child) -> String {
        let mut line = Vec::new();
        deadline::until(what, || {
            // Check before reading, so that the last line before an exit is not missed.
            let may_write = is_alive(writer);
            self.unread.read_until(b'\n', &mut line).expect("the file can be read");
            assert!(may_write || line.ends_with(b"\n"), "{what}: the node exited first");
            line.ends_with(b"\n").then_some(())
        });
        String::from_utf8(line).expect("the output is text")
    }

    fn rest(&mut self) -> String {
        io::read_to_string(&mut self.unread).expect("the output is text")
    }
}
