//! `anabranch put`: one record per line or per file.

mod json;
mod misread;
mod pace;
mod turns;

pub(crate) use pace::is_throttled;

use crate::lines::Lines;
use crate::output::{counted, note, progress};
use crate::rights::if_allowed;
use crate::{Connection, Interrupted, stop_on_signal};
use anabranch_client::proto::RecordDistributionStrategy;
use anabranch_client::{Client, ErrorKind, Producer, ProducerConfig, Receipt, UserRecord};
use anabranch_types::limits::RECORD_BYTES_MAX;
use anabranch_types::{InvalidPartitionKey, PartitionKey};
use anyhow::{Context, anyhow, bail};
use clap::{Args, ValueEnum};
use futures::future::OptionFuture;
use indicatif::ProgressBar;
use pace::Backlog;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use turns::Turns;

/// The lines that are read ahead of the producer.
const READ_AHEAD_LINES: usize = 4_096;
/// Their bytes. It exceeds the largest record.
const READ_AHEAD_BYTES: usize = 12 << 20;
/// More receipts than the producer's buffer has records.
const RECEIPTS_MAX: usize = 1 << 17;
/// A longer wait for the buffered records after an interruption is announced.
const SILENCE_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct PutArgs {
    /// Name or ARN of the stream.
    stream: String,
    /// Files to read, in order. `-` is standard input.
    #[arg(value_name = "FILE", default_value = "-")]
    files: Vec<PathBuf>,
    /// What a record is in the input.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = Format::Lines)]
    input: Format,
    /// Partition key of all records [default: the records go to the shards in turn].
    #[arg(short, long, alias = "partition-key", value_name = "KEY", value_parser = key, conflicts_with = "key_field")]
    key: Option<String>,
    /// Read each record's data as a JSON object, and use this field as its partition key. `a.b` is a nested field.
    #[arg(long, value_name = "FIELD")]
    key_field: Option<String>,
    /// Pack small records in the format of the Kinesis Producer Library. Consumers must de-aggregate them.
    #[arg(long)]
    aggregate: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Each line.
    Lines,
    /// Each line of `tail --output json`, with its data and its partition key.
    Json,
    /// Each whole file, byte for byte.
    File,
}

fn key(text: &str) -> Result<String, InvalidPartitionKey> {
    PartitionKey::new(text.to_owned()).map(|_| text.to_owned())
}

/// Chooses the partition key of each line.
enum Keys {
    Fixed(String),
    Field(String),
    /// The key that the input has for the record.
    Own,
    /// That key, or none. Only for a stream with `AUTO` record distribution.
    Optional,
    /// None yet. [`Turns`] sets it when the line is written.
    InTurn,
}

impl Keys {
    fn record(&self, own_key: Option<String>, line: Vec<u8>) -> anyhow::Result<UserRecord> {
        Ok(match self {
            Keys::Fixed(key) => UserRecord::new(key.clone(), line),
            Keys::Field(field) => UserRecord::new(field_of(&line, field)?, line),
            Keys::Own => UserRecord::new(
                own_key.context("the line has no partition_key; add it, or use --key or --key-field")?,
                line,
            ),
            Keys::Optional => UserRecord::new(own_key.unwrap_or_default(), line),
            Keys::InTurn => UserRecord::new(String::new(), line),
        })
    }
}

/// The text of a string, or a number or boolean as it is written.
fn field_of(line: &[u8], field: &str) -> anyhow::Result<String> {
    type Object<'a> = HashMap<String, &'a RawValue>;
    let parsed = serde_json::from_slice::<Object>(line);
    let mut object =
        parsed.map_err(|error| anyhow!("--key-field needs one JSON object per line: {}", json::cause(&error)))?;
    let mut path = field;
    let value = loop {
        if let Some(value) = object.get(path) {
            break value.get();
        }
        let nested = path.split_once('.').and_then(|(head, rest)| Some((object.get(head)?.get(), rest)));
        let nested = nested.and_then(|(json, rest)| Some((serde_json::from_str(json).ok()?, rest)));
        (object, path) = nested.with_context(|| format!("the line has no field {field:?}"))?;
    };
    match value.as_bytes().first() {
        Some(b'"') => Ok(serde_json::from_str(value)?),
        Some(b'{' | b'[' | b'n') => bail!("the field {field:?} must be a string, a number or a boolean"),
        _ => Ok(value.to_owned()),
    }
}

