//! The process of one record processor: its pipes and its lifetime.

use crate::config::ProcessorConfig;
use crate::protocol::{Action, Message};
use std::io;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The rest of a longer line of output is dropped.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// The messages that are read ahead. A correct processor sends one at a time.
const MESSAGES_MAX: usize = 16;
/// How long the output and the exit status of a process may lag behind each other.
const DRAIN_TIME: Duration = Duration::from_secs(1);
/// Leads the processor's process group, and kills the group when the daemon's end of its stdin closes. The kernel
/// closes it even after SIGKILL. A parent-death signal would miss the children of wrappers such as `npm start`.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r line; kill -s KILL 0";

/// Why a record processor cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum ProcessorError {
    #[error("cannot start {0:?}: {1}")]
    Start(String, io::Error),
    #[error("the processor ended unexpectedly ({0}); its output is in the log")]
    Exited(ExitStatus),
    /// The process still runs, but cannot communicate.
    #[error("the processor closed its stdin or stdout")]
    Closed,
    /// `timeoutInSeconds` passed.
    #[error("the processor did not respond to {0} within timeoutInSeconds")]
    TimedOut(&'static str),
    /// The processor was still busy some time after its lease was lost. The daemon kills it and keeps running.
    #[error("the processor did not finish {0} in time after its lease was lost")]
    Overdue(&'static str),
    /// The processor sent a status for an action that it had not received.
    #[error("the processor sent an unexpected status for {0:?}")]
    UnexpectedStatus(String),
    /// The processor sent a message with a field of the wrong type.
    #[error("the processor sent a malformed message: {0:?}")]
    Malformed(String),
    /// The processor broke the contract of `shardEnded`.
    #[error("the processor did not checkpoint at the end of the shard; it must do so in shardEnded, without arguments")]
    NoFinalCheckpoint,
    /// The shard cannot be read.
    #[error(transparent)]
    Read(#[from] anabranch_client::Error),
}

/// A running processor. Dropping it kills its process group.
pub(crate) struct Process {
    child: Child,
    watchdog: Child,
    stdin: ChildStdin,
    messages: mpsc::Receiver<Message>,
    readers: JoinSet<()>,
}

impl Process {
    pub fn start(config: &ProcessorConfig, shard: &str) -> Result<Self, ProcessorError> {
        let watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG])
            .env_clear()
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| ProcessorError::Start("/bin/sh".to_owned(), error))?;
        let group = watchdog.id().and_then(|id| i32::try_from(id).ok()).expect("a new process has an ID");
        let mut child = Command::new(&config.program)
            .args(&config.arguments)
            .process_group(group)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| ProcessorError::Start(config.program.clone(), error))?;
        tracing::info!(shard, pid = child.id(), "started a processor");
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((stdin, stdout), stderr) = pipes.expect("all three are piped");
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let mut readers = JoinSet::new();
        readers.spawn(read_output(stdout, shard.into(), Some(sender)));
        readers.spawn(read_output(stderr, shard.into(), None));
        Ok(Process { child, watchdog, stdin, messages, readers })
    }

    pub async fn send(&mut self, action: &Action<'_>) -> Result<(), ProcessorError> {
        let line = action.to_line();
        let is_written = tokio::select! {
            biased;
            written = self.stdin.write_all(line.as_bytes()) => written.is_ok(),
            _ = self.child.wait() => false,
        };
        if is_written { Ok(()) } else { Err(self.ended().await) }
    }

    /// Waits for the next message. Cancel-safe.
    pub async fn receive(&mut self) -> Result<Message, ProcessorError> {
        let message = tokio::select! {
            biased;
            message = self.messages.recv() => message,
            // A child of the processor can keep the pipe open.
            _ = self.child.wait() => timeout(DRAIN_TIME, self.messages.recv()).await.ok().flatten(),
        };
        match message {
            Some(message) => Ok(message),
            None => Err(self.ended().await),
        }
    }

    async fn ended(&mut self) -> ProcessorError {
        match timeout(DRAIN_TIME, self.child.wait()).await {
            Ok(Ok(status)) => ProcessorError::Exited(status),
            _ => ProcessorError::Closed,
        }
    }

    /// Closes stdin, waits up to `grace` for the exit, kills the process group, and logs the remaining output.
    pub async fn stop(self, grace: Duration) {
        let Process { mut child, mut watchdog, stdin, messages, mut readers } = self;
        drop((stdin, messages));
        drop(timeout(grace, child.wait()).await);
        // Waiting closes the watchdog's stdin.
        drop(timeout(DRAIN_TIME, watchdog.wait()).await);
        drop(timeout(DRAIN_TIME, async { while readers.join_next().await.is_some() {} }).await);
    }
}

/// Forwards the messages of stdout, and logs all other output. `messages` is `None` for stderr.
async fn read_output(pipe: impl AsyncRead + Unpin, shard: Arc<str>, messages: Option<mpsc::Sender<Message>>) {
    let (mut pipe, shard) = (BufReader::new(pipe), &*shard);
    let source = if messages.is_some() { "stdout" } else { "stderr" };
    while let Ok(Some(line)) = read_line(&mut pipe).await {
        match messages.as_ref().and_then(|messages| Some((messages, Message::parse(&line)?))) {
            Some((messages, message)) => drop(messages.send(message).await),
            None if line.is_empty() => {}
            None => tracing::info!(target: "processor", shard, source, "{line}"),
        }
    }
}

/// Reads a line in bounded memory. Returns `None` at the end of the input.
async fn read_line(pipe: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    if (&mut *pipe).take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes).await? == 0 {
        return Ok(None);
    }
    let (mut line, mut dropped) = (String::from_utf8_lossy(&bytes).trim_end().to_owned(), 0);
    while bytes.last().is_some_and(|last| *last != b'\n') {
        bytes.clear();
        (&mut *pipe).take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes).await?;
        dropped += bytes.strip_suffix(b"\n").unwrap_or(&bytes).len();
    }
    if dropped > 0 {
        line += &format!(" [{dropped} more bytes]");
    }
    Ok(Some(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_line_is_cut_and_the_next_one_is_whole() {
        let kept = "x".repeat(LINE_BYTES_MAX as usize);
        let input = [kept.repeat(3).as_bytes(), b"\n\xff\r\nlast"].concat();
        let (mut pipe, mut lines) = (&input[..], Vec::new());
        while let Some(line) = read_line(&mut pipe).await.expect("a slice") {
            lines.push(line);
        }
        assert_eq!(lines, [format!("{kept} [131072 more bytes]"), "\u{fffd}".to_owned(), "last".to_owned()]);
    }
}
