//! The state file: a journal of each shard's progress (docs/internals/formats/tools.md#the-mirror).
//!
//! Any prefix of it is a valid state, because a start compares the target with the source. So appends need no sync.

use crate::stream::{HOUR_MS, Identity, Shard, Shards};
use anabranch_runtime::durable;
use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const MAGIC: &str = "anabranch-mirror-state 1\n";
const LINE_BYTES_MAX: u64 = 16 << 10;
/// The journal is compacted when it has doubled, and grown by this much more.
const GROWTH_BYTES: u64 = 4 << 20;
/// Compaction keeps old progress this far apart, or a sixteenth of its distance from the newest.
const HISTORY_STEP_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub id: String,
    pub source: Identity,
    /// `None` for an export.
    pub target: Option<Identity>,
    /// `--from` as it was typed.
    pub from: String,
    pub from_ms: Option<u64>,
    /// The expiry of records that arrived earlier is no error.
    pub promised_ms: u64,
}

/// The twin's records up to `target` are the copies of the shard's records up to `source`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyProgress {
    pub twin: Option<String>,
    pub source: Option<String>,
    pub target: Option<String>,
    /// The last tolerated record after `target` that is no new copy.
    pub ignored: Option<String>,
    pub pending: Option<Pending>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unaudited: Option<Unaudited>,
    pub records: u64,
    /// Data bytes, or the length of an export's file.
    pub bytes: u64,
    /// The records that arrived before this time are copied.
    pub covered_ms: u64,
    /// The end of the period that the imported exports cover, if they state it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub imported_ms: Option<u64>,
    /// The period that includes all gaps that an export has accepted with `--skip-expired`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired_ms: Option<(u64, u64)>,
    /// The source's retention when the shard was last read.
    pub retention_hours: u64,
    /// When `target` was written, or a little earlier.
    pub written_ms: u64,
    pub done: bool,
}

/// An earlier progress, after which foreign records may lie between the copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unaudited {
    pub source: Option<String>,
    pub target: Option<String>,
    pub records: u64,
    pub bytes: u64,
}

/// The batch after `source`, which may have been sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pending {
    pub records: usize,
    pub since_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Entry {
    Header(Header),
    Shard(String, Shard),
    Progress(String, CopyProgress),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub header: Header,
    pub shards: Shards,
    /// Only of shards whose parents are done.
    pub progress: BTreeMap<String, CopyProgress>,
}

impl State {
    /// `None` if there is no file.
    pub fn load(path: &Path) -> anyhow::Result<Option<Self>> {
        if !path.try_exists()? {
            return Ok(None);
        }
        let mut state = State::default();
        let is_intact = scan(path, |entry| {
            state.apply(entry);
            Ok(())
        })?;
        ensure!(!state.header.id.is_empty(), "the state file {} is corrupt; move it away", path.display());
        if !is_intact {
            tracing::warn!(?path, "the state file has a corrupt line; continuing from the line before it");
        }
        Ok(Some(state))
    }

    fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Header(header) => self.header = header,
            Entry::Shard(id, shard) => drop(self.shards.insert(id, shard)),
            Entry::Progress(id, progress) if self.shards.contains_key(&id) => drop(self.progress.insert(id, progress)),
            Entry::Progress(..) => {}
        }
    }

    /// The first progress of each shard that has none, and whose known parents are done.
    pub fn ready(&self) -> Vec<(String, CopyProgress)> {
        let waiting = self.shards.iter().filter(|(id, _)| !self.progress.contains_key(*id));
        let ready = waiting.filter_map(|(id, shard)| {
            let mut first = CopyProgress { covered_ms: self.header.promised_ms, ..CopyProgress::default() };
            for parent in shard.parents.iter().filter(|parent| self.shards.contains_key(*parent)) {
                let parent = self.progress.get(parent).filter(|parent| parent.done)?;
                first.covered_ms = first.covered_ms.max(parent.covered_ms);
                first.imported_ms = first.imported_ms.max(parent.imported_ms);
            }
            Some((id.clone(), first))
        });
        ready.collect()
    }

    /// The progress by the id of its twin.
    pub fn twins(&self) -> BTreeMap<&String, &CopyProgress> {
        self.progress.values().filter_map(|progress| Some((progress.twin.as_ref()?, progress))).collect()
    }

    pub fn check_streams(&self, path: &Path, source: &Identity, target: Option<&Identity>) -> anyhow::Result<()> {
        let sides =
            [("source", Some(&self.header.source), Some(source)), ("target", self.header.target.as_ref(), target)];
        // An export's state is in its directory, and belongs to the files there.
        let remedy = match self.header.target {
            Some(_) => format!("delete {} and use an empty target", path.display()),
            None => "use an empty target".to_owned(),
        };

        for (side, saved, actual) in sides {
            let [was, is] = [saved, actual].map(|stream| stream.map_or("no stream".to_owned(), Identity::to_string));
            ensure!(
                saved == actual,
                "the {side} was deleted or re-created, or is another one: {} belongs to {was}, but found {is}. Check \
                 --{side}. To start a new copy, {remedy}",
                path.display()
            );
        }
        Ok(())
    }
}

