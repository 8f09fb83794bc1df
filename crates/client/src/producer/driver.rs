//! The producer's task. It connects the batcher to a Produce call, and reopens the call after a failure.
//!
//! After a renewal of the connection, a new call takes over while the old one returns its last results. A lane has
//! rounds on only one of them, so no record can overtake another, and none is sent again.

use super::batcher::{Batcher, Identity};
use super::failures::{FailureLog, Flush, Flushes, Task};
use super::receipt::{Results, Waiter};
use super::{ProducerConfig, ProducerMetrics, QUEUE_LENGTH, Retry, UserRecord};
use crate::client::Pauses;
use crate::connection::MESSAGE_BYTES_MAX;
use crate::patience::{PATIENT_TIME, Patience};
use crate::proto::produce_request::Step;
use crate::proto::records_client::RecordsClient;
use crate::proto::{AcknowledgeFailure, ProduceBatch, ProduceOpen, ProduceRequest, ProduceResponse};
use crate::{Client, Connection, Error, ErrorKind, stream_ref};
use anabranch_runtime::{OsRandom, Random, transfer_time};
use anabranch_types::Monotonic;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tonic::Status;

/// How long the server retries a record before it returns the error to us.
const SERVER_RETRY: Duration = Duration::from_secs(10);
/// How long a call may owe a response before the producer tries another node, in addition to the time of its unconfirmed
/// bytes. It exceeds [`SERVER_RETRY`]. See [`Patience`].
const SHORT_SILENCE: Duration = Duration::from_secs(13);
/// The requests that wait for the connection. Each holds a record credit, and the server grants 10,000.
const REQUESTS_MAX: usize = 1 << 20;
/// The longest sleep. It keeps far deadlines out of the timer.
const SLEEP_MAX: Duration = Duration::from_secs(3600);
/// The pause after a call could not move to a new connection.
const MOVE_PAUSE: Duration = Duration::from_secs(10);

pub(super) enum Command {
    Put(UserRecord, Option<Identity>, Waiter),
    PutAll(Vec<UserRecord>, Arc<Results>),
    Flush(Flush, Task),
    /// A caller has begun to wait for a receipt.
    Hurry,
}

/// A Produce call, which may still be connecting. Its responses end with an error.
struct Call {
    requests: mpsc::Sender<ProduceRequest>,
    responses: Responses,
    connection: Arc<OnceLock<Connection>>,
}

type Responses = BoxStream<'static, Result<ProduceResponse, Error>>;

/// The second call of a move to a new connection.
enum Move {
    /// It starts when the connection is replaced, and takes over with its first credits.
    Next(Call),
    /// It owes the results of the entries before `mark`.
    Previous { responses: Responses, mark: u64 },
}

impl Move {
    fn responses(&mut self) -> &mut Responses {
        let (Move::Next(Call { responses, .. }) | Move::Previous { responses, .. }) = self;
        responses
    }
}

struct Driver {
    inbox: mpsc::Receiver<Command>,
    client: Client,
    config: ProducerConfig,
    /// The same on every call, so that the server recognises a resend.
    writer_id: Bytes,
    /// Binds later calls to the stream of the first one.
    stream_uid: Option<u64>,
    has_stored: bool,
    batcher: Batcher<Waiter>,
    started: Instant,
    call: Option<Call>,
    /// Since when the call has owed a response.
    silent_since: Option<Instant>,
    patience: Patience,
    moving: Option<Move>,
    /// The pauses before the next call. `None` before a first attempt.
    call_pauses: Option<Pauses>,
    flushes: Flushes,
    log: FailureLog,
}

