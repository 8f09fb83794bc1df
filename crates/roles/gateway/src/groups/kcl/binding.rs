//! Finds the stream of a lease table whose keys name none, and stores it in a tag of the table.
//!
//! The evidence is a checkpoint's record or a shard, and both expire. The tag outlives them, the stream and this node.

use super::identify::{fits, probed_checkpoints};
use super::{LeaseTable, describe_table, predates};
use crate::coordination;
use crate::gateway::Gateway;
use crate::groups::describe::first_record;
use crate::groups::gaps::shortest_retention;
use anabranch_catalog::StreamMap;
use anabranch_coordination::Command;
use anabranch_service::{ApiError, RequestContext};
use anabranch_table::kcl::{self, Lease};
use anabranch_table::{Command as TableCommand, TableChange};
use anabranch_types::{Counter, SequenceNumber};
use std::sync::Arc;

/// Tools such as Terraform leave tags with this prefix alone. An empty value stands for a deleted stream.
pub(super) const STREAM_TAG: &str = "aws:anabranch:stream";
/// A checkpoint whose record several streams had. It identifies none of them, even after the others are deleted.
pub(super) const AMBIGUOUS_TAG: &str = "aws:anabranch:ambiguous-checkpoint";

type Streams = Vec<Arc<StreamMap>>;

/// The caller must have authorized `dynamodb:Scan`.
pub(super) async fn stored_stream(gateway: &Gateway, context: &RequestContext, table: &str) -> Option<String> {
    describe_table(gateway, context, table).await.ok()?.definition.tags.remove(STREAM_TAG)
}

pub(super) async fn store_stream(gateway: &Gateway, context: &RequestContext, table: &str, stream: &str) {
    store_tag(gateway, context, table, STREAM_TAG, stream).await;
}

/// A failure, as at the limit of tags, only makes the next survey search again.
async fn store_tag(gateway: &Gateway, context: &RequestContext, table: &str, key: &str, value: &str) {
    let tag = TableChange::Tag([(key.to_owned(), value.to_owned())].into());
    let command = Command::Table(TableCommand::ChangeTable(table.to_owned(), vec![tag]));
    coordination::execute(gateway, context, command).await.ok();
}

/// The node's own search. Its reads use no budget of a consumer.
pub(super) struct StreamSearch<'a> {
    pub gateway: &'a Gateway,
    pub context: &'a RequestContext,
    pub name: &'a str,
    pub table: &'a LeaseTable,
    /// The leases whose keys name no stream.
    pub leases: &'a [Lease],
}

/// The result of a search.
pub(super) enum Source {
    Known(Arc<StreamMap>),
    /// The streams that the application may read. Empty if its stream was deleted.
    Unknown(Streams),
}

impl From<Streams> for Source {
    fn from(streams: Streams) -> Self {
        if let [only] = &streams[..] { Source::Known(Arc::clone(only)) } else { Source::Unknown(streams) }
    }
}

/// What the records of the checkpoints show.
enum Evidence {
    /// A stream has one of the records. These are the streams that are not known to lack it.
    Found(Streams),
    /// No stream has ever had the newest of the records.
    Deleted,
    None,
}

