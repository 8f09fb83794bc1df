//! One shard of a worker: its events and its checkpoints.
//!
//! A record passes three places before the application has it: the session's [`Queue`], `received`, where it is
//! de-aggregated, and [`Ready`], where it waits for its batch. Records that did not fit into the queue come from a
//! [`Refetch`] instead. Each place is a field of the lease, so a cancelled [`Lease::next`] loses nothing.

mod shared;

pub(super) use shared::Shared;

use super::queue::{Item, Queue, Received, Stop};
use super::ready::Ready;
use super::session::Group;
use crate::expiry::{ExpiryWatch, Mark};
use crate::follower::Follower;
use crate::proto::consume_response::Granted;
use crate::proto::starting_position::Start as At;
use crate::proto::{self, Release};
use crate::record::{numeric, unpack};
use crate::{Batch, Error, ErrorKind, Position, Record, Start, TrimGap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// What happens next to a [`Lease`]. Every event but `Records` is final, and is repeated by later calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The next records, de-aggregated by default.
    Records(Batch),
    /// All records of a closed shard were delivered. Call [`Lease::finish`], so that its children can start.
    ShardEnded,
    /// Another worker is waiting for the shard, or this one must join again. Finish the current record, and call
    /// [`Lease::release`]. It stores the position from [`Lease::mark_processed`], so that needs no checkpoint of its own.
    HandoverRequested,
    /// [`Consumer::shutdown`](super::Consumer::shutdown) was called. Call [`Lease::release`], as in a handover.
    ShutdownRequested,
    /// The lease has ended, and checkpoints fail. Drop it, so that this worker can get the shard back.
    LeaseLost,
}

/// The right to process one shard. Dropping it is like [`Lease::release`], in the background.
///
/// If it is dropped amid a batch, as when the handler fails, it logs the sequence numbers of the unprocessed records.
#[derive(Debug)]
pub struct Lease {
    shared: Arc<Shared>,
    shard_id: Arc<str>,
    initial_checkpoint: Option<Position>,
    start: Option<Start>,
    /// The records that are being de-aggregated.
    received: Option<Received>,
    ready: Ready,
    /// The positions of the last batch.
    delivered: Vec<Position>,
    refetch: Option<Refetch>,
    expiry: Option<ExpiryWatch>,
    trimmed: Option<TrimGap>,
}

/// Reads the records again that the session has dropped, because the queue was full.
#[derive(Debug)]
struct Refetch {
    follower: Follower,
    /// The sequence number of the last dropped record. The queue continues after it.
    last: Arc<str>,
}

/// What one step of reading has found.
enum Step {
    Progress,
    /// The waiting records must be delivered before the next step.
    EndOfBatch,
    Final(Event),
}

impl Lease {
    /// Returns the lease, the session's side of it, and the task that stores its periodic and last checkpoints.
    pub(super) fn new(
        group: &Arc<Group>,
        id: proto::Lease,
        Granted { checkpoint, generation, .. }: Granted,
    ) -> (Lease, Arc<Shared>, impl Future<Output = ()> + use<>) {
        // For a shard without a checkpoint, the grant has the group's start in that field.
        let start = checkpoint.as_ref().and_then(Start::of_grant);
        let checkpoint = checkpoint.filter(|_| start.is_none());
        let initial_checkpoint = checkpoint.map(|at| Position::new(at.sequence_number, at.sub_sequence_number));

        let shard_id = id.shard_id.as_str().into();
        let stored = Mutex::new(initial_checkpoint.clone());
        let queue = watch::Sender::default();
        let shared = Arc::new(Shared { group: Arc::clone(group), id, generation, queue, stored });
        let task = Arc::clone(&shared).run_in_background();

        // The point from which records could have expired unread.
        let mark = match (&initial_checkpoint, start) {
            (Some(checkpoint), _) => Mark::at(checkpoint),
            _ if !group.was_unattended => Mark::now(),
            (None, Some(Start::At(time))) => Mark::Unread(time),
            (None, _) => Mark::Unread(UNIX_EPOCH),
        };
        let lease = Lease {
            shared: Arc::clone(&shared),
            shard_id,
            initial_checkpoint,
            start,
            // An empty batch checks the checkpoint for expiry, even if no record follows.
            received: Some(Received::new(Vec::new(), 0)),
            expiry: group.config.report_expiry.then(|| ExpiryWatch::new(mark)),
            ready: Ready::new(&group.config, &group.waiting_bytes),
            delivered: Vec::new(),
            refetch: None,
            trimmed: None,
        };
        (lease, shared, task)
    }

