//! Serves the queues of a data group's shards (docs/internals/design/consumers.md#queues).
//!
//! The leader runs one [`Dispatcher`] for each queue that is in use. A group without queues does no work for them.

mod backlog;
mod dispatcher;
pub(crate) mod expiry;
pub(crate) mod memory;
mod read_ahead;
mod reader;
mod replica;
mod round;
mod state;
mod unreadable;

pub(crate) use state::{apply, load, remove_shards};

use crate::local_replica::LocalReplica;
use anabranch_catalog::{Attachment, ShardMap, StreamMap};
use anabranch_cluster::NodeError;
use anabranch_metric_store::{KinesisMetric, Minute};
use anabranch_queue::{Call, Entry, Malformed, Queue, QueueKey, decode, encode};
use anabranch_runtime::OnFailure;
use anabranch_types::{AttachmentId, Counter, MapVersion, QueuePosition, ShardId, Timestamp};
use backlog::Backlog;
use bytes::Bytes;
use dispatcher::Dispatcher;
use parking_lot::Mutex;
use replica::QueueReplica;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The calls that share an entry. Further ones wait in their callers, which hold their memory and have deadlines.
const CALLS_MAX: usize = 128;

type Reply = oneshot::Sender<Result<Bytes, NodeError>>;

/// A leader's volatile state.
pub(crate) struct LedQueues {
    replica: Arc<LocalReplica>,
    dispatchers: Mutex<BTreeMap<QueueKey, mpsc::Sender<(Call, Reply)>>>,
    backlogs: Mutex<BTreeMap<QueueKey, Arc<tokio::sync::Mutex<Backlog>>>>,
    /// The shard that had the last turn. It outlives the dispatcher, which ends between the calls of a periodic worker.
    turns: Mutex<BTreeMap<QueueKey, ShardId>>,
}

impl LedQueues {
    pub fn new(replica: Arc<LocalReplica>) -> Self {
        LedQueues { replica, dispatchers: Mutex::default(), backlogs: Mutex::default(), turns: Mutex::default() }
    }

    fn replica(&self) -> QueueReplica<'_> {
        self.replica.for_queues()
    }
}

/// A queue in this node's view of the catalog.
struct Definition {
    version: MapVersion,
    stream: Arc<StreamMap>,
    attachment: Arc<Attachment>,
}

impl Definition {
    /// The error makes the caller retry, because the view may be behind.
    fn find(replica: QueueReplica<'_>, key: QueueKey) -> Result<Self, NodeError> {
        let found = replica.view().and_then(|view| {
            let view = view.load();
            let stream = Arc::clone(view.map.stream(key.stream)?);
            let attachment = Arc::clone(stream.attachment(AttachmentId(key.id))?);
            Some(Definition { version: view.map.version(), stream, attachment })
        });
        found.ok_or_else(|| retry(replica))
    }

    /// The queue's shards in this group, each with the counter of its next new record.
    fn cursors(&self, replica: QueueReplica<'_>, queue: &Queue) -> Vec<(ShardId, Counter)> {
        let own = self.stream.shards().iter().filter(|shard| shard.group == replica.id());
        #[cfg(feature = "planted-bugs")]
        let own = own.filter(|shard| {
            use anabranch_runtime::planted::{Bug, is_planted};
            shard.is_open() || !is_planted(Bug::QueueSkipsClosedShards)
        });
        own.map(|shard| (shard.id, queue.cursor(shard.id).unwrap_or_else(|| self.attachment.start_in(shard.id))))
            .collect()
    }
}

/// Serves an encoded [`Call`].
pub(crate) async fn serve(led: &Arc<LedQueues>, message: &[u8]) -> Result<Bytes, NodeError> {
    let replica = led.replica();
    replica.check_leader()?;
    let (key, call): (QueueKey, Call) = decode(message).map_err(malformed)?;
    if let Call::Settle(settlements) = &call {
        // Apply rejects those that pass this check too early, and their retry fails here.
        check_not_moved(replica, key, settlements.iter().map(|settlement| settlement.record.0))?;
    }

    let reply = match call {
        Call::Receive(_) | Call::Settle(_) | Call::Wait(..) => return dispatch(led, key, call).await,
        Call::Count => encode(&backlog::count(led, key).await?),
        Call::Export(shard) => {
            replica.read_barrier().await?;
            let progress = with_queue(replica, key, |queue| queue.export(shard));
            check_not_moved(replica, key, [shard])?;
            encode(&progress)
        }
        Call::Import(version, shard, progress) => {
            replica.check_writable()?;
            replica.propose(key, Entry::Import(version, shard, progress)).await?;
            check_not_moved(replica, key, [shard])?;
            encode(&())
        }
    };
    Ok(reply.into())
}

