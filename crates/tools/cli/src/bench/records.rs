//! The data of a record: its number, the time at which it was due, and a filler that the reader can check.
//!
//! All of it is hexadecimal text, which compresses to about half, and which `tail` can show.

use anabranch_runtime::{OsRandom, Random};
use bytes::Bytes;
use std::io::Write;
use std::ops::RangeInclusive;
use std::time::Duration;

const STAMP_BYTES: usize = 32;
/// With its key, the largest record fits a stream's default limit.
pub(super) const SIZES: RangeInclusive<usize> = STAMP_BYTES..=1000 << 10;
/// Larger than any batch, so that compression finds no repeats.
const POOL_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub number: u64,
    /// Since the start of the load.
    pub due: Duration,
}

pub(super) struct Records {
    size: usize,
    pool: Vec<u8>,
}

impl Records {
    pub fn new(size: usize) -> Self {
        let mut pool = vec![0; POOL_BYTES + size];
        OsRandom.fill(&mut pool);
        for byte in &mut pool {
            *byte = b"0123456789abcdef"[usize::from(*byte & 15)];
        }
        Records { size, pool }
    }

    pub fn data(&self, stamp: Stamp) -> Bytes {
        let mut data = Vec::with_capacity(self.size);
        write!(data, "{:016x}{:016x}", stamp.number, stamp.due.as_micros() as u64).expect("memory accepts it");
        data.extend_from_slice(self.filler(stamp.number));
        data.into()
    }

    /// `None` if this run has not written such data.
    pub fn parse(&self, data: &[u8]) -> Option<Stamp> {
        let (stamp, filler) = data.split_at_checked(STAMP_BYTES)?;
        let stamp = u128::from_str_radix(str::from_utf8(stamp).ok()?, 16).ok()?;
        let number = (stamp >> 64) as u64;
        (filler == self.filler(number)).then_some(Stamp { number, due: Duration::from_micros(stamp as u64) })
    }

    fn filler(&self, number: u64) -> &[u8] {
        let start = (number.wrapping_mul(self.size as u64) % POOL_BYTES as u64) as usize;
        &self.pool[start..][..self.size - STAMP_BYTES]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;

    #[test]
    fn a_record_is_read_back_unless_its_filler_or_its_length_has_changed() {
        let random = SeededRandom::new(1);
        let records = Records::new(100);
        for _ in 0..1_000 {
            let stamp = Stamp { number: random.u64(), due: Duration::from_micros(random.u64()) };
            let mut data = records.data(stamp).to_vec();
            assert_eq!(records.parse(&data), Some(stamp));
            assert_eq!(records.parse(&data[..random.u64() as usize % 100]), None);

            data[STAMP_BYTES + random.u64() as usize % 68] ^= 1;
            assert_eq!(records.parse(&data), None);
        }
    }
}
