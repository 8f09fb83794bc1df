//! The process of one record processor: its pipes and its lifetime.

use crate::config::ProcessorConfig;
use crate::protocol::{Action, Message};
use crate::worker::{ProcessGroup, SHELL};
use std::io::{self, Write};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The rest of a longer line is not logged.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// The messages that are read ahead. A correct processor sends one at a time.
const MESSAGES_MAX: usize = 16;
/// How long the output and the exit status of a process may lag behind each other.
const DRAIN_TIME: Duration = Duration::from_secs(1);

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
    group: ProcessGroup,
    stdin: ChildStdin,
    messages: mpsc::Receiver<Message>,
    readers: JoinSet<io::Result<()>>,
}

impl Process {
    pub fn start(config: &ProcessorConfig, shard: &str) -> Result<Self, ProcessorError> {
        let group = ProcessGroup::new().map_err(|error| ProcessorError::Start(SHELL.to_owned(), error))?;
        let mut child = group
            .command(&config.program)
            .args(&config.arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| ProcessorError::Start(config.program.clone(), error))?;
        tracing::info!(shard, pid = child.id(), "started a processor");
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((stdin, stdout), stderr) = pipes.expect("all three are piped");
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let mut readers = JoinSet::new();
        readers.spawn(read_output(stdout, shard.into(), Some(sender), config.is_output_raw));
        readers.spawn(read_output(stderr, shard.into(), None, config.is_output_raw));
        Ok(Process { child, group, stdin, messages, readers })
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
        let Process { mut child, group, stdin, messages, mut readers } = self;
        drop((stdin, messages));
        drop(timeout(grace, child.wait()).await);
        group.kill().await;
        drop(timeout(DRAIN_TIME, async { while readers.join_next().await.is_some() {} }).await);
    }
}

/// Forwards the messages of stdout, and logs or copies all other output. `messages` is `None` for stderr.
async fn read_output(
    pipe: impl AsyncRead + Unpin,
    shard: Arc<str>,
    messages: Option<mpsc::Sender<Message>>,
    is_raw: bool,
) -> io::Result<()> {
    let mut pipe = BufReader::new(pipe);
    let shard = &*shard;
    let is_stdout = messages.is_some();
    loop {
        let mut part = read_part(&mut pipe).await?;
        if part.is_empty() {
            return Ok(());
        }
        let mut line = String::from_utf8_lossy(&part).trim_end().to_owned();
        if let Some((messages, message)) = messages.as_ref().and_then(|to| Some((to, Message::parse(&line)?))) {
            skip_rest(&mut pipe, part).await?;
            drop(messages.send(message).await);
        } else if !is_raw {
            if let dropped @ 1.. = skip_rest(&mut pipe, part).await? {
                line += &format!(" [{dropped} more bytes]");
            }
            if !line.is_empty() {
                tracing::info!(target: "processor", shard, source = if is_stdout { "stdout" } else { "stderr" }, "{line}");
            }
        // The libraries surround each message with empty lines.
        } else if !(is_stdout && part.trim_ascii().is_empty() && !is_cut(&part)) {
            while is_cut(&part) {
                copy(part, is_stdout).await;
                part = read_part(&mut pipe).await?;
            }
            copy(part, is_stdout).await;
        }
    }
}

/// Reads a line, or the next part of a long one. The result is empty at the end of the input.
async fn read_part(pipe: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut part = Vec::new();
    pipe.take(LINE_BYTES_MAX).read_until(b'\n', &mut part).await?;
    Ok(part)
}

fn is_cut(part: &[u8]) -> bool {
    part.last().is_some_and(|last| *last != b'\n')
}

/// Skips the rest of the line that starts with `part`, and returns its length.
async fn skip_rest(pipe: &mut (impl AsyncBufRead + Unpin), mut part: Vec<u8>) -> io::Result<usize> {
    let mut skipped = 0;
    while is_cut(&part) {
        part = read_part(pipe).await?;
        skipped += part.strip_suffix(b"\n").unwrap_or(&part).len();
    }
    Ok(skipped)
}

/// A slow reader of our output slows the processor, so that no line is lost. A closed output does not stop it.
async fn copy(part: Vec<u8>, is_stdout: bool) {
    let write = move || match is_stdout {
        true => io::stdout().write_all(&part).and_then(|()| io::stdout().flush()),
        false => io::stderr().write_all(&part),
    };
    drop(tokio::task::spawn_blocking(write).await);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_line_is_cut_and_the_next_one_is_whole() {
        let kept = vec![b'x'; LINE_BYTES_MAX as usize];
        let input = [&kept.repeat(3)[..], b"\n\xff\r\nlast"].concat();
        let mut pipe = &input[..];
        for (start, rest) in [(&kept[..], 131_072), (b"\xff\r\n", 0), (b"last", 0), (b"", 0)] {
            let part = read_part(&mut pipe).await.expect("a slice");
            assert_eq!(part, start);
            assert_eq!(skip_rest(&mut pipe, part).await.expect("a slice"), rest);
        }
    }
}