    /// Waits until the application has dropped its `earlier` lease of this shard, and continues after its progress.
    pub(super) async fn succeed(&mut self, earlier: &Shared) {
        drop(timeout(self.shared.group.handover_time(), earlier.dropped()).await);

        // After a reset, or a restore of an older state, the group's position counts.
        let processed = earlier.processed();
        let stored = earlier.stored.try_lock().map(|stored| stored.clone());
        let has_not_moved_back = stored.is_ok_and(|stored| stored <= self.initial_checkpoint);
        if earlier.generation == self.shared.generation
            && has_not_moved_back
            && let Some(processed) = processed.filter(|processed| Some(processed) > self.initial_checkpoint.as_ref())
        {
            self.mark_processed(processed.clone());
            self.initial_checkpoint = Some(processed);
            self.start = None;
        }
    }

    /// The shard's ID.
    pub fn shard_id(&self) -> &str {
        &self.shard_id
    }

    /// Higher with every grant. Use it as a fencing token in your own storage.
    pub fn epoch(&self) -> u64 {
        self.shared.id.epoch
    }

    /// The previous owner's checkpoint. The first record follows it.
    pub fn initial_checkpoint(&self) -> Option<&Position> {
        self.initial_checkpoint.as_ref()
    }

    /// Where a shard without a checkpoint starts. The group's creation or last reset decides this, not the worker's
    /// settings. `None` if there is a checkpoint, or the node is too old to report the start.
    pub fn start(&self) -> Option<Start> {
        self.start
    }

    /// Whether the next event is a request to release the lease, or its loss. Check it before each record.
    pub fn is_ending(&self) -> bool {
        self.shared.stop_if_lapsed();
        self.shared.queue.borrow().stop.is_some()
    }

    /// Completes once [`is_ending`](Self::is_ending) is true. It takes no event, and does not borrow the lease.
    pub fn ending(&self) -> impl Future<Output = ()> + use<> {
        self.shared.stopped(Stop::Handover)
    }

    /// Completes once the lease has ended, and another worker may own the shard. Use it to abort work in flight.
    pub fn lost(&self) -> impl Future<Output = ()> + use<> {
        self.shared.stopped(Stop::Lapsed)
    }

    /// Like [`lost`](Self::lost), but an outage completes it only after the handover time. The worker usually gets its
    /// shards back after an outage, so work that is aborted by this instead does not repeat.
    pub fn fenced(&self) -> impl Future<Output = ()> + use<> {
        self.shared.stopped(Stop::Lost)
    }

    /// Waits for the next event. Not calling it pauses only this shard, and the lease is renewed meanwhile.
    ///
    /// It has no time limit, so on an idle shard it waits until a record arrives or the lease ends. An outage that
    /// outlasts the lease time gives [`Event::LeaseLost`]. It is cancel-safe: a cancelled call loses no record.
    ///
    /// # Errors
    /// If the stream is deleted or access is denied. [`ErrorKind::Corrupt`] follows the last record before a corrupt
    /// range. The lease stays valid then: report the error and call this again, which waits until the range is skipped.
    pub async fn next(&mut self) -> Result<Event, Error> {
        let ending = self.ending();
        tokio::select! {
            biased;
            () = ending => Ok(match self.shared.queue.borrow().stop {
                Some(Stop::Handover) => Event::HandoverRequested,
                Some(Stop::Shutdown) => Event::ShutdownRequested,
                Some(Stop::Lapsed | Stop::Lost) | None => Event::LeaseLost,
            }),
            event = self.read() => event,
        }
    }

    /// Takes steps until a batch is due, or the shard has ended.
    async fn read(&mut self) -> Result<Event, Error> {
        loop {
            let step = if self.ready.is_empty() {
                self.step().await?
            } else if let Some(time_left) = self.ready.time_left() {
                // Records that have arrived join the batch even if no time is left.
                timeout(time_left, self.step()).await.unwrap_or(Ok(Step::EndOfBatch))?
            } else {
                Step::EndOfBatch
            };
            match step {
                Step::Progress => {}
                Step::EndOfBatch => return Ok(Event::Records(self.take_batch())),
                Step::Final(event) => return Ok(event),
            }
        }
    }

