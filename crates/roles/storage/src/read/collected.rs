//! The records that a scan has found. This is their only copy between the store and the reader's connection.

use anabranch_memory::{BudgetExhausted, Grant, response_cost};
use anabranch_types::{CheckedChunk, Chunks, ChunksBuilder};

pub(super) struct Collected {
    grant: Grant,
    chunks: ChunksBuilder,
    is_empty: bool,
}

impl Collected {
    pub fn new(grant: Grant) -> Self {
        Collected { grant, chunks: ChunksBuilder::default(), is_empty: true }
    }

    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Copies `chunk`, if the grant covers its expanded size.
    pub fn push(&mut self, chunk: &CheckedChunk<'_>) -> Result<(), BudgetExhausted> {
        self.grant.cover(response_cost(self.chunks.plain_bytes() + chunk.plain_bytes()))?;
        self.chunks.push(chunk);
        self.is_empty = false;
        Ok(())
    }

    /// `is_cut` says that more records follow.
    pub fn finish(self, is_cut: bool) -> Chunks {
        let mut chunks = self.chunks.finish();
        self.grant.pass_to(&mut chunks);
        if is_cut {
            self.grant.note_cut();
        }
        chunks
    }
}
