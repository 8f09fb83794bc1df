//! The records that a scan has found. This is their only copy between the store and the reader's connection.

use anabranch_runtime::{BudgetExhausted, Charge, MemoryBudget};
use anabranch_types::{CheckedChunk, Chunks, ChunksBuilder};

pub(super) struct Collected {
    memory: MemoryBudget,
    chunks: ChunksBuilder,
    /// One per list, so that memory is released while a response is sent.
    charges: Vec<Charge>,
}

impl Collected {
    pub fn new(memory: &MemoryBudget) -> Self {
        Collected { memory: memory.clone(), chunks: ChunksBuilder::default(), charges: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.charges.is_empty()
    }

    /// Copies `chunk`, if the response may grow by its expanded size.
    pub fn push(&mut self, chunk: &CheckedChunk<'_>) -> Result<(), BudgetExhausted> {
        let bytes = chunk.plain_bytes();
        let held = self.chunks.plain_bytes();
        match self.charges.last_mut().filter(|_| !self.chunks.starts_list(chunk)) {
            Some(charge) => charge.grow_response(bytes, held)?,
            None => {
                let mut charge = self.memory.open();
                charge.grow_response(bytes, held)?;
                self.charges.push(charge);
            }
        }
        self.chunks.push(chunk);
        Ok(())
    }

    pub fn finish(self) -> Chunks {
        let mut chunks = self.chunks.finish();
        let mut charges = self.charges.into_iter();
        chunks.hold_with(|| charges.next().expect("every list has a charge"));
        chunks
    }
}
