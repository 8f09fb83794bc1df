//! Put: records of any number of shards and requests, in one log entry.
//!
//! ```text
//! kind u8 = 7 | version u8 | arrival ms u48 | request count u16 | [limits] | requests
//! limits:  most bytes of receipts u64 | young for ms u48
//! request: id u128 | issued ms u48 | item count u16 | items
//! item:    shard number u32 | lowest hash key u128 | highest hash key u128 | chunk count u16 | [ids] | chunks
//! chunk:   length u32 | chunk (see chunk.rs)
//! ```
//!
//! The fields in brackets exist from version 2. `record_ids.rs` has the layout of the ids, and `bundle.rs` has version 4.
//!
//! [`PutBuilder`](crate::PutBuilder) writes it on the leader. Chunks go to storage as slices
//! of the command.

use crate::chunk;
use crate::chunk_key::{ChunkKey, ShardNo};
use crate::codec::{Malformed, Reader};
use crate::command::put_outcome::{self, ItemOutcome, RequestOutcome};
use crate::command::{FUTURE_FLOOR_VERSION, IDS_VERSION};
use crate::effects::{Appended, Effects};
use crate::group_state::GroupState;
use crate::group_state::bucket::Newest;
use crate::group_state::buckets::RetentionRules;
use crate::group_state::extent::Extent;
use crate::group_state::policy::Policy;
use crate::group_state::receipt::Place;
use crate::group_state::receipts::ReceiptLimits;
use crate::group_state::shard::ShardState;
use crate::record_ids::read_ids;
use anabranch_types::{Counter, HashKeyRange, RecordId, RequestId, Timestamp};
use bytes::Bytes;

/// Maximum records per Put, so that a record's position fits in 16 bits.
pub const PUT_RECORDS_MAX: u32 = 65_535;

/// A decoded Put. The records in its chunks stay encoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Put {
    /// The leader's clock when it packed the entry.
    pub arrival: Timestamp,
    /// Whether a request's age is measured at [`GroupState::requests_from`] if that is later than `arrival`. A clock
    /// that was ahead can leave that time in the future, where it would reject every request.
    pub has_future_floor: bool,
    /// Set if records can have identities.
    pub receipts: Option<ReceiptLimits>,
    /// The requests. Each is applied or deduplicated independently.
    pub requests: Vec<PutRequest>,
}

/// What one client call, or several merged calls, send to this group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRequest {
    /// The same for every attempt.
    pub id: RequestId,
    /// When the gateway first sent the request, by its clock or the leader's. The leader raises the time of a first
    /// attempt to [`GroupState::requests_from`].
    pub issued: Timestamp,
    /// The records, by shard.
    pub items: Vec<PutItem>,
}

/// Records of one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutItem {
    pub shard: ShardNo,
    /// The lowest and the highest hash key of the records.
    pub hash_keys: HashKeyRange,
    /// The identity of each record, or none.
    pub ids: Vec<RecordId>,
    /// The records, at least one chunk.
    pub chunks: Vec<PutChunk>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutChunk {
    /// The record count in its header, at least 1.
    pub records: u16,
    pub checksum: u32,
    /// The whole chunk, as a slice of the command or of its expanded form.
    pub value: Bytes,
}

impl Put {
    /// Reads the body that follows kind and version. A chunk of length 0 stands for the next chunk in `bundled`.
    pub(crate) fn read(reader: &mut Reader<'_>, version: u8, bundled: Reader<'_>) -> Result<Self, Malformed> {
        let arrival = reader.timestamp("arrival")?;
        let requests = reader.u16("request count")?;
        let has_ids = version >= IDS_VERSION;
        let receipts = has_ids.then(|| ReceiptLimits::read(reader)).transpose()?;
        let mut source = ChunkSource { bundled, records: 0 };
        let requests = (0..requests).map(|_| read_request(reader, has_ids, &mut source)).collect::<Result<_, _>>()?;
        source.bundled.end("end of bundles")?;
        Ok(Put { arrival, has_future_floor: version >= FUTURE_FLOOR_VERSION, receipts, requests })
    }

