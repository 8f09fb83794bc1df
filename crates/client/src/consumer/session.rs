//! A worker's task. It distributes the events of the Consume call, renews the leases, and joins again after a failure.

use super::ConsumerConfig;
use super::lease::{Lease, Shared};
use super::queue::{Item, Received, Stop};
use super::tenure::Tenure;
use crate::chunks;
use crate::client::Pauses;
use crate::follower::Followers;
use crate::patience::{Patience, unless_late};
use crate::proto::consume_response::{Event, Granted, Heartbeat, Unreadable};
use crate::proto::{self, ConsumeRequest, ConsumeResponse, LeaveRequest, RenewRequest, Worker};
use crate::{Client, Connection, Error, ErrorKind, TrimGap, group_ref, stream_ref};
use anabranch_runtime::transfer_time;
use anabranch_types::limits::RECORD_BYTES_MAX;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::convert::Infallible;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::TaskTracker;
use tonic::{Status, Streaming};

/// How long a full queue may delay the other shards before its records are dropped and read again later.
const FULL_QUEUE_WAIT: Duration = Duration::from_millis(250);
/// While the application takes the batches of other shards, a full queue may delay them for longer: up to the lease
/// time divided by this. It is a small part, because a request for a handover waits as long.
const BUSY_WAIT_DIVISOR: u32 = 5;
const BUSY_WAIT_MAX: Duration = Duration::from_secs(2);
/// The longest wait for the last checkpoints before the worker joins again. All its shards wait meanwhile.
const WIND_DOWN_MAX: Duration = Duration::from_secs(30);
/// How late a heartbeat may be before the worker tries another node. See [`Patience`].
const LATE_HEARTBEAT: Duration = Duration::from_secs(8);
/// How long a join may stay without a response. A proxy responds to pings even if its node is frozen.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// How long leaving may take. If it fails, the leases expire.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// A membership that lasted this long has worked, so the pauses before the next joins start short again.
const STABLE_AFTER: Duration = Duration::from_secs(5);
/// The server's limit for a handover, unless the worker raises it.
const HANDOVER_TIME: Duration = Duration::from_secs(300);
/// How long the listing of the groups may delay the first join.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const LAPSED: &str = "the leases could not be renewed in time, so records may repeat; check the cluster's health, and \
                      if the link is slow, raise the lease time \
                      (--lease-time, failoverTimeMillis or ConsumerConfig::lease_time)";

/// What all leases of a worker share.
#[derive(Debug)]
pub(super) struct Group {
    pub config: ConsumerConfig,
    /// Set whenever a lease returns records. The session clears it, to see whether the application is busy or stuck.
    pub has_delivered: AtomicBool,
    /// The size of the records that wait for a full batch, in all leases.
    pub waiting_bytes: Arc<AtomicUsize>,
    pub followers: Followers,
    /// Set when a dropped lease could not be handed over.
    pub abandoned: watch::Sender<Option<Error>>,
    /// Whether the group existed without workers, so that records of shards without a checkpoint may have expired.
    pub was_unattended: bool,
    pub tenure: Mutex<Tenure>,
    /// Notified whenever the server reports that it waits for a lease.
    pub revoked: Notify,
    control: Mutex<Client>,
}

impl Group {
    /// The client for renewals and checkpoints. On the Consume call's connection, they would wait behind its records.
    pub fn control(&self) -> Client {
        self.control.lock().clone()
    }

    /// How long the application may keep a lease that it should give up.
    pub fn handover_time(&self) -> Duration {
        self.config.handover_time.unwrap_or_default().max(HANDOVER_TIME).max(self.tenure.lock().lease_time)
    }

    /// Opens a Consume call, with retries. The server then passes the leases of this worker's name to the new
    /// membership, under new epochs.
    async fn join(&self) -> Result<Call, Error> {
        let ConsumerConfig { stream, group, worker_name, start, lease_time, .. } = &self.config;
        let request = ConsumeRequest {
            // Without a number, the server would start with small batches, for workers that renew only between them.
            max_records: self.config.max_records.map_or(u32::MAX, NonZeroU32::get),
            group: group_ref(stream, group),
            worker_name: worker_name.clone(),
            start: Some((*start).into()),
            // A duration that is too long for the message becomes zero, which the server rejects too.
            lease_time: lease_time.map(|time| time.try_into().unwrap_or_default()),
        };
        let call = self.followers.client.call(request, |connection, request| self.consume(connection, request)).await?;
        *self.tenure.lock() = Tenure::new(call.membership.borrow().lease_time);
        Ok(call)
    }

