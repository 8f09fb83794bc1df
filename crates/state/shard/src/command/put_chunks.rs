//! The records of one shard, packed as a Put carries them. A gateway packs and compresses them once, and no later
//! step looks at a record's bytes again unless only some of them are admitted.
//!
//! ```text
//! chunks: until the end of the bytes, length u32 | chunk (see chunk.rs)
//! ```

use crate::chunk::{self, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES, ChunkError};
use crate::codec::{Malformed, Reader};
use crate::command::bundle::BundlePlace;
use anabranch_types::{ENCRYPTION_OVERHEAD_BYTES, HashKey, PartitionKey, record_bytes, saved_bytes};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::ops::Range;

const LENGTH_BYTES: usize = 4;
const CHECKED: &str = "the chunks were packed or checked here";

/// A record that is not packed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PutRecordRef<'a> {
    pub hash_key: HashKey,
    /// Its partition key in UTF-8. `None` if the record is encrypted, key included.
    pub partition_key: Option<&'a [u8]>,
    /// Its data, or the whole encrypted record.
    pub data: &'a [u8],
}

/// What admission needs to know about a packed record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordInfo {
    pub hash_key: HashKey,
    /// The bytes that count against limits: data and partition key as the client sent them (I8).
    pub counted_bytes: u64,
    pub is_encrypted: bool,
}

impl PutRecordRef<'_> {
    fn info(&self) -> RecordInfo {
        let counted_bytes = record_bytes(self.partition_key, self.data);
        RecordInfo { hash_key: self.hash_key, counted_bytes, is_encrypted: self.partition_key.is_none() }
    }
}

/// Valid chunks, and a summary of each of their records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PutChunks {
    bytes: Bytes,
    chunks: u16,
    infos: Vec<RecordInfo>,
    pub(super) place: Option<BundlePlace>,
}

