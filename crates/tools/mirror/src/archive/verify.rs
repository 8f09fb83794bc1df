//! Reads whole exports, and finds the intact parts of corrupt files.

use super::lines::{Lines, Parts, intact_parts};
use super::{Archive, MANIFEST, ShardFile, continuity, file_of, read_manifest};
use crate::reader::Lane;
use crate::record::rfc3339;
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const LOGGED_GAPS_MAX: usize = 10;

/// The usable rest of a corrupt file.
pub(super) struct Salvage {
    pub parts: Parts,
    /// A count of records.
    pub lost: u64,
    /// No lost record arrived before this time. `None` if the file's first records may be lost.
    intact_ms: Option<u64>,
}

/// Returns the number of records. It fails after it has read all exports, and names every problem.
pub fn verify_exports(directories: &[PathBuf]) -> anyhow::Result<u64> {
    let mut archives = Vec::new();
    let mut problems = Vec::new();
    for directory in directories {
        match Archive::check(directory, &|| false) {
            Ok(archive) => archives.push(archive),
            Err(error) => problems.push(format!("{error:#}")),
        }
    }
    problems.extend(archives.iter().filter_map(|archive| Some(format!("{}. {}", archive.loss()?, archive.remedy()))));
    problems.extend(archives.iter().filter_map(Archive::expiry));
    problems.extend(continuity::missing_periods(&mut archives));
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(archives.iter().map(Archive::records).sum())
}

impl Archive {
    /// It blocks, and logs each corrupt file.
    pub(super) fn check(directory: &Path, is_cancelled: &dyn Fn() -> bool) -> anyhow::Result<Self> {
        let path = directory.join(MANIFEST);
        let mut manifest = read_manifest(&path).with_context(|| format!("cannot use {}", path.display()))?;
        continuity::complete_period(&mut manifest, directory);
        let mut check = Check { is_cancelled, records: 0, reported: Instant::now() };
        let mut corrupt = BTreeMap::new();
        for (id, listed) in manifest.shards.iter().filter(|(_, listed)| listed.records > 0) {
            let path = file_of(directory, id);
            let salvage = check.file(&path, listed).with_context(|| format!("cannot read {}", path.display()))?;
            corrupt.extend(salvage.map(|salvage| (id.clone(), salvage)));
        }
        Ok(Archive { directory: directory.to_owned(), manifest, corrupt, allows_gaps: false, lane: Lane::for_copies() })
    }

    fn records(&self) -> u64 {
        self.manifest.shards.values().map(|file| file.records).fold(0, u64::saturating_add)
    }

    /// How to get all records into a target. An import only appends, so it must stop before the first gap of any shard.
    pub(super) fn remedy(&self) -> String {
        let losses = self.corrupt.values().filter(|salvage| salvage.lost > 0);
        let Some(intact_ms) = losses.map(|salvage| salvage.intact_ms).min().flatten() else {
            return format!(
                "While the source has them, export with `--from {}` to a new directory, and import that instead",
                self.start_ms().map_or_else(|| "start".to_owned(), rfc3339)
            );
        };
        let time = rfc3339(intact_ms.min(self.manifest.end_ms().unwrap_or(u64::MAX)));
        format!(
            "While the source has them, export with `--from {time}` to a new directory. Import the corrupt export with \
             `--allow-gaps --until {time}`, and then the new one"
        )
    }

    pub(super) fn loss(&self) -> Option<String> {
        let lost = self.corrupt.values().map(|salvage| salvage.lost).fold(0, u64::saturating_add);
        let directory = self.directory.display();
        (lost > 0).then(|| format!("{lost} of {} records in {directory} are corrupt or missing", self.records()))
    }
}

fn range_options((from_ms, until_ms): (Option<u64>, Option<u64>)) -> String {
    let from = from_ms.map_or_else(|| "start".to_owned(), rfc3339);
    let until = until_ms.map_or_else(|| "now".to_owned(), rfc3339);
    format!("--from {from} --until {until}")
}

struct Check<'a> {
    is_cancelled: &'a dyn Fn() -> bool,
    records: usize,
    reported: Instant,
}

impl Check<'_> {
    /// `None` for an intact file. An invalid line under a valid checksum was edited, and is an error.
    fn file(&mut self, path: &Path, listed: &ShardFile) -> anyhow::Result<Option<Salvage>> {
        let miscount = |count| format!("its record count is {count}, but {MANIFEST} lists {}", listed.records);
        let mut cause = match self.read(path, listed.whole()) {
            Ok((count, _)) if count == listed.records => return Ok(None),
            Ok((count, _)) => miscount(count),
            Err(error) if (self.is_cancelled)() => return Err(error),
            Err(error) => format!("{error:#}"),
        };
        if let Some(length) = path.metadata().ok().map(|file| file.len()).filter(|length| *length != listed.bytes) {
            cause += &format!("; if you edited the file, update its records and bytes ({length}) in {MANIFEST}");
        }

        let parts = intact_parts(path, listed.bytes)?;
        let mut gaps = Vec::new();
        let mut after_ms = None;
        let mut intact = 0;
        for part in &parts {
            let (count, Some((first_ms, last_ms))) = self.read(path, [part.clone()].into())? else { continue };
            if part.start > 0 {
                // Lost records can share this arrival time, and `--until` is exclusive.
                gaps.push((after_ms, Some(first_ms + 1)));
            }
            after_ms = Some(last_ms);
            intact += count;
        }
        if parts.back().is_none_or(|last| last.end < listed.bytes) {
            gaps.push((after_ms, listed.until_ms.map(|until_ms| until_ms.saturating_add(1))));
        }

        let intact_ms = gaps.first().and_then(|(from_ms, _)| *from_ms);
        let gaps: Vec<String> = gaps.into_iter().take(LOGGED_GAPS_MAX).map(range_options).collect();
        let lost = listed.records.checked_sub(intact).with_context(|| miscount(intact))?;
        tracing::warn!(?path, lost, intact, ?gaps, cause, "a file of the export is corrupt");
        Ok(Some(Salvage { parts, lost, intact_ms }))
    }

    /// Returns the number of records, and the arrival times of the first and the last.
    fn read(&mut self, path: &Path, parts: Parts) -> anyhow::Result<(u64, Option<(u64, u64)>)> {
        let mut lines = Lines::new(path, parts);
        let mut period = None;
        loop {
            ensure!(!(self.is_cancelled)(), "the check was interrupted");
            let (records, _) = lines.page()?;
            let Some(last) = records.last() else { return Ok((lines.count, period)) };
            period.get_or_insert((records[0].arrival_ms, 0)).1 = last.arrival_ms;
            self.records += records.len();
            if self.reported.elapsed() > REPORT_INTERVAL {
                self.reported = Instant::now();
                tracing::info!(records = self.records, "checking the export");
            }
        }
    }
}
