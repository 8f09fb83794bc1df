//! The records that a scan has found. This is their only copy between the store and the reader's connection.

use anabranch_runtime::{BudgetExhausted, Charge, MemoryBudget, response_cost};
use anabranch_types::{CheckedChunk, Chunks, ChunksBuilder};

/// The most that is charged in advance, so that not every small chunk locks the budget.
const AHEAD_BYTES_MAX: usize = 16 << 10;

pub(super) struct Collected {
    memory: MemoryBudget,
    chunks: ChunksBuilder,
    /// One per list, so that memory is released while a response is sent.
    charges: Vec<Charge>,
    /// The expanded size of the last list.
    list_bytes: usize,
    /// The further bytes that the last charge covers.
    ahead_bytes: usize,
}

impl Collected {
    pub fn new(memory: MemoryBudget) -> Self {
        Collected { memory, chunks: ChunksBuilder::default(), charges: Vec::new(), list_bytes: 0, ahead_bytes: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.charges.is_empty()
    }

    /// Copies `chunk`, if the response may grow by its expanded size.
    pub fn push(&mut self, chunk: &CheckedChunk<'_>) -> Result<(), BudgetExhausted> {
        let bytes = chunk.plain_bytes();
        let held = self.chunks.plain_bytes();
        match self.charges.last_mut().filter(|_| !self.chunks.starts_list(chunk)) {
            Some(_) if bytes <= self.ahead_bytes => self.ahead_bytes -= bytes,
            Some(charge) => {
                let ahead_bytes = held.min(AHEAD_BYTES_MAX);
                charge.grow_response(bytes - self.ahead_bytes + ahead_bytes, held + self.ahead_bytes)?;
                self.ahead_bytes = ahead_bytes;
            }
            None => {
                self.release_ahead();
                let mut charge = self.memory.open();
                charge.grow_response(bytes, held)?;
                self.charges.push(charge);
                self.list_bytes = 0;
            }
        }
        self.list_bytes += bytes;
        self.chunks.push(chunk);
        Ok(())
    }

    fn release_ahead(&mut self) {
        self.ahead_bytes = 0;
        if let Some(charge) = self.charges.last_mut() {
            charge.shrink_to(response_cost(self.list_bytes));
        }
    }

    pub fn finish(mut self) -> Chunks {
        self.release_ahead();
        let mut chunks = self.chunks.finish();
        let mut charges = self.charges.into_iter();
        chunks.hold_with(|| charges.next().expect("every list has a charge"));
        chunks
    }
}
