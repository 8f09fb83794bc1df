//! The only writer of a queue in its group. It has one entry in flight, and the calls that arrive meanwhile share the
//! next one.
//!
//! It ends with its term, and after any failed entry. Its successor starts from the replicated state.

use super::expiry::Expired;
use super::reader::{Reader, hidden_pending};
use super::round::Round;
use super::{CALLS_MAX, Definition, LedQueues, QueueReplica, Reply, malformed, not_before, retry, with_queue};
use crate::read::waiters::Signal;
use anabranch_cluster::{NodeError, ViewWatch};
use anabranch_queue::limits::{DEAD_LETTERS_MAX, ENTRY_RECORDS_MAX, RESERVED_RECORDS, UNACKNOWLEDGED_MAX};
use anabranch_queue::{Batch, Call, Entry, Kind, Outcome, Queue, QueueKey, RecordKey, decode, encode};
use anabranch_shard::FROZEN_OUTCOME;
use anabranch_types::Monotonic;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// How often the clock is logged while records are in flight. The next leader's clock is behind by up to this much.
const CLOCK_INTERVAL_MS: u64 = 2_000;
/// How often expiry, leadership and paused shards are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After so long without a call, the dispatcher ends if it has nothing to wait for.
const IDLE: Duration = Duration::from_secs(3);

pub(super) struct Dispatcher<'h> {
    replica: QueueReplica<'h>,
    key: QueueKey,
    term: u64,
    definition: Definition,
    /// The number of groups that share the queue's limits.
    groups: usize,
    reader: Reader<'h>,
    /// The queue's latest entry.
    applied: u64,
    /// The queue's clock and the monotonic time at the start. The time between two leaders is not counted, so the
    /// clock never runs fast, whatever their wall clocks show (I14).
    origin: (u64, Monotonic),
    /// The waiting calls, each with its deadline. A wait ends only after a search for records. Otherwise a slow group
    /// would seem empty to every short wait, and a periodic worker would never get its records.
    waits: Vec<(Kind, Monotonic, Reply)>,
    /// Alternates, so that neither a backlog nor failing records starve the other.
    prefers_new: bool,
    has_logged_limit: bool,
}

impl<'h> Dispatcher<'h> {
    pub async fn start(led: &'h LedQueues, key: QueueKey) -> Result<Self, NodeError> {
        let replica = led.replica();
        let term = replica.term();
        let definition = Definition::find(replica, key)?;
        replica.read_barrier().await?;
        let (applied, clock_ms) = with_queue(replica, key, |queue| (queue.applied(), queue.clock_ms()));
        #[cfg(feature = "planted-bugs")]
        let clock_ms = if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::QueueByWallClock) {
            clock_ms.max(replica.env().now().as_millis())
        } else {
            clock_ms
        };
        let origin = (clock_ms, replica.monotonic());
        let reader = Reader::new(led, key, not_before(&definition.attachment));