/// An input, or one of its lines.
#[derive(Clone)]
struct Place(Arc<str>, Option<u64>);

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.1 {
            Some(line) => write!(f, "{}, line {line}", self.0),
            None => f.write_str(&self.0),
        }
    }
}

type Line = anyhow::Result<(Place, UserRecord, OwnedSemaphorePermit)>;

/// Reads the files on a thread of its own.
struct Input {
    format: Format,
    keys: Keys,
    bytes_max: usize,
    bar: ProgressBar,
    memory: Arc<Semaphore>,
    lines: mpsc::Sender<Line>,
}

impl Input {
    fn read(&mut self, path: &Path) -> anyhow::Result<()> {
        let (name, input): (Arc<str>, Box<dyn Read>) = if is_stdin(path) {
            ("standard input".into(), Box::new(io::stdin()))
        } else {
            (path.to_string_lossy().into(), Box::new(File::open(path).with_context(|| path.display().to_string())?))
        };
        let input = BufReader::with_capacity(64 << 10, self.bar.wrap_read(input));
        if self.format == Format::File {
            let mut data = Vec::new();
            input.take(self.bytes_max as u64 + 1).read_to_end(&mut data).with_context(|| name.to_string())?;
            return self.send(Place(name, None), None, data);
        }
        let mut lines = Lines::new(input, self.bytes_max).with_context(|| name.to_string())?;
        if self.format == Format::Json {
            lines.bytes_max = json::line_bytes_max(self.bytes_max);
        }
        let is_json = self.format == Format::Json || matches!(self.keys, Keys::Field(_));
        let mut is_first = true;
        let mut has_dropped_field = false;

        for number in 1.. {
            let place = Place(Arc::clone(&name), Some(number));
            let Some(line) = lines.read().with_context(|| place.to_string())? else { break };
            if line.is_empty() || (is_json && line.trim_ascii().is_empty()) {
                continue;
            }
            if let Some(warning) = std::mem::take(&mut is_first).then(|| misread::warning(&line)).flatten() {
                self.warn(&place, &warning);
            }
            if self.format != Format::Json {
                self.send(place, None, line)?;
                continue;
            }

            let (key, data) = json::parse(&line).with_context(|| place.to_string())?;
            if !has_dropped_field && let Some(field) = json::foreign_field(&line) {
                has_dropped_field = true;
                let remedy = "To store whole lines, omit --input json";
                self.warn(&place, &format!("only the data is stored, and fields such as {field:?} are not. {remedy}"));
            }
            self.send(place, key, data)?;
        }
        Ok(())
    }

    fn warn(&self, place: &Place, warning: &str) {
        self.bar.suspend(|| note(&format!("WARNING: {place}: {warning}")));
    }

    fn send(&mut self, place: Place, key: Option<String>, data: Vec<u8>) -> anyhow::Result<()> {
        let limit = self.bytes_max;
        anyhow::ensure!(
            data.len() <= limit,
            "{place}: the data exceeds the stream's maximum record size of {limit} bytes"
        );
        let memory = Arc::clone(&self.memory).acquire_many_owned(data.len().min(READ_AHEAD_BYTES) as u32);
        let record = self.keys.record(key, data).with_context(|| place.to_string())?;
        let line = Ok((place, record, wait(memory)?));
        Ok(self.lines.blocking_send(line).map_err(|_| Interrupted)?)
    }
}

