//! Finds the position in a twin before which every record is processed. Any doubt ends in an earlier position.

use super::{Checkpoint, Checkpoints, MovedCheckpoint};
use crate::compare::{Window, align};
use crate::layout::ancestors;
use crate::reader::{Position, Reader};
use crate::record::{BATCH_RECORDS_MAX, Record, order, rfc3339};
use crate::source::Pages;
use crate::state::{CopyProgress, Entry, State, scan};
use crate::stream::{Shards, Stream};
use anyhow::{Context, ensure};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeMap;
use std::path::Path;

const BEHIND: &str = "the application is ahead of the mirror; let `anabranch mirror run` catch up first";
const SHARDS_AT_ONCE: usize = 8;

impl Checkpoint {
    fn covers(&self, number: &str, arrival_ms: u64) -> bool {
        match self {
            Checkpoint::Start | Checkpoint::Latest => false,
            Checkpoint::Time(ms) => arrival_ms < *ms,
            Checkpoint::Record(last, _) => order(number, last).is_le(),
            Checkpoint::End => true,
        }
    }
}

/// Returns the checkpoints of the twins, and a report.
pub(super) async fn all(
    source: &Stream,
    target: &Stream,
    state: &State,
    path: &Path,
    mut checkpoints: Checkpoints,
) -> anyhow::Result<(Checkpoints, Vec<MovedCheckpoint>)> {
    let mut lineage = state.shards.clone();
    lineage.extend(source.shards.borrow().clone());
    add_finished_parents(&mut checkpoints, &lineage);
    let anchors = &find_anchors(path, state, &checkpoints)?;

    let checkpoints = &checkpoints;
    let listed = &target.shards.borrow().clone();
    let twins = state.twins();
    let audited = &ancestors(listed, |id| twins.contains_key(id));
    let none = &CopyProgress::default();
    let results = futures::stream::iter(lineage.keys()).map(|shard| async move {
        let checkpoint = checkpoints.get(shard).unwrap_or(&Checkpoint::Start);
        let newest = state.progress.get(shard).unwrap_or(none);
        let anchor = anchors.get(shard).unwrap_or(none);
        let may_end = newest.twin.as_ref().is_some_and(|twin| audited.contains(twin) || !listed.contains_key(twin));
        let translation =
            Translation { source, target, shard, checkpoint, newest, anchor, may_end, from_ms: state.header.from_ms };
        translation.run().await.with_context(|| format!("cannot translate the checkpoint of {shard}"))
    });

    let results: Vec<_> = results.buffered(SHARDS_AT_ONCE).try_collect().await?;
    Ok(results.into_iter().flatten().map(|(at, moved)| ((moved.target_shard_id.clone(), at), moved)).unzip())
}

/// Consumers forget a finished shard once its children have started, so its checkpoint is implied.
fn add_finished_parents(checkpoints: &mut Checkpoints, lineage: &Shards) {
    for (id, shard) in lineage.iter().rev() {
        if checkpoints.contains_key(id) {
            for parent in &shard.parents {
                checkpoints.entry(parent.clone()).or_insert(Checkpoint::End);
            }
        }
    }
}

/// The *anchor* of each shard: its last saved progress that is audited and not after its checkpoint. It pairs an
/// original with its copy, so the comparison of both streams can start there.
fn find_anchors(
    path: &Path,
    state: &State,
    checkpoints: &Checkpoints,
) -> anyhow::Result<BTreeMap<String, CopyProgress>> {
    let mut anchors = BTreeMap::new();
    scan(path, |entry| {
        if let Entry::Progress(id, old) = entry
            && let Some((checkpoint, number)) = checkpoints.get(&id).zip(old.source.as_ref())
            && checkpoint.covers(number, old.covered_ms)
            && let Some(newest) = state.progress.get(&id)
            && newest.unaudited.as_ref().is_none_or(|start| old.records <= start.records)
        {
            anchors.insert(id, old);
        }
        Ok(())
    })?;
    Ok(anchors)
}

/// Gives every shard of the target a checkpoint. The ancestors of twins that are no twins themselves are empty.
pub(super) fn complete(shards: &Shards, mut twins: Checkpoints) -> Checkpoints {
    let ancestors = ancestors(shards, |id| twins.contains_key(id));
    let mut all = Checkpoints::new();
    for (id, shard) in shards {
        let may_start = shard.parents.iter().all(|parent| all.get(parent).is_none_or(|at| *at == Checkpoint::End));
        let own = twins.remove(id).or(ancestors.contains(id).then_some(Checkpoint::End));
        all.insert(id.clone(), own.filter(|_| may_start).unwrap_or(Checkpoint::Start));
    }
    all
}

struct Translation<'a> {
    source: &'a Stream,
    target: &'a Stream,
    shard: &'a str,
    checkpoint: &'a Checkpoint,
    newest: &'a CopyProgress,
    /// The last saved progress that the checkpoint covers, and that follows no unnoticed foreign record.
    anchor: &'a CopyProgress,
    /// The twin has expired, or the mirror has read it to its end since it closed.
    may_end: bool,
    from_ms: Option<u64>,
}