        let mut started = Dispatcher {
            replica,
            key,
            term,
            definition,
            groups: 0,
            reader,
            applied,
            origin,
            waits: Vec::new(),
            prefers_new: false,
            has_logged_limit: false,
        };
        started.load_shards();
        Ok(started)
    }

    pub async fn run(mut self, inbox: &mut mpsc::Receiver<(Call, Reply)>, view: &ViewWatch) -> Result<(), NodeError> {
        let replica = self.replica;
        let mut catalog_changes = view.changes();
        let mut calls = Vec::new();
        let mut called_at = replica.monotonic();
        loop {
            // A batch must not wait with its clock, or the pause would shorten its visibility timeouts.
            replica.wait_thawed().await;
            self.refresh()?;
            self.serve(std::mem::take(&mut calls)).await?;
            let signals = self.end_waits().await;
            self.reader.trim();

            let now = replica.monotonic();
            if now > called_at + IDLE && self.waits.is_empty() && inbox.is_empty() && !self.queue(Queue::has_pending) {
                return Ok(());
            }

            let mut puts = FuturesUnordered::new();
            for signal in &signals {
                puts.push(signal.wait());
            }
            let pause = self.until_due().unwrap_or(Duration::MAX).min(replica.env().until_multiple_of(CHECK_INTERVAL));
            let ends = self.waits.iter().map(|wait| wait.1).chain(self.reader.unreadable.paused_until);
            let ends = ends.chain(self.reader.resumes_at());
            let pause = ends.min().map_or(pause, |end| pause.min(end.saturating_sub(now)));

            tokio::select! {
                biased;
                _ = inbox.recv_many(&mut calls, CALLS_MAX) => called_at = replica.monotonic(),
                Some(_) = puts.next() => {}
                Ok(()) = catalog_changes.changed() => {}
                () = replica.env().sleep(pause) => {}
            }
        }
    }

    fn queue<T>(&self, read: impl FnOnce(&Queue) -> T) -> T {
        with_queue(self.replica, self.key, read)
    }

    fn refresh(&mut self) -> Result<(), NodeError> {
        self.replica.check_leader()?;
        if self.replica.term() != self.term || self.queue(Queue::applied) != self.applied {
            return Err(retry(self.replica));
        }
        let earlier = std::mem::replace(&mut self.definition, Definition::find(self.replica, self.key)?);
        if !Arc::ptr_eq(&earlier.stream, &self.definition.stream) {
            self.load_shards();
        }
        Ok(())
    }

    fn load_shards(&mut self) {
        self.groups = BTreeSet::from_iter(self.definition.stream.shards().iter().map(|shard| shard.group)).len();
        let cursors = self.queue(|queue| self.definition.cursors(self.replica, queue));
        self.reader.seek(cursors);
    }

    fn clock_ms(&self) -> u64 {
        self.origin.0 + self.replica.monotonic().saturating_sub(self.origin.1).as_millis() as u64
    }

    /// The time until the clock must be logged. `None` if no record is in flight or the disk is full.
    fn until_due(&self) -> Option<Duration> {
        let due =
            self.queue(|queue| Some((queue.next_deadline_ms()? + 1).min(queue.clock_ms() + CLOCK_INTERVAL_MS)))?;
        self.replica.check_writable().ok().map(|()| Duration::from_millis(due.saturating_sub(self.clock_ms())))
    }

    /// How many more records the memory allows in all queues of the group.
    fn room(&self) -> usize {
        let pending = self.replica.shared().queues.read().pending_count();
        self.replica.options().queues.records_max(self.replica.id()).saturating_sub(pending)
    }

    /// How many new records the limits allow.
    fn new_max(&self) -> usize {
        let own = self.queue(|queue| queue.pending_count(Kind::Ordinary));
        let left = |max: usize| max.div_ceil(self.groups).saturating_sub(own);
        self.room().clamp(left(RESERVED_RECORDS), left(UNACKNOWLEDGED_MAX))
    }

    async fn serve(&mut self, calls: Vec<(Call, Reply)>) -> Result<(), NodeError> {
        let now = self.replica.monotonic();
        with_queue(self.replica, self.key, |queue| self.reader.unreadable.update(queue, now));

        let mut round = Round::new(self.new_max(), hidden_pending(self.replica, self.key));
        for (call, reply) in calls {
            match call {
                Call::Wait(kind, wait) => self.waits.push((kind, now.plus(wait), reply)),
                Call::Settle(settlements) => {
                    settlements.iter().for_each(|settlement| self.reader.unreadable.settle(settlement, now));
                    round.settle(settlements, reply);
                }
                Call::Receive(request) if !reply.is_closed() => {
                    round.receive(&mut self.reader, request, self.prefers_new, reply).await;
                    self.prefers_new ^= request.kind == Kind::Ordinary;
                }
                _ => {}
            }
        }

        if round.is_empty() && self.until_due() != Some(Duration::ZERO) {
            return Ok(());
        }
        self.reader.trim();
        let expired = self.forget(&round.batch.forgotten);
        match self.commit(std::mem::take(&mut round.batch)).await {
            Ok(outcome) => {
                self.applied = outcome.applied;
                expired.report(self.replica, &self.definition.attachment);
                let settlements = round.reply(self.replica, self.key.stream, outcome);
                if !settlements.is_empty() {
                    self.applied = self.commit(Batch { settlements, ..Batch::default() }).await?.applied;
                }
                Ok(())
            }
            Err(error) => {
                round.fail(&error);
                Err(error)
            }
        }
    }

    fn forget(&mut self, records: &[RecordKey]) -> Expired {
        records.iter().for_each(|record| self.reader.unreadable.forget(*record));
        let count = |kind| self.queue(|queue| records.iter().filter(|key| queue.kind_of(**key) == Some(kind)).count());
        Expired { unacknowledged: count(Kind::Ordinary), dead_letters: count(Kind::DeadLetter), ..Expired::default() }
    }

    async fn commit(&self, batch: Batch) -> Result<Outcome, NodeError> {
        let replica = self.replica;
        let settings = self.definition.attachment.queue();
        // Otherwise records would keep passing through the reserve into the dead letters.
        let dead_letters_max = if self.room() == 0 { RESERVED_RECORDS } else { DEAD_LETTERS_MAX };
        let batch = Batch {
            after: self.applied,
            clock_ms: self.clock_ms(),
            now: replica.env().now(),
            max_receive_count: settings.and_then(|settings| settings.max_receive_count).map(u32::from),
            dead_letters_max: dead_letters_max.div_ceil(self.groups),
            ..batch
        };
        let proposed = replica.propose(self.key, Entry::Batch(self.definition.version, batch)).await?;
        if proposed.outcome == FROZEN_OUTCOME {
            return Err(retry(replica));
        }
        decode::<Option<Outcome>>(&proposed.outcome).map_err(malformed)?.ok_or_else(|| retry(replica))
    }

    /// Replies to the waits that have records or have ended. Returns the signals that the others need.
    async fn end_waits(&mut self) -> Vec<Signal> {
        self.waits.retain(|(_, _, reply)| !reply.is_closed());
        let mut signals = Vec::new();
        for kind in Kind::ALL {
            if !self.waits.iter().any(|wait| wait.0 == kind) {
                continue;
            }

            let mut visible = self.queue(|queue| self.reader.pending(queue, kind).take(ENTRY_RECORDS_MAX).count());
            let new_max = self.new_max();
            if new_max == 0 && !std::mem::replace(&mut self.has_logged_limit, true) {
                let queue = self.definition.attachment.name.as_str();
                let group = self.replica.id();
                let cause = match self.room() {
                    0 => "the memory for queues is full",
                    _ => "too many unacknowledged records",
                };
                tracing::warn!(queue, %group, "{cause}; new records wait for acknowledgements");
            }

            if kind == Kind::Ordinary && new_max > 0 {
                signals = self.reader.signals();
                visible += self.reader.estimate().await.min(new_max);
            }
            let now = self.replica.monotonic();
            for (_, _, reply) in self.waits.extract_if(.., |wait| wait.0 == kind && (visible > 0 || wait.1 <= now)) {
                drop(reply.send(Ok(encode(&visible).into())));
            }
        }
        signals
    }
}
