//! ReadRecords: one read of each of several shards, unpacked, filtered and truncated.
//!
//! A browser opens at most six connections to a host, so one call covers many shards. The page merges them by time.

mod gzip;

use crate::input::{Stream, invalid};
use crate::service::ConsoleBackend;
use anabranch_service::{ApiError, Browse, BrowseStart, Browsed, ErrorCode, IteratorStart, Record, RequestContext};
use anabranch_types::limits::{GET_RECORDS_COUNT_MAX, RECORD_BYTES_MAX};
use anabranch_types::{Counter, SequenceNumber, ShardId, Timestamp};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use memchr::memmem::Finder;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

const SHARDS_MAX: usize = 128;
const CONCURRENT_READS: usize = 8;
/// An upper bound for a record in a response, without its data.
const RECORD_OVERHEAD_BYTES: usize = 2 << 10;
/// A larger aggregate stays packed, because unpacking can take fifty times its size.
const AGGREGATE_BYTES_MAX: usize = 1 << 20;
/// How much a search decompresses in one call. Each shard gets a share, and at least one record.
const SEARCHED_CONTENT_BYTES: usize = 32 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ReadRecords {
    stream: Stream,
    cursors: Vec<Cursor>,
    /// The most records to return per shard.
    limit: usize,
    /// The most bytes to return per record.
    data_bytes: usize,
    /// Whether to return the last matches of a read instead of the first, which keeps a live view at the tip.
    #[serde(default)]
    keep_last: bool,
    /// The exact partition key. Empty matches all.
    #[serde(default)]
    key: String,
    /// Bytes that the data must contain.
    #[serde(default)]
    text: String,
    /// Whether to search and return the content of gzip records, instead of their stored bytes.
    #[serde(default)]
    gunzip: bool,
    /// The arrival time at which the search ends. It is exclusive.
    before: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Cursor {
    shard: u32,
    start: Start,
    /// The index of the first wanted record, if an aggregate is at `start`.
    #[serde(default)]
    part: u64,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Start {
    Oldest,
    Newest,
    Time(u64),
    Sequence(String),
    Counter(String),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Slice {
    /// Where the next read starts.
    cursor: Cursor,
    records: VecDeque<RecordOut>,
    /// The numbers of examined and of matching records.
    scanned: usize,
    matched: usize,
    /// The arrival time of the last examined record.
    until: Option<u64>,
    /// For a read of the newest records: matches up to this arrival time may be missing. Absent if none are.
    since: Option<u64>,
    is_at_tip: bool,
    /// Whether the next record is too late for the search.
    is_past_end: bool,
    children: Vec<u32>,
    /// Why this shard cannot be read now. The other shards continue.
    error: Option<String>,
}

#[derive(Serialize)]
struct RecordOut {
    shard: u32,
    sequence: String,
    part: Option<u64>,
    time: u64,
    key: String,
    size: usize,
    /// The first bytes, in base64.
    data: String,
    /// `whole` or `cut`, if `data` is decompressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    gzip: Option<&'static str>,
}

/// A record as its producer wrote it.
struct UserRecord {
    /// Its index, if it is in an aggregate.
    part: Option<u64>,
    key: Arc<str>,
    data: Bytes,
}

impl Slice {
    fn empty(cursor: Cursor) -> Self {
        Slice {
            cursor,
            records: VecDeque::new(),
            scanned: 0,
            matched: 0,
            until: None,
            since: None,
            is_at_tip: false,
            is_past_end: false,
            children: Vec::new(),
            error: None,
        }
    }
}

impl ReadRecords {
    /// An upper bound for the memory of the response.
    ///
    /// # Errors
    /// `InvalidArgument` if the response could be larger than the largest record.
    pub fn memory_bytes(&self) -> Result<usize, ApiError> {
        let records = self.cursors.len().saturating_mul(self.limit);
        let bytes = records.saturating_mul(self.data_bytes.saturating_add(RECORD_OVERHEAD_BYTES));
        if self.limit == 0
            || self.cursors.len() > SHARDS_MAX
            || bytes > RECORD_BYTES_MAX as usize + RECORD_OVERHEAD_BYTES
        {
            return Err(invalid(format_args!(
                "a read covers up to {SHARDS_MAX} shards, and from one record to 10 MiB"
            )));
        }
        // The data is in memory twice, in base64.
        Ok(bytes * 3 + if self.gunzip { 2 * gzip::CONTENT_BYTES_MAX } else { 0 })
    }

    fn content(&self, user: &UserRecord, bytes_max: usize) -> Option<gzip::Content> {
        self.gunzip.then(|| gzip::content(&user.data, bytes_max))?
    }
}

pub(crate) async fn read(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: &ReadRecords,
) -> Result<Vec<Slice>, ApiError> {
    // The first read of a shard is not paced, so repeating it would multiply the work.
    let mut shards = BTreeSet::new();
    if let Some(cursor) = request.cursors.iter().find(|cursor| !shards.insert(cursor.shard)) {
        return Err(invalid(format_args!("shard {} has more than one cursor", cursor.shard)));
    }
    let cursors = futures::stream::iter(request.cursors.clone());
    cursors.map(|cursor| read_shard(backend, context, request, cursor)).buffered(CONCURRENT_READS).try_collect().await
}

async fn read_shard(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: &ReadRecords,
    cursor: Cursor,
) -> Result<Slice, ApiError> {
    let sequence = |text| SequenceNumber::parse(text).map_err(invalid);
    let start = match &cursor.start {
        Start::Oldest => BrowseStart::Iterator(IteratorStart::TrimHorizon),
        Start::Newest => BrowseStart::Newest(request.limit * 2),
        Start::Time(millis) => BrowseStart::Iterator(IteratorStart::AtTimestamp(Timestamp::from_millis(*millis))),
        Start::Sequence(text) => BrowseStart::Iterator(IteratorStart::AtSequenceNumber(sequence(text)?)),
        Start::Counter(bits) => {
            BrowseStart::Counter(bits.parse().ok().and_then(Counter::from_bits).ok_or_else(|| invalid("no cursor"))?)
        }
    };
    let scans = request.keep_last || !request.key.is_empty() || !request.text.is_empty();
    let records_max = if scans { GET_RECORDS_COUNT_MAX } else { request.limit };
    let browse = Browse { stream: request.stream.0.clone(), shard: ShardId(cursor.shard), start, records_max };
    let slice = Slice::empty(cursor);
    match backend.browse(context, browse).await {
        Ok(browsed) => Ok(select(request, slice, &browsed)),
        Err(error) if matches!(error.code, ErrorCode::AccessDenied | ErrorCode::InvalidArgument) => Err(error),
        Err(error) => Ok(Slice { error: Some(error.message.into_owned()), ..slice }),
    }
}

/// Fills an empty `slice` with the matching records, and moves its cursor behind the examined ones.
fn select(request: &ReadRecords, mut slice: Slice, browsed: &Browsed) -> Slice {
    let shard = slice.cursor.shard;
    let text = Finder::new(&request.text);
    let cursor = |counter: Counter, part| Cursor { shard, start: Start::Counter(counter.bits().to_string()), part };
    let users = browsed.records.iter().enumerate().flat_map(|(nth, record)| {
        let first_part = if nth == 0 { slice.cursor.part } else { 0 };
        let users = user_records(record).into_iter();
        users.filter(move |user| user.part.is_none_or(|part| part >= first_part)).map(move |user| (record, user))
    });
    let mut kept = VecDeque::new();
    let mut stop = None;
    let is_tail = matches!(slice.cursor.start, Start::Newest);
    let mut missing_up_to = browsed.records.first().filter(|_| browsed.from != Counter::ZERO);
    let mut content_bytes_left = SEARCHED_CONTENT_BYTES / request.cursors.len();
    for (record, user) in users {
        slice.is_past_end = request.before.is_some_and(|before| record.arrival.as_millis() >= before);
        if slice.is_past_end || (kept.len() == request.limit && !request.keep_last) || content_bytes_left == 0 {
            stop = Some(cursor(record.sequence_number.counter, user.part.unwrap_or(0)));
            break;
        }
        slice.scanned += 1;
        slice.until = Some(record.arrival.as_millis());
        if !request.key.is_empty() && *user.key != *request.key {
            continue;
        }
        let content = if request.text.is_empty() { None } else { request.content(&user, usize::MAX) };
        let content = content.as_ref().map(|content| &content.data[..]);
        content_bytes_left = content_bytes_left.saturating_sub(content.map_or(0, <[u8]>::len));
        if text.find(content.unwrap_or(&user.data)).is_some() {
            slice.matched += 1;
            if kept.len() == request.limit {
                missing_up_to = kept.pop_front().map(|(dropped, _)| dropped);
            }
            kept.push_back((record, user));
        }
    }
    let out = |(record, user): (&Record, UserRecord)| {
        let content = request.content(&user, request.data_bytes);
        let data = content.as_ref().map_or(&user.data[..], |content| &content.data[..]);
        RecordOut {
            shard,
            sequence: record.sequence_number.to_string(),
            part: user.part,
            time: record.arrival.as_millis(),
            key: user.key.to_string(),
            size: user.data.len(),
            data: base64_simd::STANDARD.encode_to_string(&data[..data.len().min(request.data_bytes)]),
            gzip: content.map(|content| if content.is_whole { "whole" } else { "cut" }),
        }
    };
    slice.records = kept.into_iter().map(out).collect();
    slice.since = missing_up_to.filter(|_| is_tail).map(|record| record.arrival.as_millis());
    if let Some(cursor) = stop {
        return Slice { cursor, ..slice };
    }
    // A throttled read has not passed the aggregate at the cursor.
    let part = if browsed.records.is_empty() && !browsed.is_at_tip { slice.cursor.part } else { 0 };
    let children = browsed.children.iter().map(|child| child.0).collect();
    Slice { cursor: cursor(browsed.next, part), is_at_tip: browsed.is_at_tip, children, ..slice }
}

/// The parts of an aggregate, or else the record itself.
fn user_records(record: &Record) -> Vec<UserRecord> {
    let data = Some(&record.data).filter(|data| data.len() <= AGGREGATE_BYTES_MAX);
    let Some(parts) = data.and_then(anabranch_client::unpack_aggregate) else {
        let key = String::from_utf8_lossy(&record.partition_key).into();
        return vec![UserRecord { part: None, key, data: record.data.clone() }];
    };
    parts
        .into_iter()
        .map(|part| UserRecord { part: Some(part.index), key: part.partition_key, data: part.data })
        .collect()
}

#[cfg(test)]
mod tests;