impl Translation<'_> {
    /// `None` for a shard that neither the mirror nor the application has started.
    async fn run(&self) -> anyhow::Result<Option<(Checkpoint, MovedCheckpoint)>> {
        // This read also rejects the sequence numbers of another stream.
        let next_ms = self.first_unprocessed_ms().await?;
        if let Some((next_ms, from_ms)) = next_ms.zip(self.from_ms) {
            ensure!(
                next_ms >= from_ms,
                "the mirror began at {}, and did not copy an earlier record that is unprocessed. Let the application \
                 pass that time on the source first",
                rfc3339(from_ms)
            );
        }

        let Some(twin) = &self.newest.twin else {
            ensure!(!matches!(self.checkpoint, Checkpoint::Record(..) | Checkpoint::End), BEHIND);
            return Ok(None);
        };
        let (translated, exact) = if *self.checkpoint == Checkpoint::End {
            ensure!(self.newest.done, BEHIND);
            // The twin of a merge's parent stays open until the other parent is copied.
            (if self.may_end { Checkpoint::End } else { after(self.newest.target.clone(), None) }, self.may_end)
        } else {
            self.locate(twin, next_ms).await?
        };

        let moved = MovedCheckpoint {
            source_shard_id: self.shard.to_owned(),
            source_checkpoint: self.checkpoint.text().to_owned(),
            target_shard_id: twin.clone(),
            target_checkpoint: translated.text().to_owned(),
            exact: exact && *self.checkpoint != Checkpoint::Latest,
        };
        Ok(Some((translated, moved)))
    }

    async fn first_unprocessed_ms(&self) -> anyhow::Result<Option<u64>> {
        let first = |position| Reader::new(self.source, self.shard, position).first();
        let position = match self.checkpoint {
            Checkpoint::End | Checkpoint::Latest => return Ok(None),
            Checkpoint::Start => Position::Oldest,
            Checkpoint::Time(ms) => Position::Time(*ms),
            Checkpoint::Record(number, part) => {
                if let Some(part) = part
                    && let Some(record) = first(Position::At(number.clone())).await?
                    && last_part(&record).is_some_and(|last| last > *part)
                {
                    return Ok(Some(record.arrival_ms));
                }
                Position::After(number.clone())
            }
        };
        Ok(first(position).await?.map(|record| record.arrival_ms))
    }

    /// Compares both shards from the anchor to the checkpoint.
    async fn locate(&self, twin: &str, next_ms: Option<u64>) -> anyhow::Result<(Checkpoint, bool)> {
        let mut original = self.anchor.source.clone();
        let mut copy = self.anchor.target.clone();
        let horizon_ms = self.target.horizon_ms();
        let written_ms = self.anchor.written_ms.max(self.target.summary.borrow().identity.created_ms);
        if written_ms < horizon_ms {
            // Copies after the anchor may have expired, so counting from it could pass unprocessed ones.
            ensure!(
                next_ms.is_none_or(|next_ms| next_ms >= horizon_ms),
                "unprocessed records are older than the target's retention; let the application process them on the \
                 source first"
            );
            return Ok((Checkpoint::Start, false));
        }

        let start = Position::resume(original.as_ref(), self.from_ms);
        let mut originals = Window::new(Pages::of_stream(self.source, self.shard, start));
        let mut copies = Window::new(Pages::of_stream(self.target, twin, Position::resume(copy.as_ref(), None)));
        loop {
            originals
                .fill(BATCH_RECORDS_MAX, |record| self.checkpoint.covers(&record.number, record.arrival_ms))
                .await?;
            copies.fill(originals.records.len(), |_| true).await?;
            let common = align(&originals.records, &copies.records).common;
            if common == 0 {
                break;
            }
            original = originals.records.drain(..common).next_back().map(|record| record.number);
            copy = copies.records.drain(..common).next_back().map(|record| record.number);
        }

        ensure!(originals.records.is_empty() || !copies.records.is_empty(), BEHIND);
        // An aggregate is copied whole and in its place, so a position inside it is valid in its copy too.
        Ok(match self.checkpoint {
            Checkpoint::Record(number, part) if Some(number) == original.as_ref() => (after(copy, *part), true),
            Checkpoint::Record(..) => (after(copy, None), false),
            _ => (after(copy, None), *self.checkpoint == Checkpoint::Start),
        })
    }
}

fn after(number: Option<String>, part: Option<u64>) -> Checkpoint {
    number.map_or(Checkpoint::Start, |number| Checkpoint::Record(number, part))
}

fn last_part(record: &Record) -> Option<u64> {
    let data = base64_simd::STANDARD.decode_to_vec(&record.base64).ok()?;
    Some(anabranch_client::unpack_aggregate(&data.into())?.last()?.index)
}
