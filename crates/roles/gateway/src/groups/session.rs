//! One worker's event stream.
//!
//! A task watches the worker's assignment, and one task per lease reads its shard. Tasks keep a stalled client from
//! suspending a read that holds a shared resource. Each task waits until its last message is taken, so a stalled client
//! holds at most one batch per lease.

use super::Resolved;
use super::batch_size::BatchSize;
use super::reader::Reader;
use crate::coordination::unexpected_reply;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, ErrorCode, GroupEvent, GroupEvents, GroupStart, LeaseId, RequestContext, WorkerId};
use anabranch_coordination::{Query, Reply};
use anabranch_lease::limits::LEASE_TIME_DEFAULT;
use anabranch_lease::{Assignment, Position};
use anabranch_runtime::{BATCH_BYTES_MIN, OnFailure};
use anabranch_types::{Counter, Monotonic};
use futures::channel::mpsc;
use futures::future::{Either, select};
use futures::{SinkExt, StreamExt};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// How long the leader holds a watch. It bounds how long a deposed leader can delay a new assignment.
const WATCH_WAIT: Duration = Duration::from_secs(2);
/// How long a session outlasts its leader. An election takes less. The worker's other connection may be renewing its
/// leases through a healthy node meanwhile, so nobody else would take its shards.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);
/// The pause after a failed watch or read.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The bytes that all batches of one worker may hold together, unless that leaves a batch less than the minimum.
const BATCHES_BYTES_MAX: u64 = 8 << 20;
/// The batches of one worker that stay in memory during a shortage.
const TURNS: usize = 2;

/// What the tasks of a session share.
pub(super) struct Shared {
    pub gateway: Gateway,
    pub context: RequestContext,
    pub group: Resolved,
    pub batch_bytes_max: AtomicU64,
    pub batch_size: BatchSize,
    /// A reader needs one to pass a batch to the session.
    pub turns: Semaphore,
}

/// From a task to the session.
pub(super) enum Message {
    Assignment(Assignment),
    /// Dropped if the lease is no longer being read.
    Read(LeaseId, GroupEvent),
    Failed(ApiError),
}

struct Session {
    shared: Arc<Shared>,
    worker: WorkerId,
    sender: mpsc::Sender<Message>,
    receiver: mpsc::Receiver<Message>,
    /// The held leases. The token keeps a reader running; it is dropped when the lease is revoked or its shard ends.
    leases: BTreeMap<LeaseId, Option<Arc<()>>>,
    pending: VecDeque<GroupEvent>,
    /// Unknown until the first assignment.
    lease_time: Option<Duration>,
    heartbeat_at: Monotonic,
}

pub(super) fn start(
    gateway: &Gateway,
    context: &RequestContext,
    group: Resolved,
    worker: WorkerId,
    records_max: Option<u32>,
) -> GroupEvents {
    let context = RequestContext { deadline: Monotonic::MAX, ..context.clone() };
    let shared = Arc::new(Shared {
        gateway: gateway.clone(),
        context,
        group,
        batch_bytes_max: AtomicU64::new(0),
        batch_size: BatchSize::new(records_max),
        turns: Semaphore::new(TURNS),
    });
    let (sender, receiver) = mpsc::channel(0);
    spawn(gateway, watch(Arc::clone(&shared), worker, sender.clone()));

    let session = Session {
        shared,
        worker,
        sender,
        receiver,
        leases: BTreeMap::new(),
        pending: VecDeque::new(),
        lease_time: None,
        heartbeat_at: Monotonic::ZERO,
    };
    let events =
        futures::stream::try_unfold(session, |mut session| async { Ok(Some((session.next().await?, session))) });
    events.boxed()
}

fn start_of(position: Position) -> Option<GroupStart> {
    match position {
        Position::Counter(Counter::ZERO) => Some(GroupStart::Oldest),
        Position::Counter(_) => Some(GroupStart::Latest),
        Position::Timestamp(time) => Some(GroupStart::Timestamp(time)),
        Position::Checkpoint(_) | Position::End => None,
    }
}

fn spawn(gateway: &Gateway, task: impl Future<Output = ()> + Send + 'static) {
    gateway.env.tasks.spawn_until_stopped("consumer_group", OnFailure::ShutDown, task);
}

