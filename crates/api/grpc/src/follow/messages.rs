//! Divides the result of one read into messages.

use super::body::Message;
use crate::wire;
use anabranch_api::{FollowPage, ReadRecords, Record};
use anabranch_proto::latest::FollowResponse;
use anabranch_types::{ChunkList, SequenceNumber, Timestamp};

/// At least one message. Each holds up to `bytes_max` once it is expanded, or one larger record or list.
pub(super) fn split(page: FollowPage, bytes_max: u64) -> impl Iterator<Item = Message> {
    let FollowPage { records, millis_behind_latest, mut child_shards, mut trimmed, mut grant } = page;
    if let (ReadRecords::Packed { chunks, .. }, Some(grant)) = (&records, &grant) {
        grant.resize(chunks.list_bytes());
    }
    let (mut records, mut lists, base) = match records {
        ReadRecords::Unpacked(records) => (records.into_iter(), Vec::new().into_iter(), String::new()),
        ReadRecords::Packed { epoch, chunks } => {
            (Vec::new().into_iter(), chunks.into_lists().into_iter(), SequenceNumber::base(epoch).to_string())
        }
    };
    let mut is_done = false;
    std::iter::from_fn(move || {
        if is_done {
            return None;
        }
        let record_size = |record: &Record| (record.data.len() + record.partition_key.len(), record.arrival);
        let list_size = |list: &ChunkList| (list.plain_bytes(), list.last().arrival);
        let (record_count, records_lag) = fitting(records.as_slice(), bytes_max, record_size);
        let (list_count, lists_lag) = fitting(lists.as_slice(), bytes_max, list_size);
        let mut fields = FollowResponse {
            records: records.by_ref().take(record_count).map(wire::record_out).collect(),
            millis_behind_latest,
            sequence_number_base: base.clone(),
            trimmed: trimmed.take().map(wire::gap_out),
            ..FollowResponse::default()
        };
        match records_lag.or(lists_lag) {
            Some(lag) => fields.millis_behind_latest = millis_behind_latest.saturating_add(lag).max(1),
            None => (fields.child_shards, is_done) = (child_shards.drain(..).map(wire::child_out).collect(), true),
        }
        let lists = lists.by_ref().take(list_count).map(|list| list.bytes().clone()).collect();
        Some(Message { fields, lists, grant: if is_done { grant.take() } else { grant.clone() } })
    })
}

/// The number of `items` in the next message. If some are left, also its lag behind the last in milliseconds.
/// `measure` returns an item's bytes and the arrival time of its last record.
fn fitting<T>(items: &[T], bytes_max: u64, measure: impl Fn(&T) -> (usize, Timestamp)) -> (usize, Option<u64>) {
    let mut bytes = 0;
    let fitting = items.iter().take_while(|item| {
        bytes += measure(item).0 as u64;
        bytes <= bytes_max
    });
    let count = fitting.count().max(1);
    let last = items.get(count..).and_then(<[T]>::last);
    (count, last.map(|last| measure(last).1.millis_since(measure(&items[count - 1]).1)))
}