/// The driver exists before its first poll, so that it also reports the records of a task that never runs.
pub(super) fn run(
    client: Client,
    config: ProducerConfig,
    inbox: mpsc::Receiver<Command>,
    metrics: watch::Sender<ProducerMetrics>,
) -> impl Future<Output = ()> {
    let driver = Driver {
        inbox,
        client,
        writer_id: Bytes::copy_from_slice(&OsRandom.u128().to_be_bytes()),
        stream_uid: None,
        has_stored: false,
        batcher: Batcher::new(config.clone()),
        config,
        started: Instant::now(),
        call: None,
        silent_since: None,
        patience: Patience::default(),
        moving: None,
        call_pauses: None,
        flushes: Flushes::default(),
        log: FailureLog::default(),
    };
    drive(driver, metrics)
}

/// Runs until all producers are dropped and every record has its result.
async fn drive(mut driver: Driver, metrics: watch::Sender<ProducerMetrics>) {
    let mut commands = Vec::new();
    let mut is_open = true;
    while is_open || driver.batcher.metrics.records_pending > 0 {
        let wait = driver.time_until_due();
        // The driver owns the calls, so a branch that loses is only paused.
        tokio::select! {
            count = driver.inbox.recv_many(&mut commands, QUEUE_LENGTH), if is_open => {
                is_open = count > 0;
                driver.accept(commands.drain(..));
                if !is_open {
                    driver.batcher.flush();
                }
            }
            Some(response) = async { driver.call.as_mut()?.responses.next().await } => driver.receive(response),
            Some(response) = async { driver.moving.as_mut()?.responses().next().await } => driver.move_on(response),
            () = sleep(wait.unwrap_or_default()), if wait.is_some() => {}
        }

        driver.end_silent_call();
        driver.send();
        driver.watch_silence();

        // The counters first, so that they include every record whose result is known.
        metrics.send_replace(driver.batcher.metrics.clone());
        driver.deliver();
    }
}

/// The task ends with its last record, or is dropped with its runtime.
impl Drop for Driver {
    fn drop(&mut self) {
        let stream = &self.config.stream;
        self.log.write_if_due(stream, Monotonic::MAX);
        let commands = std::iter::from_fn(|| self.inbox.try_recv().ok());
        let count = |command| match command {
            Command::Put(..) => 1,
            Command::PutAll(records, _) => records.len(),
            Command::Flush(..) | Command::Hurry => 0,
        };
        let unread: usize = commands.map(count).sum();
        let records = self.batcher.metrics.records_pending + unread as u64;
        if records > 0 {
            tracing::warn!(stream, records, "records have no result, and their producer has stopped");
        }
    }
}

impl Driver {
    fn now(&self) -> Monotonic {
        Monotonic::ZERO + self.started.elapsed()
    }

    fn accept(&mut self, commands: impl Iterator<Item = Command>) {
        let now = self.now();
        for command in commands {
            match command {
                Command::Put(record, identity, waiter) => self.batcher.push(record, identity, waiter, now),
                Command::PutAll(records, results) => {
                    for (index, record) in records.into_iter().enumerate() {
                        self.batcher.push(record, None, Waiter::Part(Arc::clone(&results), index), now);
                    }
                }
                Command::Hurry => self.batcher.hurry(),
                Command::Flush(flush, task) => self.flushes.begin(flush, task, self.batcher.flush()),
            }
        }
    }

    /// How long the driver may sleep if no event arrives. `None` if it has no timer.
    fn time_until_due(&self) -> Option<Duration> {
        let timers = [self.batcher.wakes_at(), self.log.due_at(), self.gives_up_at()];
        let first = timers.into_iter().flatten().min()?;
        Some(first.saturating_sub(self.now()).min(SLEEP_MAX))
    }

    fn watch_silence(&mut self) {
        let is_waiting = self.call.is_some() && self.batcher.unanswered_bytes().is_some();
        self.silent_since = is_waiting.then(|| self.silent_since.unwrap_or_else(Instant::now));
    }