fn wait<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(future)
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Checks the files before anything is written. Returns their total size, if it is known.
fn check_files(files: &[PathBuf]) -> anyhow::Result<Option<u64>> {
    let size = |path: &PathBuf| {
        if is_stdin(path) {
            return Ok(None);
        }
        let unreadable = || format!("cannot read {}", path.display());
        let metadata = path.metadata().with_context(unreadable)?;
        anyhow::ensure!(!metadata.is_dir(), "{} is a directory; name the files in it", path.display());
        // Opening a named pipe would consume it.
        metadata.is_file().then(|| File::open(path).map(|_| metadata.len())).transpose().with_context(unreadable)
    };
    Ok(files.iter().map(size).collect::<anyhow::Result<Vec<_>>>()?.into_iter().sum())
}

async fn can_aggregate(client: &Client, stream: &str) -> anyhow::Result<bool> {
    let shards = if_allowed(client.list_shards(stream).await)?;
    if shards.is_none() {
        note("--aggregate needs kinesis:ListShards, so the records are not aggregated");
    }
    Ok(shards.is_some())
}

pub(crate) async fn run(args: PutArgs) -> anyhow::Result<()> {
    let PutArgs { stream, files, input: format, key, key_field, aggregate, connection } = args;
    let size = check_files(&files)?;
    let client = connection.open().await?;
    // Without the right to describe the stream, only the server checks sizes and missing keys.
    let summary = if_allowed(client.describe_stream(&stream).await)?;
    let bytes_max = summary.as_ref().map_or(RECORD_BYTES_MAX as usize, |summary| summary.max_record_bytes as usize);
    let strategy = summary.map(|summary| summary.record_distribution_strategy());
    let is_auto = strategy.map_or(format == Format::Json, |strategy| strategy == RecordDistributionStrategy::Auto);
    let aggregate = aggregate && can_aggregate(&client, &stream).await?;
    let has_one_key = key.is_some() && (aggregate || !is_auto);
    let options = pace::Options { stream: &stream, is_aggregated: aggregate, has_one_key };
    let mut in_turn = None;
    let keys = match key.map(Keys::Fixed).or(key_field.map(Keys::Field)) {
        Some(keys) => keys,
        // Only records with keys can be aggregated.
        None if is_auto && (format == Format::Json || !aggregate) => Keys::Optional,
        None if format == Format::Json => Keys::Own,
        None => match if_allowed(client.list_shards(&stream).await)? {
            Some(shards) => {
                in_turn = Some(Turns::new(&shards)?);
                Keys::InTurn
            }
            None => {
                note("all records get the same key. To spread them, allow kinesis:ListShards or use --key-field");
                Keys::Fixed("0".to_owned())
            }
        },
    };
    let (turns, reshards) = in_turn.unzip();
    let bar = match size {
        _ if io::stdin().is_terminal() && files.iter().any(|path| is_stdin(path)) => {
            let unit = if format == Format::File { "the record" } else { "one record per line" };
            note(&format!("Type {unit}. Ctrl-D ends the input."));
            ProgressBar::hidden()
        }
        Some(_) => progress("{wide_bar} {bytes}/{total_bytes}, {msg} written, {eta} left", size),
        None => progress("{spinner} {bytes} read, {msg} written", None),
    };
    let (sender, lines) = mpsc::channel(READ_AHEAD_LINES);
    let memory = Arc::new(Semaphore::new(READ_AHEAD_BYTES));
    let mut input = Input { format, keys, bytes_max, bar: bar.clone(), memory, lines: sender };
    let runtime = tokio::runtime::Handle::current();
    thread::spawn(move || {
        let _runtime = runtime.enter();
        if let Err(error) = files.iter().try_for_each(|path| input.read(path)) {
            drop(input.lines.blocking_send(Err(error)));
        }
    });
    let mut config = ProducerConfig::new(&stream);
    config.aggregate = aggregate;
    config.optional_keys = is_auto;
    let producer = Producer::new(&client, config);
    let watching = async {
        let following =
            OptionFuture::from(reshards.as_ref().map(|reshards| reshards.follow(&client, &stream, &producer)));
        tokio::join!(pace::report_throttling(&client, &producer, &bar, options), following);
        std::future::pending().await
    };
    let mut failures = Failures::default();
    let result = tokio::select! {
        result = write(&producer, lines, turns, &bar, &mut failures) => result,
        never = watching => never,
    };
    bar.finish_and_clear();
    note(&format!("put {} to {stream}{failures}", counted(producer.metrics().records_stored, "record")));
    result
}

