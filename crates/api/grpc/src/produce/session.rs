//! Drives one Produce stream: reads the client's messages, calls the backend and sends the results.

use super::batches::{Batch, Batches};
use super::credits::Credits;
use super::intake::{self, SentRecord};
use super::outages::Outages;
use super::record::{Outcome, QueuedRecord, RecordResult};
use super::results::Results;
use super::sequencer::Sequencer;
use super::shards::{ShardReport, spans_in};
use super::writers::{CallWriter, Writers, writer_in};
use crate::call::Call;
use crate::charged_body::no_memory;
use crate::errors::CallError;
use crate::streaming::{deadline_reached, draining, expired, while_open};
use crate::wire;
use anabranch_http::transfer_grace;
use anabranch_memory::Charge;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::{ProduceBatch, ProduceOpen, ProduceRequest, ProduceResponse};
use anabranch_service::{ApiError, ErrorCode, Numbering, PutRecords, PutResult, StreamSelector, messages};
use anabranch_telemetry::WriteTraces;
use anabranch_types::limits::RECORD_BYTES_MAX;
use anabranch_types::{GroupId, HashKeyRange, Monotonic, RecordDistribution, StreamUid};
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Code, Status, Streaming};

pub(super) const BATCH_RECORDS_MAX: usize = 5_000;
/// The memory that an unacknowledged failure takes.
const FAILURE_BYTES: usize = 256;
/// How long to wait for the backend past its deadline.
const DEADLINE_GRACE: Duration = Duration::from_secs(5);

/// How long a stream that has lost its right stays open for the results of its last records.
const REVOKED_GRACE: Duration = Duration::from_secs(1);

/// Serves a Produce stream to its end. Dropping the future cancels its calls and leaves their outcome unknown.
///
/// # Errors
/// The final status after a protocol violation, the deletion of the data stream, an outage, a drain or the client's
/// deadline.
pub(crate) async fn run(
    call: Call,
    mut inbound: Streaming<ProduceRequest>,
    responses: mpsc::Sender<ProduceResponse>,
) -> Result<(), Status> {
    let to_status = |error: CallError| error.to_status();
    let opening = tokio::time::timeout(call.shared.options.timeouts.request, open(&call, &mut inbound));
    let Some(opened) = while_open(&call, &responses, opening).await? else { return Ok(()) };
    let Ok(opened) = opened else {
        return Err(Status::deadline_exceeded("The open message did not arrive in time."));
    };
    let Opened { stream, uid, record_timeout, writer, is_packed, reports_shards } = opened?;
    call.bytes.set_data_stream(stream.stream_name().cloned());
    let limits = &call.shared.options.limits;
    let revoked = revocation(call.clone(), stream.clone()).boxed();
    let mut session = Session {
        stream,
        uid,
        record_timeout,
        writer,
        is_packed,
        shard_report: reports_shards.then(ShardReport::default),
        sequencer: Sequencer::default(),
        credits: Credits::new(limits.produce_records, limits.produce_bytes),
        batches: Batches::default(),
        last_record: None,
        in_flight: FuturesUnordered::new(),
        traces: WriteTraces::default(),
        is_reading: true,
        revoked,
        outages: Outages::default(),
        failures: call.bytes.open_charge(),
        call,
    };
    // Grant the first credits before reading on, because a batch may follow the open message at once.
    if responses.send(session.next_response()).await.is_err() {
        return Ok(());
    }
    session.serve(&mut inbound, &responses).await.map_err(|end| match end {
        End::Status(status) => status,
        End::Error(error) => to_status(error),
    })
}

async fn revocation(call: Call, stream: StreamSelector) -> Status {
    CallError::from(call.service.puts_revoked(&call.context(), &stream).await).to_status()
}

/// The checked fields of the open message.
struct Opened {
    stream: StreamSelector,
    uid: StreamUid,
    record_timeout: Duration,
    writer: Option<CallWriter>,
    is_packed: bool,
    reports_shards: bool,
}