impl PutChunks {
    /// Copies `records`, in order.
    ///
    /// # Panics
    /// If they need more than 65,535 chunks.
    pub fn pack<'a>(records: impl Iterator<Item = PutRecordRef<'a>> + Clone) -> Self {
        PutChunks::pack_with(ChunkWriter::default(), records)
    }

    /// As [`PutChunks::pack`], and compresses the chunks that shrink. Every node of the cluster must know that format.
    pub fn pack_compressed<'a>(records: impl Iterator<Item = PutRecordRef<'a>> + Clone) -> Self {
        PutChunks::pack_with(ChunkWriter { compressed: Some(Vec::new()), ..ChunkWriter::default() }, records)
    }

    fn pack_with<'a>(mut writer: ChunkWriter, records: impl Iterator<Item = PutRecordRef<'a>> + Clone) -> Self {
        let size = |record: PutRecordRef<'_>| chunk::record_bytes(record.partition_key, record.data);
        let (count, bytes) = records.clone().fold((0, 0), |(count, bytes), record| (count + 1, bytes + size(record)));
        let encrypted = records.clone().filter(|record| record.partition_key.is_none());
        let plain_bytes = bytes + encrypted.map(|record| saved_bytes(record.data)).sum::<usize>();
        // Two neighbouring chunks of one kind together exceed the limit of a chunk.
        let chunks_max = 2 * plain_bytes / (CHUNK_BYTES_MAX - CHUNK_HEADER_BYTES) + 1;
        let mut out = BytesMut::with_capacity(bytes + chunks_max * (LENGTH_BYTES + CHUNK_HEADER_BYTES));
        let mut infos = Vec::with_capacity(count);
        for record in records {
            writer.push(&mut out, record.partition_key, record.data);
            infos.push(record.info());
        }
        let chunks = writer.finish(&mut out);
        PutChunks { bytes: out.freeze(), chunks, infos, place: None }
    }

    /// Checks the chunks that another node has packed, without copying them. Every reader must be able to read what a
    /// leader accepts, so this covers the checksums, the layout and the partition keys.
    ///
    /// Compressed chunks are not expanded. Their sender has checked their records, and gives their `sizes` as
    /// [`PutChunks::compressed_sizes`] returns them.
    ///
    /// # Errors
    /// [`Malformed`] if they are corrupt, or if the hash keys or the sizes do not match the records.
    pub fn check(
        bytes: Bytes,
        mut hash_keys: impl ExactSizeIterator<Item = HashKey>,
        mut sizes: &[u32],
    ) -> Result<Self, Malformed> {
        let mut reader = Reader::new(&bytes);
        let mut chunks = 0_u16;
        let mut infos = Vec::with_capacity(hash_keys.len());
        while !reader.is_empty() {
            let invalid = reader.malformed("chunk");
            let length = reader.u32("chunk length")?;
            let value = reader.slice(length as usize, "chunk")?;
            let (count, _) = chunk::header(&value)?;
            if !chunk::is_intact(&value) || (count > 1 && value.len() > CHUNK_BYTES_MAX) {
                return Err(invalid);
            }
            chunks = chunks.checked_add(1).ok_or(invalid)?;

            if chunk::is_compressed(&value) {
                let total = chunk::compressed_records(&value).map_err(|_| invalid)?.counted_bytes();
                let own = sizes.split_off(..usize::from(count));
                let own = own.filter(|own| own.iter().copied().map(u64::from).sum::<u64>() == total);
                for size in own.ok_or(reader.malformed("record sizes"))? {
                    let hash_key = hash_keys.next().ok_or(reader.malformed("hash keys (too few)"))?;
                    infos.push(RecordInfo { hash_key, counted_bytes: u64::from(*size), is_encrypted: false });
                }
                continue;
            }

            let mut records = Reader::of_slice(&value[CHUNK_HEADER_BYTES..]);
            for _ in 0..count {
                let hash_key = hash_keys.next().ok_or(records.malformed("hash keys (too few)"))?;
                let record = read_record(&mut records, hash_key, chunk::is_encrypted(&value))?;
                if !record.partition_key.map_or(record.data.len() >= ENCRYPTION_OVERHEAD_BYTES, PartitionKey::is_valid)
                {
                    return Err(records.malformed("partition key"));
                }
                infos.push(record.info());
            }
            records.end("end of chunk")?;
        }

        if hash_keys.len() > 0 {
            return Err(reader.malformed("hash keys (too many)"));
        }
        if !sizes.is_empty() {
            return Err(reader.malformed("record sizes"));
        }
        Ok(PutChunks { bytes, chunks, infos, place: None })
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The length of [`PutChunks::bytes`] before compression.
    pub fn plain_bytes(&self) -> usize {
        self.values().map(|(value, _)| LENGTH_BYTES + chunk::plain_chunk_bytes(value)).sum()
    }

    /// The bytes that stand for these chunks in a Put, if a bundle holds them.
    pub fn placeholder_bytes(&self) -> usize {
        usize::from(self.chunks) * LENGTH_BYTES
    }

    pub fn has_compressed(&self) -> bool {
        self.values().any(|(value, _)| chunk::is_compressed(value))
    }

    /// The data and key bytes of each record in a compressed chunk.
    pub fn compressed_sizes(&self) -> Vec<u32> {
        let compressed = self.values().filter(|(value, _)| chunk::is_compressed(value));
        compressed.flat_map(|(_, places)| &self.infos[places]).map(|info| info.counted_bytes as u32).collect()
    }

    /// The chunks as [`PutChunks::pack`] returns them.
    ///
    /// # Errors
    /// [`ChunkError`] if another node has sent an invalid frame.
    pub fn expand(&self) -> Result<Self, ChunkError> {
        if !self.has_compressed() {
            return Ok(self.clone());
        }
        let values = self.values().map(|(value, _)| chunk::expand(&self.bytes.slice_ref(value)));
        Ok(PutChunks::join(&values.collect::<Result<Vec<_>, _>>()?, self.infos.clone()))
    }

    /// The records whose positions `is_kept` selects. It expands only the chunks that it divides, one at a time.
    ///
    /// # Errors
    /// As [`PutChunks::expand`].
    pub fn keep(&self, is_kept: impl Fn(usize) -> bool) -> Result<Self, ChunkError> {
        let mut values = Vec::new();
        for (value, places) in self.values() {
            let value = self.bytes.slice_ref(value);
            if places.clone().all(&is_kept) {
                values.push(value);
            } else if places.clone().any(&is_kept) {
                values.push(chunk::keep(&value, |position| is_kept(places.start + position))?);
            }
        }
        let infos = (0..self.len()).filter(|place| is_kept(*place)).map(|place| self.infos[place]);
        Ok(PutChunks::join(&values, infos.collect()))
    }

    fn join(values: &[Bytes], infos: Vec<RecordInfo>) -> Self {
        let mut out = Vec::with_capacity(values.iter().map(|value| LENGTH_BYTES + value.len()).sum());
        for value in values {
            out.put_u32(value.len() as u32);
            out.put_slice(value);
        }
        PutChunks { bytes: out.into(), chunks: values.len() as u16, infos, place: None }
    }

    /// Each chunk, with the positions of its records.
    fn values(&self) -> impl Iterator<Item = (&[u8], Range<usize>)> {
        let mut rest = &self.bytes[..];
        let mut end = 0;
        std::iter::from_fn(move || {
            let length = rest.try_get_u32().ok()?;
            let value = rest.split_off(..length as usize).expect(CHECKED);
            let start = end;
            end += usize::from(chunk::record_count(value));
            Some((value, start..end))
        })
    }

    /// One per record, in order.
    pub fn infos(&self) -> &[RecordInfo] {
        &self.infos
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.infos.len()
    }

    pub fn is_empty(&self) -> bool {
        self.infos.is_empty()
    }

    pub fn has_plaintext(&self) -> bool {
        self.infos.iter().any(|info| !info.is_encrypted)
    }

    /// The records, as slices of [`PutChunks::bytes`].
    ///
    /// # Panics
    /// If a chunk is compressed.
    pub fn records(&self) -> impl Iterator<Item = PutRecordRef<'_>> {
        self.values().flat_map(|(value, places)| {
            assert!(!chunk::is_compressed(value), "the chunks must be expanded first");
            let mut records = Reader::of_slice(&value[CHUNK_HEADER_BYTES..]);
            let read = move |info: &RecordInfo| read_record(&mut records, info.hash_key, info.is_encrypted);
            self.infos[places].iter().map(read).map(|record| record.expect(CHECKED))
        })
    }
}

