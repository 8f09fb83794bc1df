//! The directory of an export: a manifest, and gzipped JSON lines for each shard (docs/internals/formats/mirror.md).

use crate::reader::{Lane, PAGE_BYTES, Page, Position};
use crate::record::{Record, millis, order, rfc3339};
use crate::state::{State, replace, unwritable};
use crate::stream::{Identity, Shard, Shards, Summary, is_shard_id};
use anabranch_runtime::durable;
use anabranch_types::{bytes_without_bom, without_bom};
use anyhow::{Context, ensure};
use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, IntoInnerError, Read, Take};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;

const VERSION: u64 = 1;
const MANIFEST: &str = "stream.json";
const MANIFEST_BYTES_MAX: u64 = 64 << 20;
const LINE_BYTES_MAX: usize = 14 << 20;
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct Version {
    version: u64,
}

#[derive(Serialize, Deserialize)]
struct Manifest {
    version: u64,
    complete: bool,
    stream: Identity,
    retention_hours: u32,
    shards: BTreeMap<String, ShardFile>,
}

#[derive(Serialize, Deserialize)]
struct ShardFile {
    #[serde(flatten)]
    shard: Shard,
    ended: bool,
    records: u64,
    /// An interrupted later export may have appended more.
    bytes: u64,
}

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    shard_id: Cow<'a, str>,
    sequence_number: String,
    arrival: String,
    partition_key: Option<String>,
    data_base64: Cow<'a, str>,
}

fn file_of(directory: &Path, shard: &str) -> PathBuf {
    directory.join(format!("{shard}.jsonl.gz"))
}

/// Creates the directory of an export. Without its state, files in it are not ours to overwrite.
pub(crate) fn prepare(directory: &Path, state: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("cannot create the directory {}", directory.display()))?;
    let is_other = |path: PathBuf| path.with_extension("") != state && !path.ends_with("lost+found");
    let has_others = fs::read_dir(directory)?.flatten().map(|entry| entry.path()).any(is_other);
    ensure!(state.exists() || !has_others, "{} is not empty; export to a new directory", directory.display());
    Ok(())
}

/// A state that is behind the manifest would cut off exported records, which the source may no longer have.
pub(crate) fn check_state(directory: &Path, state: &State) -> anyhow::Result<()> {
    let Ok(manifest) = read_manifest(&directory.join(MANIFEST)) else { return Ok(()) };
    for (id, file) in &manifest.shards {
        ensure!(
            file.bytes <= state.progress.get(id).map_or(0, |progress| progress.bytes),
            "{} has more than the export's state lists: the state is corrupt or old, or the file was edited. This \
             export can still be imported; export newer records to a new directory",
            file_of(directory, id).display()
        );
    }
    Ok(())
}

/// Cuts the shard's file to `length`, and appends the records durably as one gzip member. Returns the new length.
pub(crate) async fn append(directory: &Path, shard: &str, length: u64, records: Vec<Record>) -> anyhow::Result<u64> {
    let (path, shard) = (file_of(directory, shard), shard.to_owned());
    let actual = fs::metadata(&path).map_or(0, |file| file.len());
    ensure!(actual >= length, "{} lacks exported records; export to a new directory", path.display());
    if actual == length && records.is_empty() {
        return Ok(length);
    }
    let failed = unwritable(&path);
    let write = move || {
        let file = File::options().create(true).append(true).open(&path)?;
        file.set_len(length)?;
        write_member(&file, &shard, records).inspect_err(|_| drop(file.set_len(length)))?;
        file.sync_data()?;
        if length == 0 {
            durable::sync_parent(&path)?;
        }
        anyhow::Ok(file.metadata()?.len())
    };
    spawn_blocking(write).await?.context(failed)
}

fn write_member(file: &File, shard: &str, records: Vec<Record>) -> anyhow::Result<()> {
    let mut out = BufWriter::with_capacity(64 << 10, GzEncoder::new(file, Compression::new(2)));
    for Record { number, arrival_ms, key, base64 } in records {
        let line = Line {
            shard_id: shard.into(),
            sequence_number: number,
            arrival: rfc3339(arrival_ms),
            partition_key: key,
            data_base64: std::str::from_utf8(&base64)?.into(),
        };
        serde_json::to_writer(&mut out, &line)?;
        std::io::Write::write_all(&mut out, b"\n")?;
    }
    out.into_inner().map_err(IntoInnerError::into_error)?.finish()?;
    Ok(())
}