    /// Applies each request, or returns its recorded outcome if it is a duplicate.
    pub(crate) fn apply(self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Bytes {
        let mut response = put_outcome::begin(self.requests.len());
        let Some(policy) = state.policy else {
            // Before Init there are no shards and no deduplication window.
            for request in &self.requests {
                RequestOutcome::Items(vec![ItemOutcome::NotFound; request.items.len()]).write(&mut response);
            }
            return response.into();
        };

        state.follow_leader(self.arrival, effects);
        let mut entry = Entry { log_index, arrival: self.arrival, policy, has_chunks: false };
        let entered = if self.has_future_floor { self.arrival.max(state.requests_from()) } else { self.arrival };
        for request in self.requests {
            if let Some(outcome) = state.requests.recorded(request.id) {
                response.extend_from_slice(&outcome);
            } else if !state.requests.covers(request.issued, entered, &policy) {
                RequestOutcome::TooOld.write(&mut response);
            } else if request.overlaps_receipts(state) {
                RequestOutcome::Overlap.write(&mut response);
            } else {
                let items = apply_items(request.items, state, &mut entry, effects);
                let start = response.len();
                RequestOutcome::Items(items).write(&mut response);
                state.requests.record(log_index, entered, request.id, request.issued, &response[start..]);
            }
        }

        state.requests.commit(log_index, entered, &policy, effects);
        if let Some(limits) = self.receipts {
            state.receipts.evict(entry.arrival, limits, effects);
        }
        response.into()
    }
}

impl PutRequest {
    /// Whether another attempt has already stored or settled one of its records (I13).
    fn overlaps_receipts(&self, state: &GroupState) -> bool {
        state.may_recall(self.items.iter().flat_map(|item| &item.ids))
            && self.items.iter().any(|item| !state.recall(item.shard, &item.ids).is_empty())
    }
}

/// Applies the items of one request, and records the identities of the accepted records.
fn apply_items(
    items: Vec<PutItem>,
    state: &mut GroupState,
    entry: &mut Entry,
    effects: &mut Effects,
) -> Vec<ItemOutcome> {
    let mut outcomes = Vec::with_capacity(items.len());
    let mut accepted = Vec::new();
    for mut item in items {
        let shard = item.shard;
        let ids = std::mem::take(&mut item.ids);
        let is_encrypted = chunk::is_encrypted(&item.chunks[0].value);
        let outcome = item.apply(state, entry, effects);
        if let ItemOutcome::Accepted { first, arrival, .. } = outcome
            && !ids.is_empty()
        {
            accepted.push((Place { shard, position: first.bits() as u16, arrival, is_encrypted }, ids));
        }
        outcomes.push(outcome);
    }

    state.receipts.record(Counter::new(state.generation, entry.log_index, 0), entry.arrival, &accepted, effects);
    outcomes
}

/// What the items of a Put share.
struct Entry {
    log_index: u64,
    arrival: Timestamp,
    policy: Policy,
    /// Whether an item was accepted. No bucket closes between the items of an entry.
    has_chunks: bool,
}

impl PutItem {
    /// Assigns the records' counters and arrival time, and adds their chunks to the shard's open bucket.
    ///
    /// A counter comes from the entry's log index, so all replicas assign the same one. The gateway turns it into the
    /// sequence number.
    fn apply(self, state: &mut GroupState, entry: &mut Entry, effects: &mut Effects) -> ItemOutcome {
        let start = Counter::new(state.generation, entry.log_index, 0);
        let dates_from = state.dates_from(self.shard);
        let Some(shard) = state.shards.get_mut(&self.shard) else {
            let has_moved = state.tombstones.values().any(|no| *no == self.shard);
            return if has_moved { ItemOutcome::Closed } else { ItemOutcome::NotFound };
        };
        match shard.state {
            ShardState::Open => {}
            ShardState::Sealed { .. } => return ItemOutcome::Closed,
        }
        if !shard.range.contains(self.hash_keys.start()) || !shard.range.contains(self.hash_keys.end()) {
            return ItemOutcome::OutOfRange;
        }

        let arrival = entry.arrival.max(shard.earliest_arrival(dates_from));
        // Continue after an earlier item of the same shard in this entry.
        let first = shard.newest.map_or(start, |newest| newest.last.next().max(start));

        let rules = RetentionRules { policy: &entry.policy, streams: &state.streams };
        if !entry.has_chunks {
            state.buckets.close_due(start, entry.arrival, rules, effects);
            entry.has_chunks = true;
        }
        let has_extents = state.buckets.indexed_from.is_some();
        let bucket = state.buckets.open_for(shard, start, entry.arrival, rules, effects);

        let mut last_bits = first.bits() - 1;
        let mut chunk_bytes = 0;
        debug_assert!(!bucket.is_closed(), "a closed bucket gains no chunk");
        for chunk in self.chunks {
            last_bits += u64::from(chunk.records);
            let last = Counter::from_bits(last_bits).expect("log index and position keep to 63 bits");
            let key = ChunkKey { shard: self.shard, last, arrival };
            chunk_bytes += chunk::plain_chunk_bytes(&chunk.value) as u64;
            state.digest.add(&key.encode());
            state.digest.add(&chunk.checksum.to_be_bytes());
            bucket.put(key, chunk.value, effects);
            debug_assert!(shard.newest.is_none_or(|newest| newest.last < last), "a shard's counters rise (I3)");
            debug_assert!(shard.newest.is_none_or(|newest| newest.arrival <= arrival), "arrival times never fall");
            shard.newest = Some(Newest { last, arrival });
        }

        let records = u32::try_from(last_bits + 1 - first.bits()).expect("at most 65,535 records");
        let last = shard.newest.expect("an item has at least one chunk").last;
        assert!(last.log_index() == entry.log_index, "counter {last:?} left the entry {}", entry.log_index);
        if has_extents {
            debug_assert!(shard.extents.last().is_none_or(|extent| extent.last < first), "extents never overlap");
            let extent = shard.add_extent(Extent { bucket: bucket.id, first, last, arrival, bytes: chunk_bytes });
            effects.put_extent(self.shard, extent);
        }
        effects.appended.push(Appended { shard: self.shard, last, arrival, records, chunk_bytes });
        ItemOutcome::Accepted { first, records, arrival }
    }
}

/// What the chunks of a Put share while it is read.
struct ChunkSource<'a> {
    bundled: Reader<'a>,
    /// The records of the chunks so far.
    records: u32,
}