    /// Moves the oldest records that are not ready yet by one place. Cancel-safe.
    async fn step(&mut self) -> Result<Step, Error> {
        if self.received.is_some() {
            self.unpack_received().await
        } else if self.refetch.is_some() {
            self.read_dropped().await
        } else {
            self.read_queue().await
        }
    }

    async fn unpack_received(&mut self) -> Result<Step, Error> {
        // All waits come before the records leave `received`, which keeps this cancel-safe.
        let group = &self.shared.group;
        let deaggregate = group.config.deaggregate;
        if let Some(received) = &mut self.received {
            if let Some(watch) = &mut self.expiry {
                watch.pass(&group.followers, &self.shard_id, &received.records).await;
            }
            if deaggregate {
                group.followers.remove_resent(&self.shard_id, &mut received.records).await;
            }
        }

        let Some(Received { records: stored, lag_ms, at }) = self.received.take() else { return Ok(Step::Progress) };
        let mut records = if deaggregate { unpack(stored) } else { stored };

        // A checkpoint inside an aggregate makes the server send all of that aggregate again.
        if let Some(checkpoint) = &self.initial_checkpoint {
            records.drain(..checkpoint.count_processed(&records, deaggregate));
        }
        self.ready.add(records, Duration::from_millis(lag_ms), at);
        Ok(Step::Progress)
    }

    async fn read_dropped(&mut self) -> Result<Step, Error> {
        let Some(Refetch { follower, last }) = &mut self.refetch else { return Ok(Step::Progress) };
        let received = follower.next().await;
        if received.as_ref().is_err_and(|error| matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::NotFound)) {
            // Deliver the waiting records first. The next step gets the same error.
            return if self.ready.is_empty() { self.start_over().await.map(Step::Final) } else { Ok(Step::EndOfBatch) };
        }
        let Some(mut message) = received? else {
            self.refetch = None;
            return Ok(Step::Progress);
        };