/// Visits the entries, oldest first. Returns false if it stopped at a corrupt line, other than a torn last one.
pub(crate) fn scan(path: &Path, mut visit: impl FnMut(Entry) -> io::Result<()>) -> anyhow::Result<bool> {
    let failed = || format!("cannot read the state file {}", path.display());
    let mut file = BufReader::new(File::open(path).with_context(failed)?);
    let mut line = Vec::new();
    (&mut file).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).with_context(failed)?;
    ensure!(line == MAGIC.as_bytes(), "{} is not a state file of this version; check --state", path.display());
    loop {
        line.clear();
        (&mut file).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).with_context(failed)?;
        let Some(line) = line.strip_suffix(b"\n") else { return Ok(true) };
        let checked = line.split_at_checked(9).filter(|(sum, json)| *sum == checksum(json).as_bytes());
        let Some(entry) = checked.and_then(|(_, json)| serde_json::from_slice(json).ok()) else { return Ok(false) };
        visit(entry)?;
    }
}

fn checksum(json: &[u8]) -> String {
    format!("{:08x} ", crc32fast::hash(json))
}

fn encode(entry: &Entry) -> Vec<u8> {
    let json = serde_json::to_string(entry).expect("an entry has no map");
    format!("{}{json}\n", checksum(json.as_bytes())).into_bytes()
}

/// Excludes other processes until the result is dropped. The state file itself is replaced, so it cannot be the lock.
pub(crate) fn lock(path: &Path) -> anyhow::Result<File> {
    let name = path.with_added_extension("lock");
    let file = File::options().create(true).append(true).open(&name);
    let file = file.with_context(|| format!("cannot create {}", name.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!("another process is using {}; stop it first", path.display()),
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("cannot lock {}", name.display())),
    }
}

pub(crate) fn unwritable(path: &Path) -> String {
    format!("cannot write {}; the command continues from here when you run it again", path.display())
}

/// Replaces a file atomically and durably.
pub(crate) fn replace(path: &Path, fill: impl FnOnce(&mut dyn Write) -> anyhow::Result<()>) -> anyhow::Result<File> {
    let temporary = path.with_added_extension("new");
    durable::Private::below(path.parent().unwrap_or(path))
        .replace_with(path, &temporary, fill)
        .with_context(|| unwritable(path))
}

pub(crate) struct Journal {
    pub state: State,
    path: PathBuf,
    file: File,
    length: u64,
    compacted_length: u64,
}

impl Journal {
    /// The caller holds the lock, and `state` is new or was loaded from `path`.
    pub fn open(path: &Path, state: State) -> anyhow::Result<Self> {
        let file = compact(path, &state)?;
        let length = file.metadata()?.len();
        Ok(Journal { state, path: path.to_owned(), file, length, compacted_length: length })
    }

    pub fn append(&mut self, entry: Entry) -> anyhow::Result<()> {
        let line = encode(&entry);
        self.file.write_all_at(&line, self.length).with_context(|| unwritable(&self.path))?;
        self.length += line.len() as u64;
        self.state.apply(entry);
        if self.length > 2 * self.compacted_length + GROWTH_BYTES {
            self.file = compact(&self.path, &self.state)?;
            self.length = self.file.metadata()?.len();
            self.compacted_length = self.length;
        }
        Ok(())
    }
}

/// Writes the state, and enough of the old progress that a checkpoint is never far from a saved pair of numbers.
fn compact(path: &Path, state: &State) -> anyhow::Result<File> {
    replace(path, |out| {
        out.write_all(MAGIC.as_bytes())?;
        out.write_all(&encode(&Entry::Header(state.header.clone())))?;
        for (id, shard) in &state.shards {
            out.write_all(&encode(&Entry::Shard(id.clone(), shard.clone())))?;
        }
        if path.exists() {
            copy_history(path, state, out)?;
        }
        for (id, progress) in &state.progress {
            out.write_all(&encode(&Entry::Progress(id.clone(), progress.clone())))?;
        }
        Ok(())
    })
}