fn read_record<'a>(
    reader: &mut Reader<'a>,
    hash_key: HashKey,
    is_encrypted: bool,
) -> Result<PutRecordRef<'a>, Malformed> {
    let partition_key = if is_encrypted { None } else { Some(reader.borrowed("partition key")?) };
    Ok(PutRecordRef { hash_key, partition_key, data: reader.borrowed("data")? })
}

/// Appends records to a buffer as chunks.
#[derive(Debug, Default)]
pub(super) struct ChunkWriter {
    chunks: u16,
    open: Option<OpenChunk>,
    /// The compressor's output, if chunks are compressed.
    compressed: Option<Vec<u8>>,
}

#[derive(Debug)]
struct OpenChunk {
    /// Where its header begins. Its length comes before that.
    start: usize,
    records: u16,
    /// Its length without compression.
    plain_bytes: usize,
    /// A chunk holds either encrypted or plain records.
    is_encrypted: bool,
}

impl ChunkWriter {
    pub fn push(&mut self, out: &mut BytesMut, partition_key: Option<&[u8]>, data: &[u8]) {
        let is_encrypted = partition_key.is_none();
        let plain_bytes = chunk::record_bytes(partition_key, data) + if is_encrypted { saved_bytes(data) } else { 0 };
        let fits =
            |open: &OpenChunk| open.is_encrypted == is_encrypted && open.plain_bytes + plain_bytes <= CHUNK_BYTES_MAX;
        if !self.open.as_ref().is_none_or(fits) {
            self.end_chunk(out);
        }

        let open = self.open.get_or_insert_with(|| {
            out.put_u32(0);
            let start = out.len();
            chunk::begin(out, is_encrypted);
            OpenChunk { start, records: 0, plain_bytes: CHUNK_HEADER_BYTES, is_encrypted }
        });
        open.records += 1;
        open.plain_bytes += plain_bytes;
        chunk::push(out, partition_key, data);
    }

