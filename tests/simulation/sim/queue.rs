//! Workers of a queue on the checked stream. They call random nodes, drop records, stall past their deadlines, change
//! deadlines and restore dead letters.

use crate::client::{RESPONSE_TIMEOUT, World, context, op_of, stream};
use crate::client_port::ClientPort;
use crate::history::digest;
use anabranch_checker::{Event, Receive, Settlement};
use anabranch_service::{
    AcknowledgeQueueRecords, CountQueueRecords, CreateQueue, ErrorCode, Kinesis, ListQueues, QUEUE_BATCH_MAX,
    QueueAttributes, QueueRecord, ReceiveQueueRecords, UpdateQueueRecordsVisibility, UpdateStreamMode,
};
use anabranch_types::{AttachmentArn, ConsumerName, QueuePosition, RequestId, StreamMode};
use futures::future::join_all;
use rand::RngExt;
use rand::rngs::StdRng;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// Whether each worker receives dead letters.
const WORKERS: [bool; 4] = [false, false, false, true];
const MAX_RECEIVE_COUNT: u32 = 2;
/// The longest outlasts a failover.
const TIMEOUTS_MS: [u64; 5] = [0, 1_000, 1_000, 2_000, 6_000];
const WAIT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

struct Worker<'a> {
    world: &'a World,
    queue: &'a AttachmentArn,
    rng: StdRng,
    dead_letters: bool,
    /// The node that has just responded. Records in the tier take many receives, which removed nodes would slow down.
    chosen: Option<&'a ClientPort>,
}

impl World {
    /// Only an on-demand stream can have a queue.
    pub async fn switch_to_on_demand(&self) {
        let mut rng = self.plan.random_for("on demand");
        while self.settled_stream().await.mode() != StreamMode::OnDemand {
            let request = RequestId(rng.random());
            let switched = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| async move {
                let switch =
                    UpdateStreamMode { stream: stream(), mode: StreamMode::OnDemand, warm_throughput_mibps: None };
                serving.gateway.update_stream_mode(&context(&serving, request), switch).await
            });
            let outcome = switched.await;
            tracing::debug!(?outcome, "requested the on-demand mode");
        }
    }

    /// Creates the queue, and runs unreliable workers until `stop` is set.
    pub async fn use_queue(self, stop: Arc<AtomicBool>) {
        self.history.record(Event::Queue { max_receive_count: MAX_RECEIVE_COUNT });
        let queue = self.find_or_create_queue().await;
        join_all(WORKERS.map(|dead_letters| self.queue_worker(&queue, dead_letters).work(&stop))).await;
    }

    /// Acknowledges records and dead letters until the queue reports none.
    pub async fn drain_queue(&self) {
        let queue = self.find_or_create_queue().await;
        join_all(WORKERS.map(|dead_letters| self.queue_worker(&queue, dead_letters).drain())).await;
    }

    async fn find_or_create_queue(&self) -> AttachmentArn {
        let mut rng = self.plan.random_for(&format!("queue {}", self.history.next_op()));
        loop {
            let request = RequestId(rng.random());
            let found = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| async move {
                let call = context(&serving, request);
                let list = ListQueues { streams: Vec::new(), next_token: None, max_results: None };
                if let Some(queue) = serving.gateway.list_queues(&call, list).await?.attachments.pop() {
                    return Ok(queue.arn);
                }
                let max_receive_count = Some(NonZeroU32::new(MAX_RECEIVE_COUNT));
                let create = CreateQueue {
                    name: ConsumerName::new("jobs").expect("a valid name"),
                    stream: stream(),
                    position: QueuePosition::TrimHorizon,
                    timestamp: None,
                    attributes: QueueAttributes { visibility_timeout: None, max_receive_count },
                    tags: Default::default(),
                };
                serving.gateway.create_queue(&call, create).await.map(|queue| queue.arn)
            });
            match found.await {
                Ok(Ok(queue)) => return queue,
                other => tracing::info!(?other, "the queue is not available yet"),
            }
            sleep(PAUSE).await;
        }
    }

    fn queue_worker<'a>(&'a self, queue: &'a AttachmentArn, dead_letters: bool) -> Worker<'a> {
        let rng = self.plan.random_for(&format!("queue worker {}", self.history.next_op()));
        Worker { world: self, queue, rng, dead_letters, chosen: None }
    }
}

