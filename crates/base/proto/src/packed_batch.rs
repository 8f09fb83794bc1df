//! The encoding of `ProduceBatch.packed_records`, which `proto/anabranch/v1/records.proto` specifies.

use crate::v1::{ProduceBatch, ProduceRecord};
use bytes::{BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint};

const EXPLICIT_HASH_KEY: u8 = 1;
const WRITER_NUMBER: u8 = 2;
const WRITER_INDEX: u8 = 4;
/// The usual size of a record's flags and lengths.
const FRAMING_BYTES: usize = 8;

/// A record of a packed batch. Its key and data are slices of the batch, and are not validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackedRecord<B = Bytes> {
    pub explicit_hash_key: Option<u128>,
    pub writer_number: Option<u64>,
    pub writer_index: Option<u32>,
    pub partition_key: B,
    pub data: B,
}

impl PackedRecord<&[u8]> {
    /// Appends its packed form.
    pub fn write(&self, out: &mut Vec<u8>) {
        let flags = out.len();
        out.push(0);
        if let Some(key) = self.explicit_hash_key {
            out[flags] |= EXPLICIT_HASH_KEY;
            out.put_u128(key);
        }
        for (flag, value) in [(WRITER_NUMBER, self.writer_number), (WRITER_INDEX, self.writer_index.map(u64::from))] {
            if let Some(value) = value {
                out[flags] |= flag;
                encode_varint(value, out);
            }
        }
        for bytes in [self.partition_key, self.data] {
            encode_varint(bytes.len() as u64, out);
            out.put_slice(bytes);
        }
    }
}

/// Replaces the `records` of `batch` with their packed form. A batch stays as it is if its numbers have gaps, or if a
/// record has no entry or an invalid hash key.
pub fn pack(batch: &mut ProduceBatch) {
    let Some(first) = batch.records.first().map(|record| record.number) else { return };
    let entries = batch.records.iter().filter_map(|record| record.entry.as_ref());
    let mut out = Vec::with_capacity(entries.map(|it| FRAMING_BYTES + it.partition_key.len() + it.data.len()).sum());
    let is_next = |at: u64, record: &ProduceRecord| first.checked_add(at) == Some(record.number);
    if (0..).zip(&batch.records).all(|(at, record)| is_next(at, record) && write(record, &mut out).is_some()) {
        batch.first_number = first;
        batch.packed_records = out.into();
        batch.records = Vec::new();
    }
}

fn write(record: &ProduceRecord, out: &mut Vec<u8>) -> Option<()> {
    let ProduceRecord { writer_number, writer_index, .. } = *record;
    let entry = record.entry.as_ref()?;
    let explicit_hash_key = entry.explicit_hash_key.as_deref().map(str::parse).transpose().ok()?;
    let partition_key = entry.partition_key.as_bytes();
    PackedRecord { explicit_hash_key, writer_number, writer_index, partition_key, data: &entry.data[..] }.write(out);
    Some(())
}

/// The records of `packed`. A malformed record yields `None`, and is the last.
pub fn unpack(packed: &Bytes) -> impl Iterator<Item = Option<PackedRecord>> {
    let mut rest = &packed[..];
    std::iter::from_fn(move || {
        let flags = *rest.split_off_first()?;
        let record = read(flags, &mut rest, packed);
        if record.is_none() {
            rest = &[];
        }
        Some(record)
    })
}

fn read(flags: u8, rest: &mut &[u8], packed: &Bytes) -> Option<PackedRecord> {
    if flags & !(EXPLICIT_HASH_KEY | WRITER_NUMBER | WRITER_INDEX) != 0 {
        return None;
    }
    let has = |flag: u8| flags & flag != 0;
    let explicit_hash_key =
        if has(EXPLICIT_HASH_KEY) { Some(u128::from_be_bytes(rest.split_off(..16)?.try_into().ok()?)) } else { None };
    let writer_number = if has(WRITER_NUMBER) { Some(decode_varint(rest).ok()?) } else { None };
    let writer_index = if has(WRITER_INDEX) { Some(u32::try_from(decode_varint(rest).ok()?).ok()?) } else { None };
    let mut slice = || {
        let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
        Some(packed.slice_ref(rest.split_off(..length)?))
    };
    Some(PackedRecord { explicit_hash_key, writer_number, writer_index, partition_key: slice()?, data: slice()? })
}