    /// One attempt to join. It succeeds with the first heartbeat.
    async fn consume(&self, connection: Connection, request: ConsumeRequest) -> Result<tonic::Response<Call>, Status> {
        // Connect for the renewals first, starting at the endpoint that has just worked. After the join, a slow lookup
        // of its address would use up the lease time.
        let control = self.followers.client.detached();
        drop(control.connect().await);
        *self.control.lock() = control;

        let mut request = chunks::request(request);
        request.metadata_mut().insert("anabranch-report-start", tonic::metadata::MetadataValue::from_static("1"));
        let opening = async {
            let mut events = connection.groups().consume(request).await?.into_inner();
            events.message().await.map(|first| (events, first))
        };
        let opened = timeout(JOIN_TIMEOUT, opening).await;
        let (events, first) = opened.map_err(|_| Status::unavailable("the join got no response"))??;

        let Some(Event::Heartbeat(first)) = first.and_then(|first| first.event) else {
            return Err(Status::unavailable("the server sent no heartbeat"));
        };
        let membership = watch::Sender::new(Membership::of(first));
        Ok(tonic::Response::new(Call { connection, events, membership }))
    }
}

/// The content of a heartbeat.
#[derive(Clone, PartialEq)]
struct Membership {
    /// Identifies this worker in renewals.
    worker: Option<Worker>,
    /// The group's lease time. Another worker can change it when it joins.
    lease_time: Duration,
}

impl Membership {
    fn of(heartbeat: Heartbeat) -> Self {
        let lease_time = heartbeat.lease_time.and_then(|time| Duration::try_from(time).ok()).unwrap_or_default();
        let lease_time = lease_time.clamp(Duration::from_secs(1), Duration::from_secs(3600));
        Membership { worker: heartbeat.worker, lease_time }
    }
}

/// One Consume call.
struct Call {
    connection: Connection,
    events: Streaming<ConsumeResponse>,
    /// From the last heartbeat.
    membership: watch::Sender<Membership>,
}

struct Session {
    group: Arc<Group>,
    granted: mpsc::Sender<Result<Lease, Error>>,
    /// By epoch. No two grants in a cluster have the same one, even for different shards.
    leases: HashMap<u64, Arc<Shared>>,
    /// The ended leases that the application still holds, or whose progress is not stored. By shard.
    ended: HashMap<String, Arc<Shared>>,
    /// One task per lease. It ends when the lease does.
    tasks: TaskTracker,
    busy_wait_max: Duration,
    patience: Patience,
}

/// Joins the group and starts the worker's task. `stop` carries the grace period of a shutdown.
pub(super) fn start(
    client: &Client,
    config: ConsumerConfig,
    granted: mpsc::Sender<Result<Lease, Error>>,
    stop: oneshot::Receiver<Duration>,
) -> BoxFuture<'_, Result<JoinHandle<Result<(), Error>>, Error>> {
    Box::pin(async move {
        let followers = Followers::new(client, &config.stream);
        let was_unattended = config.report_expiry && is_unattended(client, &config).await;
        let group = Arc::new(Group {
            config,
            has_delivered: AtomicBool::new(false),
            waiting_bytes: Arc::default(),
            followers,
            was_unattended,
            abandoned: watch::Sender::default(),
            tenure: Mutex::new(Tenure::new(Duration::ZERO)),
            revoked: Notify::new(),
            control: Mutex::new(client.detached()),
        });

        let call = group.join().await?;
        let session = Session {
            group,
            granted,
            leases: HashMap::new(),
            ended: HashMap::new(),
            tasks: TaskTracker::new(),
            busy_wait_max: Duration::ZERO,
            patience: Patience::default(),
        };
        Ok(tokio::spawn(session.run(call, stop)))
    })
}

/// Whether the group exists and has no workers. A failure counts as `false`, because this only decides about a warning.
async fn is_unattended(client: &Client, config: &ConsumerConfig) -> bool {
    // Connecting has its own limits, and the join needs the connection anyway.
    if client.connect().await.is_err() {
        return false;
    }
    let request = proto::ListConsumerGroupsRequest { stream: stream_ref(&config.stream) };
    let listed = client.call(request, |c, request| async move { c.groups().list_consumer_groups(request).await });
    let Ok(Ok(list)) = timeout(LISTING_TIMEOUT, listed).await else { return false };
    list.groups.iter().any(|group| group.name == config.group && group.worker_count == 0)
}

