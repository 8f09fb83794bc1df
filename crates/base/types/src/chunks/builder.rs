//! Copies chunks into a few large buffers, so that a connection sends many chunks with one write.

use super::chunk::{CheckedChunk, Chunk, HEADER_BYTES, write_string};
use super::{ChunkList, Chunks, RecordMark, RecordOut, Summary};
use crate::record_bytes::ENCRYPTION_OVERHEAD_BYTES;

/// The expanded size of a list, unless it holds a single larger chunk.
pub const CHUNK_LIST_BYTES_MAX: usize = 256 << 10;
/// A new buffer holds this many times the bytes before it. Buffers never grow, because that would copy them, and a
/// small read must not allocate a large one.
const GROWTH: usize = 8;

#[derive(Default)]
pub struct ChunksBuilder {
    lists: Vec<ChunkList>,
    buffer: Vec<u8>,
    /// Describes `buffer`. `None` while that is empty.
    summary: Option<Summary>,
    list_bytes: usize,
    plain_bytes: usize,
}

impl ChunksBuilder {
    /// The expanded size of all lists so far.
    pub fn plain_bytes(&self) -> usize {
        self.plain_bytes
    }

    /// Whether `chunk` would be the first of a new list.
    pub fn starts_list(&self, chunk: &CheckedChunk<'_>) -> bool {
        !self.has_room(chunk.list_bytes(), chunk.plain_bytes(), false)
    }

    fn has_room(&self, list_bytes: usize, plain_bytes: usize, is_decrypted: bool) -> bool {
        let fits =
            |list: Summary| list.is_decrypted == is_decrypted && list.plain_bytes + plain_bytes <= CHUNK_LIST_BYTES_MAX;
        list_bytes <= self.buffer.capacity() - self.buffer.len() && self.summary.is_none_or(fits)
    }

    fn make_room(&mut self, list_bytes: usize, plain_bytes: usize, is_decrypted: bool) {
        if !self.has_room(list_bytes, plain_bytes, is_decrypted) {
            self.end_list();
            let capacity = self.list_bytes.saturating_mul(GROWTH).min(CHUNK_LIST_BYTES_MAX);
            self.buffer = Vec::with_capacity(capacity.max(list_bytes));
        }
    }

    pub fn push(&mut self, chunk: &CheckedChunk<'_>) {
        self.make_room(chunk.list_bytes(), chunk.plain_bytes(), false);
        chunk.write(&mut self.buffer);
        self.count(chunk.summary(), chunk.list_bytes());
    }

    /// Adds `chunk` in plain form, up to the first record for which `decrypt` returns `None`. That function appends the
    /// data of an encrypted record and then its partition key to a buffer, and returns the length of the data.
    pub fn push_decrypted(
        &mut self,
        chunk: &CheckedChunk<'_>,
        decrypt: impl FnMut(&[u8], &mut Vec<u8>) -> Option<usize>,
    ) {
        if !chunk.summary().has_encrypted {
            return self.push(chunk);
        }
        // The lengths of a plain record are shorter than what its encryption has added.
        let bytes_max =
            HEADER_BYTES + chunk.counted_bytes() as usize + chunk.record_count() * ENCRYPTION_OVERHEAD_BYTES;
        self.make_room(bytes_max, bytes_max, true);
        if let Some(summary) = chunk.write_decrypted(&mut self.buffer, decrypt) {
            self.count(summary, summary.plain_bytes);
        }
    }

    fn count(&mut self, chunk: Summary, list_bytes: usize) {
        self.summary = Some(chunk.after(self.summary));
        self.list_bytes += list_bytes;
        self.plain_bytes += chunk.plain_bytes;
    }

    /// Adds a record as a chunk of its own.
    pub(super) fn push_record(&mut self, record: &RecordOut) {
        let mut packed = Vec::new();
        record.partition_key.iter().chain([&record.data]).for_each(|bytes| write_string(&mut packed, bytes));
        let first = RecordMark { counter: record.counter, arrival: record.arrival };
        let chunk = Chunk::new(first, record.partition_key.is_none(), 1, &packed);
        let checked = chunk.and_then(|mut chunk| chunk.split_while(|_| true));
        self.push(&checked.ok().flatten().expect("a record is far below 256 MiB"));
    }

    fn end_list(&mut self) {
        let Some(summary) = self.summary.take() else { return };
        let mut buffer = std::mem::take(&mut self.buffer);
        // A response is charged one and a half times its expanded size.
        if buffer.capacity() > summary.plain_bytes + summary.plain_bytes / 2 {
            buffer.shrink_to_fit();
        }
        self.lists.push(ChunkList { bytes: buffer.into(), summary, charge: None });
    }

    pub fn finish(mut self) -> Chunks {
        self.end_list();
        Chunks(self.lists)
    }
}