    fn gives_up_at(&self) -> Option<Monotonic> {
        let since = self.silent_since?;
        let bytes = self.batcher.unanswered_bytes()?;
        let limit = if self.patience.covers(since) { PATIENT_TIME } else { SHORT_SILENCE };
        Some(Monotonic::ZERO + (since - self.started) + limit + transfer_time(bytes))
    }

    fn end_silent_call(&mut self) {
        if self.gives_up_at().is_none_or(|deadline| self.now() < deadline) {
            return;
        }
        if let Some(connection) = self.call.as_ref().and_then(|call| call.connection.get()) {
            self.client.fail_over(connection);
        }
        self.receive(Err(Error::new(ErrorKind::UnknownOutcome, "the call got no response")));
    }

    fn end_silence(&mut self) {
        if self.silent_since.take().is_some_and(|since| since.elapsed() >= SHORT_SILENCE) {
            self.patience.note_late();
        }
    }

    fn receive(&mut self, response: Result<ProduceResponse, Error>) {
        self.end_silence();
        match response {
            Ok(response) => self.receive_results(response),
            Err(error) => self.end_call(error),
        }
    }

    fn receive_results(&mut self, response: ProduceResponse) {
        if stores_records(&response) {
            self.call_pauses = None;
            self.has_stored = true;
        }
        if response.stream_uid != 0 {
            self.stream_uid = Some(response.stream_uid);
        }

        let failure = response.failed.iter().find(|failed| failed.blocked_by.is_none());
        let error = failure.and_then(|failed| failed.error.clone()).map(Error::from);
        if let Some(error) = error.filter(|error| self.config.retry.applies_to(error)) {
            tracing::warn!(stream = self.config.stream, %error, "writing failed; retrying");
        }

        // The server blocks a failed entry's key until the failure is acknowledged.
        for number in self.batcher.receive(response) {
            self.request(Step::AcknowledgeFailure(AcknowledgeFailure { number }));
        }
        self.prepare_move();
    }

    /// [`Self::send`] opens the next call, after a pause.
    fn end_call(&mut self, error: Error) {
        self.call = None;
        self.moving = None;
        self.call_pauses.get_or_insert_default();
        self.batcher.disconnect(&error);

        // Without the uid, the next call opens whichever stream has the name by then.
        if error.kind() == ErrorKind::NotFound && self.may_change_stream() {
            self.stream_uid = None;
        }
        if !self.config.retry.applies_to(&error) {
            self.batcher.fail_all(&error, self.now());
        } else if self.batcher.metrics.records_pending > 0 {
            tracing::warn!(stream = self.config.stream, %error, "writing failed; retrying");
            self.batcher.metrics.last_error = Some(error);
        }
    }

    /// Prepares the call that takes over when the current connection is renewed.
    fn prepare_move(&mut self) {
        if self.moving.is_none()
            && let Some(connection) = self.call.as_ref().and_then(|call| call.connection.get())
        {
            let replaced = connection.identity.replaced.clone().cancelled_owned();
            self.moving = Some(Move::Next(self.open(replaced.boxed())));
        }
    }

    /// Handles a response of the second call.
    fn move_on(&mut self, response: Result<ProduceResponse, Error>) {
        let Some(moving) = self.moving.take() else { return };
        match (moving, response) {
            (Move::Next(next), Ok(response)) => {
                let mark = self.batcher.switch_call();
                // Dropping the sender lets the server end the old call after its last result.
                self.moving = self.call.replace(next).map(|old| Move::Previous { responses: old.responses, mark });
                self.receive(Ok(response));
            }
            (Move::Next(_), Err(_)) => self.moving = Some(Move::Next(self.open(sleep(MOVE_PAUSE).boxed()))),
            (previous @ Move::Previous { .. }, Ok(response)) => {
                self.end_silence();
                self.has_stored |= stores_records(&response);
                // No more entries go to the old call, so its credits are void and its failures need no acknowledgement.
                self.batcher.receive(ProduceResponse { credits: None, shard_starts: Bytes::new(), ..response });
                self.moving = Some(previous);
            }
            (Move::Previous { mark, .. }, Err(error)) if self.batcher.awaits_before(mark) => self.receive(Err(error)),
            (Move::Previous { .. }, Err(_)) => self.prepare_move(),
        }
    }

