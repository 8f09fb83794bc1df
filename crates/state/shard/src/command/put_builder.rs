//! Packs records into a Put, straight into the bytes of the log entry.

use crate::chunk_key::ShardNo;
use crate::codec::Writer;
use crate::command;
use crate::command::bundle::{self, Bundle};
use crate::command::put::PUT_RECORDS_MAX;
use crate::command::put_chunks::{ChunkWriter, PutChunks, PutRecordRef};
use crate::group_state::receipts::ReceiptLimits;
use crate::record_ids::{ids_bytes, write_ids};
use anabranch_types::{HashKey, RecordId, RequestId, Timestamp};
use bytes::{BufMut, Bytes, BytesMut};
use std::ops::Range;
use std::sync::Arc;

/// The request does not fit in this entry. Finish it and begin another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot add {rejected} records to a put of {records}: the limit is {PUT_RECORDS_MAX}")]
pub struct PutFull {
    /// Records that the entry holds.
    pub records: u32,
    /// Records of the rejected request.
    pub rejected: u32,
}

/// Writes requests, items and records in the order in which it is called. Every record is
/// copied once.
#[derive(Debug)]
pub struct PutBuilder {
    out: BytesMut,
    /// The records announced by all requests begun so far.
    records: u32,
    requests: u16,
    /// Whether the Put has version 2.
    has_ids: bool,
    request: Option<OpenRequest>,
    bundles: Vec<Arc<Bundle>>,
}

#[derive(Debug)]
struct OpenRequest {
    item_count: Range<usize>,
    items: u16,
    records_left: u32,
    item: Option<OpenItem>,
}

#[derive(Debug)]
struct OpenItem {
    hash_keys: Range<usize>,
    lowest: HashKey,
    highest: HashKey,
    chunks: ChunkWriter,
    /// The request's `records_left` at the end of the item, if its records have identities.
    ends_at: Option<u32>,
}

const REQUEST_COUNT: Range<usize> = 8..10;

impl PutBuilder {
    /// The header of a Put with identities, and that of one request.
    pub const REQUEST_BYTES_MAX: usize = 24 + 24;

    /// The bytes of an item with these identities, without its chunks. It has one less in a Put without identities.
    pub fn item_header_bytes(ids: &[RecordId]) -> usize {
        4 + 34 + ids_bytes(ids)
    }

    /// Starts an empty Put with time `arrival`. `capacity_bytes` is only an allocation hint.
    pub fn new(arrival: Timestamp, capacity_bytes: usize) -> Self {
        let mut out = BytesMut::with_capacity(capacity_bytes);
        out.put_slice(&[command::PUT, command::VERSION]);
        out.timestamp(arrival);
        out.put_u16(0);
        PutBuilder { out, records: 0, requests: 0, has_ids: false, request: None, bundles: Vec::new() }
    }

    /// As [`PutBuilder::new`], for a Put whose records can have identities. Every node of the cluster must know it.
    pub fn with_ids(arrival: Timestamp, capacity_bytes: usize, limits: ReceiptLimits) -> Self {
        let mut builder = PutBuilder::new(arrival, capacity_bytes);
        let mut encoded = Vec::new();
        limits.write(&mut encoded);
        builder.out[1] = command::IDS_VERSION;
        builder.out.put_slice(&encoded);
        PutBuilder { has_ids: true, ..builder }
    }

    /// As [`PutBuilder::with_ids`], for a group whose request floor a wrong clock has left in the future. Requests are
    /// deduplicated at that floor, but their records get `arrival`. Every node of the cluster must know it.
    pub fn with_future_floor(arrival: Timestamp, capacity_bytes: usize, limits: ReceiptLimits) -> Self {
        let mut builder = PutBuilder::with_ids(arrival, capacity_bytes, limits);
        builder.out[1] = command::FUTURE_FLOOR_VERSION;
        builder
    }

    /// Begins a request. Exactly `records` records must follow.
    ///
    /// # Errors
    /// [`PutFull`] if the entry would have too many records. The builder is unchanged.
    ///
    /// # Panics
    /// When the request before lacks records, or this one has none.
    pub fn begin_request(&mut self, id: RequestId, issued: Timestamp, records: u32) -> Result<(), PutFull> {
        assert!(records > 0, "request {id} has no records");
        self.end_request();
        if records > PUT_RECORDS_MAX - self.records {
            return Err(PutFull { records: self.records, rejected: records });
        }
        self.records += records;
        self.requests += 1;
        self.out.put_u128(id.0);
        self.out.timestamp(issued);
        let item_count = self.hole(2);
        self.request = Some(OpenRequest { item_count, items: 0, records_left: records, item: None });
        Ok(())
    }

    /// Begins the records of one shard.
    ///
    /// # Panics
    /// When no request was begun, or the item before has no records.
    pub fn begin_item(&mut self, shard: ShardNo) {
        self.begin_item_of(shard, &[]);
    }

