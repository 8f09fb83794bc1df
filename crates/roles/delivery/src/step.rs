//! Delivers one range of a shard: reads it, logs it, uploads it, and moves the cursor past it.
//!
//! Any number of nodes may do this at once, and each may stop or pause anywhere. Only a logged range is uploaded, and a
//! range fixes its keys and its records. So a late upload repeats an object, and never adds one.

use crate::batch::{Batch, Layout};
use crate::limits::{IDLE_INTERVAL, INVALID_PARTS_MAX, RENEWAL_INTERVAL};
use crate::slots::{ChannelSlots, Reservation};
use anabranch_channel::{Cursor, Object, Presence, Range, Stage, Totals};
use anabranch_cluster::ReadGrant;
use anabranch_gateway::ChannelRead;
use anabranch_runtime::{Env, blocking};
use anabranch_types::Counter;
use bytes::Bytes;
use std::pin::pin;

/// Why a step ended early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Another node has changed the cursor.
    Stale,
    /// The outcome of a change of the cursor is unknown.
    Unconfirmed,
    /// An aggregate exceeds [`INVALID_PARTS_MAX`]. The step can be taken again with [`Step::is_costly`].
    Costly,
    Read(String),
    Store(String),
}

/// The calls of a step, for one shard of one channel.
pub(crate) trait Io {
    async fn probe(&self, from: Counter) -> Result<ReadGrant, Stop>;
    /// Also returns where the next read starts.
    async fn read(&self, from: Counter) -> Result<(ChannelRead, Counter), Stop>;
    async fn swap(&self, expected: Option<u64>, cursor: Cursor, added: Totals) -> Result<(), Stop>;
    async fn presence(&self, object: Object, from: Counter, range: Range) -> Result<Presence, Stop>;
    async fn put(&self, object: Object, from: Counter, range: Range, body: Bytes) -> Result<(), Stop>;
}

pub(crate) struct Step<'a, I> {
    pub io: &'a I,
    pub env: &'a Env,
    pub slots: &'a ChannelSlots,
    pub layout: Layout,
    pub cursor: Cursor,
    pub is_costly: bool,
}

