//! Lists the objects after those of a row, and follows their headers back to it.

use super::objects::{Fault, TierObjects};
use super::plan::chain::{Chain, Listed, without_copies};
use anabranch_s3::StoreError;
use anabranch_shard::{Extension, ObjectHeader, ObjectName, Source, TierRow, plain_chunk_bytes, tier_folder};
use anabranch_types::{Counter, ShardId};

/// So many unreadable headers are passed at each end of a folder.
pub(super) const UNREADABLE_MAX: usize = 1_000;

impl TierObjects {
    /// The objects of `source` that could continue `row`, by ascending generation.
    pub(super) async fn newer(&self, source: Source, shard: ShardId, row: &TierRow) -> Result<Vec<Listed>, StoreError> {
        let lowest = row.next.checked_sub(1).map_or(0, |last| row.run_of(last).generation);
        self.generations(source, shard, row.next, |generation| generation >= lowest).await
    }

    /// The objects from `number` on, in each wanted generation.
    pub(super) async fn generations(
        &self,
        (cluster, stream): Source,
        shard: ShardId,
        number: u64,
        is_wanted: impl Fn(u8) -> bool,
    ) -> Result<Vec<Listed>, StoreError> {
        let names = self.folders(&tier_folder(cluster, stream, Some(shard))).await?;
        let mut found = Vec::new();
        for generation in 0..=Counter::GENERATION_MAX {
            if names.contains(&generation.to_string()) && is_wanted(generation) {
                found.extend(self.list_from(ObjectName { cluster, stream, shard, number, generation }).await?);
            }
        }
        Ok(found)
    }

    async fn list_from(&self, from: ObjectName) -> Result<Option<Listed>, StoreError> {
        let numbers = self.numbers(&from.folder(), from.number).await?;
        Ok(numbers.map(|numbers| Listed { first: ObjectName { number: numbers.start, ..from }, end: numbers.end }))
    }

    /// Reads the headers that an empty `chain` needs to lead from the newest of `listed` back to `row`.
    pub(super) async fn follow(
        &self,
        mut chain: Chain,
        row: &TierRow,
        listed: &[Listed],
    ) -> Result<Option<Extension>, String> {
        for folder in listed.iter().rev() {
            let numbers = chain.wanted(folder);
            let last = self.first_readable(folder, numbers.clone().rev()).await?;
            if let Some(last) = last.filter(|last| chain.fits(last)) {
                let first = self.first_readable(folder, numbers.clone()).await?.unwrap_or(last.clone());
                chain.prepend(numbers, first, last);
            }
        }

        let Some((mut extension, newest)) = chain.join(row) else { return Ok(None) };
        extension.uploaded_bytes = extension.uploaded_bytes.saturating_add(self.plain_bytes(&newest).await?);
        Ok(Some(extension))
    }

    pub(super) async fn without_copies(&self, listed: &[Listed]) -> Result<Vec<Listed>, StoreError> {
        let mut ends = Vec::new();
        for folder in listed {
            let newest = self.first_readable(folder, (folder.first.number..folder.end).rev()).await?;
            ends.extend(newest.map(|header| (*folder, header.last().arrival)));
        }
        Ok(without_copies(ends))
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