    /// Whether it may continue in a new stream of the same name. One that has stored nothing always may: it could have
    /// opened the old stream during its deletion.
    fn may_change_stream(&self) -> bool {
        self.config.reopen_by_name || self.config.retry == Retry::Forever || !self.has_stored
    }

    fn request(&self, step: Step) {
        // This fails only after the call has ended, which its responses report.
        if let Some(call) = &self.call {
            let _ = call.requests.try_send(ProduceRequest { step: Some(step) });
        }
    }

    /// Sends the batches that are due, and starts the call that the other records need.
    fn send(&mut self) {
        let now = self.now();
        self.batcher.advance(now);
        while let Some(batch) = self.batcher.take(now) {
            let spans = std::mem::take(&mut self.batcher.spans);
            self.request(Step::Batch(ProduceBatch { spans, ..batch }));
        }

        if self.call.is_none() && self.batcher.metrics.records_pending > 0 {
            let pause = self.call_pauses.as_mut().map(Pauses::next).unwrap_or_default();
            self.call = Some(self.open(sleep(pause).boxed()));
        }
    }

    /// A call that connects after `start`.
    fn open(&self, start: BoxFuture<'static, ()>) -> Call {
        let (requests, mut outbox) = mpsc::channel(REQUESTS_MAX);
        let open = ProduceRequest { step: Some(Step::Open(self.open_request())) };
        requests.try_send(open).expect("the channel is open and empty");

        let client = self.client.clone();
        let connection = Arc::new(OnceLock::new());
        let used = Arc::clone(&connection);
        let opening = async move {
            start.await;
            let connection = client.connect().await?;
            used.get_or_init(|| connection.clone());

            let mut records = RecordsClient::new(connection.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let opened = records.produce(stream::poll_fn(move |context| outbox.poll_recv(context))).await;
            let opened = opened.map(|response| client.succeeded(&connection, response));

            let failed = move |status| client.failed(&connection, status);
            let ended = stream::once(async { Err(Status::unavailable("the server ended the call")) });
            Ok::<_, Error>(opened.map_err(&failed)?.chain(ended).map_err(failed))
        };
        Call { requests, responses: opening.try_flatten_stream().boxed(), connection }
    }

    fn open_request(&self) -> ProduceOpen {
        let record_timeout = match self.config.retry {
            Retry::For(limit) => limit.clamp(Duration::from_secs(1), SERVER_RETRY),
            Retry::Forever => SERVER_RETRY,
        };
        ProduceOpen {
            stream: stream_ref(&self.config.stream),
            stream_uid: self.stream_uid.unwrap_or(0),
            record_timeout: record_timeout.try_into().ok(),
            writer_id: self.writer_id.clone(),
            packed: true,
            unique_numbers: true,
            report_shards: true,
        }
    }

    /// Passes the new results to their receipts, to the flushes and to the log.
    fn deliver(&mut self) {
        let failures = std::mem::take(&mut self.batcher.failures);
        self.flushes.record(&failures);
        let failed = self.batcher.results.iter().filter(|(_, result)| result.is_err());
        failures.iter().zip(failed).for_each(|(failure, (waiter, _))| self.flushes.record_own(waiter.task(), failure));
        self.log.record(&failures);
        self.log.write_if_due(&self.config.stream, self.now());

        self.batcher.results.drain(..).for_each(|(waiter, result)| waiter.finish(result));
        self.flushes.complete(|mark| self.batcher.is_flushed(mark));
    }
}

fn stores_records(response: &ProduceResponse) -> bool {
    !response.stored.is_empty() || !response.stored_ranges.is_empty()
}
