//! Readers that follow every shard and send each request to a random node.
//!
//! Most poll with GetRecords. A registered consumer subscribes instead (`subscriber.rs`).

use crate::client::{RESPONSE_TIMEOUT, World, context, op_of, sequence, stream};
use crate::history::digest;
use anabranch_catalog::StreamMap;
use anabranch_checker::{Event, Record};
use anabranch_service::{ChildShard, ErrorCode, GetRecords, GetShardIterator, IteratorStart, Kinesis, ShardIterator};
use anabranch_types::{ConsumerArn, RequestId, SequenceNumber, ShardId};
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const READ_PAUSE_MIN_MS: u64 = 20;

/// Whether a response reached the newest record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtTip {
    Yes,
    No,
}

/// How a reader gets its records.
#[derive(Debug, Clone)]
pub enum ReadMode {
    /// With GetRecords.
    Polls,
    /// With SubscribeToShard, as this consumer.
    Subscribes(ConsumerArn),
}

/// A reader of the whole stream.
pub struct Follower {
    reader: usize,
    mode: ReadMode,
    /// Every shard that it has discovered.
    known: BTreeSet<ShardId>,
    /// Its position in each shard that it has not read to the end.
    positions: Vec<Position>,
}

/// A reader's position in one shard.
pub struct Position {
    pub shard: ShardId,
    /// The last record read.
    pub last: Option<SequenceNumber>,
    /// The next iterator of a polling reader.
    iterator: Option<ShardIterator>,
    /// The next subscription starts after this.
    pub continuation: Option<SequenceNumber>,
    /// The child shards, once the end has been read.
    children: Option<Vec<ShardId>>,
}

impl World {
    /// Follows every shard until `stop` is set, and returns the reader's state.
    pub async fn follow(self, reader: usize, mode: ReadMode, stop: Arc<AtomicBool>) -> Follower {
        let mut rng = self.plan.random_for(&format!("reader {reader}"));
        let known: BTreeSet<ShardId> = (0..self.plan.shards).map(ShardId).collect();
        let positions = known.iter().copied().map(Position::at_start).collect();
        let mut follower = Follower { reader, mode, known, positions };
        while !stop.load(Ordering::Relaxed) {
            let pause_ms = rng.random_range(READ_PAUSE_MIN_MS..=self.plan.read_pause_max.as_millis() as u64);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            let nth = rng.random_range(0..follower.positions.len());
            self.read_next(&mut rng, reader, &follower.mode, &mut follower.positions[nth]).await;
            follower.follow_children();
        }
        follower
    }

    /// Continues from the reader's positions to the tip of every shard. Returns all shards that it discovered.
    pub async fn catch_up(&self, mut follower: Follower, map: &StreamMap) -> BTreeSet<ShardId> {
        let (reader, mode) = (follower.reader, follower.mode.clone());
        while !follower.positions.is_empty() {
            let to_tip = follower.positions.iter_mut().map(|position| self.read_to_tip(reader, &mode, position));
            futures::future::join_all(to_tip).await;
            // A node with a stale catalog does not report a closed shard's end yet, so keep reading that shard.
            let is_open = |id| map.open_shards().any(|shard| shard.id == id);
            follower.positions.retain(|position| position.children.is_some() || !is_open(position.shard));
            follower.follow_children();
        }
        follower.known
    }

    /// Reads a shard from its oldest record to its newest.
    pub async fn scan(&self, reader: usize, mode: &ReadMode, shard: ShardId) {
        self.read_to_tip(reader, mode, &mut Position::at_start(shard)).await;
    }

    /// Reads a shard from its oldest record, and keeps polling at its tip for `span`.
    pub async fn poll_for(&self, reader: usize, shard: ShardId, span: Duration) {
        let end = tokio::time::Instant::now() + span;
        let mut rng = self.plan.random_for(&format!("reader {reader}"));
        let mut position = Position::at_start(shard);
        while position.children.is_none() && tokio::time::Instant::now() < end {
            self.poll(&mut rng, reader, &mut position).await;
            tokio::time::sleep(self.plan.read_pause_max).await;
        }
    }

