//! Restores a group's state from its stored rows.

use crate::chunk_key::{ChunkKey, ShardNo};
use crate::codec::{Malformed, Reader};
use crate::command::drop_stream::{DROPPED_MAX, DROPPED_ROW_VERSION};
use crate::command::forget_shards::FORGOTTEN_ROW_VERSION;
use crate::command::init::POLICY_ROW_VERSION;
use crate::command::set_retention::check_retention;
use crate::command::trim::TRIM_ROW_VERSION;
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
use crate::group_state::bucket::{BUCKET_ROW_VERSION, Bucket, Newest};
use crate::group_state::extent::{EXTENT_ROW_VERSION, Extent};
use crate::group_state::group_row::GROUP_ROW_VERSION;
use crate::group_state::policy::Policy;
use crate::group_state::receipt::RECEIPT_ROW_VERSION;
use crate::group_state::requests::REQUESTS_ROW_VERSION;
use crate::group_state::row_key::RowKey;
use crate::group_state::running_time::{RUNNING_TIME_ROW_VERSION, RunningTime};
use crate::group_state::shard::{SHARD_ROW_VERSION, Shard};
use crate::group_state::split::{LatestSplit, SPLIT_ROW_VERSION, read_key};
use crate::group_state::stream::{STREAM_ROW_VERSION, Stream};
use anabranch_types::{Counter, ShardId, Timestamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Shard and bucket numbers have 32 bits. A state above this limit is rejected, which leaves apply a reserve of
/// numbers.
const NUMBERS_MAX: u32 = u32::MAX - (1 << 16);

/// The stored rows are not a valid group state.
#[derive(Debug, thiserror::Error)]
pub enum LoadError<E> {
    #[error("row key {0:02x?} is unknown")]
    UnknownKey(Bytes),
    /// A newer version wrote the row.
    #[error("row {key:02x?} has version {found}, this node reads version {known}")]
    Version {
        key: Bytes,
        found: u8,
        /// The version that this node knows.
        known: u8,
    },
    /// The row does not follow its layout.
    #[error("row {key:02x?} is corrupt: {malformed}")]
    Malformed {
        key: Bytes,
        /// The field and its offset.
        malformed: Malformed,
    },
    /// A row that other rows depend on is missing.
    #[error("{what} is missing")]
    Missing { what: String },
    /// No sequence of commands could have written these rows.
    #[error("the rows contradict each other: {what}")]
    Contradiction { what: String },
    /// Looking up a shard's newest chunk failed.
    #[error("newest chunk of shard number {shard} in bucket {bucket}: {reason}")]
    NewestChunk {
        shard: u32,
        bucket: u32,
        /// What went wrong.
        reason: E,
    },
    /// The store returned a key that is not a chunk key of that shard or a lower one.
    #[error("newest chunk {key:02x?} is not one of shard number {shard} or below")]
    ForeignChunk { shard: u32, key: Vec<u8> },
}

impl GroupState {
    /// Restores the state from `rows`, which are all rows from `ROWS_FROM` up to `ROWS_TO` in one atomic view of the
    /// store. No rows yield the initial state.
    ///
    /// `newest_chunk` returns the last chunk key in a bucket that belongs to the given shard or a lower one, from the
    /// same view. It is called only for unindexed buckets. If a shard's last bucket was dropped, the trim clock
    /// replaces its last arrival time.
    ///
    /// # Errors
    /// [`LoadError`] if a row is corrupt, missing or from a newer version.
    pub fn load<E>(
        rows: impl IntoIterator<Item = (Bytes, Bytes)>,
        mut newest_chunk: impl FnMut(BucketId, ShardNo) -> Result<Option<Vec<u8>>, E>,
    ) -> Result<Self, LoadError<E>> {
        let rows: BTreeMap<Bytes, Bytes> = rows.into_iter().collect();
        let mut state = GroupState::new();
        match rows.get(&RowKey::Group.encode()) {
            None if rows.is_empty() => return Ok(state),
            None => return Err(LoadError::Missing { what: "the group's row".to_owned() }),
            Some(row) => {
                let key = RowKey::Group.encode();
                check_version(&key, row, GROUP_ROW_VERSION)?;
                state.load_group_row(row).map_err(|malformed| LoadError::Malformed { key, malformed })?;
            }
        }

        for (key, row) in rows {
            let kind = RowKey::decode(&key).ok_or_else(|| LoadError::UnknownKey(key.clone()))?;
            check_version(&key, &row, known_version(kind))?;
            state.load_row(kind, row).map_err(|malformed| LoadError::Malformed { key, malformed })?;
        }

        for shard in state.shards.values_mut() {
            shard.extents.sort_by_key(|extent| extent.last);
            shard.newest = shard.extents.last().map(|extent| Newest { last: extent.last, arrival: extent.arrival });
        }
        state.streams.values_mut().for_each(|stream| stream.update_delay(&state.running));
        state.forget_expiries();

        state.check_relations()?;
        state.load_newest(&mut newest_chunk)?;
        state.load_newest_released();
        Ok(state)
    }

    /// Rows come in the order of their keys, so lists fill in the order of the log, and shards precede their extents.
    fn load_row(&mut self, key: RowKey, row: Bytes) -> Result<(), Malformed> {
        let mut reader = Reader::new(&row);
        reader.u8("row version")?;

        match key {
            RowKey::Group => {}
            RowKey::Policy => {
                self.policy = Some(Policy::read(&mut reader)?);
                reader.end("policy row")?;
            }
            RowKey::Stream(uid) => {
                self.streams.insert(uid, Stream::decode(uid, &row)?);
            }
            RowKey::Shard(no) => {
                let shard = Shard::decode(no, &row)?;
                self.numbers.insert((shard.stream, shard.epoch.shard), no);
                self.shards.insert(no, shard);
            }
            RowKey::Bucket(id) => {
                let invalid = reader.malformed("bucket of this key");
                let bucket = Bucket::read(&mut reader)?;
                reader.end("bucket row")?;
                self.buckets.closed.push_back(if bucket.id == id { bucket } else { return Err(invalid) });
            }
            RowKey::Requests(log_index) => self.requests.load(log_index, row)?,
            RowKey::Receipt(key) => self.receipts.load(key, &row)?,
            RowKey::Evicted => {
                self.receipts.evicted_to = reader.timestamp("evicted to")?;
                reader.end("eviction row")?;
            }
            RowKey::Trim => {
                self.last_trim = reader.u64("trim number")?;
                reader.end("trim row")?;
            }
            RowKey::RunningTime => {
                self.running = RunningTime::read(&mut reader)?;
                reader.end("running time row")?;
            }
            RowKey::Split => {
                self.split = Some(LatestSplit::read(&mut reader)?);
                reader.end("split row")?;
            }
            RowKey::Tombstone(no) => {
                if self.tombstones.insert(read_key(&mut reader)?, no).is_some() {
                    return Err(reader.malformed("tombstone (must be the shard's only one)"));
                }
                reader.end("tombstone row")?;
            }
            RowKey::Forgotten(uid) => {
                self.highest_forgotten.insert(uid, ShardId(reader.u32("shard id")?));
                reader.end("row of forgotten shards")?;
            }
            RowKey::Dropped(log_index) => self.dropped.load(log_index, &row)?,
            RowKey::Extent(no, bucket) => {
                let shard = self.shards.get_mut(&no).ok_or(reader.malformed("shard of this key"))?;
                shard.extents.push(Extent::decode(bucket, &row)?);
            }
        }
        Ok(())
    }

    /// Checks the invariants that apply relies on, so that corrupt rows fail at load.
    fn check_relations<E>(&self) -> Result<(), LoadError<E>> {
        let missing = |what: String| Err(LoadError::Missing { what });
        let contradiction = |what: String| Err(LoadError::Contradiction { what });

        if self.policy.is_none() && !(self.streams.is_empty() && self.shards.is_empty()) {
            return missing("the policy".to_owned());
        }
        if let Some(shard) = self.shards.values().find(|shard| !self.streams.contains_key(&shard.stream)) {
            return missing(format!("stream {} of shard number {}", shard.stream, shard.no.0));
        }

        if let Some(no) = self.shards.keys().chain(self.tombstones.values()).find(|no| no.0 >= self.next_shard) {
            return contradiction(format!("shard number {} was never allocated", no.0));
        }
        if self.numbers.len() != self.shards.len() {
            return contradiction("one shard has two numbers".to_owned());
        }
        if self.tombstones.iter().any(|(key, no)| self.numbers.contains_key(key) || self.shards.contains_key(no)) {
            return contradiction("a shard has moved but exists".to_owned());
        }
        if self.next_shard > NUMBERS_MAX || self.buckets.next > NUMBERS_MAX {
            return contradiction("no number for another shard or bucket is left".to_owned());
        }

        let invalid = self.invalid_bucket().or_else(|| self.invalid_extent());
        match invalid.or_else(|| self.invalid_stream()).or_else(|| self.invalid_log_index()) {
            Some(what) => contradiction(what),
            None => Ok(()),
        }
    }

    /// At or above the counters of all that was applied.
    fn counters_end(&self) -> Counter {
        Counter::new(self.generation, self.applied + 1, 0)
    }

    fn invalid_bucket(&self) -> Option<String> {
        if self.policy.is_none() && self.buckets.iter().next().is_some() {
            return Some("there are buckets and no policy".to_owned());
        }
        if let Some(bucket) = self.buckets.iter().find(|bucket| bucket.id.0 >= self.buckets.next) {
            return Some(format!("bucket {} was never allocated", bucket.id.0));
        }
        if self.buckets.indexed_from.is_some_and(|from| from.0 > self.buckets.next) {
            return Some("the first indexed bucket was never allocated".to_owned());
        }

        let ids: BTreeSet<BucketId> = self.buckets.iter().map(|bucket| bucket.id).collect();
        let mut following = self.unindexed_buckets().zip(self.unindexed_buckets().skip(1));
        if ids.len() < self.buckets.count()
            || following.any(|(older, newer)| older.end > newer.start || older.id >= newer.id)
        {
            return Some("two buckets overlap".to_owned());
        }
        if self.buckets.open.iter().any(|open| self.buckets.is_indexed(open.bucket.id) != self.has_extents()) {
            return Some("an open bucket is not indexed".to_owned());
        }

        let wrong = |bucket: &&Bucket| {
            let is_open = self.buckets.open.iter().any(|open| open.bucket.id == bucket.id);
            let ends = if is_open { bucket.end == Counter::END } else { bucket.end <= self.counters_end() };
            // A bucket is never empty, because it is created for a chunk.
            !ends || bucket.start >= bucket.end.min(self.counters_end()) || bucket.first_arrival > bucket.last_arrival
        };
        let wrong = self.buckets.iter().find(wrong)?;
        Some(format!("bucket {} has impossible bounds", wrong.id.0))
    }

    fn invalid_extent(&self) -> Option<String> {
        let is_valid = |extent: &Extent, next: Option<&Extent>| {
            let bucket = self.buckets.get(extent.bucket).filter(|bucket| self.buckets.is_indexed(bucket.id));
            let Some(bucket) = bucket else { return false };
            (extent.first..self.counters_end()).contains(&extent.last)
                && (bucket.first_arrival..=bucket.last_arrival).contains(&extent.arrival)
                && next.is_none_or(|next| bucket.is_closed() && extent.last < next.first)
        };

        self.shards.values().find_map(|shard| {
            let mut extents = shard.extents.iter().enumerate();
            let (_, wrong) = extents.find(|(at, extent)| !is_valid(extent, shard.extents.get(at + 1)))?;
            Some(format!("the extent of shard number {} in bucket {} is impossible", shard.no.0, wrong.bucket.0))
        })
    }

    fn invalid_stream(&self) -> Option<String> {
        let too_long = |stream: &&Stream| check_retention(self, stream.retention).is_err();
        if let Some(stream) = self.streams.values().find(too_long) {
            return Some(format!("stream {} exceeds the maximum retention", stream.uid));
        }
        let mut dropped = BTreeSet::new();
        let twice = self.dropped.iter().find(|(_, uid)| !dropped.insert(*uid) || self.streams.contains_key(uid));
        if let Some((_, uid)) = twice {
            return Some(format!("stream {uid} was dropped but exists, or was dropped twice"));
        }
        (dropped.len() > DROPPED_MAX).then(|| "too many dropped streams are recorded".to_owned())
    }

    /// Finds rows of unapplied entries, and requests recorded twice.
    fn invalid_log_index(&self) -> Option<String> {
        let newest = self.requests.rows().map(|(log_index, _)| log_index).last();
        let newest = newest.max(self.dropped.iter().map(|(log_index, _)| *log_index).last());
        if let Some(log_index) = newest.filter(|newest| *newest > self.applied) {
            return Some(format!("a row belongs to entry {log_index}, but the last applied is {}", self.applied));
        }

        if self.requests.deleted_to > self.requests.kept_from || self.requests.kept_from > self.applied + 1 {
            return Some("the table of requests is ahead of the log".to_owned());
        }
        if self.receipts.last_key().is_some_and(|key| key >= self.counters_end()) {
            return Some("a receipt is ahead of the log".to_owned());
        }
        let count_in_rows = self.requests.count_in_rows();
        (count_in_rows != self.requests.len()).then(|| "a request is recorded twice".to_owned())
    }

    /// A shard whose records are all in the tier has no extent. It must not look empty, or its readers would end it.
    ///
    /// A released record that is hidden does not count, because later records may have expired after it.
    fn load_newest_released(&mut self) {
        #[cfg(feature = "planted-bugs")]
        if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ForgetsReleasedRecords) {
            return;
        }
        let is_in_tier = |shard: &&Shard| {
            shard.newest.is_none() && self.released_target(shard, Counter::ZERO, Timestamp::EPOCH).is_some()
        };
        let numbers: Vec<ShardNo> = self.shards.values().filter(is_in_tier).map(|shard| shard.no).collect();
        for no in numbers {
            let shard = self.shards.get_mut(&no).expect("it was found above");
            shard.newest = shard.released().map(|last| Newest { last: last.counter, arrival: last.arrival });
        }
    }

    /// Finds the newest record of each shard without extents. Walks the unindexed buckets from newest to oldest and
    /// seeks only to shards that have chunks there, because most shards may be idle.
    fn load_newest<E>(
        &mut self,
        newest_chunk: &mut impl FnMut(BucketId, ShardNo) -> Result<Option<Vec<u8>>, E>,
    ) -> Result<(), LoadError<E>> {
        let end = self.counters_end();
        let mut left: BTreeSet<ShardNo> =
            self.shards.values().filter(|shard| shard.extents.is_empty()).map(|shard| shard.no).collect();

        for bucket in self.buckets.iter().rev().filter(|bucket| !self.buckets.is_indexed(bucket.id)) {
            let mut next = left.last().copied();
            while let Some(no) = next {
                let found = newest_chunk(bucket.id, no).map_err(|reason| LoadError::NewestChunk {
                    shard: no.0,
                    bucket: bucket.id.0,
                    reason,
                })?;
                let Some(key) = found else { break };
                let decoded = ChunkKey::decode(&key).ok().filter(|decoded| decoded.shard <= no);
                let decoded = decoded.ok_or(LoadError::ForeignChunk { shard: no.0, key })?;
                next = left.range(..decoded.shard).next_back().copied();
                if !left.remove(&decoded.shard) {
                    continue;
                }

                if !bucket.covers(&decoded) || decoded.last >= end {
                    let what = format!("newest chunk of shard number {} in bucket {}", decoded.shard.0, bucket.id.0);
                    return Err(LoadError::Contradiction {
                        what: format!("{what} is outside the bounds of the bucket"),
                    });
                }
                let shard = self.shards.get_mut(&decoded.shard).expect("the set holds only known shards");
                shard.newest = Some(Newest { last: decoded.last, arrival: decoded.arrival });
            }
        }
        Ok(())
    }
}

