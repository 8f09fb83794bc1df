//! The conversation with the processor of one lease.

use crate::config::ProcessorConfig;
use crate::process::{Process, ProcessorError};
use crate::progress::{CheckpointRange, Target};
use crate::protocol::{Action, Checkpoint, CheckpointError, Message};
use anabranch_client::{Batch, ErrorKind, Event, Lease, Start};
use futures::FutureExt;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// How long a processor has to exit after its stdin is closed, and to finish an action after its lease is lost.
const EXIT_TIME: Duration = Duration::from_secs(5);

/// Runs a processor until the lease ends. The process is gone before the lease is dropped, which hands it over.
pub(crate) async fn process(lease: Lease, config: &ProcessorConfig) -> Result<(), ProcessorError> {
    let process = Process::start(config, lease.shard_id())?;
    let progress = CheckpointRange::new(lease.initial_checkpoint());
    let mut shard = Shard { config, lease, process, progress, final_checkpoint: None };
    let result = shard.run().await;
    shard.process.stop(if result.is_ok() { EXIT_TIME } else { Duration::ZERO }).await;
    if let Err(error @ ProcessorError::Overdue(_)) = &result {
        tracing::warn!(shard = shard.lease.shard_id(), %error, "killed a processor");
        return Ok(());
    }
    result
}

/// Completes [`EXIT_TIME`] after the lease is fenced. `deadline` keeps that time across cancellations.
async fn overdue(lease: &Lease, deadline: &mut Option<Instant>) {
    lease.fenced().await;
    sleep_until(*deadline.get_or_insert_with(|| Instant::now() + EXIT_TIME)).await;
}

struct Shard<'a> {
    config: &'a ProcessorConfig,
    lease: Lease,
    process: Process,
    progress: CheckpointRange,
    /// The outcome of the last attempt to checkpoint at the end of the shard.
    final_checkpoint: Option<Result<(), CheckpointError>>,
}