/// An incomplete export leaves the manifest of an earlier, complete one in place.
pub(crate) fn write_manifest(directory: &Path, state: &State, source: Summary, complete: bool) -> anyhow::Result<()> {
    let path = directory.join(MANIFEST);
    if !complete && read_manifest(&path).is_ok() {
        return Ok(());
    }
    let shards = state.progress.iter().map(|(id, progress)| {
        let (ended, records, bytes) = (progress.done, progress.records, progress.bytes);
        (id.clone(), ShardFile { shard: state.shards[id].clone(), ended, records, bytes })
    });
    let (stream, retention_hours) = (source.identity, source.retention_hours as u32);
    let manifest = Manifest { version: VERSION, complete, stream, retention_hours, shards: shards.collect() };
    replace(&path, |out| Ok(serde_json::to_writer_pretty(out, &manifest)?)).map(drop)
}

fn read_manifest(path: &Path) -> anyhow::Result<Manifest> {
    let file = File::open(path).context("the directory is not that of a finished `anabranch export`")?;
    let text = std::io::read_to_string(file.take(MANIFEST_BYTES_MAX))?;
    let text = without_bom(&text);
    let Version { version } = serde_json::from_str(text)?;
    ensure!(version == VERSION, "it has version {version}, which needs a newer Anabranch");
    let manifest: Manifest = serde_json::from_str(text)?;
    ensure!(manifest.complete, "the export did not finish; run it again, or set \"complete\" to true to import a part");
    for (id, file) in &manifest.shards {
        ensure!(is_shard_id(id), "{id:?} is not a shard id");
        let precedes = |parent: &String| parent < id && manifest.shards.get(parent).is_none_or(|parent| parent.ended);
        ensure!(file.shard.parents.iter().all(precedes), "the parents of {id} must be older shards that have ended");
    }
    Ok(manifest)
}

pub(crate) struct Archive {
    directory: PathBuf,
    manifest: Manifest,
    lane: Lane,
}

impl Archive {
    pub async fn open(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.join(MANIFEST);
        let manifest = read_manifest(&path).with_context(|| format!("cannot use {}", path.display()))?;
        let archive = Archive { directory: directory.to_owned(), manifest, lane: Lane::for_copies() };
        let (mut records, mut reported) = (0, Instant::now());
        for id in archive.manifest.shards.keys() {
            let mut reader = archive.read(id, Position::Oldest);
            loop {
                let page = reader.next().await?;
                records += page.records.len();
                if reported.elapsed() > REPORT_INTERVAL {
                    reported = Instant::now();
                    tracing::info!(records, "checking the export");
                }
                if page.is_last || page.is_tip {
                    break;
                }
            }
        }
        Ok(archive)
    }

    /// Fails if continuing from `state` could pass records that were never imported, as with another time range.
    pub async fn check_continues(&self, state: &State) -> anyhow::Result<()> {
        for (id, progress) in state.progress.iter().filter(|(id, _)| self.manifest.shards.contains_key(*id)) {
            let is_passed = |record: &&Record| {
                progress.done || progress.source.as_ref().is_some_and(|last| order(&record.number, last).is_le())
            };
            let mut reader = self.read(id, Position::resume(None, state.header.from_ms));
            let (mut count, mut last) = (0, None);
            loop {
                let mut page = reader.next().await?;
                let passed = page.records.iter().take_while(is_passed).count();
                let is_end = page.is_last || page.is_tip || passed < page.records.len();
                count += passed as u64;
                last = page.records.drain(..passed).next_back().map(|record| record.number).or(last);
                if is_end {
                    break;
                }
            }
            ensure!(
                count == 0 || (last == progress.source && count <= progress.records),
                "the target has been filled from another export, and continuing would skip records of {}. Import the \
                 oldest export first, with a new --target-stream and a new state",
                file_of(&self.directory, id).display()
            );
        }
        Ok(())
    }