/// The records without an acknowledgement. A user who sends an unconfirmed one again may duplicate it.
#[derive(Default)]
struct Failures {
    failed: u64,
    unconfirmed: u64,
}

impl Failures {
    fn add(&mut self, kind: ErrorKind) {
        match kind {
            ErrorKind::TimedOut | ErrorKind::UnknownOutcome => self.unconfirmed += 1,
            _ => self.failed += 1,
        }
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.failed > 0 {
            write!(f, "; {} failed", self.failed)?;
        }
        if self.unconfirmed > 0 {
            write!(f, "; {} unconfirmed, which the stream may have stored", self.unconfirmed)?;
        }
        Ok(())
    }
}

/// Writes lines until the input ends, a line fails or a signal arrives. It then waits for the buffered records.
async fn write(
    producer: &Producer,
    mut lines: mpsc::Receiver<Line>,
    mut turns: Option<Turns>,
    bar: &ProgressBar,
    failures: &mut Failures,
) -> anyhow::Result<()> {
    let stop = stop_on_signal()?;
    let (issued, mut receipts) = mpsc::channel::<(Place, usize, Receipt)>(RECEIPTS_MAX);
    let (backlog, mut space) = watch::channel(Backlog::new());
    let feed = async {
        // Moves the sender into this block, so that the channel closes when the feed ends.
        let issued = issued;
        let mut last = None;
        let all = async {
            while let Some(line) = lines.recv().await {
                let (place, mut record, _memory) = line?;
                let written = space.wait_for(Backlog::has_space).await?.recently_written();
                if let Some(turns) = &mut turns {
                    turns.set_keys(&mut record, written, producer).await;
                }
                let slot = issued.reserve().await?;
                let cost = pace::cost(&record.data);
                backlog.send_modify(|backlog| backlog.add(cost));
                slot.send((place.clone(), cost, producer.put(record).await.with_context(|| place.to_string())?));
                last = Some(place);
            }
            anyhow::Ok(())
        };
        let result = stop.run_until_cancelled(all).await;
        if result.is_none() && tokio::time::timeout(SILENCE_MAX, producer.flush()).await.is_err() {
            let pending = counted(producer.metrics().records_pending, "buffered record");
            bar.suspend(|| note(&format!("stopping after {pending}; a second Ctrl-C exits at once, without them")));
        }
        producer.flush().await;
        let interrupted = anyhow::Error::new(Interrupted);
        result.unwrap_or_else(|| match last {
            Some(place) => Err(interrupted.context(format!("stopped after {place}"))),
            None => Err(interrupted),
        })
    };
    let confirm = async {
        let mut first_failure = Ok(());
        let mut written = 0_u64;
        bar.set_message(counted(written, "record"));
        while let Some((place, cost, receipt)) = receipts.recv().await {
            let result = receipt.await;
            backlog.send_modify(|backlog| backlog.remove(cost));
            if let Err(error) = result {
                stop.cancel();
                failures.add(error.kind());
                first_failure = first_failure.and_then(|()| Err(error).context(place));
                continue;
            }
            written += 1;
            if written.is_multiple_of(256) || receipts.is_empty() {
                bar.set_message(counted(written, "record"));
            }
        }
        first_failure
    };
    let (fed, confirmed) = tokio::join!(feed, confirm);
    confirmed.and(fed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_field_is_a_scalar_at_a_name_or_a_path() {
        let line =
            br#"{"s":"\u00e9", "n": 12345678901234567890123 , "a.b":true, "a":{"b":1,"c":{"d":1.50}}, "z":null}"#;
        for (field, key) in [("s", "é"), ("n", "12345678901234567890123"), ("a.b", "true"), ("a.c.d", "1.50")] {
            assert_eq!(field_of(line, field).expect("a scalar"), key);
        }
        for field in ["", "S", "a", "z", "s.x", "a.x"] {
            assert!(field_of(line, field).is_err(), "{field}");
        }
    }
}