impl Session {
    /// Works until the application stops the consumer, or drops it, which counts as a grace period of zero.
    async fn run(mut self, first: Call, stop: oneshot::Receiver<Duration>) -> Result<(), Error> {
        let mut call = Some(first);
        let grace = tokio::select! {
            biased;
            grace = stop => grace.unwrap_or_default(),
            error = self.stay_joined(&mut call) => {
                let _ = self.granted.try_send(Err(error));
                return Ok(());
            }
        };
        let Some(call) = call else { return Ok(()) };
        self.shut_down(call, grace).await
    }

    /// Asks the application to release its leases, renews them for up to `grace`, and leaves the group.
    async fn shut_down(&mut self, call: Call, grace: Duration) -> Result<(), Error> {
        self.leases.values().for_each(|lease| lease.stop(Stop::Shutdown));
        self.tasks.close();
        let client = self.group.control();
        let released = tokio::select! {
            biased;
            () = self.tasks.wait() => self.group.abandoned.borrow().clone().map_or(Ok(()), Err),
            error = renew(&self.group, call.membership.subscribe()) => Err(error),
            () = sleep(grace) => Err(Error::new(ErrorKind::TimedOut, "the leases were not released in time")),
        };
        self.leases.values().for_each(|lease| lease.stop(Stop::Lost));

        let request = LeaveRequest { worker: call.membership.borrow().worker.clone() };
        let leave = client.call(request, |c, request| async move { c.groups().leave(request).await });
        let timed_out = |_| Err(Error::new(ErrorKind::TimedOut, "leaving the group timed out"));
        released.and(timeout(LEAVE_TIMEOUT, leave).await.unwrap_or_else(timed_out).map(drop))
    }

    /// Serves one membership after another, and returns only an error that a retry cannot fix. `call` is `None` while
    /// the worker is not a member. `run` owns it, so that a shutdown can still use it after cancelling this future.
    async fn stay_joined(&mut self, call: &mut Option<Call>) -> Error {
        let group = Arc::clone(&self.group);
        let mut pauses = Pauses::default();
        loop {
            let started = Instant::now();
            let error = match call {
                Some(call) => self.serve_and_renew(call).await,
                None => match group.join().await {
                    Ok(joined) => {
                        *call = Some(joined);
                        continue;
                    }
                    Err(error) => error,
                },
            };

            // A lapse suggests a frozen node, which the connection's own checks would take longer to notice.
            if let Some(ended) = call.take().filter(|_| group.tenure.lock().has_lapsed()) {
                group.followers.client.fail_over(&ended.connection);
            }
            let is_interrupted = error.is_retryable() || group.tenure.lock().has_lapsed();
            for lease in std::mem::take(&mut self.leases).into_values() {
                // Only the server can tell that another worker has the shard.
                lease.stop(if is_interrupted { Stop::Lapsed } else { Stop::Lost });
                self.keep_for_successor(lease);
            }

            if !error.is_retryable() && error.kind() != ErrorKind::LeaseLost {
                return error;
            }

            tracing::warn!(group = group.config.group, %error, "the worker is out of its group; joining again");
            if started.elapsed() > STABLE_AFTER {
                pauses.reset();
            }
            sleep(pauses.next()).await;
        }
    }

    /// Returns why the membership has ended.
    async fn serve_and_renew(&mut self, call: &mut Call) -> Error {
        let group = Arc::clone(&self.group);
        group.abandoned.send_replace(None);
        let mut abandoned = group.abandoned.subscribe();
        let renewing = renew(&group, call.membership.subscribe());
        tokio::select! {
            error = self.serve(call) => error,
            error = renewing => error,
            _ = abandoned.changed() => Error::new(ErrorKind::LeaseLost, "a handover failed"),
        }
    }

    /// Returns why the call has ended.
    async fn serve(&mut self, call: &mut Call) -> Error {
        let error = self.distribute(call).await;
        if error.is_retryable() {
            // The last checkpoints must not wait for the node that has just failed this call.
            *self.group.control.lock() = self.group.followers.client.detached();
            let Membership { worker, lease_time } = call.membership.borrow().clone();
            let _ = timeout(lease_time.min(WIND_DOWN_MAX), self.wind_down(worker)).await;
        }
        error
    }