        let trimmed = follower.trimmed.take();
        let is_complete = trimmed.is_some_and(|gap| numeric(&gap.last.to_string()) >= numeric(last))
            || message.records.last().is_some_and(|end| numeric(&end.sequence_number) >= numeric(last));
        message.records.retain(|record| numeric(&record.sequence_number) <= numeric(last));
        self.received = Some(Received::new(message.records, message.millis_behind_latest));
        self.refetch.take_if(|_| is_complete);
        trimmed.into_iter().for_each(|gap| self.pass_trimmed(gap));
        Ok(Step::Progress)
    }

    async fn read_queue(&mut self) -> Result<Step, Error> {
        drop(self.shared.queue.subscribe().wait_for(Queue::has_items).await);
        if !self.ready.is_empty() && self.shared.queue.borrow().ends_batch() {
            return Ok(Step::EndOfBatch);
        }

        let mut item = None;
        self.shared.queue.send_modify(|queue| item = queue.pop());
        match item {
            Some(Item::Records(received)) => self.received = Some(received),
            Some(Item::Gap(first, last)) => {
                let start = At::AtSequenceNumber(first.to_string());
                let follower = self.shared.group.followers.follow(&self.shard_id, start);
                self.refetch = Some(Refetch { follower, last });
            }
            Some(Item::Trimmed(gap)) => self.pass_trimmed(gap),
            Some(Item::Corrupt(error)) => return Err(error),
            Some(Item::End) => {
                self.check_expiry().await;
                return Ok(Step::Final(Event::ShardEnded));
            }
            None => {}
        }
        Ok(Step::Progress)
    }

    fn take_batch(&mut self) -> Batch {
        let (records, lag) = self.ready.take();
        self.delivered.clear();
        self.delivered.extend(records.iter().map(Record::position));
        self.shared.group.has_delivered.store(true, Ordering::Relaxed);
        Batch { shard_id: Arc::clone(&self.shard_id), records, lag }
    }

    /// Gives up a lease whose dropped records are corrupt or gone. The Consume call is already past them, so only a new
    /// grant makes the server read from the checkpoint and report them.
    async fn start_over(&mut self) -> Result<Event, Error> {
        self.check_expiry().await;
        match self.shared.store(self.shared.processed(), Release::HandOver).await {
            Err(error) if !error.is_retryable() && error.kind() != ErrorKind::LeaseLost => Err(error),
            // Dropping the lease repeats a failed handover.
            _ => Ok(Event::LeaseLost),
        }
    }

    fn pass_trimmed(&mut self, gap: TrimGap) {
        self.trimmed = Some(gap);
        if let Some(watch) = &mut self.expiry {
            watch.pass_trimmed(&self.shared.group.followers, &self.shard_id, gap);
        }
    }

    /// The trimmed records that [`next`](Self::next) has passed over since the last call of this method.
    pub fn take_trimmed(&mut self) -> Option<TrimGap> {
        self.trimmed.take()
    }

    async fn check_expiry(&mut self) {
        if let Some(watch) = &mut self.expiry {
            watch.pass(&self.shared.group.followers, &self.shard_id, &[]).await;
        }
    }

    /// Notes that the records up to `position` are processed. The next periodic checkpoint stores it, and so does
    /// releasing or dropping the lease. It never blocks, and ignores a position before the last marked one.
    pub fn mark_processed(&self, position: Position) {
        self.shared.queue.send_if_modified(|queue| {
            queue.processed = queue.processed.take().max(Some(position));
            false
        });
    }

    /// Stores a checkpoint durably. A position at or before the stored checkpoint changes nothing.
    ///
    /// It waits for an earlier checkpoint of this lease, and then until a majority of the replicas has the new one. If
    /// it is cancelled or fails with a transient error, the checkpoint may be stored or not. Repeating it is safe. A
    /// position that could not be stored counts as [marked](Self::mark_processed).
    ///
    /// # Errors
    /// [`ErrorKind::LeaseLost`], [`ErrorKind::InvalidArgument`] for a position of another shard, or a transient error
    /// that outlasted the client's retry time.
    pub async fn checkpoint(&self, position: Position) -> Result<(), Error> {
        let stored = self.shared.store(Some(position.clone()), Release::Unspecified).await;
        if stored.as_ref().is_err_and(|error| error.kind() != ErrorKind::InvalidArgument) {
            self.mark_processed(position);
        }
        stored
    }

    /// Stores the position from [`mark_processed`](Self::mark_processed), and hands the shard over to its next owner.
    ///
    /// It waits as [`checkpoint`](Self::checkpoint) does. If it is cancelled or fails, the lease is dropped, which
    /// tries the handover again in the background.
    ///
    /// # Errors
    /// As for [`checkpoint`](Self::checkpoint).
    pub async fn release(self) -> Result<(), Error> {
        self.shared.store(self.shared.processed(), Release::HandOver).await
    }

    /// Marks the shard as processed to its end, after [`Event::ShardEnded`]. The lease ends, and the shard's children
    /// can start.
    ///
    /// It waits as [`checkpoint`](Self::checkpoint) does. If it is cancelled or fails, drop the lease. Unless the call
    /// has taken effect, the shard's next owner continues from its checkpoint and finishes it.
    ///
    /// # Errors
    /// As for [`checkpoint`](Self::checkpoint).
    pub async fn finish(&self) -> Result<(), Error> {
        self.shared.store(None, Release::Finish).await
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.shared.queue.send_modify(|queue| queue.is_dropped = true);
        let queue = self.shared.queue.borrow();
        let stored = self.shared.stored.try_lock().ok().and_then(|stored| stored.clone());
        let done = stored.max(queue.processed.clone());
        let unprocessed = self.delivered.iter().find(|position| Some(*position) > done.as_ref());

        if let Some((first, last)) = unprocessed.zip(self.delivered.last())
            && queue.stop.is_none()
            && !queue.has_tried_release
        {
            let config = &self.shared.group.config;
            tracing::warn!(
                shard = &*self.shard_id,
                first = &*first.sequence_number,
                last = &*last.sequence_number,
                "the handler has not finished these records, so they will repeat; to skip a bad one, run \
                 `anabranch consumer skip {} {} --force --through NUMBER`",
                config.stream,
                config.group
            );
        }
    }
}
