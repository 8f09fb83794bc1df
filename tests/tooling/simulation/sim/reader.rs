//! What readers do: they follow every shard, each call at whatever node.
//!
//! Most ask for records; a registered consumer is told of them (`subscriber.rs`).

use crate::client::{ANSWER_PATIENCE, World, context, sequence, stream};
use crate::history::digest;
use anabranch_api::{ChildShard, ErrorCode, GetRecords, GetShardIterator, IteratorStart, Kinesis, ShardIterator};
use anabranch_catalog::StreamMap;
use anabranch_checker::{Event, Record};
use anabranch_types::{ConsumerArn, RequestId, SequenceNumber, ShardId};
use rand::Rng;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const READ_EVERY_MS: std::ops::RangeInclusive<u64> = 20..=400;

/// Whether an answer reaches the newest record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtTip {
    Yes,
    No,
}

/// How a reader comes to its records.
#[derive(Debug, Clone)]
pub enum Way {
    /// It asks for them.
    Polls,
    /// It is told of them, as this consumer.
    Subscribes(ConsumerArn),
}

/// A reader of the whole stream.
pub struct Follower {
    reader: usize,
    way: Way,
    /// Every shard that it has heard of.
    known: BTreeSet<ShardId>,
    /// Where it is in those whose end it has not read.
    places: Vec<Place>,
}

/// One reader's place in one shard.
pub struct Place {
    pub shard: ShardId,
    /// The last record that it has.
    pub last: Option<SequenceNumber>,
    /// Where it reads on, when it polls.
    iterator: Option<ShardIterator>,
    /// After it the next subscription begins.
    pub continuation: Option<SequenceNumber>,
    /// Those that took its place, once its end was read.
    children: Option<Vec<ShardId>>,
}

