//! One worker's event stream.
//!
//! A task watches the worker's assignment, and one task per lease reads its shard. Tasks keep a stalled client from
//! suspending a read that holds a shared resource. A lease reads one batch ahead, and gives that up if others lack the
//! memory.

use super::Resolved;
use super::batch_size::BatchSize;
use super::reader::Reader;
use crate::coordination::unexpected_reply;
use crate::gateway::Gateway;
use anabranch_cluster::LEADER_CHECK_INTERVAL;
use anabranch_coordination::{Query, Reply};
use anabranch_lease::limits::LEASE_TIME_DEFAULT;
use anabranch_lease::{Assignment, Position};
use anabranch_memory::Outflow;
use anabranch_runtime::{MOMENT, OnFailure, STALLED_AFTER};
use anabranch_service::{ApiError, ErrorCode, GroupEvent, GroupEvents, GroupStart, LeaseId, RequestContext, WorkerId};
use anabranch_types::{Counter, Monotonic};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, watch};

/// The bytes that all batches of one worker may hold together, unless that leaves a batch less than the minimum.
const BATCHES_BYTES_MAX: u64 = 8 << 20;
/// A replay of more shards than the tier's cache holds fetches a whole page for each batch.
const BATCH_BYTES_MIN: u64 = 64 << 10;

/// What the tasks of a session share.
pub(super) struct Shared {
    pub gateway: Gateway,
    pub context: RequestContext,
    pub group: Resolved,
    pub batch_bytes_max: AtomicU64,
    pub batch_size: BatchSize,
    /// A reader needs it to pass a batch to the session. A large record keeps it until it is sent.
    pub turn: Arc<Mutex<()>>,
}

/// The newest assignment, or the error that has ended the watch.
type Watched = Option<Result<Assignment, ApiError>>;

/// From a reader to the session.
pub(super) enum Message {
    /// Dropped if the lease is no longer being read.
    Read(LeaseId, GroupEvent),
    Failed(ApiError),
}

struct Session {
    shared: Arc<Shared>,
    worker: WorkerId,
    assignments: watch::Receiver<Watched>,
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
        turn: Arc::default(),
    });
    let (sender, receiver) = mpsc::channel(1);
    let (watched, assignments) = watch::channel(None);
    spawn(gateway, watch(Arc::clone(&shared), worker, watched));

    let session = Session {
        shared,
        worker,
        assignments,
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

/// Forwards each new assignment. Fails once the leader has stalled, or after a shorter lease time, since other workers
/// may own the shards by then. Waiting longer could strand them, if the worker renews through a healthy node.
async fn watch(shared: Arc<Shared>, worker: WorkerId, sender: watch::Sender<Watched>) {
    let Shared { gateway, context, group, .. } = &*shared;
    let mut known = Vec::new();
    let mut lease_time = LEASE_TIME_DEFAULT;
    let mut confirmed_at = gateway.env.clock.monotonic();

    let error = loop {
        if sender.is_closed() {
            return;
        }
        let query = Query::Watch { key: group.key.clone(), worker, known: known.clone(), wait: LEADER_CHECK_INTERVAL };
        match group.query(gateway, context, query).await {
            Ok(Reply::Assignment(assignment)) => {
                if assignment.fingerprint() != known {
                    known = assignment.fingerprint();
                    lease_time = assignment.lease_time;
                    sender.send_replace(Some(Ok(assignment)));
                }
                // A worker reads nothing during a slow handler, and an eviction would end its leases.
                context.outflow.iter().for_each(Outflow::excuse);
                confirmed_at = gateway.env.clock.monotonic();
            }
            Ok(_) => break unexpected_reply(),
            Err(error)
                if error.code == ErrorCode::ServiceUnavailable
                    && gateway.env.clock.monotonic() < confirmed_at + lease_time.min(STALLED_AFTER) =>
            {
                gateway.env.sleep(MOMENT).await;
            }
            Err(error) => break error,
        }
    };

    sender.send_replace(Some(Err(error)));
    // A frozen worker cannot take that error, and has no more use for the records before it.
    context.outflow.iter().filter(|outflow| outflow.is_stuck(Duration::ZERO)).for_each(|stuck| stuck.evict().cancel());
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

            let wait = if self.lease_time.is_some() { self.heartbeat_at - now } else { LEADER_CHECK_INTERVAL };
            let message = tokio::select! {
                biased;
                Ok(()) = self.assignments.changed() => {
                    let watched = self.assignments.borrow_and_update().clone().transpose()?;
                    watched.iter().for_each(|assignment| self.assign(assignment));
                    continue;
                }
                Some(message) = self.receiver.recv() => message,
                () = env.sleep(wait) => continue,
            };
            match message {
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
                    cursor: None,
                    is_new: true,
                    is_cut_off: false,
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