impl<'a> Worker<'a> {
    fn node(&mut self) -> &'a ClientPort {
        self.chosen.unwrap_or_else(|| self.world.any_node(&mut self.rng))
    }

    async fn work(mut self, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            let (limit, timeout_ms) = (self.rng.random_range(1..=100), self.any_timeout_ms());
            let (op, mut records) = self.receive(limit, timeout_ms).await;
            let work_ms_max = if self.rng.random_ratio(1, 10) { 2_500 } else { 200 };
            sleep(Duration::from_millis(self.rng.random_range(1..=work_ms_max))).await;
            records.retain(|_| self.rng.random_ratio(9, 10));
            let settlement = match self.rng.random_range(0..4) {
                0 => Settlement::Hide { timeout_ms: self.any_timeout_ms() },
                1 if self.dead_letters => Settlement::Restore,
                _ => Settlement::Acknowledge,
            };
            self.settle(op, &records, settlement).await;
        }
    }

    async fn drain(mut self) {
        loop {
            let (request, queue) = (RequestId(self.rng.random()), self.queue.clone());
            let node = self.node();
            let counted = node.call(RESPONSE_TIMEOUT, move |serving| async move {
                serving.gateway.count_queue_records(&context(&serving, request), CountQueueRecords { queue }).await
            });
            let counted = counted.await;
            self.chosen = matches!(counted, Ok(Ok(_))).then_some(node);
            tracing::debug!(?counted, "counted the queue's records");
            match counted {
                Ok(Ok(left)) if left.visible + left.in_flight + left.dead_letters == 0 && !left.has_more_visible => {
                    return;
                }
                Ok(Ok(left)) if (if self.dead_letters { left.dead_letters } else { left.visible }) > 0 => {
                    let (op, records) = self.receive(QUEUE_BATCH_MAX, 1_000).await;
                    self.settle(op, &records, Settlement::Acknowledge).await;
                }
                _ => sleep(PAUSE).await,
            }
        }
    }

    fn any_timeout_ms(&mut self) -> u64 {
        TIMEOUTS_MS[self.rng.random_range(0..TIMEOUTS_MS.len())]
    }

    /// Returns the number of the call, and no records if it failed.
    async fn receive(&mut self, limit: usize, timeout_ms: u64) -> (u64, Vec<QueueRecord>) {
        let (history, dead_letters) = (&self.world.history, self.dead_letters);
        let (op, request) = (history.next_op(), RequestId(self.rng.random()));
        history.record(Event::Receive(Receive { op, at_ms: now_ms(), timeout_ms, dead_letters }));
        let (queue, visibility_timeout) = (self.queue.clone(), Some(Duration::from_millis(timeout_ms)));
        let receive = ReceiveQueueRecords { queue, limit: Some(limit), wait: Some(WAIT), visibility_timeout };
        let received = self.node().call(RESPONSE_TIMEOUT, move |serving| async move {
            let call = context(&serving, request);
            let received = if dead_letters {
                serving.gateway.receive_dead_letter_queue_records(&call, receive).await
            } else {
                serving.gateway.receive_queue_records(&call, receive).await
            };
            received.inspect_err(|error| tracing::debug!(op, %error, "a receive failed")).unwrap_or_default()
        });
        let records = received.await.unwrap_or_default();
        assert!(records.len() <= limit, "a receive of {limit} records returned {}", records.len());
        if records.iter().any(|record| record.receive_count > 1) {
            tracing::info!(op, dead_letters, "received records again");
        }
        history.record(Event::Received { op, at_ms: now_ms(), records: records.iter().map(for_checker).collect() });
        (op, records)
    }

    async fn settle(&mut self, receive: u64, records: &[QueueRecord], settlement: Settlement) {
        if records.is_empty() {
            return;
        }
        let (history, puts) = (&self.world.history, records.iter().map(|record| op_of(&record.data)));
        puts.clone().for_each(|put| history.record(Event::Settle { receive, put, at_ms: now_ms(), settlement }));
        let (request, dead_letters) = (RequestId(self.rng.random()), self.dead_letters);
        let receipt_handles = records.iter().map(|record| record.receipt_handle.clone()).collect();
        let handles = AcknowledgeQueueRecords { queue: self.queue.clone(), receipt_handles };
        let settled = self.node().call(RESPONSE_TIMEOUT, move |serving| async move {
            let (call, gateway) = (context(&serving, request), &serving.gateway);
            match (settlement, dead_letters) {
                (Settlement::Acknowledge, false) => gateway.acknowledge_queue_records(&call, handles).await,
                (Settlement::Acknowledge, true) => gateway.acknowledge_dead_letter_queue_records(&call, handles).await,
                (Settlement::Restore, _) => gateway.restore_dead_letter_queue_records(&call, handles).await,
                (Settlement::Hide { timeout_ms }, false) => {
                    gateway.update_queue_records_visibility(&call, hide(handles, timeout_ms)).await
                }
                (Settlement::Hide { timeout_ms }, true) => {
                    gateway.update_dead_letter_queue_records_visibility(&call, hide(handles, timeout_ms)).await
                }
            }
        });
        let Ok(Ok(results)) = settled.await else { return };
        if settlement == Settlement::Restore && results.iter().any(|(_, result)| result.is_ok()) {
            tracing::info!(receive, "restored dead letters");
        }
        for (put, (_, result)) in puts.zip(results) {
            if !result.as_ref().is_err_and(|error| error.code == ErrorCode::InternalFailure) {
                history.record(Event::Settled { receive, put, accepted: result.is_ok() });
            }
        }
    }
}

fn hide(handles: AcknowledgeQueueRecords, timeout_ms: u64) -> UpdateQueueRecordsVisibility {
    let entries = handles.receipt_handles.into_iter().map(|handle| (handle, Duration::from_millis(timeout_ms)));
    UpdateQueueRecordsVisibility { queue: handles.queue, entries: entries.collect() }
}

fn for_checker(record: &QueueRecord) -> anabranch_checker::QueueRecord {
    anabranch_checker::QueueRecord {
        put: op_of(&record.data),
        id: record.record_id.clone(),
        key: record.partition_key.clone().unwrap_or_default(),
        digest: digest(&record.data),
        receive_count: record.receive_count,
    }
}

/// The simulated time, which no clock fault affects.
fn now_ms() -> u64 {
    turmoil::elapsed().as_millis() as u64
}
