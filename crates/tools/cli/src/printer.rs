//! Prints records, and knows exactly which ones standard output has accepted.

mod uptake;

pub(crate) use uptake::{Ending, Output};

use crate::output::{escape, escape_json, timestamp};
use anabranch_client::{Batch, Record};
use clap::{Args, ValueEnum, value_parser};
use futures::FutureExt;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use uptake::ATOMIC_WRITE_BYTES;

/// How long a stop waits for a blocked write.
const WRITE_GRACE: Duration = Duration::from_secs(1);
/// How often a full output checks whether its lines are still wanted.
const FULL_OUTPUT_CHECK: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

#[derive(Debug, Args)]
pub(crate) struct PrintArgs {
    /// Exit after this many records [default: run until interrupted].
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t = Format::Data)]
    output: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Each record's data on a line. On a terminal, control characters are escaped.
    Data,
    /// One JSON object per line, with the record's identifiers, partition key and arrival time.
    Json,
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    shard_id: &'a str,
    sequence_number: &'a str,
    sub_sequence_number: u64,
    partition_key: &'a str,
    arrival: String,
}

#[derive(Serialize)]
struct JsonLine<'a, T> {
    #[serde(flatten)]
    fields: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
}

pub(crate) struct Printer {
    output: Arc<Output>,
    is_terminal: bool,
    format: Format,
    remaining: u64,
    /// It stops when the count is reached or the output fails.
    ending: Ending,
    error: Option<io::Error>,
}

impl Printer {
    pub fn new(args: &PrintArgs, ending: &Ending) -> io::Result<Self> {
        Ok(Printer { remaining: args.count.unwrap_or(u64::MAX), ..Self::unlimited(args.output, ending)? })
    }

    pub fn unlimited(format: Format, ending: &Ending) -> io::Result<Self> {
        let output = Arc::new(Output::new(File::from(io::stdout().as_fd().try_clone_to_owned()?), ending)?);
        if output.is_pipe {
            // Otherwise `| head` on an idle stream would wait for the next record. The pipe stays in blocking mode.
            let pipe = pipe::Sender::from_file_unchecked(output.file.try_clone()?)?;
            let stop = ending.stop.clone();
            tokio::spawn(async move {
                drop(pipe.ready(Interest::ERROR).await);
                stop.cancel();
            });
        }
        let is_terminal = output.file.is_terminal();
        Ok(Printer { output, is_terminal, format, remaining: u64::MAX, ending: ending.clone(), error: None })
    }

    /// For a command that checkpoints or acknowledges what it has printed. Call it once.
    pub fn watch_output(&self) -> Arc<Output> {
        self.output.watch();
        Arc::clone(&self.output)
    }

    /// The line of each record, up to the count.
    pub fn lines<'a>(&self, batch: &'a Batch) -> Vec<Vec<u8>> {
        let records = batch.records.iter().take(self.remaining.try_into().unwrap_or(usize::MAX));
        let fields = |record: &'a Record| JsonRecord {
            shard_id: &batch.shard_id,
            sequence_number: &record.sequence_number,
            sub_sequence_number: record.sub_sequence_number,
            partition_key: &record.partition_key,
            arrival: timestamp(record.arrival),
        };
        records.map(|record| self.line(&record.data, || fields(record))).collect()
    }

    /// Returns how many of `lines` were printed completely. It starts no line after a stop, or once `end` is complete.
    pub async fn print(&mut self, lines: Vec<Vec<u8>>, end: impl Future<Output = ()> + Send + 'static) -> usize {
        let mut end = end.boxed();
        let output = Arc::clone(&self.output);
        let stop = self.ending.stop.clone();
        let printed = Arc::new(AtomicUsize::new(0));
        let progress = Arc::clone(&printed);
        let has_ended = move || stop.is_cancelled() || end.as_mut().now_or_never().is_some();
        let writing = tokio::task::spawn_blocking(move || write(&output, &lines, has_ended, &progress));
        let result = tokio::select! {
            result = writing => result.unwrap_or_else(|error| Err(error.into())),
            () = async { self.ending.stop.cancelled().await; tokio::time::sleep(WRITE_GRACE).await } => Ok(()),
        };
        let printed = printed.load(Ordering::Acquire);
        self.remaining -= printed as u64;
        if self.remaining == 0 {
            self.ending.complete();
        } else if result.is_err() {
            self.ending.stop.cancel();
        }
        self.error = self.error.take().or(result.err().filter(|error| error.kind() != io::ErrorKind::BrokenPipe));
        printed
    }

    /// Reports a failed write. A closed pipe fails only [`Output::check`].
    pub fn result(&mut self) -> anyhow::Result<()> {
        self.error
            .take()
            .map_or(Ok(()), |error| Err(anyhow::Error::new(error).context("cannot write to standard output")))
    }

    /// One record's line. `fields` returns what its JSON has in addition to the data.
    pub fn line<T: Serialize>(&self, data: &[u8], fields: impl FnOnce() -> T) -> Vec<u8> {
        // Log shippers end each record with a line feed.
        let trimmed = data.strip_suffix(b"\n").unwrap_or(data);
        let mut line = match self.format {
            Format::Data if self.is_terminal => escape(trimmed).into_bytes(),
            Format::Data => return [trimmed, b"\n"].concat(),
            Format::Json => {
                let text = std::str::from_utf8(data).ok();
                let data_base64 = text.is_none().then(|| base64_simd::STANDARD.encode_to_string(data));
                let json = serde_json::to_string(&JsonLine { fields: fields(), data: text, data_base64 });
                escape_json(json.expect("strings and numbers serialize")).into_bytes()
            }
        };
        line.push(b'\n');
        line
    }
}

/// Waits briefly until a write would not block. A blocked write cannot be taken back when its lease ends.
fn has_space(stdout: &File) -> bool {
    let ready = poll(&mut [PollFd::new(stdout, PollFlags::OUT)], Some(&FULL_OUTPUT_CHECK));
    // The write reports any other error.
    !matches!(ready, Ok(0) | Err(rustix::io::Errno::INTR))
}

/// Writes whole lines until the end, and counts them in `printed`.
fn write(
    output: &Output,
    mut lines: &[Vec<u8>],
    mut has_ended: impl FnMut() -> bool,
    printed: &AtomicUsize,
) -> io::Result<()> {
    while !lines.is_empty() {
        let is_writable = has_space(&output.file);
        if has_ended() {
            break;
        }
        if !is_writable {
            continue;
        }
        let mut bytes = 0;
        let fitting = lines.iter().take_while(|line| {
            bytes += line.len();
            bytes <= ATOMIC_WRITE_BYTES
        });
        let (chunk, rest) = lines.split_at(fitting.count().max(1));
        output.write(&chunk.concat())?;
        printed.fetch_add(chunk.len(), Ordering::Release);
        lines = rest;
    }
    Ok(())
}