impl Shard<'_> {
    async fn run(&mut self) -> Result<(), ProcessorError> {
        let shard = self.lease.shard_id().to_owned();
        let checkpoint = self.lease.initial_checkpoint().cloned();
        let start = match self.lease.start().unwrap_or(self.config.start) {
            Start::Oldest => "TRIM_HORIZON",
            Start::Latest => "LATEST",
            Start::At(_) => "AT_TIMESTAMP",
        };
        let sequence_number = checkpoint.as_ref().map_or(start, |at| &*at.sequence_number);
        let sub_sequence_number = checkpoint.as_ref().and_then(|at| at.sub_sequence_number).unwrap_or(0);
        self.call(Action::Initialize { shard_id: &shard, sequence_number, sub_sequence_number }).await?;
        let reason = loop {
            match self.next_event().await? {
                None => self.call(Action::ProcessRecords { records: Vec::new(), millis_behind_latest: 0 }).await?,
                Some(Event::Records(batch)) => self.deliver(&batch).await?,
                Some(Event::ShardEnded) => {
                    self.progress.has_ended = true;
                    self.call(Action::ShardEnded).await?;
                    // After a failed attempt, the next lease of the shard sends `shardEnded` again.
                    let outcome = self.final_checkpoint.ok_or(ProcessorError::NoFinalCheckpoint)?;
                    break if outcome.is_ok() { "the shard ended" } else { "the final checkpoint failed" };
                }
                Some(Event::LeaseLost) if self.lease.fenced().now_or_never().is_some() => {
                    self.call(Action::LeaseLost).await?;
                    break "the lease is lost";
                }
                // In an outage the last checkpoint fails, but this worker's next lease of the shard starts after it.
                Some(Event::HandoverRequested | Event::ShutdownRequested | Event::LeaseLost) => {
                    self.call(Action::ShutdownRequested).await?;
                    // KCL ends with `leaseLost`, where processors clean up. Some have already exited.
                    drop(timeout(EXIT_TIME, self.call(Action::LeaseLost)).await);
                    break "the lease is handed over";
                }
            }
        };
        tracing::info!(shard, reason, "stopping a processor");
        Ok(())
    }

    /// Returns `None` when an empty batch is due. It also watches the idle processor, which may checkpoint on a timer.
    async fn next_event(&mut self) -> Result<Option<Event>, ProcessorError> {
        let idle = self.config.empty_batch_after;
        let due = Instant::now() + idle.unwrap_or_default();
        loop {
            let message = tokio::select! {
                biased;
                message = self.process.receive() => message?,
                event = self.lease.next() => match event {
                    Err(error) if error.kind() == ErrorKind::Corrupt => {
                        tracing::error!(%error, "a shard waits until its corrupt records are skipped");
                        continue;
                    }
                    event => return Ok(Some(event?)),
                },
                () = sleep_until(due), if idle.is_some() => return Ok(None),
            };
            self.handle(message, None).await?;
        }
    }

    async fn deliver(&mut self, batch: &Batch) -> Result<(), ProcessorError> {
        let Some(last) = batch.records.last() else { return Ok(()) };
        self.progress.deliver(last.position(), last.sub_sequence_number);
        let records = batch.records.iter().map(Action::record).collect();
        self.call(Action::ProcessRecords { records, millis_behind_latest: batch.lag.as_millis() as u64 }).await
    }

    /// Runs an action, and logs a warning at intervals until it ends.
    async fn call(&mut self, action: Action<'_>) -> Result<(), ProcessorError> {
        let shard = self.lease.shard_id().to_owned();
        let name = action.name();
        let interval = self.config.warn_after;
        let started = Instant::now();
        let mut exchange = std::pin::pin!(self.exchange(action));
        loop {
            if let Ok(result) = timeout(interval, &mut exchange).await {
                return result;
            }
            tracing::warn!(
                shard = shard.as_str(),
                action = name,
                seconds = started.elapsed().as_secs(),
                "the processor has not finished its action, so the shard is stalled; timeoutInSeconds sets a limit"
            );
        }
    }

    /// Sends an action, and serves checkpoints until the processor sends its status.
    async fn exchange(&mut self, action: Action<'_>) -> Result<(), ProcessorError> {
        let name = action.name();
        let limit = self.config.response_timeout.unwrap_or(Duration::MAX);
        let timed_out = |_| ProcessorError::TimedOut(name);
        let mut deadline = None;
        tokio::select! {
            sent = timeout(limit, self.process.send(&action)) => sent.map_err(timed_out)??,
            () = overdue(&self.lease, &mut deadline) => return Err(ProcessorError::Overdue(name)),
        }
        loop {
            // The final checkpoint also ends the lease, but the shard then gets no other processor.
            let is_finished = self.final_checkpoint == Some(Ok(()));
            let message = tokio::select! {
                message = timeout(limit, self.process.receive()) => message.map_err(timed_out)??,
                () = overdue(&self.lease, &mut deadline), if !is_finished => {
                    return Err(ProcessorError::Overdue(name));
                }
            };
            if self.handle(message, Some(&action)).await? {
                return Ok(());
            }
        }
    }

    /// Returns whether the message is the status for the `pending` action.
    async fn handle(&mut self, message: Message, pending: Option<&Action<'_>>) -> Result<bool, ProcessorError> {
        let request = match message {
            Message::Status(name) if pending.is_some_and(|action| action.name() == name) => return Ok(true),
            Message::Status(name) => return Err(ProcessorError::UnexpectedStatus(name)),
            Message::Malformed(line) => return Err(ProcessorError::Malformed(line)),
            Message::Checkpoint(request) => request,
        };
        let error = match pending {
            Some(Action::Initialize { .. } | Action::LeaseLost) => Some(CheckpointError::InvalidState),
            _ => self.checkpoint(&request).await.err(),
        };
        let sequence_number = request.sequence_number.as_deref();
        let sub_sequence_number = request.sub_sequence_number;
        self.process.send(&Action::Checkpoint { sequence_number, sub_sequence_number, error }).await?;
        Ok(false)
    }

    async fn checkpoint(&mut self, request: &Checkpoint) -> Result<(), CheckpointError> {
        let shard = self.lease.shard_id();
        let failed = |error: anabranch_client::Error| {
            tracing::warn!(shard, %error, "a checkpoint failed");
            match error.kind() {
                ErrorKind::LeaseLost => CheckpointError::LeaseLost,
                ErrorKind::Throttled => CheckpointError::Throttled,
                ErrorKind::InvalidArgument => CheckpointError::OutOfRange,
                ErrorKind::NotFound => CheckpointError::InvalidState,
                _ => CheckpointError::Unavailable,
            }
        };
        match self.progress.resolve(request) {
            Ok(Target::Nothing) => Ok(()),
            Ok(Target::Record(position)) => {
                self.lease.checkpoint(position.clone()).await.map_err(failed)?;
                self.progress.store(&position);
                Ok(())
            }
            Ok(Target::ShardEnd) if self.final_checkpoint == Some(Ok(())) => Ok(()),
            Ok(Target::ShardEnd) => *self.final_checkpoint.insert(self.lease.finish().await.map_err(failed)),
            Err(error) => {
                tracing::warn!(shard, ?request, "a checkpoint is not between the previous one and the last record");
                Err(error)
            }
        }
    }
}
