//! Decompresses gzip for all APIs, within a size limit and the memory budget.

use anabranch_memory::BudgetExhausted;
use flate2::bufread::MultiGzDecoder;
use http::HeaderMap;
use http::header::CONTENT_ENCODING;
use std::io::Read;

/// DEFLATE cannot compress better than this: 258 bytes in two bits. Source: RFC 1951.
const RATIO_MAX: usize = 1_032;
/// The least that a buffer grows to.
const GROWTH_BYTES_MIN: usize = 4 << 10;

/// Why data was not decompressed.
#[derive(Debug, thiserror::Error)]
pub enum GzipError {
    /// The result would exceed the size limit.
    #[error("the decompressed data exceeds the size limit")]
    TooLarge,
    /// The result does not fit the memory budget.
    #[error(transparent)]
    NoMemory(#[from] BudgetExhausted),
    /// The data is not gzip, or is truncated or corrupt.
    #[error(transparent)]
    Invalid(#[from] std::io::Error),
}

/// Decompresses `packed` to at most `bytes_max` bytes. Before each allocation, it calls `charge` with the new total.
///
/// # Errors
/// [`GzipError`].
pub fn gunzip(
    packed: &[u8],
    bytes_max: usize,
    mut charge: impl FnMut(usize) -> Result<(), BudgetExhausted>,
) -> Result<Vec<u8>, GzipError> {
    // The data ends with the decompressed size of its last member. It is only a hint, but usually exact.
    let declared = packed.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize);
    let mut capacity = declared.min(packed.len().saturating_mul(RATIO_MAX)).min(bytes_max);
    let mut decoder = MultiGzDecoder::new(packed);
    let mut plain = Vec::new();
    loop {
        charge(capacity)?;
        // One more byte shows whether the data ends here.
        let wanted = capacity + 1 - plain.len();
        plain.reserve_exact(wanted);
        if decoder.by_ref().take(wanted as u64).read_to_end(&mut plain)? < wanted {
            return Ok(plain);
        }
        if capacity == bytes_max {
            return Err(GzipError::TooLarge);
        }
        capacity = (capacity * 2).max(GROWTH_BYTES_MIN).min(bytes_max);
    }
}

/// Whether the `Content-Encoding` is gzip, which the server decompresses before it calls a service.
pub fn is_gzip(headers: &HeaderMap) -> bool {
    let names = |name: &[u8]| name.eq_ignore_ascii_case(b"gzip") || name.eq_ignore_ascii_case(b"x-gzip");
    headers.get(CONTENT_ENCODING).is_some_and(|name| names(name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::gzip;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn honest_data_is_charged_once_at_its_exact_size() {
        let mut charges = Vec::new();
        let plain = gunzip(&gzip(&[7; 100_000]), 100_000, |bytes| {
            charges.push(bytes);
            Ok(())
        });
        assert_eq!((plain.expect("it fits").len(), charges), (100_000, vec![100_000]));
    }

    #[test]
    fn a_false_size_evades_neither_the_limit_nor_the_charge() {
        let packed = [gzip(&[7; 100_000]), gzip(b"")].concat();
        assert!(matches!(gunzip(&packed, 99_999, |_| Ok(())), Err(GzipError::TooLarge)));
        let budget = |bytes| if bytes < 100_000 { Ok(()) } else { Err(BudgetExhausted) };
        assert!(matches!(gunzip(&packed, 1 << 20, budget), Err(GzipError::NoMemory(_))));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn members_are_joined_within_the_charge_and_a_truncation_is_invalid(
            members in prop::collection::vec(prop::collection::vec(0..4_u8, 0..5_000), 1..4),
            cut in 1..18_usize,
        ) {
            let packed: Vec<u8> = members.iter().flat_map(|member| gzip(member)).collect();
            let mut charged = 0;
            let plain = gunzip(&packed, 15_000, |bytes| {
                charged = bytes;
                Ok(())
            })?;
            prop_assert!(plain.capacity() <= charged + 1);
            prop_assert_eq!(plain, members.concat());
            let truncated = gunzip(&packed[..packed.len() - cut], 15_000, |_| Ok(()));
            prop_assert!(matches!(truncated, Err(GzipError::Invalid(_))));
        }
    }
}
