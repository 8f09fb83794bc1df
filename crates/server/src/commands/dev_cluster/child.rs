//! A node as a child process.
//!
//! One task owns the process, and [`Child`] is its handle. The child exits whenever the parent does (see `parent.rs`).

use super::node::Ready;
use super::start_command::StartCommand;
use crate::parent::PARENT_VARIABLE;
use crate::workers;
use anabranch_runtime::{OnFailure, TaskGroup};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{self, Write};
use std::process::{ExitStatus, Stdio};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{ChildStdin, Command};
use tokio::sync::{mpsc, watch};

/// Longer output lines are split.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// A change in the state of the nodes.
#[derive(Debug)]
pub(super) enum Event {
    /// Every group of a new cluster has all its replicas.
    Replicated,
    Ready {
        /// The number of the node's directory.
        number: u8,
        pid: u32,
        ready: Ready,
    },
    /// A child exited.
    Ended {
        /// The number of the node's directory.
        number: u8,
        status: ExitStatus,
    },
    /// An externally started node exited.
    Left {
        /// The number of the directory.
        number: u8,
    },
    /// An externally started process holds a node's directory but does not respond.
    Unresponsive {
        /// The number of the directory.
        number: u8,
    },
}

/// The state that the parent wants a child to be in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Run,
    Drain,
    End,
}

/// A running child. Dropping the handle kills the process.
#[derive(Debug)]
pub(super) struct Child {
    pub(super) pid: u32,
    orders: watch::Sender<Order>,
}

impl Child {
    /// Starts node `number` of `nodes` and reports on it through `events`.
    ///
    /// Call this on the thread that exits last: Linux sends the parent-death signal when the spawning thread exits.
    ///
    /// # Errors
    /// An operating system error.
    pub(super) fn spawn(
        number: u8,
        nodes: usize,
        command: &StartCommand,
        events: &mpsc::Sender<Event>,
        tasks: &TaskGroup,
    ) -> io::Result<Self> {
        let mut process = Command::new(command.program());
        for name in command.variables() {
            process.env_remove(name);
        }
        if let Some(threads) = workers::per_node(nodes) {
            process.env(workers::VARIABLE, threads.to_string());
        }
        process.args(command.arguments()).env(PARENT_VARIABLE, std::process::id().to_string());
        // In its own process group the child misses terminal signals. The parent forwards them exactly once.
        process.process_group(0).kill_on_drop(true);
        let mut process = process.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let pid = process.id().ok_or_else(|| io::Error::other("the process exited immediately"))?;
        let held_open = process.stdin.take().ok_or_else(|| io::Error::other("the process has no stdin pipe"))?;
        if let Some(stdout) = process.stdout.take() {
            let events = events.clone();
            tasks.spawn("node-stdout", OnFailure::Log, async move { listen(number, pid, stdout, &events).await });
        }
        if let Some(stderr) = process.stderr.take() {
            tasks.spawn("node-stderr", OnFailure::Log, async move { forward_stderr(number, stderr).await });
        }
        let (orders, ordered) = watch::channel(Order::Run);
        let events = events.clone();
        tasks.spawn(
            "node",
            OnFailure::Log,
            async move { supervise(number, process, held_open, ordered, events).await },
        );
        Ok(Child { pid, orders })
    }

    /// Sends SIGTERM.
    pub(super) fn drain(&self) {
        self.orders.send_replace(Order::Drain);
    }

    /// Sends SIGKILL.
    pub(super) fn end(&self) {
        self.orders.send_replace(Order::End);
    }
}

/// Waits for the child to exit, and signals it on request in the meantime.
async fn supervise(
    number: u8,
    mut process: tokio::process::Child,
    _held_open: ChildStdin,
    mut ordered: watch::Receiver<Order>,
    events: mpsc::Sender<Event>,
) -> io::Result<()> {
    let mut handle_lives = true;
    loop {
        tokio::select! {
            status = process.wait() => {
                // The receiver is gone if the parent is exiting.
                let _sent = events.send(Event::Ended { number, status: status? }).await;
                return Ok(());
            }
            changed = ordered.changed(), if handle_lives => {
                handle_lives = changed.is_ok();
                let order = if handle_lives { *ordered.borrow_and_update() } else { Order::End };
                send(process.id(), order)?;
            }
        }
    }
}

/// The process has not been reaped, so its pid cannot have been reused.
fn send(pid: Option<u32>, order: Order) -> io::Result<()> {
    let pid = pid.and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
    let signal = match order {
        Order::Run => None,
        Order::Drain => Some(Signal::TERM),
        Order::End => Some(Signal::KILL),
    };
    match (pid, signal) {
        (Some(pid), Some(signal)) => Ok(kill_process(pid, signal)?),
        (None, _) | (_, None) => Ok(()),
    }
}

/// Turns the child's ready line into an event and forwards the rest of its stdout to stderr.
async fn listen(number: u8, pid: u32, stdout: impl AsyncRead + Unpin, events: &mpsc::Sender<Event>) -> io::Result<()> {
    let mut lines = BufReader::new(stdout);
    while let Some(line) = next_line(&mut lines).await? {
        match std::str::from_utf8(&line).ok().and_then(Ready::read) {
            Some(ready) => {
                let _sent_unless_exiting = events.send(Event::Ready { number, pid, ready }).await;
            }
            None => write_prefixed(number, &line).await,
        }
    }
    Ok(())
}

async fn forward_stderr(number: u8, stderr: impl AsyncRead + Unpin) -> io::Result<()> {
    let mut lines = BufReader::new(stderr);
    while let Some(line) = next_line(&mut lines).await? {
        write_prefixed(number, &line).await;
    }
    Ok(())
}

/// Reads a line without its newline. Returns `None` at EOF.
async fn next_line<R: AsyncRead + Unpin>(lines: &mut BufReader<R>) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    if lines.take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? == 0 {
        return Ok(None);
    }
    line.pop_if(|last| *last == b'\n');
    Ok(Some(line))
}

/// Uses a single write so that the nodes' lines do not interleave. The write may block, so it runs on a blocking
/// thread.
async fn write_prefixed(number: u8, line: &[u8]) {
    let text = [format!("[node {number}] ").as_bytes(), line, b"\n"].concat();
    // A failure to write to stderr cannot be reported.
    let _written = tokio::task::spawn_blocking(move || io::stderr().write_all(&text)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_line_needs_no_newline() {
        let mut lines = BufReader::new(&b"one\n\ntwo"[..]);
        let mut read = Vec::new();
        while let Some(line) = next_line(&mut lines).await.expect("bytes") {
            read.push(String::from_utf8(line).expect("text"));
        }
        assert_eq!(read, ["one", "", "two"]);
    }

    #[tokio::test]
    async fn the_ready_line_of_a_child_becomes_an_event() {
        let (events, mut receiver) = mpsc::channel(4);
        let output = b"hello\nanabranch ready api=http://a:1 tls=https://a:2 node=7 data=/d\n";
        listen(2, 42, &output[..], &events).await.expect("bytes");
        drop(events);
        let Some(Event::Ready { number: 2, pid: 42, ready }) = receiver.recv().await else { panic!("no event") };
        assert_eq!((ready.id.0, ready.api.as_str()), (7, "http://a:1"));
        assert!(receiver.recv().await.is_none());
    }
}
