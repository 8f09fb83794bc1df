//! Splits a request body into its length-prefixed messages. Source: gRPC over HTTP/2, Length-Prefixed-Message.

use crate::charged_body::COST_PER_BYTE;
use anabranch_memory::{MemoryBudget, ReceiveBuffer};
use bytes::{Buf, Bytes};
use tonic::Status;

/// A compression flag and a length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// A complete message, without its prefix.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Framed {
    pub is_compressed: bool,
    pub payload: Bytes,
}

/// The part of a message that has arrived.
///
/// Even a message within one chunk is copied. Its records would otherwise keep the connection's read buffer allocated.
#[derive(Debug)]
pub(crate) struct Framing {
    bytes_max: usize,
    prefix: Vec<u8>,
    payload: ReceiveBuffer,
    memory: MemoryBudget,
}

impl Framing {
    /// The caller charges `memory` for each chunk.
    pub fn new(bytes_max: usize, memory: MemoryBudget) -> Self {
        Framing { bytes_max, prefix: Vec::new(), payload: ReceiveBuffer::default(), memory }
    }

    /// Consumes `chunk` up to the end of the next message. Returns `None` once `chunk` is used up.
    ///
    /// # Errors
    /// The status for an invalid prefix or an oversized message, as soon as the prefix has arrived.
    pub fn next(&mut self, chunk: &mut Bytes) -> Result<Option<Framed>, Status> {
        let for_prefix = chunk.len().min(PREFIX_BYTES - self.prefix.len());
        self.prefix.extend_from_slice(&chunk[..for_prefix]);
        chunk.advance(for_prefix);
        let Ok([flag, length @ ..]) = <[u8; PREFIX_BYTES]>::try_from(&self.prefix[..]) else { return Ok(None) };
        let length = u32::from_be_bytes(length) as usize;
        if flag > 1 {
            return Err(Status::internal(format!("The message has the compression flag {flag}, but 0 or 1 is valid.")));
        }
        if length > self.bytes_max {
            let limit = self.bytes_max;
            return Err(Status::out_of_range(format!("The message has {length} bytes, but the limit is {limit}.")));
        }
        let arrived = length.min(self.payload.arrived() + chunk.len());
        let part = chunk.split_to(arrived - self.payload.arrived());
        self.payload.extend(&part, Some(length), arrived * COST_PER_BYTE, &self.memory);
        if arrived < length {
            return Ok(None);
        }
        self.prefix.clear();
        Ok(Some(Framed { is_compressed: flag == 1, payload: std::mem::take(&mut self.payload).finish() }))
    }

    /// The length of the incomplete message, once its prefix has arrived.
    pub fn declared(&self) -> Option<usize> {
        let [_, length @ ..] = <[u8; PREFIX_BYTES]>::try_from(&self.prefix[..]).ok()?;
        Some(u32::from_be_bytes(length) as usize)
    }

    /// Whether a message has begun and is incomplete.
    pub fn is_partial(&self) -> bool {
        !self.prefix.is_empty()
    }
}

/// An uncompressed message with its prefix.
pub(crate) fn framed(payload: &[u8]) -> Bytes {
    let length = u32::try_from(payload.len()).expect("the size limit of a message is below 4 GiB");
    [&[0][..], &length.to_be_bytes(), payload].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tonic::Code;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn messages_do_not_depend_on_chunk_boundaries(
            payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..30), 0..6),
            chunk_bytes in 1..60_usize,
            budget_bytes in 0..300_usize,
        ) {
            let body: Vec<u8> = payloads.iter().flat_map(|payload| framed(payload)).collect();
            let (mut framing, mut found) = (Framing::new(29, MemoryBudget::new(budget_bytes)), Vec::new());
            for mut chunk in body.chunks(chunk_bytes).map(Bytes::copy_from_slice) {
                while let Some(message) = framing.next(&mut chunk)? {
                    prop_assert!(message.payload.is_empty() || message.payload.is_unique());
                    let payload = Vec::from(message.payload);
                    prop_assert_eq!(payload.capacity(), payload.len());
                    found.push(payload);
                }
                prop_assert!(chunk.is_empty());
            }
            prop_assert_eq!(found, payloads);
            prop_assert!(!framing.is_partial());
        }
    }

    #[test]
    fn a_bad_prefix_is_rejected_before_its_payload_arrives() {
        let framing = || Framing::new(9, MemoryBudget::unbounded());
        let first = |prefix: &'static [u8]| framing().next(&mut prefix.into()).map_err(|status| status.code());
        assert_eq!(first(&[1, 0, 0, 0, 9]), Ok(None));
        assert_eq!(first(&[0, 0, 0, 0, 10]), Err(Code::OutOfRange));
        assert_eq!(first(&[2, 0, 0, 0, 0]), Err(Code::Internal));
    }
}
