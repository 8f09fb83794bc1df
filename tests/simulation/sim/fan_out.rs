//! Two subscribers and two Follow calls that read the same shard through the same node, and so share a feed.

use crate::client::{RESPONSE_TIMEOUT, World, context, sequence, stream};
use crate::node::Serving;
use crate::reader::for_checker;
use anabranch_checker::Event;
use anabranch_service::{ApiError, ChildShard, GetShardIterator, IteratorStart, Kinesis, Record, SubscribeToShard};
use anabranch_types::limits::SUBSCRIPTION_TAKEOVER_AFTER;
use anabranch_types::{ConsumerArn, RequestId, SequenceNumber, ShardId};
use futures::future::join_all;
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const FIRST_READER: u64 = 100;
/// Each call has its own length, so some leave a feed while others remain.
const CALL_MS: std::ops::RangeInclusive<u64> = 500..=3_000;
/// The time that a client needs for a message. Puts race with its join meanwhile, and its pages queue.
const PAUSES_MS: [u64; 4] = [0, 0, 20, 150];

#[derive(Clone)]
struct Reader {
    /// Without one, it uses Follow.
    consumer: Option<ConsumerArn>,
    last: Option<SequenceNumber>,
}

/// One call of a reader, which counts as one read, and its results so far.
struct Call {
    op: u64,
    request: RequestId,
    within: Duration,
    pause: Duration,
    records: Vec<Record>,
    is_at_tip: bool,
    children: Vec<ChildShard>,
}

impl World {
    /// Reads the first shard, and then one child of each shard, until `stop` is set.
    pub async fn fan_out(self, stop: Arc<AtomicBool>) {
        let mut rng = self.plan.random_for("fan-out");
        let audit = self.register_consumer("audit").await;
        let billing = self.register_consumer("billing").await;
        let mut readers = [Some(audit), Some(billing), None, None].map(|consumer| Reader { consumer, last: None });
        let mut shard = ShardId(0);
        while !stop.load(Ordering::Relaxed) {
            let next_round = tokio::time::sleep(SUBSCRIPTION_TAKEOVER_AFTER / 2);
            let calls = self.read_together(&mut rng, shard, &mut readers).await;
            if let Some(child) = calls.iter().find_map(|call| call.children.first()) {
                shard = child.id;
                readers = readers.map(|reader| Reader { last: None, ..reader });
            } else {
                next_round.await;
            }
        }
    }

    /// Returns no calls if the node did not respond.
    async fn read_together(&self, rng: &mut StdRng, shard: ShardId, readers: &mut [Reader]) -> Vec<Call> {
        let mut planned = Vec::new();
        for (number, reader) in (FIRST_READER..).zip(readers.iter()) {
            let op = self.history.next_op();
            self.history.record(Event::Read { op, reader: number, shard: shard.0, after: reader.last.map(sequence) });
            planned.push((Call::new(op, rng), reader.clone()));
        }
        let finished = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving: Arc<Serving>| {
            join_all(planned.into_iter().map(move |(call, reader)| call.run(Arc::clone(&serving), shard, reader)))
        });
        let calls: Vec<Call> = finished.await.unwrap_or_default();

        for (reader, call) in readers.iter_mut().zip(&calls) {
            reader.last = call.records.last().map(|record| record.sequence_number).or(reader.last);
            let records = for_checker(&call.records);
            let ended = !call.children.is_empty();
            self.history.record(Event::Seen { op: call.op, records, tip: call.is_at_tip, ended });
        }
        for (kind, pair) in ["subscribers", "Follow calls"].into_iter().zip(calls.chunks(2)) {
            if pair[0].has_shared_with(&pair[1]) {
                tracing::info!("two {kind} shared a feed");
            }
        }
        calls
    }
}

impl Call {
    fn new(op: u64, rng: &mut StdRng) -> Call {
        Call {
            op,
            request: RequestId(rng.random()),
            within: Duration::from_millis(rng.random_range(CALL_MS)),
            pause: Duration::from_millis(PAUSES_MS[rng.random_range(0..PAUSES_MS.len())]),
            records: Vec::new(),
            is_at_tip: false,
            children: Vec::new(),
        }
    }

    async fn run(mut self, serving: Arc<Serving>, shard: ShardId, reader: Reader) -> Call {
        let within = self.within;
        let shard = shard.to_string();
        let start = reader.last.map_or(IteratorStart::TrimHorizon, IteratorStart::AfterSequenceNumber);
        let reading = async {
            match reader.consumer {
                Some(consumer) => self.subscribe(&serving, SubscribeToShard { consumer, shard, start }).await,
                None => self.follow(&serving, GetShardIterator { stream: stream(), shard, start }).await,
            }
        };
        let ended = tokio::time::timeout(within, reading).await;
        tracing::debug!(?ended, records = self.records.len(), "a call of the fan-out ended");
        self
    }

    async fn subscribe(&mut self, serving: &Serving, request: SubscribeToShard) -> Result<(), ApiError> {
        let mut subscription = serving.gateway.subscribe_to_shard(&context(serving, self.request), request).await?;
        while let Some(event) = subscription.next_event().await? {
            self.receive(event.records, event.millis_behind_latest, event.child_shards).await;
        }
        Ok(())
    }

    async fn follow(&mut self, serving: &Serving, request: GetShardIterator) -> Result<(), ApiError> {
        let request_context = context(serving, self.request);
        let iterator = serving.gateway.get_shard_iterator(&request_context, request).await?;
        let mut pages = serving.gateway.follow(&request_context, iterator).await?;
        while let Some(page) = futures::TryStreamExt::try_next(&mut pages).await? {
            self.receive(page.records.unpack()?, page.millis_behind_latest, page.child_shards).await;
        }
        Ok(())
    }

    async fn receive(&mut self, records: Vec<Record>, millis_behind_latest: u64, children: Vec<ChildShard>) {
        self.records.extend(records);
        self.is_at_tip = millis_behind_latest == 0;
        self.children = children;
        tokio::time::sleep(self.pause).await;
    }

    /// Separate reads copy their records, so only a page of a feed gives both calls the same buffer.
    fn has_shared_with(&self, other: &Call) -> bool {
        let buffers: BTreeSet<*const u8> = self.records.iter().map(|record| record.data.as_ptr()).collect();
        other.records.iter().any(|record| buffers.contains(&record.data.as_ptr()))
    }
}
