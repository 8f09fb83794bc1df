//! A receipt: the records of one writer that one request stored, with their locations.
//!
//! ```text
//! version u8 = 1 | entry time ms u48 | writer u128 | settled below varint64 | highest varint64
//!   | earlier bytes varint64 | runs
//! run: shard number varint | first position * 2 + is encrypted varint | arrival - entry time ms varint64
//!   | highest - top varint64 | numbers length varint | numbers (see record_ids.rs), expecting top + 1 first
//! ```
//!
//! A run's records have consecutive positions in the entry. `top` is their highest number.

use crate::chunk_key::ShardNo;
use crate::codec::{Malformed, Reader, Writer};
use crate::record_ids::{read_numbers, write_numbers};
use anabranch_types::{RecordId, Timestamp, WriterId};
use bytes::BufMut;
use std::time::Duration;

pub(crate) const RECEIPT_ROW_VERSION: u8 = 1;

/// The start of a receipt. Its last three fields cover the writer's earlier receipts too, so the newest receipt holds
/// all the state of its writer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Head {
    pub entered: Timestamp,
    pub writer: WriterId,
    /// The highest `settled_below` so far.
    pub settled_below: u64,
    /// The highest number so far.
    pub highest: u64,
    /// The cost of the writer's earlier receipts, including removed ones.
    pub earlier_bytes: u64,
}

/// Where the records of a run are.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    pub shard: ShardNo,
    /// Of the first record, among its shard's records in the entry.
    pub position: u16,
    pub arrival: Timestamp,
    pub is_encrypted: bool,
}

pub(super) struct Run<'a> {
    pub place: Place,
    pub top: u64,
    numbers: &'a [u8],
}

impl Head {
    /// The whole receipt. Each run has at least one id, and none above `highest`.
    pub fn encode<'a>(&self, runs: impl Iterator<Item = (Place, &'a [RecordId])>) -> Vec<u8> {
        let mut row = Vec::with_capacity(64);
        row.put_u8(RECEIPT_ROW_VERSION);
        row.timestamp(self.entered);
        row.put_u128(self.writer.0);
        [self.settled_below, self.highest, self.earlier_bytes].into_iter().for_each(|field| row.varint64(field));

        for (place, ids) in runs {
            let top = ids.iter().map(|id| id.number).max().expect("a run has records");
            row.varint(place.shard.0);
            row.varint(u32::from(place.position) << 1 | u32::from(place.is_encrypted));
            row.varint64(place.arrival.as_millis() - self.entered.as_millis());
            row.varint64(self.highest - top);
            write_numbers(&mut row, top.wrapping_add(1), ids);
        }
        row
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.u8("row version")?;
        Ok(Head {
            entered: reader.timestamp("entry time")?,
            writer: WriterId(reader.u128("writer")?),
            settled_below: reader.varint64("settled below")?,
            highest: reader.varint64("highest number")?,
            earlier_bytes: reader.varint64("earlier bytes")?,
        })
    }

    /// Reads the next run, but not its numbers.
    pub fn read_run<'a>(&self, reader: &mut Reader<'a>) -> Result<Run<'a>, Malformed> {
        let invalid = reader.malformed("run");
        let shard = ShardNo(reader.varint("shard number")?);
        let marked = reader.varint("position")?;
        let position = u16::try_from(marked >> 1).map_err(|_| invalid)?;
        let arrival = self.entered.plus(Duration::from_millis(reader.varint64("arrival")?));
        let top = self.highest.checked_sub(reader.varint64("top")?).ok_or(invalid)?;
        let place = Place { shard, position, arrival, is_encrypted: marked & 1 == 1 };
        Ok(Run { place, top, numbers: reader.borrowed("record numbers")? })
    }
}

impl Run<'_> {
    /// Calls `each` with the number of every record, in the order of their positions. Returns their count.
    pub fn numbers(&self, each: impl FnMut(u64)) -> Result<u32, Malformed> {
        read_numbers(self.numbers, self.top.wrapping_add(1), each)
    }
}

/// Checks a stored receipt completely, so that later reads cannot fail.
pub(super) fn check(row: &[u8]) -> Result<Head, Malformed> {
    let mut reader = Reader::of_slice(row);
    let head = Head::read(&mut reader)?;
    loop {
        let invalid = reader.malformed("run");
        let run = head.read_run(&mut reader)?;
        if u32::from(run.place.position) + run.numbers(|_| {}).map_err(|_| invalid)? > 1 << 16 {
            return Err(invalid);
        }
        if reader.is_empty() {
            return Ok(head);
        }
    }
}
