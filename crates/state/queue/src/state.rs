//! All queues of a data group.

use crate::codec::{Malformed, decode, encode};
use crate::entry::{ENTRY_KIND, Entry, Outcome};
use crate::queue::Queue;
use crate::rows::{Part, RowChange, applied_row};
use anabranch_types::{MapVersion, ShardId, StreamUid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueueKey {
    pub stream: StreamUid,
    /// The id in its ARN.
    pub id: u128,
}

/// A queue appears here with its first entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Queues {
    pub(crate) applied: u64,
    pub(crate) queues: BTreeMap<QueueKey, Queue>,
    unused: Queue,
}

impl Queues {
    /// The index of the newest entry that was applied here.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// An unknown queue is empty.
    pub fn get(&self, key: QueueKey) -> &Queue {
        self.queues.get(&key).unwrap_or(&self.unused)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&QueueKey, &Queue)> {
        self.queues.iter()
    }

    pub fn pending_count(&self) -> usize {
        self.queues.values().map(|queue| queue.pending.records().len()).sum()
    }

    /// Applies an encoded [`Entry`], adds its rows to `changes`, and returns its encoded outcome. An entry for a shard that
    /// `has_moved` is stale, because it would report an acknowledgement that the shard's new group never gets.
    ///
    /// # Errors
    /// [`Malformed`]. Nothing has changed, and the replica must stop (D15).
    pub fn apply(
        &mut self,
        log_index: u64,
        entry: &[u8],
        has_moved: impl Fn(StreamUid, ShardId) -> bool,
        changes: &mut Vec<RowChange>,
    ) -> Result<Vec<u8>, Malformed> {
        let (key, entry): (QueueKey, Entry) = decode(entry.strip_prefix(ENTRY_KIND).ok_or(Malformed::Layout)?)?;
        self.applied = log_index;
        changes.push(applied_row(log_index));
        let mut outcome: Option<Outcome> = None;
        match entry {
            _ if entry.names_shard(|shard| has_moved(key.stream, shard)) => {}
            Entry::Batch(_, batch) if batch.after != self.get(key).applied => {}
            Entry::Batch(version, batch) => {
                let shards = batch.claims.iter().map(|claim| claim.record.0).collect();
                self.change((key, version), shards, changes, |queue| outcome = Some(queue.apply(&batch)));
            }
            Entry::Import(version, shard, progress) => {
                self.change((key, version), [shard].into(), changes, |queue| queue.import(shard, progress));
            }
            Entry::Drop => {
                let parts = self.queues.remove(&key).map(|queue| queue.parts()).unwrap_or_default();
                changes.extend(parts.into_iter().map(|part| (part.key(key), None)));
            }
        }
        Ok(encode(&outcome))
    }

    /// Removes the progress of the shards that have left the group.
    pub fn remove_shards(&mut self, shards: &BTreeSet<(StreamUid, ShardId)>, changes: &mut Vec<RowChange>) {
        for (key, queue) in &mut self.queues {
            for (shard, _) in queue.cursors.extract_if(.., |shard, _| shards.contains(&(key.stream, *shard))) {
                let records: Vec<_> = queue.pending.of_shard(shard).map(|(record, _)| *record).collect();
                records.into_iter().for_each(|record| queue.pending.set(record, None));
                let pages = std::mem::take(&mut queue.pending.changed).into_iter().map(Part::Page);
                changes.extend(pages.chain([Part::Cursor(shard)]).map(|part| (part.key(*key), None)));
            }
        }
    }

    /// `edit` may move the cursors of `shards`.
    fn change(
        &mut self,
        (key, version): (QueueKey, MapVersion),
        shards: BTreeSet<ShardId>,
        changes: &mut Vec<RowChange>,
        edit: impl FnOnce(&mut Queue),
    ) {
        let queue = self.queues.entry(key).or_default();
        debug_assert!(queue.pending.changed.is_empty(), "the previous change has written all its rows");
        queue.applied = self.applied;
        queue.map_version = version.0;
        edit(queue);

        let pages = std::mem::take(&mut queue.pending.changed).into_iter().map(Part::Page);
        let parts = shards.into_iter().map(Part::Cursor).chain(pages).chain([Part::Head]);
        changes.extend(parts.map(|part| (part.key(key), queue.row(part))));
    }
}
