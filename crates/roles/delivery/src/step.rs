//! Delivers one range of a shard: reads it, logs it, uploads it, and moves the cursor past it.
//!
//! Any number of nodes may do this at once, and each may stop or pause anywhere. Only a logged range is uploaded, and a
//! range fixes its keys and its records. So a late upload repeats an object, and never adds one.

use crate::batch::{Batch, Layout};
use crate::limits::IDLE_INTERVAL;
use anabranch_api::Record;
use anabranch_channel::{Cursor, Object, Range, Stage, Totals};
use anabranch_cluster::ReadGrant;
use anabranch_runtime::{Random, blocking};
use anabranch_s3::Presence;
use anabranch_types::Counter;
use bytes::Bytes;

/// Why a step ended early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Another node has changed the cursor, or the outcome of a change is unknown.
    Stale,
    /// An aggregate exceeds [`Step::invalid_parts_max`]. The step can be taken again with a higher limit.
    Costly,
    Read(String),
    Store(String),
}

/// The calls of a step, for one shard of one channel.
pub(crate) trait Io {
    async fn probe(&self, from: Counter) -> Result<ReadGrant, Stop>;
    /// Returns some records, or `None` if they must be skipped as unreadable, and where the next read starts.
    async fn read(&self, from: Counter) -> Result<(Option<Vec<Record>>, Counter), Stop>;
    async fn swap(&self, expected: Option<u64>, cursor: Cursor, added: Totals) -> Result<(), Stop>;
    async fn presence(&self, object: Object, from: Counter, range: Range) -> Result<Presence, Stop>;
    async fn put(&self, object: Object, from: Counter, range: Range, body: Bytes) -> Result<(), Stop>;
}

pub(crate) struct Step<'a, I> {
    pub io: &'a I,
    pub random: &'a dyn Random,
    pub layout: Layout,
    pub cursor: Cursor,
    pub invalid_parts_max: u64,
}