impl<I: Io> Step<'_, I> {
    /// Returns whether more records may be waiting.
    pub async fn take(&mut self, is_stored: bool) -> Result<bool, Stop> {
        if !is_stored {
            // Store the cursor before reading. After a long pause, a missing cursor may be one that was deleted.
            self.cursor.version = self.env.random.u64();
            self.io.swap(None, self.cursor, Totals::default()).await?;
        }
        match self.cursor.stage {
            Stage::Reading => self.begin().await,
            Stage::Uploading(range) => self.resume(range).await.map(|()| true),
            Stage::Finished => Ok(false),
        }
    }

    async fn begin(&mut self) -> Result<bool, Stop> {
        let cursor = self.cursor;
        let tip = self.io.probe(self.cursor.next).await?;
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
        let reservation = self.slots.reserve(self.is_costly).await;
        let (batch, next) = self.read(tip.published).await?;
        // Records can expire during the read.
        let mut expiry = cursor.expiry(self.io.probe(cursor.next).await?.visible_from);
        if let Some(expired_records) = batch.skipped {
            expiry.include(Totals { expired_records, expired: Some((cursor.since, tip.now)), ..Totals::default() });
        }
        let (arrival, last) = batch.arrivals.unwrap_or((cursor.since, cursor.since));
        let has_more = next < tip.published;
        let since = if has_more { last } else { tip.now };
        let range = Range { next, since, arrival, token: self.env.random.u64(), counts: batch.counts };
        self.swap(Cursor { stage: Stage::Uploading(range), ..cursor }, expiry).await?;
        self.upload(range, batch, [Presence::Missing; 2], reservation).await.map(|()| has_more)
    }

    /// Completes a range that was logged earlier. Some of its records may have expired or become corrupt since.
    async fn resume(&mut self, mut range: Range) -> Result<(), Stop> {
        let mut presence = [Presence::Missing; 2];
        for object in Object::ALL {
            if range.counts[object as usize] > 0 {
                presence[object as usize] = self.io.presence(object, self.cursor.next, range).await?;
            }
        }
        let reservation = self.slots.reserve(self.is_costly).await;
        let (batch, _) = self.read(range.next).await?;
        let is_whole = batch.skipped.is_none() && batch.arrivals.is_some_and(|(first, _)| first == range.arrival);
        // Earlier versions log a range without the parts of aggregates that have keys of other shards, or with those parts
        // as dead letters.
        let is_complete = is_whole && batch.counts.iter().sum::<u64>() >= range.counts.iter().sum();
        let mut expired_records = 0;
        for ((logged, left), presence) in range.counts.iter_mut().zip(batch.counts).zip(&mut presence) {
            if (left != *logged && is_complete) || (left > *logged && *presence == Presence::Missing) {
                *logged = left;
                *presence = Presence::Missing;
            }
            if left >= *logged || matches!(presence, Presence::Stored { .. }) {
                continue;
            }
            if *presence == Presence::Unknown && left > 0 {
                let reason = "must not replace an object whose records are partly lost, and may not check whether \
                              it exists: allow s3:GetObject and s3:ListBucket";
                return Err(Stop::Store(reason.to_owned()));
            }
            expired_records += std::mem::replace(logged, left) - left;
        }
        if expired_records > 0 {
            // A range that was logged after a shutdown ends long after its records arrived.
            let horizon = self.io.probe(self.cursor.next).await?.visible_from;
            let is_expiry = batch.skipped.is_none() && range.arrival < horizon;
            let until = if is_expiry { range.since.min(horizon) } else { range.since };
            // Log the loss first. A node with the whole object can then no longer count it as delivered.
            let added = Totals { expired_records, expired: Some((range.arrival, until)), ..Totals::default() };
            self.swap(Cursor { stage: Stage::Uploading(range), ..self.cursor }, added).await?;
        }
        self.upload(range, batch, presence, reservation).await
    }

    /// Reads from the cursor up to `until`, and returns how far it got. Only a range that is not logged can end earlier.
    async fn read(&self, until: Counter) -> Result<(Batch, Counter), Stop> {
        let mut batch = Batch::new(self.layout.clone());
        let mut next = self.cursor.next;
        let may_end = self.cursor.stage == Stage::Reading;
        let invalid_parts_max = if self.is_costly { u64::MAX } else { INVALID_PARTS_MAX };
        while next < until {
            let (records, after) = match self.io.read(next).await {
                Ok((ChannelRead::Records(records), after)) => (records, after),
                Ok((ChannelRead::Skipped { counted }, after)) => {
                    *batch.skipped.get_or_insert(0) += counted;
                    (Vec::new(), after)
                }
                // The records before an unreadable one must not wait for it.
                Err(_) if may_end && (batch.arrivals.is_some() || batch.skipped.is_some()) => break,
                Err(stop) => return Err(stop),
            };
            let push = move || {
                for record in &records {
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
            batch = pushed;
            next = end.unwrap_or(after).min(until);
            if end.is_some() {
                break;
            }
        }
        Ok((batch, next))
    }

    async fn upload(
        &mut self,
        range: Range,
        batch: Batch,
        presence: [Presence; 2],
        mut reservation: Reservation<'_>,
    ) -> Result<(), Stop> {
        let bodies = batch.finish();
        reservation.shrink_to(bodies.iter().map(Bytes::len).sum());
        let mut objects = Object::ALL;
        if presence[Object::Records as usize] == Presence::Unknown {
            // Another gateway may have stored the records and failed at the dead letters.
            objects.reverse();
        }
        let mut sizes = [0; 2];
        for object in objects {
            let nth = object as usize;
            if let Presence::Stored { bytes } = presence[nth] {
                sizes[nth] = bytes;
            } else if range.counts[nth] > 0 {
                sizes[nth] = bodies[nth].len() as u64;
                self.put(object, range, bodies[nth].clone()).await?;
            }
        }
        let [records, dead_letters] = range.counts;
        let [bytes, _] = sizes;
        let added = Totals { records, bytes, objects: records.min(1), dead_letters, ..Totals::default() };
        self.swap(Cursor { next: range.next, since: range.since, stage: Stage::Reading, ..self.cursor }, added).await
    }

    /// Renews the cursor during a long upload, which shows other gateways that the shard is being delivered.
    async fn put(&mut self, object: Object, range: Range, body: Bytes) -> Result<(), Stop> {
        let mut put = pin!(self.io.put(object, self.cursor.next, range, body));
        loop {
            tokio::select! {
                biased;
                result = &mut put => return result,
                () = self.env.sleep(RENEWAL_INTERVAL) => {}
            }
            match self.swap(self.cursor, Totals::default()).await {
                // An election must not cost the upload. The next step finds the object.
                Err(Stop::Unconfirmed) => return put.await,
                renewed => renewed?,
            }
        }
    }

    async fn swap(&mut self, cursor: Cursor, added: Totals) -> Result<(), Stop> {
        let cursor = Cursor { version: self.env.random.u64(), ..cursor };
        self.io.swap(Some(self.cursor.version), cursor, added).await?;
        self.cursor = cursor;
        Ok(())
    }
}
