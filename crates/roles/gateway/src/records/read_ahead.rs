//! Limits the records that streaming reads hold for their clients (D16).
//!
//! A client that reads slowly but steadily is never evicted, so a few batches for each could fill the budget.

use anabranch_runtime::MemoryBudget;

/// In a shortage, a batch gets the free memory divided by this.
const FREE_DIVISOR: u64 = 256;
pub(crate) const BATCH_BYTES_MIN: u64 = 16 << 10;

pub(crate) fn is_short(memory: &MemoryBudget) -> bool {
    let usage = memory.usage();
    usage.taken_bytes > usage.bytes_max / 2
}

/// The size limit of the next batch.
pub(crate) fn batch_bytes(memory: &MemoryBudget, wanted: u64) -> u64 {
    let share = (memory.free_bytes() as u64 / FREE_DIVISOR).max(BATCH_BYTES_MIN);
    if is_short(memory) { wanted.min(share) } else { wanted }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_hundred_batches_leave_memory_for_a_large_put() {
        let memory = MemoryBudget::new(90 << 20);
        let batches = (0..500).map(|_| memory.charge(batch_bytes(&memory, 512 << 10) as usize).unwrap());
        let batches: Vec<_> = batches.collect();
        assert_eq!(batches[0].bytes(), 512 << 10);
        assert!(memory.free_bytes() > 8 << 20);
    }
}