impl<I: Io> Step<'_, I> {
    /// Returns whether more records may be waiting.
    pub async fn take(&mut self, is_stored: bool) -> Result<bool, Stop> {
        if !is_stored {
            // Store the cursor before reading. After a long pause, a missing cursor may be one that was deleted.
            self.cursor.version = self.random.u64();
            self.io.swap(None, self.cursor, Totals::default()).await?;
        }
        match self.cursor.stage {
            Stage::Reading => self.begin().await,
            Stage::Uploading(range) => self.resume(range).await.map(|()| true),
            Stage::Finished => Ok(false),
        }
    }

    async fn begin(&mut self) -> Result<bool, Stop> {
        let (cursor, tip) = (self.cursor, self.io.probe(self.cursor.next).await?);
        if tip.newest.is_none_or(|newest| newest < cursor.next) {
            // A shard forgets its newest record when that expires.
            let expiry = if tip.newest.is_none() { cursor.expiry(tip.visible_from) } else { Totals::default() };
            if tip.is_sealed || expiry.expired.is_some() || tip.now >= cursor.since.plus(IDLE_INTERVAL) {
                let stage = if tip.is_sealed { Stage::Finished } else { Stage::Reading };
                self.swap(Cursor { next: tip.published.max(cursor.next), since: tip.now, stage, ..cursor }, expiry)
                    .await?;
            }
            return Ok(false);
        }
        let (batch, next) = self.read(tip.published).await?;
        // Records can expire during the read.
        let mut expiry = cursor.expiry(self.io.probe(cursor.next).await?.visible_from);
        expiry.include(Totals { expired: batch.has_gap.then_some((cursor.since, tip.now)), ..Totals::default() });
        let (arrival, last) = batch.arrivals.unwrap_or((cursor.since, cursor.since));
        let has_more = next < tip.published;
        let since = if has_more { last } else { tip.now };
        let range = Range { next, since, arrival, token: self.random.u64(), counts: batch.counts };
        self.swap(Cursor { stage: Stage::Uploading(range), ..cursor }, expiry).await?;
        self.upload(range, batch, [Presence::Missing; 2]).await.map(|()| has_more)
    }

    /// Completes a range that was logged earlier. Some of its records may have expired or become corrupt since.
    async fn resume(&mut self, mut range: Range) -> Result<(), Stop> {
        let mut presence = [Presence::Missing; 2];
        for object in Object::ALL {
            if range.counts[object as usize] > 0 {
                presence[object as usize] = self.io.presence(object, self.cursor.next, range).await?;
            }
        }
        let (batch, _) = self.read(range.next).await?;
        let mut expired_records = 0;
        for ((logged, left), presence) in range.counts.iter_mut().zip(batch.counts).zip(presence) {
            if left >= *logged || matches!(presence, Presence::Stored { .. }) {
                continue;
            }
            if presence == Presence::Unknown && left > 0 {
                let reason = "must not replace an object whose records are partly lost, and may not check whether \
                              it exists: allow s3:GetObject and s3:ListBucket";
                return Err(Stop::Store(reason.to_owned()));
            }
            expired_records += std::mem::replace(logged, left) - left;
        }
        if expired_records > 0 {
            // Log the loss first. A node with the whole object can then no longer count it as delivered.
            let added = Totals { expired_records, expired: Some((range.arrival, range.since)), ..Totals::default() };
            self.swap(Cursor { stage: Stage::Uploading(range), ..self.cursor }, added).await?;
        }
        self.upload(range, batch, presence).await
    }

    /// Reads from the cursor up to `until`, and returns how far it got. Only a range that is not logged can end earlier.
    async fn read(&self, until: Counter) -> Result<(Batch, Counter), Stop> {
        let (mut batch, mut next) = (Batch::new(self.layout), self.cursor.next);
        let (may_end, invalid_parts_max) = (self.cursor.stage == Stage::Reading, self.invalid_parts_max);
        while next < until {
            let (records, after) = match self.io.read(next).await {
                Ok(page) => page,
                // The records before an unreadable one must not wait for it.
                Err(_) if may_end && (batch.arrivals.is_some() || batch.has_gap) => break,
                Err(stop) => return Err(stop),
            };
            batch.has_gap |= records.is_none();
            let push = move || {
                for record in records.iter().flatten() {
                    let counter = record.sequence_number.counter;
                    if counter >= until || (may_end && batch.ends_before(record)) {
                        return Ok((batch, Some(counter)));
                    }
                    if !batch.push(record, invalid_parts_max) {
                        return Err(Stop::Costly);
                    }
                }
                Ok((batch, None))
            };
            let (pushed, end) = blocking(push).await.map_err(|error| Stop::Read(error.to_string()))??;
            (batch, next) = (pushed, end.unwrap_or(after).min(until));
            if end.is_some() {
                break;
            }
        }
        Ok((batch, next))
    }

    async fn upload(&mut self, range: Range, batch: Batch, presence: [Presence; 2]) -> Result<(), Stop> {
        let (bodies, mut sizes) = (batch.finish(), [0; 2]);
        for object in Object::ALL {
            let nth = object as usize;
            if let Presence::Stored { bytes } = presence[nth] {
                sizes[nth] = bytes;
            } else if range.counts[nth] > 0 {
                sizes[nth] = bodies[nth].len() as u64;
                self.io.put(object, self.cursor.next, range, bodies[nth].clone()).await?;
            }
        }
        let ([records, dead_letters], [bytes, _]) = (range.counts, sizes);
        let added = Totals { records, bytes, objects: records.min(1), dead_letters, ..Totals::default() };
        self.swap(Cursor { next: range.next, since: range.since, stage: Stage::Reading, ..self.cursor }, added).await
    }

    async fn swap(&mut self, cursor: Cursor, added: Totals) -> Result<(), Stop> {
        let cursor = Cursor { version: self.random.u64(), ..cursor };
        self.io.swap(Some(self.cursor.version), cursor, added).await?;
        self.cursor = cursor;
        Ok(())
    }
}