const fn known_version(key: RowKey) -> u8 {
    match key {
        RowKey::Group => GROUP_ROW_VERSION,
        RowKey::Policy => POLICY_ROW_VERSION,
        RowKey::Stream(_) => STREAM_ROW_VERSION,
        RowKey::Shard(_) => SHARD_ROW_VERSION,
        RowKey::Bucket(_) => BUCKET_ROW_VERSION,
        RowKey::Requests(_) => REQUESTS_ROW_VERSION,
        RowKey::Dropped(_) => DROPPED_ROW_VERSION,
        RowKey::Extent(..) => EXTENT_ROW_VERSION,
        RowKey::Receipt(_) | RowKey::Evicted => RECEIPT_ROW_VERSION,
        RowKey::Split | RowKey::Tombstone(_) => SPLIT_ROW_VERSION,
        RowKey::Trim => TRIM_ROW_VERSION,
        RowKey::RunningTime => RUNNING_TIME_ROW_VERSION,
        RowKey::Forgotten(_) => FORGOTTEN_ROW_VERSION,
    }
}

fn check_version<E>(key: &Bytes, row: &Bytes, known: u8) -> Result<(), LoadError<E>> {
    match row.first() {
        Some(found) if !(1..=known).contains(found) => {
            Err(LoadError::Version { key: key.clone(), found: *found, known })
        }
        // The row's reader rejects an empty row.
        Some(_) | None => Ok(()),
    }
}