    /// Begins the records of one shard that have these identities. Empty `ids` give them none.
    ///
    /// # Panics
    /// As [`PutBuilder::begin_item`], and if the Put cannot have identities.
    pub fn begin_item_of(&mut self, shard: ShardNo, ids: &[RecordId]) {
        assert!(self.has_ids || ids.is_empty(), "identities need PutBuilder::with_ids");
        self.end_item();
        self.out.put_u32(shard.0);
        // Lowest and highest hash key, then the chunk count.
        let hash_keys = self.hole(34);
        if self.has_ids {
            write_ids(&mut self.out, ids);
        }

        let request = self.request.as_mut().expect("begin_request comes before begin_item");
        request.items += 1;
        let lowest = HashKey::MAX;
        let highest = HashKey::MIN;
        let ends_at = (!ids.is_empty()).then(|| request.records_left.wrapping_sub(ids.len() as u32));
        request.item = Some(OpenItem { hash_keys, lowest, highest, chunks: ChunkWriter::default(), ends_at });
    }

    /// Appends a record to the shard of the item.
    ///
    /// # Panics
    /// If no item was begun, or the request already has all its records.
    pub fn push(&mut self, hash_key: HashKey, partition_key: &[u8], data: &[u8]) {
        self.push_record(PutRecordRef { hash_key, partition_key: Some(partition_key), data });
    }

    /// Appends an encrypted record, which contains its partition key.
    ///
    /// # Panics
    /// As [`PutBuilder::push`].
    pub fn push_encrypted(&mut self, hash_key: HashKey, record: &[u8]) {
        self.push_record(PutRecordRef { hash_key, partition_key: None, data: record });
    }

    /// Appends a plain or an encrypted record.
    ///
    /// # Panics
    /// As [`PutBuilder::push`].
    pub fn push_record(&mut self, record: PutRecordRef<'_>) {
        let request = self.request.as_mut().expect("begin_request comes before push");
        request.add([record.hash_key].into_iter()).push(&mut self.out, record.partition_key, record.data);
    }

    /// Appends records that are already packed, with one copy.
    ///
    /// # Panics
    /// As [`PutBuilder::push`].
    pub fn push_chunks(&mut self, chunks: &PutChunks) {
        self.push_packed(chunks, false);
    }

    /// Appends items of packed records with their identities. If they form a [`Bundle`], the command has its frame.
    ///
    /// # Panics
    /// As [`PutBuilder::begin_item_of`] and [`PutBuilder::push`].
    pub fn push_items<'a>(&mut self, items: impl Iterator<Item = (ShardNo, &'a [RecordId], &'a PutChunks)> + Clone) {
        let bundle = Bundle::of(items.clone().map(|(_, _, chunks)| chunks));
        self.bundles.extend(bundle.cloned());
        for (shard, ids, chunks) in items {
            self.begin_item_of(shard, ids);
            self.push_packed(chunks, bundle.is_some());
        }
    }

    fn push_packed(&mut self, chunks: &PutChunks, is_bundled: bool) {
        let request = self.request.as_mut().expect("begin_request comes before push");
        request.add(chunks.infos().iter().map(|info| info.hash_key)).extend(&mut self.out, chunks, is_bundled);
    }

    /// Bytes of the entry so far, without its bundles.
    pub fn bytes(&self) -> usize {
        self.out.len()
    }

    /// Records of the entry so far.
    pub fn records(&self) -> u32 {
        self.records
    }

    /// Whether no request was begun.
    pub fn is_empty(&self) -> bool {
        self.requests == 0
    }

    /// The finished command.
    ///
    /// # Panics
    /// When the last request lacks records.
    pub fn finish(mut self) -> Bytes {
        self.end_request();
        self.out[REQUEST_COUNT].copy_from_slice(&self.requests.to_be_bytes());
        if self.bundles.is_empty() { self.out.freeze() } else { bundle::write(&self.out, &self.bundles) }
    }

    fn hole(&mut self, bytes: usize) -> Range<usize> {
        let at = self.out.len();
        self.out.put_bytes(0, bytes);
        at..at + bytes
    }

    fn end_request(&mut self) {
        self.end_item();
        if let Some(request) = self.request.take() {
            assert!(request.records_left == 0, "the request lacks {} records it announced", request.records_left);
            self.out[request.item_count].copy_from_slice(&request.items.to_be_bytes());
        }
    }

    fn end_item(&mut self) {
        let Some(item) = self.request.as_mut().and_then(|request| request.item.take()) else {
            return;
        };
        let chunks = item.chunks.finish(&mut self.out);
        assert!(chunks > 0, "an item has at least one record");
        // No replica could decode such an entry.
        let left = self.request.as_ref().map(|request| request.records_left);
        assert!(item.ends_at.is_none() || item.ends_at == left, "an item has one identity per record");
        let mut header = &mut self.out[item.hash_keys];
        header.put_u128(item.lowest.0);
        header.put_u128(item.highest.0);
        header.put_u16(chunks);
    }
}

impl OpenRequest {
    /// Counts records with these hash keys, and returns the writer of their item.
    fn add(&mut self, hash_keys: impl ExactSizeIterator<Item = HashKey>) -> &mut ChunkWriter {
        assert!(hash_keys.len() <= self.records_left as usize, "the request has more records than it announced");
        self.records_left -= hash_keys.len() as u32;
        let item = self.item.as_mut().expect("begin_item comes before push");
        for hash_key in hash_keys {
            item.lowest = item.lowest.min(hash_key);
            item.highest = item.highest.max(hash_key);
        }
        &mut item.chunks
    }
}