/// Reads the open message and looks up the data stream that it names.
async fn open(call: &Call, inbound: &mut Streaming<ProduceRequest>) -> Result<Opened, Status> {
    let first = inbound.message().await?.and_then(|message| {
        call.bytes.release(call.bytes.take_message_bytes());
        message.step
    });
    let Some(Step::Open(open)) = first else {
        return Err(CallError::field("open", "must be the first message").to_status());
    };
    let ProduceOpen { stream, record_timeout, writer_id, packed, unique_numbers, stream_uid, report_shards } = open;
    let opened = async {
        let stream = wire::stream_in(stream).map_err(|error| error.within("open"))?;
        let record_timeout = record_timeout_in(call, record_timeout)?;
        let writer = (!writer_id.is_empty()).then(|| writer_in(&call.caller.principal, &writer_id, "open.writer_id"));
        let writer = writer.transpose()?.map(|id| CallWriter { id, has_unique_numbers: unique_numbers });
        let mut context = call.context_until(call.request_id, call.env.clock.monotonic() + call.request_timeout());
        context.stream_uid = (stream_uid != 0).then_some(StreamUid(stream_uid));
        let uid = call.service.open_puts(&context, stream.clone()).await?;
        Ok(Opened { stream, uid, record_timeout, writer, is_packed: packed, reports_shards: report_shards })
    };
    opened.await.map_err(|error: CallError| error.to_status())
}

fn record_timeout_in(call: &Call, input: Option<prost_types::Duration>) -> Result<Duration, CallError> {
    let timeouts = &call.shared.options.timeouts;
    let Some(input) = input else { return Ok(timeouts.produce_record) };
    let span = Duration::try_from(input).ok().filter(|span| *span <= timeouts.produce_record_max);
    span.ok_or_else(|| {
        let longest = timeouts.produce_record_max.as_secs();
        CallError::field("open.record_timeout", &format!("must be a duration of at most {longest} s"))
    })
}

/// Why the server ends a stream.
enum End {
    Status(Status),
    Error(CallError),
}

impl From<CallError> for End {
    fn from(error: CallError) -> Self {
        End::Error(error)
    }
}

/// A lane, and the start and the outcome of its call.
type Settled = (GroupId, Monotonic, Result<Vec<PutResult>, ApiError>);

struct Session {
    call: Call,
    stream: StreamSelector,
    /// The data stream that had the name when the call was opened.
    uid: StreamUid,
    record_timeout: Duration,
    /// The writer of the open message.
    writer: Option<CallWriter>,
    /// Whether stored records are reported as ranges.
    is_packed: bool,
    shard_report: Option<ShardReport>,
    sequencer: Sequencer,
    credits: Credits,
    batches: Batches,
    /// The last record's number.
    last_record: Option<u64>,
    in_flight: FuturesUnordered<BoxFuture<'static, Settled>>,
    traces: WriteTraces,
    /// Whether the client's messages are still processed.
    is_reading: bool,
    /// The charge for unacknowledged failures.
    failures: Charge,
    /// Resolves to the final status once the caller may no longer write. Without it, an idle stream would stay open.
    revoked: BoxFuture<'static, Status>,
    outages: Outages,
}