    pub fn summary(&self) -> Summary {
        let retention_hours = self.manifest.retention_hours.into();
        Summary { identity: self.manifest.stream.clone(), retention_hours, ..Summary::default() }
    }

    pub fn shards(&self) -> Shards {
        self.manifest.shards.iter().map(|(id, file)| (id.clone(), file.shard.clone())).collect()
    }

    pub fn read<'a>(&'a self, shard: &'a str, position: Position) -> FileReader<'a> {
        FileReader { archive: self, shard, position, lines: None }
    }
}

pub(crate) struct FileReader<'a> {
    archive: &'a Archive,
    shard: &'a str,
    position: Position,
    lines: Option<Box<Lines>>,
}

impl<'a> FileReader<'a> {
    pub async fn next(&mut self) -> anyhow::Result<Page<'a>> {
        let path = file_of(&self.archive.directory, self.shard);
        self.read(&path).await.with_context(|| {
            format!("cannot read {} (to import the other shards, set its records to 0 in {MANIFEST})", path.display())
        })
    }

    async fn read(&mut self, path: &Path) -> anyhow::Result<Page<'a>> {
        let archive = self.archive;
        let listed = archive.manifest.shards.get(self.shard).context("the state is that of another export")?;
        let end = Page { is_last: listed.ended, is_tip: !listed.ended, covered_ms: u64::MAX, ..Page::default() };
        if listed.records == 0 {
            return Ok(end);
        }
        let mut memory = archive.lane.reserve(PAGE_BYTES + LINE_BYTES_MAX).await;
        let mut lines = match self.lines.take() {
            Some(lines) => lines,
            None => {
                let file = BufReader::new(MultiGzDecoder::new(File::open(path)?.take(listed.bytes)));
                Box::new(Lines { file, count: 0, last: String::new() })
            }
        };
        let (page, lines) = spawn_blocking(move || (lines.page(), lines)).await?;
        let count = self.lines.insert(lines).count;
        let (mut records, bytes) = page.with_context(|| format!("record {}", count + 1))?;
        if records.is_empty() {
            ensure!(count == listed.records, "it has {count} records, but {MANIFEST} lists {}", listed.records);
            return Ok(end);
        }
        let start = records.iter().position(|record| match &self.position {
            Position::Oldest => true,
            Position::Time(ms) => record.arrival_ms >= *ms,
            Position::At(number) => order(&record.number, number).is_ge(),
            Position::After(number) => order(&record.number, number).is_gt(),
        });
        records.drain(..start.unwrap_or(records.len()));
        if start.is_some() {
            self.position = Position::Oldest;
        }
        Ok(Page { records, _memory: memory.split(bytes), ..Page::default() })
    }
}

struct Lines {
    file: BufReader<MultiGzDecoder<Take<File>>>,
    count: u64,
    last: String,
}

impl Lines {
    /// Returns the next records, and the length of their lines.
    fn page(&mut self) -> anyhow::Result<(Vec<Record>, usize)> {
        let (mut records, mut bytes, mut text) = (Vec::new(), 0, Vec::new());
        while bytes < PAGE_BYTES && (&mut self.file).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut text)? > 0 {
            ensure!(text.len() < LINE_BYTES_MAX, "it is longer than 14 MiB");
            let json = bytes_without_bom(&text).trim_ascii_end();
            if json.is_empty() {
                text.clear();
                continue;
            }
            let line: Line<'_> = serde_json::from_slice(json).context("expected one JSON record per line")?;
            ensure!(base64_simd::STANDARD.check(line.data_base64.as_bytes()).is_ok(), "data_base64 is not base64");
            ensure!(order(&line.sequence_number, &self.last).is_gt(), "the sequence numbers do not increase");
            self.last.clone_from(&line.sequence_number);
            let arrival = humantime::parse_rfc3339(&line.arrival);
            let arrival_ms = millis(arrival.context("arrival must be in UTC, as in 2026-01-31T12:00:00.000Z")?);
            let base64 = line.data_base64.into_owned().into();
            records.push(Record { number: line.sequence_number, arrival_ms, key: line.partition_key, base64 });
            self.count += 1;
            bytes += text.len();
            text.clear();
        }
        Ok((records, bytes))
    }
}