impl StreamSearch<'_> {
    /// Stores the stream only if a record or a consumer identifies it. Being the last candidate is not enough, because
    /// the right stream may have been deleted.
    pub async fn source(&self) -> Result<Source, ApiError> {
        let stored = self.table.stream.as_deref();
        let is_stored = |map: &StreamMap| Some(map.stream.name.as_str()) == stored;
        let bound = self.matching(|map| is_stored(map) && self.resembles(map));
        let checkpoints = self.record_checkpoints();
        let newest = checkpoints.first().copied();
        if let [only] = &bound[..] {
            // An application can move to another stream and keep its table.
            let Some(newest) = newest else { return Ok(bound.into()) };
            if self.has_record(only, newest).await != Some(false) {
                return Ok(bound.into());
            }
        }

        // The leases can be newer than this node's catalog.
        self.gateway.refresh().await?;
        let candidates = self.matching(|map| self.is_candidate(map));
        let is_ambiguous = newest.is_some_and(|newest| self.table.ambiguous == Some(newest.to_string()));
        let evidence = if is_ambiguous { Evidence::None } else { self.evidence(&candidates, &checkpoints).await };
        let named = match evidence {
            Evidence::Found(streams) if streams.len() > 1 => {
                self.store_ambiguity(&streams, checkpoints[0]).await;
                return Ok(Source::Unknown(streams));
            }
            Evidence::Found(mut streams) => streams.pop(),
            _ if !bound.is_empty() => return Ok(bound.into()),
            Evidence::None if stored.is_none() || checkpoints.is_empty() => self.with_own_consumer(&candidates),
            Evidence::Deleted if stored.is_none() => {
                store_stream(self.gateway, self.context, self.name, "").await;
                return Ok(Source::Unknown(Vec::new()));
            }
            Evidence::None | Evidence::Deleted => None,
        };

        Ok(match named {
            Some(map) => {
                if !is_stored(&map) {
                    store_stream(self.gateway, self.context, self.name, map.stream.name.as_str()).await;
                }
                Source::Known(map)
            }
            None if stored.is_some() => self.matching(|map| is_stored(map) && self.is_successor(map)).into(),
            None if is_ambiguous => Source::Unknown(candidates),
            None => candidates.into(),
        })
    }

    /// A stream that cannot be read now does not count, because a later search may rule it out.
    async fn store_ambiguity(&self, streams: &[Arc<StreamMap>], checkpoint: SequenceNumber) {
        let mut holders = 0;
        for map in streams {
            holders += usize::from(self.has_record(map, checkpoint).await == Some(true));
        }
        if holders > 1 {
            store_tag(self.gateway, self.context, self.name, AMBIGUOUS_TAG, &checkpoint.to_string()).await;
        }
    }

    /// Whether the stream was created again after a checkpoint.
    fn is_successor(&self, map: &StreamMap) -> bool {
        self.leases.iter().filter_map(Lease::sequence_number).any(|checkpoint| predates(checkpoint, map))
    }

    fn matching(&self, is_wanted: impl Fn(&StreamMap) -> bool) -> Streams {
        self.gateway.view.load().map.streams().filter(|map| is_wanted(map)).cloned().collect()
    }

    /// The newest first. A shard's starting and ending numbers belong to no record.
    fn record_checkpoints(&self) -> Vec<SequenceNumber> {
        let mut checkpoints = probed_checkpoints(self.leases);
        checkpoints.retain(|at| ![Counter::ZERO, Counter::END].contains(&at.counter) && !at.is_between_records());
        checkpoints
    }

    /// A recovery can remove shards that have leases. A new stream of the same name matches no checkpoint.
    fn resembles(&self, map: &StreamMap) -> bool {
        let is_own = |at: SequenceNumber| map.shard(at.epoch.shard).is_some_and(|shard| shard.epoch() == at.epoch);
        self.leases.iter().filter_map(Lease::sequence_number).any(is_own) || fits(self.leases, map)
    }

    fn is_candidate(&self, map: &StreamMap) -> bool {
        if !fits(self.leases, map) {
            return false;
        }
        let mut leased = self.leases.iter().filter_map(|lease| Some((lease, map.shard(lease.shard()?)?))).peekable();
        if leased.peek().is_some() {
            return !leased.any(|(lease, shard)| lease.checkpoint == kcl::SHARD_END && shard.is_open());
        }

        // All leased shards would have expired, so nothing contradicts the leases.
        let mut checkpoints = self.leases.iter().filter_map(Lease::sequence_number).peekable();
        if checkpoints.peek().is_some() {
            return checkpoints.any(|at| at.epoch.created_s == map.stream.created.as_secs());
        }
        let orphans = map.shards().iter().filter(|shard| {
            shard.parents.parent().into_iter().chain(shard.parents.adjacent()).any(|id| map.shard(id).is_none())
        });
        let expired = orphans.map(|shard| shard.opened.plus(map.stream.retention)).max();
        expired.is_some_and(|expired| expired.as_millis() > self.table.created_millis)
    }

    /// KCL's default is to register a consumer with the application's name, which its table also has.
    fn with_own_consumer(&self, candidates: &[Arc<StreamMap>]) -> Option<Arc<StreamMap>> {
        let has_own = |map: &&Arc<StreamMap>| map.consumers().any(|consumer| consumer.name.as_str() == self.name);
        let mut owners = candidates.iter().filter(has_own);
        let first = owners.next()?;
        owners.next().is_none().then(|| Arc::clone(first))
    }

    async fn evidence(&self, candidates: &[Arc<StreamMap>], checkpoints: &[SequenceNumber]) -> Evidence {
        let mut left = candidates.to_vec();
        let mut is_found = false;
        let mut is_deleted = false;
        for (index, &checkpoint) in checkpoints.iter().enumerate() {
            let mut possible = Vec::new();
            let mut is_held = false;
            for map in &left {
                let has_record = self.has_record(map, checkpoint).await;
                is_held |= has_record == Some(true);
                possible.extend((has_record != Some(false)).then(|| Arc::clone(map)));
            }

            if index == 0 && possible.is_empty() {
                is_deleted = !left.is_empty() && left.iter().all(|map| self.has_always_kept(map, checkpoint));
            }
            if is_held {
                is_found = true;
                left = possible;
                if left.len() == 1 {
                    break;
                }
            }
        }
        match (is_found, is_deleted) {
            (true, _) => Evidence::Found(left),
            (false, true) => Evidence::Deleted,
            (false, false) => Evidence::None,
        }
    }

    /// A record that is within today's retention period may have expired under a shorter one.
    fn has_always_kept(&self, map: &StreamMap, checkpoint: SequenceNumber) -> bool {
        checkpoint.arrival_s > self.gateway.now().minus(shortest_retention(map)).as_secs()
    }

    /// `None` if the record may have expired or been trimmed, or the shard cannot be read now.
    async fn has_record(&self, map: &StreamMap, checkpoint: SequenceNumber) -> Option<bool> {
        if checkpoint.arrival_s <= self.gateway.now().minus(map.stream.retention).as_secs() {
            return None;
        }
        let shard = map.shard(checkpoint.epoch.shard)?;
        let reply = first_record(self.gateway, self.context, map, shard, checkpoint.counter).await?;
        let first = reply.records.first();
        // A reset to a time leaves a checkpoint one step before a record.
        let is_found = first.is_some_and(|first| {
            first.counter <= checkpoint.counter.next() && first.arrival.as_secs() == checkpoint.arrival_s
        });
        let is_absent = reply.trimmed.is_none() && (first.is_some() || reply.millis_behind_latest == 0);
        (is_found || is_absent).then_some(is_found)
    }
}
