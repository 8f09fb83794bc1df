//! The part of a backup that only names objects of the tier (docs/internals/design/tiering.md#backups).

mod adopt;
mod check;
mod copy;
mod losses;
mod objects;
mod reserve;

pub use adopt::{Adopted, adopt_tier};
pub(crate) use check::ReferenceImport;
pub use losses::{Losses, lost_borrowed_records};
pub(crate) use objects::TierReader;

use crate::call::Call;
use crate::error::{BackupError, unreadable};
use crate::job::Job;
use crate::manifest::{Manifest, Position, Records, time_of};
use crate::outage::available;
use crate::upload::Upload;
use anabranch_catalog::{ShardMap, TierSettings};
use anabranch_cluster::{NodeError, pack, unpack};
use anabranch_shard::{TierRow, counter_after};
use anabranch_types::{ClusterId, Counter, RecordMark, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The objects of one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(Vec<u8>, Timestamp)", into = "(Vec<u8>, Timestamp)")]
pub(crate) struct Reference {
    /// From [`TierRow::referenced`].
    pub row: TierRow,
    /// No object with a visible record is deleted before this time, unless the grace period is shortened.
    pub kept_until: Timestamp,
}

impl TryFrom<(Vec<u8>, Timestamp)> for Reference {
    type Error = &'static str;

    fn try_from((row, kept_until): (Vec<u8>, Timestamp)) -> Result<Self, Self::Error> {
        let row = TierRow::decode(&row).ok().filter(|row| row.uploaded.is_some()).ok_or("an invalid row")?;
        Ok(Reference { row, kept_until })
    }
}

impl From<Reference> for (Vec<u8>, Timestamp) {
    fn from(reference: Reference) -> Self {
        (reference.row.encode(), reference.kept_until)
    }
}

impl Reference {
    pub fn last(&self) -> RecordMark {
        self.row.uploaded.expect("a referenced row has an object")
    }
}

/// The references of a backup, as the commands print them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TierReferences {
    /// The records that only the tier has, before compression.
    pub bytes: u64,
    /// In RFC 3339. From then on, the tier can lack records that have expired, or were trimmed or deleted, since the backup.
    pub kept_until: String,
}

impl TierReferences {
    pub(crate) fn of<'a>(references: impl Iterator<Item = &'a Reference> + Clone) -> Option<Self> {
        let kept_until = references.clone().map(|reference| reference.kept_until).min()?.to_rfc3339();
        Some(TierReferences { bytes: references.map(|reference| reference.row.bytes()).sum(), kept_until })
    }
}

/// Turns a replica's reply into that of [`Call::ExportTier`]. The owner of borrowed objects keeps them `lent_for` longer.
pub(crate) fn exported_row(
    reply: Option<Bytes>,
    map: &ShardMap,
    lent_for: Option<Duration>,
) -> Result<Bytes, NodeError> {
    let (visible_from, row) = reply.as_ref().map(unpack::<Timestamp>).transpose()?.unwrap_or_default();
    let grace = map.tier().map(TierSettings::grace).unwrap_or_default().min(lent_for.unwrap_or(Duration::MAX));
    Ok(pack(&(!row.is_empty()).then_some((visible_from, grace)), &row))
}

fn reads_other_folder(row: &TierRow, own: ClusterId) -> bool {
    let mut visible = row.runs().filter(|(_, numbers)| numbers.end > row.first);
    visible.any(|(run, _)| run.source.is_some_and(|(cluster, _)| cluster != own))
}

impl Job<'_> {
    /// A backup does not read the objects that it refers to, so it lists no gap for these records.
    pub(crate) fn warn_of_given_up_records(&self, manifest: &Manifest) {
        let references = manifest.streams.values().flat_map(|records| records.tier.values());
        let shards = references.filter(|reference| !reference.row.lost.is_empty()).count();
        if shards > 0 {
            self.warn(format!(
                "the backup refers to records that were given up in the tier (shards: {shards}), so its restore may need \
                 --allow-gaps: `anabranch tier verify STREAM` lists them"
            ));
        }
    }
}

impl Upload<'_> {
    /// The shard's objects, and the time before which its records have expired.
    pub(crate) async fn reference(
        &self,
        uid: StreamUid,
        shard: ShardId,
    ) -> Result<Option<(Reference, Timestamp)>, BackupError> {
        let asked = self.job.env.clock.wall();
        let reply = self.node.query::<Option<(Timestamp, Duration)>>(Call::ExportTier(uid, shard), &[]).await;
        let Some((Some((visible_from, grace)), row)) = available(reply)? else { return Ok(None) };
        let own = ClusterId(self.start.cluster.id);
        let Some(row) = TierRow::decode(&row).map_err(unreadable)?.referenced((own, uid)) else { return Ok(None) };

        // A period cannot express a deadline that has passed. An owner's deadline follows the restored backup.
        let restored = self.start.cluster.restored_from.as_deref().and_then(time_of);
        let mut kept_until = restored.filter(|_| grace.is_zero()).map_or(asked.plus(grace), |time| time.min(asked));

        // A stopped node cannot report an adoption, so other clusters' objects keep the deadline of the last backup.
        if self.is_salvage && reads_other_folder(&row, own) {
            let last = self.streams.get(&uid).and_then(|records| records.tier.get(&shard));
            kept_until = kept_until.min(last.map(|last| last.kept_until).or(restored).unwrap_or(asked));
        }
        Ok(Some((Reference { row, kept_until }, visible_from)))
    }
}

impl Records {
    /// Moves the shard's position past the objects of `reference`.
    pub fn refer(&mut self, shard: ShardId, reference: Reference, visible_from: Timestamp) {
        let last = reference.last();
        let known = self.shards.get(&shard).copied();
        if known.is_none_or(|known| known.last < last.counter) {
            let visible_from = known.map_or(visible_from, |known| known.visible_from.max(visible_from));
            self.shards.insert(shard, Position { last: last.counter, arrival: last.arrival, visible_from });
        }
        // After a recovery, the cluster can know fewer objects. The segments no longer have the records of the others.
        if self.referenced_to(shard) <= last.counter.next() {
            self.tier.insert(shard, reference);
        }
    }

    /// Lets a merge start from these earlier records. The segments that `later` has dropped may be deleted.
    pub fn keep_only_from(&mut self, later: &Records) {
        self.history.clone_from(&later.history);
        let kept: BTreeSet<&String> = later.segments.iter().map(|segment| &segment.object.name).collect();
        self.segments.retain(|segment| kept.contains(&segment.object.name));
        for (shard, reference) in &later.tier {
            let visible_from = later.shards.get(shard).map(|position| position.visible_from).unwrap_or_default();
            self.refer(*shard, reference.clone(), visible_from);
        }
    }

    /// The counter from which the segments must have the shard's records.
    pub fn referenced_to(&self, shard: ShardId) -> Counter {
        counter_after(self.tier.get(&shard).map(Reference::last))
    }
}
