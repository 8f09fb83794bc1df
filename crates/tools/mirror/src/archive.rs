//! The directory of an export: a manifest, and gzipped JSON lines for each shard
//! (docs/internals/formats/tools.md#the-mirror).

mod continuity;
mod lines;
mod verify;

pub use verify::verify_exports;

use crate::metrics::count_gaps;
use crate::reader::{Lane, PAGE_BYTES, Page, Position};
use crate::record::{Record, order};
use crate::state::{State, replace, unwritable};
use crate::stream::{Identity, Shard, Shards, Summary, is_shard_id};
use anabranch_runtime::durable::{self, Private};
use anabranch_types::{read_small, without_bom};
use anyhow::{Context, ensure};
use lines::{LINE_BYTES_MAX, Lines, Parts, write_members};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::spawn_blocking;
use verify::Salvage;

const VERSION: u64 = 1;
const MANIFEST: &str = "stream.json";
const MANIFEST_BYTES_MAX: usize = 64 << 20;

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
    /// The master key of an encrypted stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_id: Option<String>,
    /// The export has every record from this time on. 0.2.0 wrote neither this nor `until_ms`.
    from_ms: Option<u64>,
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
    /// The file has every record that arrived before this time.
    until_ms: Option<u64>,
    /// The exception: records of this period may have expired unread.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired_ms: Option<(u64, u64)>,
}

impl Manifest {
    /// The time up to which all shards were exported.
    fn end_ms(&self) -> Option<u64> {
        self.shards.values().filter(|file| !file.ended).map(|file| file.until_ms).min().flatten()
    }
}

impl ShardFile {
    fn whole(&self) -> Parts {
        std::iter::once(0..self.bytes).collect()
    }
}

fn file_of(directory: &Path, shard: &str) -> PathBuf {
    directory.join(format!("{shard}.jsonl.gz"))
}

/// Creates the directory of an export. Without its state, files in it are not ours to overwrite.
pub(crate) fn prepare(directory: &Path, state: &Path) -> anyhow::Result<()> {
    Private::below(directory)
        .create_dir(directory)
        .with_context(|| format!("cannot create the directory {}", directory.display()))?;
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

/// Cuts the shard's file to `length`, and appends the records durably. Returns the new length.
pub(crate) async fn append(directory: &Path, shard: &str, length: u64, records: Vec<Record>) -> anyhow::Result<u64> {
    let path = file_of(directory, shard);
    let shard = shard.to_owned();
    let actual = fs::metadata(&path).map_or(0, |file| file.len());
    ensure!(actual >= length, "{} lacks exported records; export to a new directory", path.display());
    if actual == length && records.is_empty() {
        return Ok(length);
    }
    let failed = unwritable(&path);
    let directory = directory.to_owned();
    let write = move || {
        // It holds plain records, also those of an encrypted stream.
        let file = Private::below(&directory).append(&path)?;
        file.set_len(length)?;
        write_members(&file, &shard, records).inspect_err(|_| drop(file.set_len(length)))?;
        file.sync_data()?;
        if length == 0 {
            durable::sync_parent(&path)?;
        }
        anyhow::Ok(file.metadata()?.len())
    };
    spawn_blocking(write).await?.context(failed)
}

/// An incomplete export leaves the manifest of an earlier, complete one in place.
pub(crate) fn write_manifest(directory: &Path, state: &State, source: Summary, complete: bool) -> anyhow::Result<()> {
    let path = directory.join(MANIFEST);
    if !complete && read_manifest(&path).is_ok() {
        return Ok(());
    }
    let shards = state.progress.iter().map(|(id, progress)| {
        let file = ShardFile {
            shard: state.shards[id].clone(),
            ended: progress.done,
            records: progress.records,
            bytes: progress.bytes,
            until_ms: Some(progress.covered_ms),
            expired_ms: progress.expired_ms,
        };
        (id.clone(), file)
    });
    let stream = source.identity;
    let retention_hours = source.retention_hours as u32;
    let key_id = source.key_id;
    let from_ms = Some(state.header.promised_ms);
    let manifest =
        Manifest { version: VERSION, complete, stream, retention_hours, key_id, from_ms, shards: shards.collect() };
    replace(&path, |out| Ok(serde_json::to_writer_pretty(out, &manifest)?)).map(drop)
}

fn read_manifest(path: &Path) -> anyhow::Result<Manifest> {
    let file = File::open(path).context("the directory is not that of a finished `anabranch export`")?;
    let text = String::from_utf8(read_small(file, MANIFEST_BYTES_MAX)?)?;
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
    /// By shard id.
    corrupt: BTreeMap<String, Salvage>,
    allows_gaps: bool,
    lane: Lane,
}

impl Archive {
    pub async fn open(directory: &Path, allows_gaps: bool) -> anyhow::Result<Self> {
        let directory = directory.to_owned();
        // The check ends when this future is dropped.
        let waiting = Arc::new(());
        let waiter = Arc::downgrade(&waiting);
        let archive = spawn_blocking(move || Archive::check(&directory, &|| waiter.strong_count() == 0)).await??;
        if let Some(loss) = archive.loss() {
            ensure!(allows_gaps, "{loss}. {}. To import only the intact records, add --allow-gaps", archive.remedy());
            tracing::warn!("{loss}; importing the rest");
            count_gaps("corrupt", archive.corrupt.len());
        }
        if let Some(expiry) = archive.expiry() {
            tracing::warn!("{expiry}");
            count_gaps("expired", archive.manifest.shards.values().filter(|file| file.expired_ms.is_some()).count());
        }
        Ok(Archive { allows_gaps, ..archive })
    }

    pub fn start_ms(&self) -> Option<u64> {
        self.manifest.from_ms
    }

    pub fn end_ms(&self, shard: &str) -> Option<u64> {
        self.manifest.shards.get(shard)?.until_ms
    }

    pub fn summary(&self) -> Summary {
        let retention_hours = self.manifest.retention_hours.into();
        let key_id = self.manifest.key_id.clone();
        Summary { identity: self.manifest.stream.clone(), retention_hours, key_id, ..Summary::default() }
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
        self.read(&path).await.with_context(|| format!("cannot read {}", path.display()))
    }

    async fn read(&mut self, path: &Path) -> anyhow::Result<Page<'a>> {
        let archive = self.archive;
        let listed = archive.manifest.shards.get(self.shard).context("the state is that of another export")?;
        let end = Page { is_last: listed.ended, is_tip: !listed.ended, covered_ms: u64::MAX, ..Page::default() };
        let salvage = archive.corrupt.get(self.shard);
        let expected = listed.records - salvage.map_or(0, |salvage| salvage.lost);
        if expected == 0 {
            return Ok(end);
        }

        let mut memory = archive.lane.reserve(PAGE_BYTES + LINE_BYTES_MAX).await;
        let parts = || salvage.map_or_else(|| listed.whole(), |salvage| salvage.parts.clone());
        let mut lines = self.lines.take().unwrap_or_else(|| Box::new(Lines::new(path, parts())));
        let (page, lines) = spawn_blocking(move || (lines.page(), lines)).await?;
        let count = self.lines.insert(lines).count;
        let (mut records, bytes) = page?;
        if records.is_empty() {
            ensure!(count == expected, "it has changed during the import; run the command again");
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
            // All later records are wanted.
            self.position = Position::Oldest;
        }
        Ok(Page { records, _memory: memory.split(bytes), ..Page::default() })
    }
}
