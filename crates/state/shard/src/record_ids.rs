//! The encoding of record numbers, and of the identities of a Put's item.
//!
//! ```text
//! ids:     run count varint | runs
//! run:     writer u128 | settled below varint64 | numbers length varint | numbers, expecting 0 first
//! numbers: tokens. Each number is expected to be the previous one plus 1, and arithmetic wraps.
//! token:   zigzag(number - expected) varint64, not 0      one number
//!          0 | count varint                               that many numbers, each as expected
//! ```
//!
//! The records of a call to one shard therefore take two or three bytes in all. Others take a byte or two each.

use crate::codec::{Malformed, Reader, Writer};
use crate::command::put::PUT_RECORDS_MAX;
use anabranch_types::{RecordId, WriterId};
use bytes::BufMut;

/// The bytes that `ids` add to a Put.
pub(crate) fn ids_bytes(ids: &[RecordId]) -> usize {
    let mut out = Vec::new();
    write_ids(&mut out, ids);
    out.len()
}

pub(crate) fn write_ids(out: &mut impl BufMut, ids: &[RecordId]) {
    out.varint(u32::try_from(RecordId::runs(ids).count()).expect("an item has at most 65,535 records"));
    for run in RecordId::runs(ids) {
        out.put_u128(run[0].writer.0);
        out.varint64(run[0].settled_below);
        write_numbers(out, 0, run);
    }
}

pub(crate) fn read_ids(reader: &mut Reader<'_>) -> Result<Vec<RecordId>, Malformed> {
    let mut ids = Vec::new();
    for _ in 0..reader.varint("run count")? {
        let writer = WriterId(reader.u128("writer")?);
        let settled_below = reader.varint64("settled below")?;
        let invalid = reader.malformed("record numbers");
        let numbers = reader.borrowed("record numbers")?;
        // Scattered numbers take about a byte each.
        ids.reserve(numbers.len().min(PUT_RECORDS_MAX as usize));
        read_numbers(numbers, 0, |number| ids.push(RecordId { writer, number, settled_below })).map_err(|_| invalid)?;
        if ids.len() > PUT_RECORDS_MAX as usize {
            return Err(invalid);
        }
    }
    Ok(ids)
}

/// Writes the numbers of `ids` with their length in bytes.
pub(crate) fn write_numbers(out: &mut impl BufMut, mut expected: u64, mut ids: &[RecordId]) {
    let mut tokens = Vec::with_capacity(ids.len() + 8);
    while let Some(first) = ids.first() {
        let count = (0..).zip(ids).take_while(|(at, id)| id.number == expected.wrapping_add(*at)).count();
        let delta = first.number.wrapping_sub(expected).cast_signed();
        tokens.varint64((delta << 1 ^ delta >> 63).cast_unsigned());
        if count > 0 {
            tokens.varint(u32::try_from(count).expect("an item has at most 65,535 records"));
        }
        let (written, rest) = ids.split_at(count.max(1));
        expected = written[written.len() - 1].number.wrapping_add(1);
        ids = rest;
    }
    out.string(&tokens);
}

/// Calls `each` with every number, and returns their count, which is 1 to [`PUT_RECORDS_MAX`].
pub(crate) fn read_numbers(tokens: &[u8], mut expected: u64, mut each: impl FnMut(u64)) -> Result<u32, Malformed> {
    let mut reader = Reader::of_slice(tokens);
    let mut total = 0;
    loop {
        let invalid = reader.malformed("record number");
        let token = reader.varint64("record number")?;
        let count = if token == 0 { reader.varint("count of numbers")? } else { 1 };
        if count == 0 || count > PUT_RECORDS_MAX - total {
            return Err(invalid);
        }
        total += count;
        expected = expected.wrapping_add(token >> 1 ^ (token & 1).wrapping_neg());
        for _ in 0..count {
            each(expected);
            expected = expected.wrapping_add(1);
        }
        if reader.is_empty() {
            return Ok(total);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    fn id() -> impl Strategy<Value = RecordId> {
        let number = prop_oneof![0..4u64, u64::MAX - 2..=u64::MAX, any::<u64>()];
        (0..2u128, number, prop_oneof![9 => Just(0), 1 => any::<u64>()])
            .prop_map(|(writer, number, settled_below)| RecordId { writer: WriterId(writer), number, settled_below })
    }

    proptest! {
        #[test]
        fn ids_round_trip_and_every_truncation_is_rejected(ids in prop::collection::vec(id(), 0..30)) {
            let mut out = Vec::new();
            write_ids(&mut out, &ids);
            let out = Bytes::from(out);
            for cut in 0..out.len() {
                prop_assert!(read_ids(&mut Reader::new(&out.slice(..cut))).is_err());
            }
            prop_assert_eq!(read_ids(&mut Reader::new(&out)), Ok(ids));
        }

        #[test]
        fn any_tokens_yield_a_bounded_count_or_an_error(tokens: Vec<u8>, expected: u64) {
            let mut seen = 0;
            let read = read_numbers(&tokens, expected, |_| seen += 1);
            prop_assert!(seen <= PUT_RECORDS_MAX && (read.is_err() || read == Ok(seen)));
        }
    }
}