    /// Lets the application release its leases after the call has broken, for example because its node stops. They are
    /// still valid then, but joining again would give them new epochs, and their last checkpoints would be rejected.
    async fn wind_down(&self, worker: Option<Worker>) {
        // If no node renews the membership, none would accept the checkpoints either. The periodic renewals continue
        // in `serve_and_renew` meanwhile.
        if renew_once(&self.group, worker).await.is_err() {
            return;
        }
        self.leases.values().for_each(|lease| lease.stop(Stop::Handover));
        for lease in self.leases.values() {
            lease.stopped(Stop::Lapsed).await;
        }
    }

    /// Passes the call's events to their leases, until it fails.
    async fn distribute(&mut self, call: &mut Call) -> Error {
        loop {
            let received = self.next_message(call).await;
            self.busy_wait_max = call.membership.borrow().lease_time / BUSY_WAIT_DIVISOR;
            let received = received.and_then(|message| message.ok_or(Status::unavailable("the server ended the call")));
            let message = match received {
                Ok(message) => message,
                Err(status) => return self.group.followers.client.failed(&call.connection, status),
            };

            match self.queue_records(message).await {
                Ok(Some(event)) => self.handle(event, &call.membership).await,
                Ok(None) => {}
                Err(error) => return error,
            }
        }
    }

    /// Handles an event other than records.
    async fn handle(&mut self, event: Event, membership: &watch::Sender<Membership>) {
        match event {
            Event::Heartbeat(heartbeat) => {
                // Only a change may wake the renewals.
                let next = Membership::of(heartbeat);
                if *membership.borrow() != next {
                    membership.send_replace(next);
                }
            }
            Event::Granted(granted) => self.grant(granted),
            Event::ShardEnded(id) => self.push(&id, Item::End).await,
            Event::Unreadable(Unreadable { lease: Some(id), error: Some(error) }) => match Error::from(error) {
                error if error.kind() == ErrorKind::Corrupt => self.push(&id, Item::Corrupt(error)).await,
                error if error.is_key_unavailable() => self.wait_for_key(&id, &error),
                error => tracing::warn!(shard = id.shard_id, %error, "reading failed; the server retries"),
            },
            // The shard is ours until we release it, or for the handover time.
            Event::Revoked(id) => {
                if let Some(lease) = self.leases.get(&id.epoch) {
                    lease.revoke();
                }
            }
            // The shard is no longer ours, whether we have released it or the server has taken it.
            Event::Released(id) => {
                if let Some(lease) = self.leases.remove(&id.epoch) {
                    lease.lose();
                    self.keep_for_successor(lease);
                }
            }
            _ => {}
        }
    }

    /// Fails if the node is silent for too long. It owes a heartbeat three times per lease time.
    async fn next_message(&mut self, call: &mut Call) -> Result<Option<ConsumeResponse>, Status> {
        let limit = call.membership.borrow().lease_time / 3 + LATE_HEARTBEAT;
        let excuses = |since| self.patience.excuses(since, limit + transfer_time(RECORD_BYTES_MAX as usize));
        let next = self.group.followers.client.unless_crawling(&call.connection, call.events.message());
        let message = unless_late(&call.connection.identity, limit, excuses, next).await;
        message.unwrap_or_else(|| Err(Status::unavailable("the node's heartbeat is late")))
    }

    /// Queues records and their gaps, and returns any other event.
    async fn queue_records(&self, message: ConsumeResponse) -> Result<Option<Event>, Error> {
        let (lease, item) = match message.event {
            Some(Event::Records(read)) => {
                let records = chunks::records(read.records, read.packed)?;
                (read.lease, Some(Item::Records(Received::new(records, read.millis_behind_latest))))
            }
            Some(Event::Trimmed(trimmed)) => (trimmed.lease, trimmed.gap.and_then(TrimGap::parse).map(Item::Trimmed)),
            other => return Ok(other),
        };
        if let Some((lease, item)) = lease.zip(item) {
            self.push(&lease, item).await;
        }
        Ok(None)
    }

    fn keep_for_successor(&mut self, lease: Arc<Shared>) {
        if lease.needs_successor() {
            self.ended.insert(lease.id.shard_id.clone(), lease);
        }
    }

