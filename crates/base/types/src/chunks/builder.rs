//! Copies chunks into a few large buffers, so that a connection sends many chunks with one write.

use super::chunk::{CheckedChunk, Chunk, write_string};
use super::{ChunkList, Chunks, RecordMark, RecordOut, Summary};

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
        chunk.list_bytes() > self.buffer.capacity() - self.buffer.len()
            || self.summary.is_some_and(|list| list.plain_bytes + chunk.plain_bytes() > CHUNK_LIST_BYTES_MAX)
    }

    pub fn push(&mut self, chunk: &CheckedChunk<'_>) {
        if self.starts_list(chunk) {
            self.end_list();
            let capacity = self.list_bytes.saturating_mul(GROWTH).min(CHUNK_LIST_BYTES_MAX);
            self.buffer = Vec::with_capacity(capacity.max(chunk.list_bytes()));
        }
        chunk.write(&mut self.buffer);
        self.summary = Some(chunk.summary().after(self.summary));
        self.list_bytes += chunk.list_bytes();
        self.plain_bytes += chunk.plain_bytes();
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
