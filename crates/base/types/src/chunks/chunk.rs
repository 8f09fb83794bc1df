//! Walks and cuts one chunk without copying it.

use super::{CompressedRecords, RecordMark, Summary};
use crate::record_bytes::record_bytes;
use crate::sequence_number::Counter;
use crate::timestamp::Timestamp;
use bytes::{Buf, BufMut};

/// The bytes of a chunk before its records.
pub(super) const HEADER_BYTES: usize = 24;
const PLAIN: u8 = 1;
const ENCRYPTED: u8 = 2;
const COMPRESSED: u8 = 3;

/// Names the part that does not follow the layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("packed records have an invalid {0}")]
pub struct InvalidChunk(pub(super) &'static str);

/// A record inside a chunk.
#[derive(Debug, Clone, Copy)]
pub struct RecordRef<'a> {
    pub counter: Counter,
    pub arrival: Timestamp,
    /// `None` if the record is encrypted.
    pub partition_key: Option<&'a [u8]>,
    pub data: &'a [u8],
}

impl RecordRef<'_> {
    /// The bytes that count against limits (I8).
    #[inline]
    pub fn counted_bytes(&self) -> u64 {
        record_bytes(self.partition_key, self.data)
    }
}

/// Records with consecutive counters and one arrival time. Their layout is checked as they are visited.
#[derive(Debug, Clone, Copy)]
pub struct Chunk<'a> {
    first: RecordMark,
    is_encrypted: bool,
    count: u16,
    records: &'a [u8],
}

/// A chunk of at least one record. Its layout is valid, as far as that shows without expanding it.
#[derive(Debug, Clone, Copy)]
pub struct CheckedChunk<'a> {
    /// Its `records` are in the compressed form if `compressed` is set.
    chunk: Chunk<'a>,
    compressed: Option<CompressedRecords<'a>>,
    counted_bytes: u64,
}

impl<'a> Chunk<'a> {
    /// A chunk of the `count` records that are packed in `records`.
    ///
    /// # Errors
    /// [`InvalidChunk`] if `count` is 0, or the last counter needs more than 63 bits.
    pub fn new(first: RecordMark, is_encrypted: bool, count: u16, records: &'a [u8]) -> Result<Self, InvalidChunk> {
        let last = count.checked_sub(1).and_then(|more| Counter::from_bits(first.counter.bits() + u64::from(more)));
        last.map(|_| Chunk { first, is_encrypted, count, records }).ok_or(InvalidChunk("record count"))
    }

    /// Takes the first chunk from `list`. Also returns whether it is compressed.
    pub(super) fn read(list: &mut &'a [u8]) -> Result<(Self, bool), InvalidChunk> {
        let mut header = list.split_off(..HEADER_BYTES).ok_or(InvalidChunk("header"))?;
        let counter = Counter::from_bits(header.get_u64()).ok_or(InvalidChunk("counter"))?;
        let first = RecordMark { counter, arrival: Timestamp::from_millis(header.get_u64()) };
        let (version @ PLAIN..=COMPRESSED, 0) = (header.get_u8(), header.get_u8()) else {
            return Err(InvalidChunk("version"));
        };
        let count = header.get_u16();
        let records = list.split_off(..header.get_u32() as usize).ok_or(InvalidChunk("length"))?;
        Ok((Chunk::new(first, version == ENCRYPTED, count, records)?, version == COMPRESSED))
    }

    /// Whether all its records have been split off.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Splits off the records before the first one that `accept` rejects. Returns `None` if there are none.
    ///
    /// # Errors
    /// [`InvalidChunk`] if a visited record does not follow the layout, or bytes follow the last one.
    pub fn split_while(
        &mut self,
        mut accept: impl FnMut(&RecordRef<'a>) -> bool,
    ) -> Result<Option<CheckedChunk<'a>>, InvalidChunk> {
        let whole = *self;
        let mut counted_bytes = 0;
        while self.count > 0 {
            let RecordMark { counter, arrival } = self.first;
            let mut rest = self.records;
            let partition_key = if self.is_encrypted { None } else { Some(string(&mut rest)?) };
            let record = RecordRef { counter, arrival, partition_key, data: string(&mut rest)? };
            if self.count == 1 && !rest.is_empty() {
                return Err(InvalidChunk("length"));
            }
            if !accept(&record) {
                break;
            }
            counted_bytes += record.counted_bytes();
            self.first.counter = counter.next();
            self.count -= 1;
            self.records = rest;
        }
        let records = &whole.records[..whole.records.len() - self.records.len()];
        let chunk = Chunk { count: whole.count - self.count, records, ..whole };
        Ok((!chunk.is_empty()).then_some(CheckedChunk { chunk, compressed: None, counted_bytes }))
    }
}

impl<'a> CheckedChunk<'a> {
    /// A chunk of the `count` records whose compressed form is `bytes`.
    ///
    /// # Errors
    /// As [`Chunk::new`] and [`CompressedRecords::parse`].
    pub fn compressed(first: RecordMark, count: u16, bytes: &'a [u8]) -> Result<Self, InvalidChunk> {
        let chunk = Chunk::new(first, false, count, bytes)?;
        let records = CompressedRecords::parse(count, bytes)?;
        Ok(CheckedChunk { chunk, compressed: Some(records), counted_bytes: records.counted_bytes() })
    }