impl World {
    /// Follows every shard until it is told to stop. How far it came.
    pub async fn follow(self, reader: usize, way: Way, stop: Arc<AtomicBool>) -> Follower {
        let mut rng = self.plan.random_for(&format!("reader {reader}"));
        let known: BTreeSet<ShardId> = (0..self.plan.shards).map(ShardId).collect();
        let places = known.iter().copied().map(Place::at_the_beginning).collect();
        let mut follower = Follower { reader, way, known, places };
        while !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(READ_EVERY_MS))).await;
            let nth = rng.random_range(0..follower.places.len());
            self.read_on(&mut rng, reader, &follower.way, &mut follower.places[nth]).await;
            follower.go_on_with_children();
        }
        follower
    }

    /// Reads on in each shard of `map` until nothing is left, as what it was told last allows it; every shard it has
    /// come to then.
    pub async fn arrive(&self, mut follower: Follower, map: &StreamMap) -> BTreeSet<ShardId> {
        let (reader, way) = (follower.reader, follower.way.clone());
        while !follower.places.is_empty() {
            let to_tip = follower.places.iter_mut().map(|place| self.read_to_tip(reader, &way, place));
            futures::future::join_all(to_tip).await;
            // A node whose view is old does not tell a closed shard's end yet.
            let is_open = |id| map.open_shards().any(|shard| shard.id == id);
            follower.places.retain(|place| place.children.is_some() || !is_open(place.shard));
            follower.go_on_with_children();
        }
        follower.known
    }

    /// Reads a shard from its oldest record to its newest.
    pub async fn scan(&self, reader: usize, way: &Way, shard: ShardId) {
        self.read_to_tip(reader, way, &mut Place::at_the_beginning(shard)).await;
    }

    /// Asks until it is told.
    async fn read_to_tip(&self, reader: usize, way: &Way, place: &mut Place) {
        // By a number of its own: a reader may come here more than once, and each subscription is another one.
        let mut rng = self.plan.random_for(&format!("scan {}", self.history.next_op()));
        while self.read_on(&mut rng, reader, way, place).await != Some(AtTip::Yes) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Reads what comes next, and says whether that was all; none when the call failed.
    async fn read_on(&self, rng: &mut StdRng, reader: usize, way: &Way, place: &mut Place) -> Option<AtTip> {
        match way {
            Way::Polls => self.poll(rng, reader, place).await,
            Way::Subscribes(consumer) => self.listen(rng, reader, consumer, place).await,
        }
    }

    async fn poll(&self, rng: &mut StdRng, reader: usize, place: &mut Place) -> Option<AtTip> {
        if place.iterator.is_none() {
            place.iterator = self.iterator(rng, place).await;
        }
        let iterator = place.iterator.clone()?;
        let (op, shard, after) = (self.history.next_op(), place.shard.0, place.last.map(sequence));
        self.history.tell(Event::Read { op, reader: reader as u64, shard, after });
        let (request, limit) = (RequestId(rng.random()), rng.random_range(1..=1_000));
        let read = self.any_door(rng).call(ANSWER_PATIENCE, move |serving| async move {
            let request_context = context(&serving, request);
            let wait_max = Duration::ZERO;
            let get = GetRecords { iterator, limit: Some(limit), stream_arn: None, bytes_max: None, wait_max };
            serving.gateway.get_records(&request_context, get).await.map_err(|error| error.code)
        });
        match read.await {
            Ok(Ok(output)) => {
                let (tip, ended) = (output.millis_behind_latest == 0, output.next.is_none());
                let records = place.advance(&output.records);
                place.iterator = output.next;
                if ended {
                    place.end(&output.child_shards);
                }
                tracing::debug!(reader, %shard, records = records.len(), "read");
                self.history.tell(Event::Seen { op, records, tip, ended });
                Some(if tip { AtTip::Yes } else { AtTip::No })
            }
            Ok(Err(ErrorCode::ExpiredIterator)) => {
                place.iterator = None;
                None
            }
            Ok(Err(_)) | Err(_) => None,
        }
    }

    async fn iterator(&self, rng: &mut StdRng, place: &Place) -> Option<ShardIterator> {
        let (request, shard) = (RequestId(rng.random()), place.shard.to_string());
        let start = place.last.map_or(IteratorStart::TrimHorizon, IteratorStart::AfterSequenceNumber);
        let located = self.any_door(rng).call(ANSWER_PATIENCE, move |serving| async move {
            let request_context = context(&serving, request);
            let get = GetShardIterator { stream: stream(), shard, start };
            serving.gateway.get_shard_iterator(&request_context, get).await
        });
        located.await.ok()?.ok()
    }
}

impl Follower {
    /// Leaves the shards whose end was read for those that took their place.
    fn go_on_with_children(&mut self) {
        let (ended, mut places): (Vec<Place>, Vec<Place>) =
            self.places.drain(..).partition(|place| place.children.is_some());
        let children = ended.into_iter().filter_map(|place| place.children).flatten();
        places.extend(children.filter(|child| self.known.insert(*child)).map(Place::at_the_beginning));
        self.places = places;
    }
}

impl Place {
    fn at_the_beginning(shard: ShardId) -> Self {
        Place { shard, last: None, iterator: None, continuation: None, children: None }
    }

    /// Goes on behind what was answered, which is told as a client understands it.
    pub fn advance(&mut self, answered: &[anabranch_api::Record]) -> Vec<Record> {
        self.last = answered.last().map(|record| record.sequence_number).or(self.last);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let seen = answered.iter().map(|record| Record {
            sequence: sequence(record.sequence_number),
            // A record that no put's number begins is of no put.
            op: text(&record.data).split('-').next().and_then(|op| op.parse().ok()).unwrap_or(u64::MAX),
            key: text(&record.partition_key),
            digest: digest(&record.data),
            arrival_ms: record.arrival.as_millis(),
        });
        seen.collect()
    }

    /// The shard's end was read: these took its place.
    pub fn end(&mut self, children: &[ChildShard]) {
        self.children = Some(children.iter().map(|child| child.id).collect());
    }
}
