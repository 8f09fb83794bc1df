//! Joins the pieces of a request as they arrive.

use super::MemoryBudget;
use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// The bytes of a request that have arrived.
///
/// The buffer gets the declared size at once, so that each byte is copied once. The part of that size that the caller
/// has not charged comes from an allowance, which all buffers of a budget share. While the allowance is used up, a
/// buffer grows with its charge instead. A client that declares much and sends little therefore gets no request
/// rejected.
#[derive(Debug, Default)]
pub struct ReceiveBuffer {
    bytes: Vec<u8>,
    allowance: Option<OwnedSemaphorePermit>,
}

impl ReceiveBuffer {
    /// Appends `piece`. The request will have `declared` bytes, if that is known. The caller has charged `memory` with
    /// `charged` bytes for the request so far, including `piece`.
    pub fn extend(&mut self, piece: &[u8], declared: Option<usize>, charged: usize, memory: &MemoryBudget) {
        let arrived = self.bytes.len() + piece.len();
        if arrived > self.bytes.capacity() {
            let uncharged = declared.and_then(|declared| u32::try_from(declared.saturating_sub(charged)).ok());
            let acquire = |bytes| Arc::clone(&memory.shared.allowance).try_acquire_many_owned(bytes).ok();
            self.allowance = uncharged.and_then(acquire);
            let capacity = declared.filter(|_| self.allowance.is_some()).unwrap_or(charged);
            self.bytes.reserve_exact(capacity.max(arrived) - self.bytes.len());
        }
        self.bytes.extend_from_slice(piece);
    }

    /// The number of bytes that have arrived.
    pub fn arrived(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bytes without a copy, and releases the allowance.
    pub fn finish(self) -> Bytes {
        self.bytes.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// A buffer of which one byte has arrived.
    fn begun(declared: usize, memory: &MemoryBudget) -> ReceiveBuffer {
        let mut buffer = ReceiveBuffer::default();
        buffer.extend(&[7], Some(declared), 2, memory);
        buffer
    }

    #[test]
    fn a_buffer_gets_its_declared_size_while_the_allowance_lasts() {
        let memory = MemoryBudget::new(8_000);
        let (first, second) = (begun(900, &memory), begun(900, &memory));
        assert_eq!((first.bytes.capacity(), second.bytes.capacity(), memory.free_bytes()), (900, 2, 8_000));
        assert_eq!(first.finish(), [7][..]);
        assert_eq!(begun(900, &memory).bytes.capacity(), 900, "a finished buffer releases its allowance");
        assert_eq!(begun(900, &memory).bytes.capacity(), 900, "so does a dropped one");
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn buffers_never_exceed_their_charges_and_the_allowance(
            declared in prop::array::uniform4(prop::option::of(1..2_000_usize)),
            pieces in prop::collection::vec((0..4_usize, prop::collection::vec(any::<u8>(), 0..200)), 0..40),
        ) {
            let memory = MemoryBudget::new(8_000);
            let (mut buffers, mut sent) = <([ReceiveBuffer; 4], [Vec<u8>; 4])>::default();
            for (at, piece) in pieces {
                sent[at].extend_from_slice(&piece);
                buffers[at].extend(&piece, declared[at], 2 * sent[at].len(), &memory);
                let uncharged = |buffer: &ReceiveBuffer| buffer.bytes.capacity().saturating_sub(2 * buffer.arrived());
                prop_assert!(buffers.iter().map(uncharged).sum::<usize>() <= 1_000);
            }
            prop_assert_eq!(buffers.map(ReceiveBuffer::finish), sent.map(Bytes::from));
        }
    }
}
