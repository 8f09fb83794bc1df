//! The group row: everything that changes with every Put, in about a hundred bytes.
//!
//! ```text
//! version u8 | applied u64 | generation u8 | trim clock ms u48 | next shard u32 | next bucket u32
//!   | requests kept from u64 | requests deleted to u64 | request floor ms u48 | digest u64
//! version 1: | open bucket: 0, or 1 and the bucket
//! version 2: | indexed from bucket u32 | open bucket count u8 | each: bucket | class u8 | span ms u48
//! ```
//!
//! `EnableExtents` switches to version 2, which a build without extents rejects.

use crate::codec::{Malformed, Reader, Writer};
use crate::group_state::GroupState;
use crate::group_state::bucket::{Bucket, BucketId};
use crate::group_state::buckets::{CLASS_MAX, OpenBucket};
use crate::group_state::digest::Digest;
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::row_key::RowKey;
use crate::group_state::split::tombstone_row;
use anabranch_types::Counter;
use bytes::{BufMut, Bytes};

pub(crate) const GROUP_ROW_VERSION: u8 = 2;

impl GroupState {
    pub(crate) fn group_row(&self) -> (Bytes, Bytes) {
        let mut row = Vec::with_capacity(128);
        row.put_u8(if self.has_extents() { GROUP_ROW_VERSION } else { 1 });
        row.put_u64(self.applied);
        row.put_u8(self.generation);
        row.timestamp(self.trim_clock);
        row.put_u32(self.next_shard);
        row.put_u32(self.buckets.next);
        row.put_u64(self.requests.kept_from);
        row.put_u64(self.requests.deleted_to);
        row.timestamp(self.requests.floor);
        row.put_u64(self.digest.0);

        if let Some(from) = self.buckets.indexed_from {
            row.put_u32(from.0);
        }
        row.put_u8(u8::try_from(self.buckets.open.len()).expect("at most one bucket is open per class"));
        for open in &self.buckets.open {
            open.bucket.write(&mut row);
            if let Some(span) = open.span {
                row.put_u8(open.class);
                write_span(&mut row, span);
            }
        }
        (RowKey::Group.encode(), row.into())
    }

    /// Loads the row's fields, leaving the others unchanged.
    pub(crate) fn load_group_row(&mut self, row: &Bytes) -> Result<(), Malformed> {
        let mut reader = Reader::new(row);
        let has_extents = reader.u8("row version")? > 1;
        let invalid = reader.malformed("applied");
        self.applied = reader.u64("applied")?;
        self.generation = reader.u8("generation")?;
        if self.applied >= Counter::LOG_INDEX_MAX || self.generation > Counter::GENERATION_MAX {
            return Err(invalid);
        }

        self.trim_clock = reader.timestamp("trim clock")?;
        self.next_shard = reader.u32("next shard")?;
        self.buckets.next = reader.u32("next bucket")?;
        self.requests.kept_from = reader.u64("requests kept from")?;
        self.requests.deleted_to = reader.u64("requests deleted to")?;
        self.requests.floor = reader.timestamp("request floor")?;
        self.digest = Digest(reader.u64("digest")?);

        if has_extents {
            self.buckets.indexed_from = Some(BucketId(reader.u32("indexed from")?));
        }
        self.buckets.open.clear();
        for _ in 0..reader.u8("open bucket count")? {
            let invalid = reader.malformed("open bucket");
            let mut open = OpenBucket { bucket: Bucket::read(&mut reader)?, class: 0, span: None };
            if has_extents {
                open.class = reader.u8("retention class")?;
                open.span = Some(read_span(&mut reader, "bucket span")?);
            }
            if open.class > CLASS_MAX || self.buckets.open.iter().any(|other| other.class == open.class) {
                return Err(invalid);
            }
            self.buckets.open.push(open);
        }
        reader.end("group row")
    }

    /// The digest of the whole logical state, equal on all replicas at the same applied index (I9). Takes time
    /// proportional to the number of shards, extents and recorded requests.
    pub fn hash(&self) -> u64 {
        let mut digest = Digest::default();
        digest.add(&self.group_row().1);
        if let Some(policy) = &self.policy {
            digest.add(&crate::command::init::policy_row(policy));
        }

        for stream in self.streams.values() {
            digest.add(&stream.uid.0.to_be_bytes());
            digest.add(&stream.encode());
        }
        for shard in self.shards.values() {
            digest.add(&shard.no.0.to_be_bytes());
            digest.add(&shard.encode());
            for extent in &shard.extents {
                digest.add(&extent.bucket.0.to_be_bytes());
                digest.add(&extent.encode());
            }
            if let Some(newest) = shard.newest.filter(|_| !self.has_extents()) {
                digest.add(&newest.last.bits().to_be_bytes());
                digest.add(&newest.arrival.as_millis().to_be_bytes());
            }
        }
        for bucket in &self.buckets.closed {
            digest.add(&crate::group_state::bucket::closed_row(bucket));
        }

        for (log_index, row) in self.requests.rows() {
            digest.add(&log_index.to_be_bytes());
            digest.add(row);
        }
        self.receipts.add_to(&mut digest);
        for (log_index, stream) in self.dropped.iter() {
            digest.add(&log_index.to_be_bytes());
            digest.add(&stream.0.to_be_bytes());
        }

        if self.ticks() > 0 {
            digest.add(&self.running.encode());
        }
        if self.last_trim > 0 {
            digest.add(&self.last_trim.to_be_bytes());
        }
        if let Some(split) = &self.split {
            digest.add(&split.encode());
        }
        for (key, no) in &self.tombstones {
            digest.add(&no.0.to_be_bytes());
            digest.add(&tombstone_row(*key));
        }
        for (stream, shard) in &self.highest_forgotten {
            digest.add(&stream.0.to_be_bytes());
            digest.add(&shard.0.to_be_bytes());
        }
        digest.0
    }
}