impl Session {
    /// Runs until the client is gone, or until reading has stopped and every record has its result.
    async fn serve(
        &mut self,
        inbound: &mut Streaming<ProduceRequest>,
        responses: &mpsc::Sender<ProduceResponse>,
    ) -> Result<(), End> {
        let clock = Arc::clone(&self.call.env.clock);
        let stopping = self.call.env.tasks.stopping();
        let drain = self.call.shared.options.timeouts.produce_drain;
        // Set when the server stops reading: the deadline for pending results, and the final status.
        let mut closing: Option<(Monotonic, Status)> = None;
        // Set while results wait for a client that does not read. It makes the request's bytes evictable.
        let mut client_wait = None;
        loop {
            if self.outages.ends_call() && closing.is_none() {
                self.sequencer.stop_retries();
                closing = Some(self.close(self.call.request_timeout(), stores_nothing()));
            }
            self.start_calls();
            self.call.bytes.set_writing(!self.sequencer.is_idle());
            // No credits are granted after reading has stopped.
            let has_output = self.sequencer.has_results() || (self.is_reading && self.credits.owes());
            if self.sequencer.is_idle() && !self.sequencer.has_results() && !self.is_reading {
                return closing.map_or(Ok(()), |(_, status)| Err(End::Status(status)));
            }

            let now = clock.monotonic();
            let closes_at = closing.as_ref().map_or(Monotonic::MAX, |(at, _)| *at);
            let ends_at = self.call.ends_at.unwrap_or(Monotonic::MAX).min(closes_at);
            let wakes_at = self.sequencer.wakes_at().unwrap_or(Monotonic::MAX).min(ends_at);

            if self.sequencer.has_results() && responses.capacity() == 0 {
                let charged = self.call.bytes.charged();
                client_wait.get_or_insert_with(|| self.call.bytes.wait_for_client(charged)).set_bytes(charged);
            }
            tokio::select! {
                message = inbound.message(), if self.is_reading => match message {
                    Ok(Some(message)) => self.take(message)?,
                    Ok(None) => self.is_reading = false,
                    // The stream cannot wait for memory any longer. Finish the earlier ones first.
                    Err(status) if status.code() == Code::Unavailable => closing = Some(self.close(drain, no_memory())),
                    Err(status) => return Err(End::Status(status)),
                },
                Some(()) = self.call.body.skip(), if closing.is_some() => {}
                Some((lane, started, outcome)) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.outages.record_put(lane, started, self.call.env.clock.monotonic(), &outcome);
                    self.settle(lane, outcome)?;
                }
                permit = responses.reserve(), if has_output => match permit {
                    Ok(permit) => {
                        client_wait = None;
                        permit.send(self.next_response());
                        // A failure is no larger than the record that it replaces, so it can wait for its charge.
                        let _is_charged = self.failures.grow_to(self.failure_bytes());
                    }
                    Err(_) => return Ok(()),
                },
                () = responses.closed(), if !has_output => return Ok(()),
                () = self.call.env.sleep(wakes_at - now.min(wakes_at)), if wakes_at < Monotonic::MAX => {
                    if clock.monotonic() >= ends_at {
                        return Err(End::Status(closing.map_or_else(deadline_reached, |(_, status)| status)));
                    }
                }
                () = stopping.cancelled(), if closing.is_none() => closing = Some(self.close(drain, draining())),
                () = self.call.session_expiry(), if closing.is_none() => closing = Some(self.close(drain, expired())),
                status = &mut self.revoked, if closing.is_none() => closing = Some(self.close(REVOKED_GRACE, status)),
            }
        }
    }

    /// Stops processing the client's messages. The accepted records are no longer evictable, because a client that
    /// loses their results would resend all of them. Returns their deadline, and `status`.
    fn close(&mut self, grace: Duration, status: Status) -> (Monotonic, Status) {
        self.is_reading = false;
        self.call.bytes.complete();
        (self.call.env.clock.monotonic() + grace, status)
    }

    fn take(&mut self, message: ProduceRequest) -> Result<(), End> {
        let message_bytes = self.call.bytes.take_message_bytes();
        match message.step {
            Some(Step::Batch(batch)) => return self.take_batch(batch, message_bytes),
            Some(Step::AcknowledgeFailure(acknowledged)) => {
                let to_error = |error| CallError::about("acknowledge_failure.number", invalid(&error));
                self.sequencer.acknowledge(acknowledged.number).map_err(to_error)?;
                self.credits.refund(1, 0);
                self.failures.shrink_to(self.failure_bytes());
            }
            Some(Step::Open(_)) => return Err(CallError::field("open", "must appear only as the first message").into()),
            None => return Err(CallError::field("step", "must be set").into()),
        }
        self.call.bytes.release(message_bytes);
        Ok(())
    }

    /// A protocol violation ends the stream before any record of its batch is written.
    fn take_batch(&mut self, batch: ProduceBatch, message_bytes: usize) -> Result<(), End> {
        let writers = Writers::of(&batch, self.writer, &self.call.caller.principal)?;
        let ProduceBatch { batch: number, records, packed_records, first_number, spans, .. } = batch;
        let spans = spans_in(spans)?;
        let (pending, bytes) = if packed_records.is_empty() {
            let records = records.into_iter().map(|record| Ok(record.into()));
            self.enqueue(number, records, &writers, spans, "batch.records", ".entry")?
        } else if records.is_empty() {
            let records = intake::packed(&packed_records, first_number);
            self.enqueue(number, records, &writers, spans, "batch.packed_records", "")?
        } else {
            return Err(CallError::field("batch.records", "must be empty in a packed batch").into());
        };

        if !self.batches.begin(number, Batch { pending, bytes, message_bytes }) {
            return Err(CallError::field("batch.batch", "must be above the number of every earlier batch").into());
        }
        self.credits.spend(pending as u64, bytes).map_err(|error| {
            End::Status(Status::resource_exhausted(format!("The stream's credits do not cover {error}.")))
        })
    }

    /// Returns the number of records and their bytes. Errors name the fields `list` and `entry`.
    fn enqueue(
        &mut self,
        batch: u64,
        records: impl Iterator<Item = Result<SentRecord, CallError>>,
        writers: &Writers,
        mut spans: BTreeMap<u64, HashKeyRange>,
        list: &str,
        entry: &str,
    ) -> Result<(usize, u64), CallError> {
        let deadline = self.call.env.clock.monotonic() + self.record_timeout;
        let distribution = self.follow_routes();
        // This node may not know yet that an on-demand stream has become `AUTO`, so the backend decides.
        let rules =
            if distribution.is_some() { RecordDistribution::Auto } else { RecordDistribution::UserPartitionKey };

        let bytes_max = self.record_bytes_max();
        let mut count = 0;
        let mut bytes = 0;
        let mut has_invalid = false;
        for record in records.take(BATCH_RECORDS_MAX + 1) {
            let record = record?;
            if self.last_record.replace(record.number).is_some_and(|last| record.number <= last) {
                let field = format!("{list}[{count}].number");
                return Err(CallError::field(field, "must be above the number of every earlier record"));
            }
            let id = writers.id_of(&record).map_err(|error| error.within(&format!("{list}[{count}]")))?;
            let checked = record.entry.and_then(|entry| check(&entry, bytes_max, rules).map(|()| entry));
            let checked = checked.map_err(|error| error.within(&format!("{list}[{count}]{entry}")));
            has_invalid |= checked.is_err();

            let span = spans.remove(&record.number).map(Box::new);
            let mut queued =
                QueuedRecord { id, span, ..QueuedRecord::new(record.number, batch, record.key, checked, deadline) };
            if distribution == Some(RecordDistribution::Auto) {
                queued.spread();
            }
            self.sequencer.push(queued);
            count += 1;
            bytes += record.bytes;
        }

        if has_invalid {
            self.call.service.count_rejected_put(&self.call.context(), &self.stream);
        }
        if !(1..=BATCH_RECORDS_MAX).contains(&count) {
            return Err(CallError::field(list, "must have 1 to 5,000 records"));
        }
        if !spans.is_empty() {
            return Err(CallError::field("batch.spans", "must name only records of this batch"));
        }
        Ok((count, bytes))
    }

    /// Gives the sequencer the data stream's current shards. Returns its strategy, if it is on demand.
    fn follow_routes(&mut self) -> Option<RecordDistribution> {
        let routes = self.call.service.routes(&self.call.context(), &self.stream)?;
        let distribution = routes.distribution();
        self.sequencer.set_routes(routes);
        distribution
    }

    /// The data stream's current record size limit.
    fn record_bytes_max(&self) -> u64 {
        self.call.service.record_bytes_max(&self.call.context(), &self.stream).unwrap_or(RECORD_BYTES_MAX)
    }

    /// Starts every call that can be made.
    fn start_calls(&mut self) {
        let now = self.call.env.clock.monotonic();
        while let Some(lane) = self.sequencer.take(now) {
            let records = self.sequencer.call(lane);
            let entries =
                records.iter().map(|record| record.entry.clone().expect("a call has valid records")).collect();
            let request = PutRecords { stream: self.stream.clone(), entries };

            let timeout = self.call.request_timeout();
            let mut context = self.call.context_until(self.call.new_request_id(), now + timeout);
            context.stream_uid = Some(self.uid);
            let spans = records.iter().enumerate().filter_map(|(at, record)| Some((at, **record.span.as_ref()?)));
            context.spans = spans.collect();
            if self.writer.is_some() {
                let ids = records.iter().map(|record| record.id.expect("a writer's records have identities"));
                context.numbering = Numbering::Given(ids.collect());
            }

            let service = Arc::clone(&self.call.service);
            let trace = self.traces.begin(self.stream.stream_name());
            self.in_flight.push(
                async move {
                    let call = trace.run(|| service.put_records(&context, request));
                    let limit = timeout + transfer_grace("PutRecords") + DEADLINE_GRACE;
                    let outcome = match tokio::time::timeout(limit, call).await {
                        Ok(outcome) => outcome.map(|outcomes| outcomes.results),
                        Err(_) => Err(ApiError::new(ErrorCode::InternalFailure, messages::INTERNAL_FAILURE)),
                    };
                    (lane, now, outcome)
                }
                .boxed(),
            );
        }
    }

    /// Ends the session if the data stream no longer exists.
    fn settle(&mut self, lane: GroupId, outcome: Result<Vec<PutResult>, ApiError>) -> Result<(), End> {
        let outcome = match outcome {
            Err(error) if error.code == ErrorCode::ResourceNotFound => return Err(End::Error(error.into())),
            Err(error) if error.code == ErrorCode::Validation && self.reject_invalid(lane) => {
                Err(messages::not_yet("another record of the same write was invalid").with_retry_after(Duration::ZERO))
            }
            outcome => outcome,
        };
        self.sequencer.settle(lane, outcome, self.call.env.clock.monotonic());
        Ok(())
    }

    /// Marks the records that exceed a size limit that was lowered after they were accepted, or lack a required key.
    /// They failed the whole call, and the other records can be retried. Returns whether it found any.
    fn reject_invalid(&mut self, lane: GroupId) -> bool {
        let distribution = self.follow_routes().unwrap_or_default();
        let bytes_max = self.record_bytes_max();
        let mut found = false;
        for record in self.sequencer.call(lane) {
            let checked = record.entry.as_ref().map_or(Ok(()), |entry| check(entry, bytes_max, distribution));
            if let Err(error) = checked {
                record.entry = Err(Box::new(error));
                found = true;
            }
        }
        found
    }

    /// The memory that the unacknowledged failures take.
    fn failure_bytes(&self) -> usize {
        self.sequencer.failures() * FAILURE_BYTES
    }

    /// Builds the next response: results, and the credits that they refund.
    fn next_response(&mut self) -> ProduceResponse {
        let mut results = Results::new(self.is_packed);
        while !results.is_full() {
            let Some(RecordResult { number, batch, outcome }) = self.sequencer.next_result() else { break };
            // A failed record keeps its credit until it is acknowledged. That bounds the open failures.
            let refunds_record = !matches!(outcome, Outcome::Failed(_));
            if let Outcome::Failed(failure) = &outcome {
                self.outages.record_report(&failure.error);
            }
            results.push(number, outcome);
            let finished = self.batches.complete_record(batch);
            self.credits.refund(u64::from(refunds_record), finished.map_or(0, |batch| batch.bytes));
            if let Some(finished) = finished {
                self.call.bytes.release(finished.message_bytes);
                results.message.finished_batches.push(batch);
            }
        }
        let credits = if self.is_reading { self.credits.grant() } else { None };
        let shard_starts = self.shard_report.as_mut().and_then(|report| {
            let routes = self.call.service.routes(&self.call.context(), &self.stream)?;
            Some(report.next(&*routes))
        });
        let shard_starts = shard_starts.unwrap_or_default();
        ProduceResponse { credits, stream_uid: self.uid.0, shard_starts, ..results.message }
    }
}

/// One invalid record would fail its whole call.
fn check(
    entry: &anabranch_service::PutEntry,
    bytes_max: u64,
    distribution: RecordDistribution,
) -> Result<(), CallError> {
    if entry.lacks_key(distribution) {
        return Err(match distribution {
            RecordDistribution::Auto => CallError::about("partition_key", messages::aggregate_without_key()),
            RecordDistribution::UserPartitionKey => wire::key_missing(),
        });
    }
    if !entry.fits(bytes_max) {
        return Err(CallError::about("data", messages::record_too_large("data", bytes_max)));
    }
    Ok(())
}

fn stores_nothing() -> Status {
    Status::unavailable("This node cannot store the stream's records now; open the stream again on another node.")
}

fn invalid(error: &impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, error.to_string())
}
