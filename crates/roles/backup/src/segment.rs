//! The body of a segment: pages, each a `(ShardId, length)` and a list of chunks of that length.

use crate::error::{BackupError, unreadable};
use anabranch_cluster::{pack, unpack};
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, ShardId, Timestamp};
use bytes::Bytes;

/// A segment that is being filled.
#[derive(Default)]
pub(crate) struct OpenSegment {
    pub body: Vec<u8>,
    pub records: u64,
    pub first: Option<(ShardId, Counter)>,
    pub last_arrival: Timestamp,
}

impl OpenSegment {
    pub fn add(&mut self, shard: ShardId, chunks: &[StoredChunk]) {
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else { return };
        self.first.get_or_insert((shard, first.last()));
        self.last_arrival = self.last_arrival.max(last.arrival());
        self.records += chunks.iter().map(StoredChunk::record_count).sum::<u64>();
        let mut list = Vec::new();
        chunks.iter().for_each(|chunk| chunk.write(&mut list));
        self.body.extend_from_slice(&pack(&(shard, list.len() as u64), &[]));
        self.body.extend_from_slice(&list);
    }
}

/// The chunks of one shard, in order.
pub(crate) type Page = (ShardId, Vec<StoredChunk>);

pub(crate) fn pages(mut body: Bytes) -> Result<Vec<Page>, BackupError> {
    let mut pages = Vec::new();
    while !body.is_empty() {
        let ((shard, length), rest) = unpack::<(ShardId, u64)>(&body).map_err(unreadable)?;
        let length = usize::try_from(length).ok().filter(|length| *length <= rest.len());
        body = rest;
        let list = body.split_to(length.ok_or_else(|| unreadable("a page is truncated"))?);
        pages.push((shard, StoredChunk::read_list(&list).map_err(unreadable)?));
    }
    Ok(pages)
}