/// Forwards each new assignment. Fails once the leader has been unreachable for [`LEADERLESS_MAX`], or for a shorter
/// lease time, since other workers may own the shards by then.
async fn watch(shared: Arc<Shared>, worker: WorkerId, mut sender: mpsc::Sender<Message>) {
    let Shared { gateway, context, group, .. } = &*shared;
    let mut known = Vec::new();
    let mut lease_time = LEASE_TIME_DEFAULT;
    let mut confirmed_at = gateway.env.clock.monotonic();

    let error = loop {
        if sender.is_closed() {
            return;
        }
        let query = Query::Watch { key: group.key.clone(), worker, known: known.clone(), wait: WATCH_WAIT };
        match group.query(gateway, context, query).await {
            Ok(Reply::Assignment(assignment)) => {
                if assignment.fingerprint() != known {
                    known = assignment.fingerprint();
                    lease_time = assignment.lease_time;
                    drop(sender.send(Message::Assignment(assignment)).await);
                }
                confirmed_at = gateway.env.clock.monotonic();
            }
            Ok(_) => break unexpected_reply(),
            Err(error)
                if error.code == ErrorCode::ServiceUnavailable
                    && gateway.env.clock.monotonic() < confirmed_at + lease_time.min(LEADERLESS_MAX) =>
            {
                gateway.env.sleep(RETRY_PAUSE).await;
            }
            Err(error) => break error,
        }
    };

    drop(sender.send(Message::Failed(error)).await);
}

impl Session {
    async fn next(&mut self) -> Result<GroupEvent, ApiError> {
        let env = self.shared.gateway.env.clone();
        loop {
            let now = env.clock.monotonic();
            if let Some(lease_time) = self.lease_time.filter(|_| now >= self.heartbeat_at) {
                self.heartbeat_at = now + lease_time / 3;
                return Ok(GroupEvent::Heartbeat(self.worker, lease_time));
            }
            if let Some(event) = self.pending.pop_front() {
                return Ok(event);
            }

            let wait = if self.lease_time.is_some() { self.heartbeat_at - now } else { WATCH_WAIT };
            let Either::Left((Some(message), _)) = select(self.receiver.next(), pin!(env.sleep(wait))).await else {
                continue;
            };
            match message {
                Message::Assignment(assignment) => self.assign(&assignment),
                Message::Read(lease, event) => {
                    if let Some(reader @ Some(_)) = self.leases.get_mut(&lease) {
                        reader.take_if(|_| matches!(event, GroupEvent::ShardEnded(_)));
                        return Ok(event);
                    }
                }
                Message::Failed(error) => return Err(error),
            }
        }
    }

    /// Turns the difference from the previous assignment into events, and starts and stops readers.
    fn assign(&mut self, assignment: &Assignment) {
        if self.lease_time.replace(assignment.lease_time) != Some(assignment.lease_time) {
            self.heartbeat_at = Monotonic::ZERO;
        }

        let share = (BATCHES_BYTES_MAX / assignment.leases.len().max(1) as u64).max(BATCH_BYTES_MIN);
        self.shared.batch_bytes_max.store(share.min(self.shared.gateway.options.event_bytes_max), Ordering::Relaxed);

        let assigned =
            || assignment.leases.iter().map(|(shard, lease)| (LeaseId { shard: *shard, epoch: lease.epoch }, lease));
        let held: BTreeSet<LeaseId> = assigned().map(|(id, _)| id).collect();
        let released = self.leases.extract_if(.., |id, _| !held.contains(id));
        self.pending.extend(released.map(|(id, _)| GroupEvent::Released(id)));

        for (id, lease) in assigned() {
            let reader = self.leases.entry(id).or_insert_with(|| {
                self.shared.batch_size.restart(assignment.lease_time);
                let checkpoint = lease.position.checkpoint();
                self.pending.push_back(GroupEvent::Granted {
                    lease: id,
                    generation: assignment.generation,
                    checkpoint,
                    start: start_of(lease.position),
                });

                let token = Arc::new(());
                let shared = Arc::clone(&self.shared);
                let is_wanted = Arc::downgrade(&token);
                let reader = Reader {
                    shared,
                    group_id: assignment.group_id,
                    lease: id,
                    position: lease.position,
                    reads: Default::default(),
                    full_batch: None,
                    lacked_memory: false,
                    is_wanted,
                };
                spawn(&self.shared.gateway, reader.run(self.sender.clone()));
                Some(token)
            });

            if lease.is_revoked && reader.take().is_some() {
                self.pending.push_back(GroupEvent::Revoked(id));
            }
        }
        debug_assert_eq!(self.leases.len(), held.len(), "I7: a worker holds only its assigned leases");
    }
}