    fn grant(&mut self, mut granted: Granted) {
        let Some(id) = granted.lease.take() else { return };
        let earlier = self.ended.remove(&id.shard_id);
        let (mut lease, shared, task) = Lease::new(&self.group, id, granted);
        self.leases.insert(shared.id.epoch, Arc::clone(&shared));
        self.tasks.spawn(task);

        let granted = self.granted.clone();
        // A lease that the application cannot receive is dropped, which hands it over.
        let deliver = move |lease| drop(granted.try_send(Ok(lease)));
        let is_late = self.group.tenure.lock().are_events_late();
        if !is_late && earlier.is_none() {
            return deliver(lease);
        }
        self.tasks.spawn(async move {
            if let Some(earlier) = earlier {
                lease.succeed(&earlier).await;
            }
            // The grant may have waited behind records for so long that the shard has moved on.
            if is_late {
                shared.confirm().await;
            }
            deliver(lease);
        });
    }

    fn wait_for_key(&self, id: &proto::Lease, error: &Error) {
        let Some(lease) = self.leases.get(&id.epoch) else { return };
        let wait = self.group.followers.client.monitor.wait_for_key(&id.shard_id, error);
        lease.queue.send_modify(|queue| queue.key_wait = Some(wait));
    }

    /// Adds `item` to a lease's queue. If that stays full for too long, the queue notes a gap instead of the records.
    async fn push(&self, id: &proto::Lease, item: Item) {
        let Some(lease) = self.leases.get(&id.epoch) else { return };
        let mut queue = lease.queue.subscribe();
        let bytes_max = self.group.config.shard_buffer_bytes;
        let until = Instant::now() + self.busy_wait_max.min(BUSY_WAIT_MAX);
        self.group.has_delivered.store(false, Ordering::Relaxed);
        if queue.borrow().is_full(bytes_max) {
            self.group.tenure.lock().hold_up();
        }

        // Keep waiting while the application takes other shards' batches. In a replay, all queues are full and each
        // waits for its turn, so dropping their records would read the whole stream twice.
        while timeout(FULL_QUEUE_WAIT, queue.wait_for(|queue| !queue.is_full(bytes_max))).await.is_err() {
            if !self.group.has_delivered.swap(false, Ordering::Relaxed) || Instant::now() >= until {
                break;
            }
        }
        lease.queue.send_modify(|queue| queue.push(item, bytes_max));
    }
}

async fn renew_once(group: &Group, worker: Option<Worker>) -> Result<(), Error> {
    let request = RenewRequest { worker, handover_time: None };
    group.control().call(request, |c, request| async move { c.groups().renew(request).await }).await.map(drop)
}

/// Keeps the leases. Returns when they may have expired.
async fn renew(group: &Group, membership: watch::Receiver<Membership>) -> Error {
    tokio::select! {
        error = keep_renewing(group, membership.clone()) => error,
        never = prolong_handovers(group, membership) => match never {},
    }
}

/// Sends the worker's own limit for each handover. It is a call of its own, because a node of 0.7.0 may reject it.
async fn prolong_handovers(group: &Group, membership: watch::Receiver<Membership>) -> Infallible {
    loop {
        group.revoked.notified().await;
        let Some(time) = group.config.handover_time.filter(|time| *time > HANDOVER_TIME) else { continue };
        let worker = membership.borrow().worker.clone();
        let request = RenewRequest { worker, handover_time: time.try_into().ok() };
        // The next confirmation repeats it, also for a new leader.
        drop(group.control().call(request, |c, request| async move { c.groups().renew(request).await }).await);
    }
}

/// Renews at once and then three times per lease time.
async fn keep_renewing(group: &Group, mut membership: watch::Receiver<Membership>) -> Error {
    while !group.tenure.lock().has_lapsed() {
        let Membership { worker, lease_time } = membership.borrow_and_update().clone();
        let sent_at = Instant::now();
        let ends_at = group.tenure.lock().ends_at();
        match timeout_at(ends_at, renew_once(group, worker)).await {
            Ok(Ok(())) => group.tenure.lock().renew(sent_at, lease_time),
            Ok(Err(error)) if !error.is_retryable() => return error,
            _ => continue,
        }

        // Wait for the next renewal. If a heartbeat brings a new lease time meanwhile, that applies from now.
        if timeout_at(sent_at + lease_time / 3, membership.changed()).await.is_ok() {
            group.tenure.lock().renew(Instant::now(), membership.borrow().lease_time);
        }
    }
    Error::new(ErrorKind::LeaseLost, LAPSED)
}
