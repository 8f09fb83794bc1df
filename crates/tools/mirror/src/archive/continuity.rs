//! Checks that an export follows earlier ones without a gap. Sequence numbers cannot show one, so times are compared.

use super::{Archive, Manifest, file_of};
use crate::metrics::count_gaps;
use crate::reader::Position;
use crate::record::{Record, order, rfc3339};
use crate::state::{CopyProgress, State};
use anyhow::ensure;
use std::collections::BTreeMap;
use std::path::Path;

/// An export of 0.2.0 has its period only in its state file.
pub(super) fn complete_period(manifest: &mut Manifest, directory: &Path) {
    if manifest.from_ms.is_none()
        && let Ok(Some(state)) = State::load(&directory.join("export.state"))
    {
        manifest.from_ms = Some(state.header.promised_ms);
        for (id, file) in &mut manifest.shards {
            let progress = state.progress.get(id).filter(|progress| progress.records == file.records);
            file.until_ms = progress.map(|progress| progress.covered_ms);
        }
    }
}

/// Describes each period between two exports of one stream that no export covers.
pub(super) fn missing_periods(archives: &mut [Archive]) -> Vec<String> {
    archives.sort_by_key(Archive::start_ms);
    let mut covered = BTreeMap::new();
    let mut missing = Vec::new();
    for Archive { directory, manifest, .. } in &*archives {
        let Some((start_ms, end_ms)) = manifest.from_ms.zip(manifest.end_ms()) else {
            tracing::warn!(?directory, "the export does not state its period, so it is not compared with others");
            continue;
        };
        let covered_ms = covered.entry(manifest.stream.to_string()).or_insert(start_ms);
        if *covered_ms < start_ms {
            missing.push(format!(
                "no export of {} covers {}. Export that period while the source has it",
                manifest.stream.name,
                period(*covered_ms, start_ms)
            ));
        }
        *covered_ms = end_ms.max(*covered_ms);
    }
    missing
}

fn period(from_ms: u64, until_ms: u64) -> String {
    format!("--from {} --until {}", rfc3339(from_ms), rfc3339(until_ms))
}

impl Archive {
    /// Describes the gaps that `--skip-expired` has left in this export.
    pub(super) fn expiry(&self) -> Option<String> {
        let gaps = self.manifest.shards.values().filter_map(|file| file.expired_ms);
        let (from_ms, until_ms) = gaps.reduce(|all, gap| (all.0.min(gap.0), all.1.max(gap.1)))?;
        Some(format!(
            "{} was continued with --skip-expired, and may lack records that arrived between {} and {}",
            self.directory.display(),
            rfc3339(from_ms),
            rfc3339(until_ms)
        ))
    }

    /// Fails if continuing from `state` could pass records that were never imported. Adds allowed gaps to `state`.
    pub async fn check_continues(&self, state: &mut State) -> anyhow::Result<()> {
        let retention_hours = self.manifest.retention_hours.into();
        // The earlier import may have been interrupted before it started these shards.
        for (id, first) in state.ready() {
            state.progress.insert(id, CopyProgress { retention_hours, ..first });
        }

        let start_ms = self.start_ms();
        let mut gaps = Vec::new();
        let mut is_unsure = false;
        for (id, progress) in &mut state.progress {
            let is_listed = self.manifest.shards.contains_key(id);
            if (is_listed && self.overlaps(id, progress, state.header.from_ms).await?) || progress.done {
                continue;
            }

            let covered_ms = progress.covered_ms.max(progress.imported_ms.unwrap_or(0));
            match start_ms {
                Some(start_ms) if start_ms <= covered_ms => {}
                Some(_) if progress.imported_ms.is_some() => gaps.push(covered_ms),
                _ => is_unsure = true,
            }
            progress.imported_ms = progress.imported_ms.max(start_ms);

            // An export lacks the shards that had expired, but has their descendants.
            let mut newer = self.manifest.shards.range(id.clone()..);
            progress.done =
                !is_listed && newer.any(|(_, file)| file.shard.hash_keys.overlaps(state.shards[id].hash_keys));
        }
        self.report_gaps(&gaps, is_unsure)
    }

    /// `gaps` has the start of each shard's missing period. They all end where this export begins.
    fn report_gaps(&self, gaps: &[u64], is_unsure: bool) -> anyhow::Result<()> {
        if let Some((from_ms, until_ms)) = gaps.iter().min().zip(self.start_ms()) {
            let period = period(*from_ms, until_ms);
            ensure!(
                self.allows_gaps,
                "the target lacks a period before {}, which cannot be added later. First import an export that covers \
                 {period}, or add --allow-gaps",
                self.directory.display()
            );
            tracing::warn!(period, shards = gaps.len(), "skipping a period that no imported export covers");
            count_gaps("missing", gaps.len());
        } else if is_unsure {
            tracing::warn!(
                "an export may be missing before this one: it or the earlier copy does not state its period"
            );
        }
        Ok(())
    }

    /// Whether the shard's file has imported records. Fails if it also has older ones that were not imported.
    async fn overlaps(&self, id: &str, progress: &CopyProgress, from_ms: Option<u64>) -> anyhow::Result<bool> {
        let is_passed = |record: &&Record| {
            progress.done || progress.source.as_ref().is_some_and(|last| order(&record.number, last).is_le())
        };

        let mut reader = self.read(id, Position::resume(None, from_ms));
        let mut count = 0;
        let mut last = None;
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

        let is_aligned = last == progress.source || self.corrupt.get(id).is_some_and(|salvage| salvage.lost > 0);
        ensure!(
            count == 0 || (is_aligned && count <= progress.records),
            "the target has been filled from another export, and continuing would skip records of {}. Import the \
             oldest export first, with a new --target-stream and a new state",
            file_of(&self.directory, id).display()
        );
        Ok(count > 0)
    }
}