    /// Reads until the tip, retrying on errors.
    async fn read_to_tip(&self, reader: usize, mode: &ReadMode, position: &mut Position) {
        // Use a fresh generator, so that repeated calls do not reuse request IDs.
        let mut rng = self.plan.random_for(&format!("scan {}", self.history.next_op()));
        while self.read_next(&mut rng, reader, mode, position).await != Some(AtTip::Yes) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Reads the next records and returns whether they reach the tip. Returns `None` if the request failed.
    async fn read_next(
        &self,
        rng: &mut StdRng,
        reader: usize,
        mode: &ReadMode,
        position: &mut Position,
    ) -> Option<AtTip> {
        match mode {
            ReadMode::Polls => self.poll(rng, reader, position).await,
            ReadMode::Subscribes(consumer) => self.listen(rng, reader, consumer, position).await,
        }
    }

    async fn poll(&self, rng: &mut StdRng, reader: usize, position: &mut Position) -> Option<AtTip> {
        if position.iterator.is_none() {
            position.iterator = self.iterator(rng, position).await;
        }
        let iterator = position.iterator.clone()?;
        let (op, shard, after) = (self.history.next_op(), position.shard.0, position.last.map(sequence));
        self.history.record(Event::Read { op, reader: reader as u64, shard, after });
        let (request, limit) = (RequestId(rng.random()), rng.random_range(1..=1_000));
        let read = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let request_context = context(&serving, request);
            let get = GetRecords { iterator, limit: Some(limit), stream_arn: None, bytes_max: None };
            serving.gateway.get_records(&request_context, get).await.map_err(|error| error.code)
        });
        match read.await {
            Ok(Ok(output)) => {
                let (tip, ended) = (output.millis_behind_latest == 0, output.next.is_none());
                let records = position.advance(&output.records);
                position.iterator = output.next;
                if ended {
                    position.end(&output.child_shards);
                }
                tracing::debug!(reader, %shard, records = records.len(), "read");
                self.history.record(Event::Seen { op, records, tip, ended });
                Some(if tip { AtTip::Yes } else { AtTip::No })
            }
            Ok(Err(ErrorCode::ExpiredIterator)) => {
                position.iterator = None;
                None
            }
            Ok(Err(_)) | Err(_) => None,
        }
    }

    async fn iterator(&self, rng: &mut StdRng, position: &Position) -> Option<ShardIterator> {
        let (request, shard) = (RequestId(rng.random()), position.shard.to_string());
        let start = position.last.map_or(IteratorStart::TrimHorizon, IteratorStart::AfterSequenceNumber);
        let located = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let request_context = context(&serving, request);
            let get = GetShardIterator { stream: stream(), shard, start };
            serving.gateway.get_shard_iterator(&request_context, get).await
        });
        located.await.ok()?.inspect_err(|error| tracing::info!(%error, "GetShardIterator failed")).ok()
    }
}

impl Follower {
    /// Replaces finished shards with their children.
    fn follow_children(&mut self) {
        let (ended, mut positions): (Vec<Position>, Vec<Position>) =
            self.positions.drain(..).partition(|position| position.children.is_some());
        let children = ended.into_iter().filter_map(|position| position.children).flatten();
        positions.extend(children.filter(|child| self.known.insert(*child)).map(Position::at_start));
        self.positions = positions;
    }
}

impl Position {
    fn at_start(shard: ShardId) -> Self {
        Position { shard, last: None, iterator: None, continuation: None, children: None }
    }

    /// Advances past the returned records and converts them for the checker.
    pub fn advance(&mut self, returned: &[anabranch_service::Record]) -> Vec<Record> {
        self.last = returned.last().map(|record| record.sequence_number).or(self.last);
        for_checker(returned)
    }

    pub fn end(&mut self, children: &[ChildShard]) {
        self.children = Some(children.iter().map(|child| child.id).collect());
    }
}

/// Converts records to the checker's form.
pub fn for_checker(records: &[anabranch_service::Record]) -> Vec<Record> {
    let seen = records.iter().map(|record| Record {
        sequence: sequence(record.sequence_number),
        op: op_of(&record.data),
        key: String::from_utf8_lossy(&record.partition_key).into_owned(),
        digest: digest(&record.data),
        arrival_ms: record.arrival.as_millis(),
    });
    seen.collect()
}
