//! Lists the objects after those of a row, and follows their headers back to it.

use super::objects::{Fault, TierObjects};
use anabranch_s3::StoreError;
use anabranch_shard::{Extension, ObjectHeader, ObjectName, Run, Source, TierRow, plain_chunk_bytes, tier_folder};
use anabranch_types::{Counter, RecordMark, ShardId, Timestamp};
use std::fmt;

/// So many unreadable headers are passed at each end of a folder.
const UNREADABLE_MAX: usize = 1_000;

/// Objects of one generation. Some of them may be missing.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listed {
    pub first: ObjectName,
    pub end: u64,
}

impl Listed {
    pub fn name(&self, number: u64) -> ObjectName {
        ObjectName { number, ..self.first }
    }
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {:012}", self.first.key(), self.end - 1)
    }
}

/// Stands for the unknown last record of an object whose header is unreadable.
fn generation_end(generation: u8) -> Counter {
    if generation < Counter::GENERATION_MAX { Counter::new(generation + 1, 0, 0) } else { Counter::END }.previous()
}

/// Whether `later` can be of the same history as the objects below `next`, which end with `last`.
fn follows(later: &ObjectHeader, next: u64, last: Option<RecordMark>) -> bool {
    let is_unknown = |own: &RecordMark| (0..later.name.generation).map(generation_end).any(|end| end == own.counter);
    if let Some(own) = later.previous.filter(is_unknown) {
        return last.is_none_or(|last| last.counter <= own.counter);
    }
    if later.name.number == next {
        return later.previous == last;
    }
    last.zip(later.previous).is_none_or(|(last, own)| last.counter <= own.counter && last.arrival <= own.arrival)
}

impl TierObjects {
    /// The objects of `source` that could continue `row`, by ascending generation.
    pub(super) async fn newer(&self, source: Source, shard: ShardId, row: &TierRow) -> Result<Vec<Listed>, StoreError> {
        let (cluster, stream) = source;
        let names = self.folders(&tier_folder(cluster, stream, Some(shard))).await?;

        let lowest = row.next.checked_sub(1).map_or(0, |last| row.run_of(last).generation);
        let mut found = Vec::new();
        for generation in lowest..=Counter::GENERATION_MAX {
            if names.contains(&generation.to_string()) {
                found
                    .extend(self.list_from(ObjectName { cluster, stream, shard, number: row.next, generation }).await?);
            }
        }
        Ok(found)
    }

    pub(super) async fn list_from(&self, from: ObjectName) -> Result<Option<Listed>, StoreError> {
        let numbers = self.numbers(&from.folder(), from.number).await?;
        Ok(numbers.map(|numbers| Listed { first: ObjectName { number: numbers.start, ..from }, end: numbers.end }))
    }

    /// The chain from `row` to the newest object below `end`. Of two objects with one number, the later generation has
    /// replaced the other. `own` is the folder of a shard that was `created` at this time.
    pub(super) async fn chain(
        &self,
        (own, created): (Source, Timestamp),
        row: &TierRow,
        listed: &[Listed],
        end: u64,
    ) -> Result<Option<Extension>, String> {
        let mut runs: Vec<Run> = Vec::new();
        let mut oldest: Option<ObjectHeader> = None;
        let mut newest = None;
        for folder in listed.iter().rev() {
            let numbers = folder.first.number..folder.end.min(runs.first().map_or(end, |run| run.first));
            let Some(last) = self.first_readable(folder, numbers.clone().rev()).await? else { continue };
            let generation = folder.first.generation;
            let source = Some((folder.first.cluster, folder.first.stream)).filter(|source| *source != own);
            let fits = match &oldest {
                Some(later) => {
                    generation < later.name.generation && follows(later, last.name.number + 1, Some(last.last()))
                }
                // Only an own object shows where the borrowed ones end. An older one is of another shard with this name.
                None => source.is_none() && last.last().arrival >= created,
            };
            if fits {
                runs.insert(0, Run { first: numbers.start, generation, source });
                oldest = Some(self.first_readable(folder, numbers.clone()).await?.unwrap_or(last.clone()));
                newest.get_or_insert((last, numbers.end));
            }
        }

        let Some((oldest, (newest, next))) =
            oldest.filter(|oldest| follows(oldest, row.next, row.uploaded)).zip(newest)
        else {
            return Ok(None);
        };
        let starts_later = row.next == 0 && runs[0].first > 0;
        runs[0].first = if starts_later { oldest.name.number } else { row.next };
        // Readers must meet the unreadable objects at the end too.
        let mut uploaded = newest.last();
        if next > newest.name.number + 1 {
            uploaded.counter = generation_end(newest.name.generation);
        }
        Ok(Some(Extension {
            runs,
            previous: if starts_later { oldest.previous } else { row.uploaded },
            earlier_bytes: if starts_later { oldest.earlier_bytes } else { row.uploaded_bytes },
            oldest: oldest.last(),
            next,
            uploaded,
            uploaded_bytes: newest.earlier_bytes.saturating_add(self.plain_bytes(&newest).await?),
        }))
    }

    /// Removes the generations that ended before an earlier one did. A copy of the disks wrote them beside its original.
    pub(super) async fn without_copies(&self, listed: &[Listed]) -> Result<Vec<Listed>, StoreError> {
        let mut kept = Vec::new();
        let mut latest = Timestamp::EPOCH;
        for folder in listed {
            let newest = self.first_readable(folder, (folder.first.number..folder.end).rev()).await?;
            if let Some(arrival) = newest.map(|header| header.last().arrival).filter(|arrival| *arrival >= latest) {
                latest = arrival;
                kept.push(*folder);
            }
        }
        Ok(kept)
    }

    async fn first_readable(
        &self,
        folder: &Listed,
        numbers: impl Iterator<Item = u64> + Send,
    ) -> Result<Option<ObjectHeader>, StoreError> {
        for number in numbers.take(UNREADABLE_MAX) {
            if let Some(header) = self.header(folder.name(number)).await?.ok() {
                return Ok(Some(header));
            }
        }
        Ok(None)
    }

    /// The bytes of an object before compression, up to its first unreadable page.
    pub(super) async fn plain_bytes(&self, header: &ObjectHeader) -> Result<u64, String> {
        let pages = Vec::from_iter(header.pages());
        let mut read = 0;
        let mut bytes = 0;
        while let Some(&page) = pages.get(read) {
            let run = match self.run_from(header, page).await {
                Ok(run) => run,
                Err(Fault::Unreadable { .. }) => break,
                Err(Fault::Unreachable(cause)) => return Err(cause),
            };
            read += run.len();
            let chunks = run.iter().flat_map(|(_, chunks)| chunks);
            bytes += chunks.map(|chunk| plain_chunk_bytes(chunk.value()) as u64).sum::<u64>();
        }
        Ok(bytes)
    }
}