    /// Appends whole chunks, or their placeholders.
    pub fn extend(&mut self, out: &mut BytesMut, chunks: &PutChunks, is_bundled: bool) {
        self.end_chunk(out);
        self.chunks += chunks.chunks;
        if is_bundled {
            out.put_bytes(0, chunks.placeholder_bytes());
        } else {
            out.put_slice(&chunks.bytes);
        }
    }

    /// Completes the last chunk, and returns the number of chunks.
    pub fn finish(mut self, out: &mut BytesMut) -> u16 {
        self.end_chunk(out);
        self.chunks
    }

    fn end_chunk(&mut self, out: &mut BytesMut) {
        if let Some(OpenChunk { start, records, .. }) = self.open.take() {
            self.chunks = self.chunks.checked_add(1).expect("an item has at most 65,535 records");
            // The records are still in the CPU's cache, and so is the space that they leave to the next chunk.
            if let Some(buffer) = &mut self.compressed {
                chunk::compress_last(out, start, records, buffer);
            }
            let length = u32::try_from(out.len() - start).expect("a chunk is 64 KiB or one record");
            out[start - LENGTH_BYTES..start].copy_from_slice(&length.to_be_bytes());
            chunk::seal(&mut out[start..], records);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_state::receipts::ReceiptLimits;
    use crate::{PutBuilder, ShardNo};
    use anabranch_types::{RecordId, RequestId, Timestamp, WriterId};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// A hash key, a partition key and data.
    type Owned = (u128, Option<String>, Vec<u8>);

    fn records() -> impl Strategy<Value = Vec<Owned>> {
        let length = prop_oneof![9 => 0..200_usize, 2 => 20_000..40_000_usize, 1 => 65_400..65_600_usize];
        let data = (length, any::<u8>()).prop_map(|(length, byte)| vec![byte; ENCRYPTION_OVERHEAD_BYTES + length]);
        prop::collection::vec((any::<u128>(), prop::option::weighted(0.8, "[a-zä€]{0,9}"), data), 1..12)
    }

    fn borrowed((hash_key, key, data): &Owned) -> PutRecordRef<'_> {
        PutRecordRef { hash_key: HashKey(*hash_key), partition_key: key.as_deref().map(str::as_bytes), data }
    }

    fn check(bytes: impl Into<Bytes>, hash_keys: &[Owned]) -> Result<PutChunks, Malformed> {
        PutChunks::check(bytes.into(), hash_keys.iter().map(|record| HashKey(record.0)), &[])
    }

    fn command(records: usize, write: impl FnOnce(&mut PutBuilder)) -> Bytes {
        let mut builder = PutBuilder::new(Timestamp::EPOCH, 0);
        builder.begin_request(RequestId(1), Timestamp::EPOCH, records as u32).expect("they fit");
        builder.begin_item(ShardNo(1));
        write(&mut builder);
        builder.finish()
    }

    #[test]
    fn records_that_no_client_could_have_sent_are_rejected() {
        for partition_key in [Some(&b"\xff"[..]), Some(&[b'x'; 257][..]), None] {
            let record = PutRecordRef { hash_key: HashKey::MIN, partition_key, data: b"too short to be encrypted" };
            let checked =
                PutChunks::check(PutChunks::pack([record].into_iter()).bytes, [HashKey::MIN].into_iter(), &[]);
            assert_eq!(checked.map_err(|error| error.what), Err("partition key"));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn packed_records_pass_the_check_and_read_back(records in records()) {
            let packed = PutChunks::pack(records.iter().map(borrowed));
            prop_assert!(packed.records().eq(records.iter().map(borrowed)));
            prop_assert!(check(packed.bytes.clone(), &records) == Ok(packed));
        }

        #[test]
        fn chunks_yield_the_same_command_as_their_records(records in records()) {
            let packed = PutChunks::pack(records.iter().map(borrowed));
            let by_record = command(records.len(), |builder| packed.records().for_each(|it| builder.push_record(it)));
            prop_assert!(command(records.len(), |builder| builder.push_chunks(&packed)) == by_record);
        }

        #[test]
        fn the_size_of_a_command_is_known_before_it_is_built(records in records(), is_kept: [bool; 12]) {
            let packed = PutChunks::pack(records.iter().map(borrowed));
            let kept = || (0_u64..).zip(packed.records()).filter(|(at, _)| is_kept[*at as usize]);
            let id = |number| RecordId { writer: WriterId(1), number, settled_below: 0 };
            let ids: Vec<_> = kept().map(|(number, _)| id(number)).collect();
            prop_assume!(!ids.is_empty());
            let limits = ReceiptLimits { bytes_max: 1, young_for: std::time::Duration::ZERO };
            let mut builder = PutBuilder::with_ids(Timestamp::EPOCH, 0, limits);
            builder.begin_request(RequestId(1), Timestamp::EPOCH, ids.len() as u32).expect("they fit");
            builder.begin_item_of(ShardNo(1), &ids);
            let chunks = packed.keep(|at| is_kept[at])?;
            builder.push_chunks(&chunks);
            let headers = PutBuilder::REQUEST_BYTES_MAX + PutBuilder::item_header_bytes(&ids);
            prop_assert_eq!(builder.finish().len(), headers + chunks.bytes.len());
        }

        #[test]
        fn compression_changes_neither_the_records_nor_their_sizes(records in records(), is_kept: [bool; 12]) {
            let plain = PutChunks::pack(records.iter().map(borrowed));
            let packed = PutChunks::pack_compressed(records.iter().map(borrowed));
            let is_long = |(_, key, data): &Owned| key.is_some() && data.len() > 2_048;
            prop_assert!(packed.bytes.len() < plain.bytes.len() || !records.iter().any(is_long));
            prop_assert!(packed.expand()? == plain && packed.plain_bytes() == plain.bytes.len());

            let kept = packed.keep(|at| is_kept[at])?;
            let expected = records.iter().zip(is_kept).filter(|(_, is_kept)| *is_kept);
            prop_assert!(kept.expand()?.records().eq(expected.map(|(record, _)| borrowed(record))));
            prop_assert!(kept.bytes.len() <= packed.bytes.len() + 100);

            let hash_keys = kept.infos.iter().map(|info| info.hash_key);
            let check = |sizes: &[u32]| PutChunks::check(kept.bytes.clone(), hash_keys.clone(), sizes);
            let mut sizes = kept.compressed_sizes();
            prop_assert!(check(&sizes)? == kept && check(&[&sizes[..], &[0]].concat()).is_err());
            if kept.has_compressed() {
                sizes[0] -= 1;
                prop_assert!(check(&sizes).is_err() && check(&[]).is_err());
            }
        }

        #[test]
        fn every_flipped_bit_truncation_and_wrong_count_is_noticed(
            records in records(), at: prop::sample::Index, is_in_header: bool, bit in 0..8_u8,
        ) {
            let bytes = PutChunks::pack(records.iter().map(borrowed)).bytes;
            let at = at.index(if is_in_header { LENGTH_BYTES + CHUNK_HEADER_BYTES } else { bytes.len() });
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1 << bit;
            prop_assert!(check(flipped, &records).is_err() && check(bytes.slice(..at), &records).is_err());
            prop_assert!(check(bytes.clone(), &records[1..]).is_err());
            prop_assert!(check(bytes, &[&records[..], &records[..1]].concat()).is_err());
        }
    }
}