fn read_request(reader: &mut Reader<'_>, has_ids: bool, source: &mut ChunkSource<'_>) -> Result<PutRequest, Malformed> {
    let id = RequestId(reader.u128("request id")?);
    let issued = reader.timestamp("issued")?;
    let items = reader.u16("item count")?;
    let items = (0..items).map(|_| read_item(reader, has_ids, source)).collect::<Result<_, _>>()?;
    Ok(PutRequest { id, issued, items })
}

fn read_item(reader: &mut Reader<'_>, has_ids: bool, source: &mut ChunkSource<'_>) -> Result<PutItem, Malformed> {
    let shard = ShardNo(reader.u32("shard number")?);
    let hash_keys = reader.range("hash keys")?;
    let invalid = reader.malformed("chunk count");
    let chunks = reader.u16("chunk count")?;
    if chunks == 0 {
        return Err(invalid);
    }

    let invalid = reader.malformed("ids (must match the records)");
    let before = source.records;
    let ids = if has_ids { read_ids(reader)? } else { Vec::new() };
    let chunks = (0..chunks).map(|_| read_chunk(reader, source)).collect::<Result<_, _>>()?;
    if !ids.is_empty() && ids.len() != (source.records - before) as usize {
        return Err(invalid);
    }
    Ok(PutItem { shard, hash_keys, ids, chunks })
}

fn read_chunk(reader: &mut Reader<'_>, source: &mut ChunkSource<'_>) -> Result<PutChunk, Malformed> {
    let invalid = reader.malformed("chunk record count");
    let value = match reader.u32("chunk length")? {
        0 => {
            let length = source.bundled.u32("bundled chunk length")?;
            source.bundled.slice(length as usize, "bundled chunk")?
        }
        length => reader.slice(length as usize, "chunk")?,
    };
    let (records, checksum) = chunk::header(&value)?;
    source.records += u32::from(records);
    if source.records > PUT_RECORDS_MAX { Err(invalid) } else { Ok(PutChunk { records, checksum, value }) }
}
