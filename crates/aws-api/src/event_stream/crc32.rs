//! The CRC-32 of IEEE 802.3, which event streams use. Storage uses another polynomial.
//!
//! All subscription data passes through here, so it processes 16 bytes per step with independent table lookups.
//! Source: Kounavis and Berry 2005, slicing-by-8.

/// The polynomial in reflected form.
const POLYNOMIAL: u32 = 0xedb8_8320;
const STEP_BYTES: usize = 16;

/// The contribution of each byte value, indexed by the number of bytes that follow it in a step.
static TABLES: [[u32; 256]; STEP_BYTES] = tables();

const fn tables() -> [[u32; 256]; STEP_BYTES] {
    let mut tables = [[0; 256]; STEP_BYTES];
    let mut byte = 0;
    while byte < 256 {
        let mut rest = byte as u32;
        let mut followers = 0;
        while followers < STEP_BYTES {
            let mut bit = 0;
            while bit < 8 {
                rest = if rest & 1 == 1 { rest >> 1 ^ POLYNOMIAL } else { rest >> 1 };
                bit += 1;
            }
            tables[followers][byte] = rest;
            followers += 1;
        }
        byte += 1;
    }
    tables
}

/// The checksum of `bytes`.
pub(crate) fn crc32(bytes: &[u8]) -> u32 {
    let (steps, last) = bytes.as_chunks::<STEP_BYTES>();
    let rest = steps.iter().fold(u32::MAX, after_step);
    !last.iter().fold(rest, |rest, byte| rest >> 8 ^ TABLES[0][usize::from(rest as u8 ^ byte)])
}

/// The remainder after `step`, given the remainder `rest` before it.
fn after_step(rest: u32, step: &[u8; STEP_BYTES]) -> u32 {
    let mut step = *step;
    for (byte, left) in step.iter_mut().zip(rest.to_le_bytes()) {
        *byte ^= left;
    }
    step.iter().zip(TABLES.iter().rev()).fold(0, |sum, (byte, table)| sum ^ table[usize::from(*byte)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn known_texts_have_their_published_checksums() {
        assert_eq!(crc32(b""), 0);
        assert_eq!(crc32(b"a"), 0xe8b7_be43);
        assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
        assert_eq!(crc32(b"The quick brown fox jumps over the lazy dog"), 0x414f_a339);
    }

    /// A bitwise reference implementation.
    fn model(bytes: &[u8]) -> u32 {
        let shifted = |rest: u32, _| if rest & 1 == 1 { rest >> 1 ^ POLYNOMIAL } else { rest >> 1 };
        !bytes.iter().fold(u32::MAX, |rest, byte| (0..8).fold(rest ^ u32::from(*byte), shifted))
    }

    proptest! {
        #[test]
        fn the_checksum_matches_the_bitwise_reference(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            prop_assert_eq!(crc32(&bytes), model(&bytes));
        }
    }
}
