//! Checks that a target is a copy of the source, before a take-over changes its tag or its shards.

use crate::compare::Window;
use crate::layout::{self, Twins};
use crate::reader::Position;
use crate::record::BATCH_RECORDS_MAX;
use crate::source::{Pages, Source};
use crate::stream::{Shards, Stream};
use anyhow::{bail, ensure};
use futures::{StreamExt, TryStreamExt};
use std::collections::{BTreeMap, HashSet};

const SHARDS_AT_ONCE: usize = 16;

pub(crate) struct TakeOver<'a> {
    pub source: &'a Source,
    pub from_ms: Option<u64>,
    pub allows_foreign_records: bool,
}

/// What the target's tag says about the source of its records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    SameSource,
    OtherSource,
    /// A tag of 0.2.0.
    Unidentified,
}

#[derive(PartialEq, Eq)]
enum Content {
    Empty,
    Copies,
    Foreign,
}

impl TakeOver<'_> {
    /// It only reads. The run compares the remaining records of each twin before it writes to it or closes it.
    pub async fn check(mut self, target: &Stream, owner: Option<Owner>) -> anyhow::Result<()> {
        // Another stream may continue a copy only if it has the same records, as another copy of the source does.
        self.allows_foreign_records &= owner != Some(Owner::OtherSource);
        self.compare(target, owner).await
    }

    async fn compare(&self, target: &Stream, owner: Option<Owner>) -> anyhow::Result<()> {
        // The target is always read first, because its mirror may still be running.
        let listed = target.list().await?;
        let shards = self.source.shards().await?;
        let originals = &pair(&shards, &listed);
        let reads = futures::stream::iter(listed.keys())
            .map(|id| async move { anyhow::Ok((id, self.inspect(target, id, originals.get(id).copied()).await?)) });
        let contents: BTreeMap<_, _> = reads.buffer_unordered(SHARDS_AT_ONCE).try_collect().await?;

        let rejected = format!(
            "the target stream {} is not a copy of {}, and was left unchanged",
            target.name,
            self.source.name()
        );
        let foreign = contents.iter().find(|(_, content)| **content == Content::Foreign).map(|(id, _)| id);
        let has_copies = contents.values().any(|content| *content == Content::Copies);
        ensure!(
            owner != Some(Owner::OtherSource) || (has_copies && foreign.is_none()),
            "{rejected}: it belongs to a mirror or an import of another source stream. Name a new stream with \
             --target-stream"
        );

        let is_related = has_copies || owner == Some(Owner::SameSource);
        match foreign {
            Some(id) if !self.allows_foreign_records => bail!(
                "the target stream {} was left unchanged: its {id} begins with other records than this run. {}",
                target.name,
                self.advice(is_related)
            ),
            Some(_) => ensure!(
                is_related || originals.len() == shards.len(),
                "{rejected}: it has other shards and other records. Name a new stream with --target-stream"
            ),
            None => ensure!(
                owner.is_none()
                    || !originals.is_empty()
                    || layout::initial_count(&listed) == layout::initial_count(&shards),
                "{rejected}: it has other shards, and belongs to another mirror. Name a new stream with --target-stream"
            ),
        }

        if foreign.is_some() && !has_copies {
            tracing::warn!(
                "the target has none of this run's first records, so an export or a period may be missing before them"
            );
        }
        Ok(())
    }

    fn advice(&self, is_related: bool) -> &'static str {
        if !is_related {
            "Nothing shows that it is a copy of this source. Check --target-stream, and that this run starts where the \
             first copy did"
        } else if self.source.archive().is_some() {
            "If earlier exports were imported into it, repeat the last import with --take-over \
             --allow-foreign-records. That restores the state, so that the next import notices a missing export"
        } else {
            "If the first copy had a --from, pass the exact --from that its first run logged. If the originals have \
             expired, or another producer wrote to the copy, add --allow-foreign-records"
        }
    }

    async fn inspect(&self, target: &Stream, id: &str, original: Option<&String>) -> anyhow::Result<Content> {
        let mut copies = Window::new(Pages::of_stream(target, id, Position::Oldest));
        copies.fill(1, |_| true).await?;
        if copies.records.is_empty() {
            return Ok(Content::Empty);
        }
        let Some(original) = original else { return Ok(Content::Foreign) };
        let mut originals = Window::new(self.source.read(original, Position::resume(None, self.from_ms)));
        originals.fill(1, |_| true).await?;
        let is_copy = match originals.records.first().map(|first| first.digest) {
            None => false,
            Some(_) if self.allows_foreign_records => has_any(copies, digests(&originals)).await?,
            Some(first) => {
                // Only AWS can store a batch without its first record.
                has_all(originals, digests(&copies)).await?
                    && (!target.endpoint.is_anabranch.get() || has_all(copies, [first].into()).await?)
            }
        };
        Ok(if is_copy { Content::Copies } else { Content::Foreign })
    }
}

/// The source's shards by the ids of the twins that a run would find without a reshard.
fn pair<'a>(source: &'a Shards, target: &'a Shards) -> BTreeMap<&'a String, &'a String> {
    let mut originals = BTreeMap::new();
    let mut twins = Twins::new();
    let mut unpaired = HashSet::new();
    for (id, shard) in source {
        let is_reached = !shard.parents.iter().any(|parent| unpaired.contains(parent));
        if let Some(twin) = layout::find(target, &twins, shard.hash_keys).filter(|_| is_reached) {
            twins.insert(twin.clone(), true);
            originals.insert(twin, id);
        } else {
            unpaired.insert(id);
        }
    }
    originals
}

/// Those of the first batch at most.
fn digests(window: &Window<'_>) -> HashSet<u64> {
    window.records.iter().take(BATCH_RECORDS_MAX).map(|record| record.digest).collect()
}

/// Searches the shard's start. A copy is at most a batch away from the position of its original.
async fn has_all(mut shard: Window<'_>, mut wanted: HashSet<u64>) -> anyhow::Result<bool> {
    for at in 0..2 * BATCH_RECORDS_MAX {
        shard.fill(at + 1, |_| true).await?;
        let Some(record) = shard.records.get(at) else { break };
        if wanted.remove(&record.digest) && wanted.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Searches the whole shard.
async fn has_any(mut shard: Window<'_>, wanted: HashSet<u64>) -> anyhow::Result<bool> {
    while !shard.records.is_empty() {
        if shard.records.drain(..).any(|record| wanted.contains(&record.digest)) {
            return Ok(true);
        }
        shard.fill(1, |_| true).await?;
    }
    Ok(false)
}