async fn dispatch(led: &Arc<LedQueues>, key: QueueKey, call: Call) -> Result<Bytes, NodeError> {
    led.replica().check_writable()?;
    let (reply, result) = oneshot::channel();
    // A failed send drops `reply`, as a dispatcher does when it ends.
    drop(dispatcher_of(led, key).send((call, reply)).await);
    result.await.unwrap_or_else(|_| Err(retry(led.replica())))
}

/// Starts the queue's task, unless it is running. The task of a deleted queue drops its state.
fn dispatcher_of(led: &Arc<LedQueues>, key: QueueKey) -> mpsc::Sender<(Call, Reply)> {
    let mut dispatchers = led.dispatchers.lock();
    if let Some(running) = dispatchers.get(&key).filter(|sender| !sender.is_closed()) {
        return running.clone();
    }
    let (sender, mut calls) = mpsc::channel(CALLS_MAX);
    let own = Arc::clone(led);
    dispatchers.insert(key, sender.clone());
    led.replica().env().tasks.spawn_until_stopped("queue", OnFailure::ShutDown, async move {
        if let Err(error) = run(&own, key, &mut calls).await {
            tracing::debug!(group = %own.replica().id(), queue = %AttachmentId(key.id), %error, "queue dispatcher ended");
        }
    });
    sender
}

async fn run(led: &LedQueues, key: QueueKey, calls: &mut mpsc::Receiver<(Call, Reply)>) -> Result<(), NodeError> {
    let replica = led.replica();
    let view = replica.view().ok_or_else(|| retry(replica))?;
    if with_queue(replica, key, |queue| is_deleted(&view.load().map, key, queue)) {
        return replica.propose(key, Entry::Drop).await.map(drop);
    }
    Dispatcher::start(led, key).await?.run(calls, view).await
}

/// Starts the tasks of the queues that have work without any call, and forgets those that have ended. Call it
/// periodically.
pub(crate) fn maintain(led: &Arc<LedQueues>) {
    let replica = led.replica();
    let is_leader = replica.is_leader();
    replica.options().queues.report(replica.id(), replica.shared().queues.read().pending_count());

    led.dispatchers.lock().retain(|_, sender| !sender.is_closed());
    led.backlogs.lock().retain(|key, _| is_leader && Definition::find(replica, *key).is_ok());
    led.turns.lock().retain(|key, _| Definition::find(replica, *key).is_ok());

    let Some(view) = replica.view().filter(|_| is_leader) else { return };
    let view = view.load();
    let shared = replica.shared();
    for (key, queue) in shared.queues.read().iter() {
        if queue.has_pending() || is_deleted(&view.map, *key, queue) {
            dispatcher_of(led, *key);
        }
    }
}

fn is_deleted(map: &ShardMap, key: QueueKey, queue: &Queue) -> bool {
    let stream = map.stream(key.stream).or_else(|| map.hidden_stream(key.stream));
    let is_absent = stream.is_none_or(|stream| stream.attachment(AttachmentId(key.id)).is_none());
    is_absent && queue.applied() > 0 && map.version() >= queue.map_version()
}

/// The earliest arrival of a record of `queue`. A start in the future had no counter when the queue was created.
fn not_before(queue: &Attachment) -> Timestamp {
    let settings = queue.queue().filter(|settings| settings.position == QueuePosition::AtTimestamp);
    settings.map(|settings| settings.start).filter(|start| *start > queue.created).unwrap_or(Timestamp::EPOCH)
}

fn record_metric(replica: QueueReplica<'_>, queue: &Attachment, metric: KinesisMetric, value: f64) {
    replica.options().metrics.record_queue(queue.id, &queue.name, [(metric, value)], Minute::of(replica.env().now()));
}

fn with_queue<T>(replica: QueueReplica<'_>, key: QueueKey, read: impl FnOnce(&Queue) -> T) -> T {
    read(replica.shared().queues.read().get(key))
}

fn check_not_moved(
    replica: QueueReplica<'_>,
    key: QueueKey,
    shards: impl IntoIterator<Item = ShardId>,
) -> Result<(), NodeError> {
    let shared = replica.shared();
    let state = shared.state.read();
    let has_moved = shards.into_iter().any(|shard| state.has_moved(key.stream, shard));
    if has_moved { Err(NodeError::Moved { group: replica.id() }) } else { Ok(()) }
}

fn retry(replica: QueueReplica<'_>) -> NodeError {
    NodeError::NotLeader { group: replica.id(), leader: None }
}

fn malformed(error: Malformed) -> NodeError {
    NodeError::unavailable(error)
}