/// Copies a sample of the old progress at `path` to `out`. The older the entries are, the further apart they may be.
fn copy_history(path: &Path, state: &State, out: &mut dyn Write) -> anyhow::Result<()> {
    let now_ms = state.progress.values().map(|progress| progress.covered_ms).max().unwrap_or(0);
    // The bytes and the time of each shard's last kept entry.
    let mut kept = BTreeMap::<String, (u64, u64)>::new();
    let mut ended = BTreeSet::new();
    scan(path, |entry| {
        let Entry::Progress(id, old) = &entry else { return Ok(()) };
        let Some(newest) = state.progress.get(id) else { return Ok(()) };
        let (bytes, written_ms) = kept.get(id).copied().unwrap_or_default();
        let age_ms = now_ms.saturating_sub(old.written_ms);
        let is_apart = old.bytes >= bytes + HISTORY_STEP_BYTES.max(newest.bytes.saturating_sub(old.bytes) / 16)
            || old.written_ms >= written_ms + HOUR_MS.max(age_ms / 16);

        // A prefix of the file is a valid state only if a shard's end precedes the progress of its children.
        let is_end = old.done && ended.insert(id.clone());
        if is_end || (is_apart && age_ms < 2 * newest.retention_hours * HOUR_MS) {
            kept.insert(id.clone(), (old.bytes, old.written_ms));
            out.write_all(&encode(&entry))?;
        }
        Ok(())
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::Range;
    use anabranch_runtime::{Random, SeededRandom};
    use std::fs;

    fn progress(step: u64) -> CopyProgress {
        CopyProgress { records: step, bytes: step << 20, retention_hours: 24, ..CopyProgress::default() }
    }

    fn write(path: &Path, steps: u64) -> State {
        let header = Header { id: "1".to_owned(), ..Header::default() };
        let shard = Shard { hash_keys: Range(0, u128::MAX), parents: Vec::new(), ending: None };
        let state = State { header, shards: [("a".to_owned(), shard)].into(), ..State::default() };
        let mut journal = Journal::open(path, state).unwrap();
        (1..=steps).for_each(|step| journal.append(Entry::Progress("a".to_owned(), progress(step))).unwrap());
        journal.state
    }

    fn round_trip(fixture: &str) -> State {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut written) = (directory.path().join("state"), MAGIC.as_bytes().to_vec());
        fs::write(&path, fixture).unwrap();
        assert!(scan(&path, |entry| written.write_all(&encode(&entry))).unwrap());
        assert_eq!(String::from_utf8(written).unwrap(), fixture);
        State::load(&path).unwrap().unwrap()
    }

    #[test]
    fn version_1_is_read_and_written_without_a_change() {
        let state = round_trip(include_str!("state-1.txt"));
        assert_eq!(state.progress.values().map(|progress| progress.records).sum::<u64>(), 10);
        let state = round_trip(include_str!("state-1-unaudited.txt"));
        let start = state.progress["shardId-000000000000"].unaudited.as_ref().unwrap();
        assert_eq!((start.records, start.bytes), (2, 6));
        let state = round_trip(include_str!("state-1-imported.txt"));
        assert!(state.progress["shardId-000000000000"].imported_ms.is_some());
        let state = round_trip(include_str!("state-1-expired.txt"));
        assert!(state.progress["shardId-000000000000"].expired_ms.is_some());
    }

    #[test]
    fn a_torn_or_corrupt_journal_loads_as_an_earlier_state() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        write(&path, 20);
        let whole = fs::read(&path).unwrap();
        for seed in 0..200 {
            let (random, mut bytes) = (SeededRandom::new(seed), whole.clone());
            let at = random.u64() as usize % bytes.len();
            if seed < 100 {
                bytes.truncate(at)
            } else {
                bytes[at] ^= 1
            }
            fs::write(&path, bytes).unwrap();
            let lines = whole[..at].iter().filter(|byte| **byte == b'\n').count() as u64;
            let loaded = State::load(&path).ok().flatten().map(|state| state.progress.get("a").cloned());
            assert_eq!(loaded, (lines >= 2).then(|| (lines > 3).then(|| progress(lines - 3))), "{seed}");
        }
    }

    #[test]
    fn compaction_keeps_the_state_and_a_short_history_without_wide_gaps() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        let journal = Journal::open(&path, write(&path, 25_000)).unwrap();
        assert_eq!(State::load(&path).unwrap().as_ref(), Some(&journal.state));
        let mut steps = vec![0];
        let collect = |entry| {
            if let Entry::Progress(_, old) = entry {
                steps.push(old.records);
            }
            Ok(())
        };
        assert!(scan(&path, collect).unwrap());
        assert!(steps.len() < 200 && steps.windows(2).all(|pair| pair[1] - pair[0] <= 1 + (25_000 - pair[0]) / 7));
    }
}
