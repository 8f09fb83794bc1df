//! The rows that store the queues of a group.

use crate::codec::{Malformed, decode, encode};
use crate::pending::{Pending, RecordKey};
use crate::queue::Queue;
use crate::state::{QueueKey, Queues};
use anabranch_types::{Counter, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The first key of this state's rows. Its own row holds the applied index.
pub const ROWS_FROM: &[u8] = b"Q";
/// The first key after this state's rows.
pub const ROWS_TO: &[u8] = b"R";
/// Records with adjacent counters share a row, because they are mostly delivered and acknowledged together.
const PAGE_COUNTERS: u64 = 32;

/// A key with its new value, or with `None` if the row is deleted.
pub type RowChange = (Vec<u8>, Option<Vec<u8>>);

/// One row of a queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Part {
    Head,
    Cursor(ShardId),
    Page(RecordKey),
}

impl Part {
    pub fn key(self, queue: QueueKey) -> Vec<u8> {
        [ROWS_FROM, &encode(&(queue, self))].concat()
    }
}

pub(crate) fn page_of((shard, counter): RecordKey) -> RecordKey {
    (shard, Counter::from_bits(counter.bits() / PAGE_COUNTERS * PAGE_COUNTERS).unwrap_or(counter))
}

pub(crate) fn applied_row(log_index: u64) -> RowChange {
    (ROWS_FROM.to_vec(), Some(encode(&log_index)))
}

impl Queue {
    pub(crate) fn parts(&self) -> BTreeSet<Part> {
        let pages = self.pending.records().keys().map(|key| Part::Page(page_of(*key)));
        self.cursors.keys().copied().map(Part::Cursor).chain(pages).chain([Part::Head]).collect()
    }

    pub(crate) fn row(&self, part: Part) -> Option<Vec<u8>> {
        match part {
            Part::Head => Some(encode(&(self.applied, self.clock_ms, self.map_version))),
            Part::Cursor(shard) => self.cursors.get(&shard).map(encode),
            Part::Page(page) => {
                let records = self.pending.records().range(page..).take_while(|(key, _)| page_of(**key) == page);
                let records: Vec<_> = records.map(|(key, record)| (key.1, record)).collect();
                (!records.is_empty()).then(|| encode(&records))
            }
        }
    }
}

impl Queues {
    /// Adds a stored row. Their order does not matter.
    ///
    /// # Errors
    /// [`Malformed`] if it is corrupt or from a newer version.
    pub fn load_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), Malformed> {
        if key == ROWS_FROM {
            self.applied = decode(value)?;
            return Ok(());
        }
        let (key, part): (QueueKey, Part) = decode(key.strip_prefix(ROWS_FROM).ok_or(Malformed::Layout)?)?;
        let queue = self.queues.entry(key).or_default();
        match part {
            Part::Head => (queue.applied, queue.clock_ms, queue.map_version) = decode(value)?,
            Part::Cursor(shard) => _ = queue.cursors.insert(shard, decode(value)?),
            Part::Page((shard, _)) => {
                for (counter, record) in decode::<Vec<(Counter, Pending)>>(value)? {
                    queue.pending.set((shard, counter), Some(record));
                }
                queue.pending.changed.clear();
            }
        }
        Ok(())
    }

    /// A digest of the state (I9). It is 0 without queues, so that builds without them agree.
    pub fn hash(&self) -> u64 {
        let rows = self.queues.iter().flat_map(|(key, queue)| {
            queue.parts().into_iter().flat_map(move |part| [part.key(*key), queue.row(part).unwrap_or_default()])
        });
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        rows.for_each(|bytes| digest.update(&bytes));
        digest.finalize()
    }
}