    /// Takes the first chunk from `list`.
    pub(super) fn read(list: &mut &'a [u8]) -> Result<Self, InvalidChunk> {
        let (mut chunk, is_compressed) = Chunk::read(list)?;
        if is_compressed {
            return CheckedChunk::compressed(chunk.first, chunk.count, chunk.records);
        }
        let checked = chunk.split_while(|record| record.partition_key.is_none_or(is_text))?;
        checked.filter(|_| chunk.is_empty()).ok_or(InvalidChunk("partition key"))
    }

    /// The bytes that it adds to a list.
    pub fn list_bytes(&self) -> usize {
        HEADER_BYTES + self.chunk.records.len()
    }

    /// The bytes that it adds to an expanded list. Records that were compressed before their encryption count with the
    /// size that a gateway will give them.
    pub fn plain_bytes(&self) -> usize {
        let expanded = self.compressed.map_or(self.chunk.records.len(), |records| records.plain_bytes());
        HEADER_BYTES + expanded.max(self.counted_bytes as usize)
    }

    /// The bytes that count against limits (I8).
    pub fn counted_bytes(&self) -> u64 {
        self.counted_bytes
    }

    pub fn record_count(&self) -> usize {
        self.chunk.count.into()
    }

    pub fn last(&self) -> Counter {
        let bits = self.chunk.first.counter.bits() + u64::from(self.chunk.count - 1);
        Counter::from_bits(bits).expect("`Chunk::new` checks it")
    }

    pub(super) fn summary(&self) -> Summary {
        Summary {
            first: self.chunk.first,
            last: RecordMark { counter: self.last(), ..self.chunk.first },
            records: self.record_count(),
            counted_bytes: self.counted_bytes,
            plain_bytes: self.plain_bytes(),
            has_encrypted: self.chunk.is_encrypted,
            has_compressed: self.compressed.is_some(),
            is_decrypted: false,
        }
    }

    pub(super) fn write(&self, list: &mut Vec<u8>) {
        let version = match self.compressed {
            Some(_) => COMPRESSED,
            None if self.chunk.is_encrypted => ENCRYPTED,
            None => PLAIN,
        };
        self.write_header(list, version, self.chunk.records.len());
        list.put_slice(self.chunk.records);
    }

    pub(super) fn write_expanded(&self, list: &mut Vec<u8>) -> Result<(), InvalidChunk> {
        let Some(records) = self.compressed else {
            self.write(list);
            return Ok(());
        };
        self.write_header(list, PLAIN, records.plain_bytes());
        records.expand(list)
    }

    /// Its records, if they are encrypted.
    pub fn encrypted_records(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut rest = if self.chunk.is_encrypted { self.chunk.records } else { &[] };
        std::iter::from_fn(move || string(&mut rest).ok())
    }

    /// Appends the plain chunk of its encrypted records, up to the first that `decrypt` rejects. Returns the summary of
    /// that chunk, unless it would be empty.
    pub(super) fn write_decrypted(
        &self,
        list: &mut Vec<u8>,
        mut decrypt: impl FnMut(&[u8], &mut Vec<u8>) -> Option<usize>,
    ) -> Option<Summary> {
        let header_at = list.len();
        list.put_bytes(0, HEADER_BYTES);
        let mut plain = CheckedChunk { counted_bytes: 0, ..*self };
        plain.chunk.count = 0;
        let mut head = Vec::new();
        for record in self.encrypted_records() {
            let start = list.len();
            let Some(data_bytes) = decrypt(record, list) else {
                list.truncate(start);
                break;
            };
            plain.chunk.count += 1;
            plain.counted_bytes += (list.len() - start) as u64;

            // The key moves before the data in place, because a record can have 10 MiB.
            write_string(&mut head, &list[start + data_bytes..]);
            write_length(&mut head, data_bytes);
            list.resize(start + head.len() + data_bytes, 0);
            list.copy_within(start..start + data_bytes, start + head.len());
            list[start..][..head.len()].copy_from_slice(&head);
            head.clear();
        }

        if plain.chunk.count == 0 {
            list.truncate(header_at);
            return None;
        }
        let plain_bytes = list.len() - header_at;
        plain.write_header(&mut head, PLAIN, plain_bytes - HEADER_BYTES);
        list[header_at..][..HEADER_BYTES].copy_from_slice(&head);
        Some(Summary { plain_bytes, has_encrypted: false, is_decrypted: true, ..plain.summary() })
    }

    fn write_header(&self, list: &mut Vec<u8>, version: u8, length: usize) {
        list.put_u64(self.chunk.first.counter.bits());
        list.put_u64(self.chunk.first.arrival.as_millis());
        list.put_slice(&[version, 0]);
        list.put_u16(self.chunk.count);
        list.put_u32(u32::try_from(length).expect("a chunk is far below 4 GiB"));
    }
}

#[inline]
pub(super) fn is_text(key: &[u8]) -> bool {
    key.is_ascii() || std::str::from_utf8(key).is_ok()
}

/// Takes a byte string and its varint length from `bytes`.
#[inline]
pub(super) fn string<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], InvalidChunk> {
    let mut length = 0;
    // Four bytes hold 256 MiB, far more than a record.
    for shift in [0, 7, 14, 21] {
        let Some(byte) = bytes.split_off_first() else { break };
        length |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return bytes.split_off(..length).ok_or(InvalidChunk("record length"));
        }
    }
    Err(InvalidChunk("record length"))
}

/// Writes what [`string`] reads.
pub(super) fn write_string(out: &mut Vec<u8>, bytes: &[u8]) {
    write_length(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn write_length(out: &mut Vec<u8>, mut length: usize) {
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}
