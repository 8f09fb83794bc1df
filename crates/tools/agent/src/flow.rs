//! Runs one flow: reads batches, hands their records to the producer, and counts the acknowledged batches in order.

use crate::AgentError;
use crate::config::{FlowConfig, PartitionKeys};
use crate::convert::{Pipeline, Problem};
use crate::metrics::FlowMetrics;
use crate::tracker::{Batch, FileCheckpoint, Tracker};
use anabranch_client::{Producer, Receipt, UserRecord};
use anabranch_runtime::{Clock, OsRandom, Random, SeededRandom, SystemClock, blocking};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The batches that the producer has accepted and the cluster has not acknowledged.
const BATCHES_IN_FLIGHT_MAX: usize = 32;
/// The size at which the set of logged problems is cleared.
const REPORTED_MAX: usize = 10_000;

/// One running flow.
pub(crate) struct Flow {
    pub id: String,
    /// Locked only on blocking threads.
    reader: Mutex<Reader>,
    acknowledged_batches: AtomicU64,
    producer: Producer,
    partition_keys: PartitionKeys,
    poll_interval: Duration,
    metrics: FlowMetrics,
    clock: SystemClock,
    random: SeededRandom,
}

struct Reader {
    tracker: Tracker,
    pipeline: Pipeline,
    /// The files and the problems that are logged only once per file.
    reported: HashSet<(u64, &'static str)>,
}

impl Flow {
    /// Scans the flow's directory. It blocks.
    pub fn open(
        config: FlowConfig,
        stored: Option<Vec<FileCheckpoint>>,
        producer: Producer,
    ) -> Result<Self, AgentError> {
        let (id, clock) = (config.id(), SystemClock::new());
        let metrics = FlowMetrics::new(config.stream.as_str(), &config.path.to_string_lossy());
        let mut tracker =
            Tracker::new(config.pattern, config.splitter, config.initial_position, stored, clock.monotonic());
        tracker.watch(clock.monotonic());
        if let Some(error) = tracker.first_scan_error() {
            return Err(AgentError::FirstScan(error.clone()));
        }
        Ok(Flow {
            id,
            reader: Mutex::new(Reader { tracker, pipeline: config.pipeline, reported: HashSet::new() }),
            acknowledged_batches: AtomicU64::new(0),
            producer,
            partition_keys: config.partition_keys,
            poll_interval: config.poll_interval,
            metrics,
            clock,
            random: SeededRandom::new(OsRandom.u64()),
        })
    }

    /// Updates the gauges and returns the state to store. It blocks.
    pub fn checkpoint(&self) -> Option<Vec<FileCheckpoint>> {
        let tracker = &mut self.reader.lock().tracker;
        tracker.acknowledge(self.acknowledged_batches.load(Ordering::Acquire));
        let (open, backlog_bytes) = tracker.backlog();
        self.metrics.files(open, backlog_bytes, tracker.lost_files());
        self.metrics.writes_failing(self.producer.metrics().last_error.is_some());
        tracker.checkpoint()
    }

    /// Runs until `stop` is cancelled and everything that was read is acknowledged.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), AgentError> {
        let (batches, to_submit) = mpsc::channel(1);
        let (receipts, to_confirm) = mpsc::channel(BATCHES_IN_FLIGHT_MAX);
        tokio::try_join!(self.read(batches, stop), self.submit(to_submit, receipts), self.confirm(to_confirm))?;
        Ok(())
    }

    /// Keeps scanning under backpressure, so that new files are opened before a rotation can delete them.
    async fn read(
        self: &Arc<Self>,
        batches: mpsc::Sender<Vec<UserRecord>>,
        stop: CancellationToken,
    ) -> Result<(), AgentError> {
        loop {
            let slot = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                slot = batches.reserve() => slot.ok(),
                () = sleep(self.poll_interval) => None,
            };
            let (flow, wanted) = (Arc::clone(self), slot.is_some());
            match (slot, blocking(move || flow.poll(wanted)).await?) {
                (Some(slot), Some(records)) => slot.send(records),
                (Some(_), None) => _ = stop.run_until_cancelled(sleep(self.poll_interval)).await,
                (None, _) => {}
            }
        }
    }

    async fn submit(
        &self,
        mut batches: mpsc::Receiver<Vec<UserRecord>>,
        receipts: mpsc::Sender<(Vec<Receipt>, usize)>,
    ) -> Result<(), AgentError> {
        while let Some(records) = batches.recv().await {
            let (mut batch, mut bytes) = (Vec::with_capacity(records.len()), 0);
            for record in records {
                bytes += record.data.len();
                batch.push(self.producer.put(record).await.map_err(|error| self.rejected(error))?);
            }
            // This fails only after `confirm` has failed, which ends the flow.
            let _ = receipts.send((batch, bytes)).await;
        }
        Ok(())
    }

    async fn confirm(&self, mut receipts: mpsc::Receiver<(Vec<Receipt>, usize)>) -> Result<(), AgentError> {
        while let Some((batch, bytes)) = receipts.recv().await {
            let records = batch.len();
            for receipt in batch {
                receipt.await.map_err(|error| self.rejected(error))?;
            }
            self.acknowledged_batches.fetch_add(1, Ordering::Release);
            self.metrics.sent(records, bytes);
        }
        Ok(())
    }

    fn rejected(&self, error: anabranch_client::Error) -> AgentError {
        AgentError::Rejected { flow: self.id.clone(), error }
    }

    fn poll(&self, wants_batch: bool) -> Option<Vec<UserRecord>> {
        let mut reader = self.reader.lock();
        reader.tracker.acknowledge(self.acknowledged_batches.load(Ordering::Acquire));
        reader.tracker.watch(self.clock.monotonic());
        let batch = wants_batch.then(|| reader.tracker.next_batch(self.clock.monotonic()))??;
        Some(self.convert(&mut reader, batch))
    }

    fn convert(&self, reader: &mut Reader, batch: Batch) -> Vec<UserRecord> {
        let (file, now, mut notes) = (batch.path, self.clock.wall(), Vec::new());
        let mut records = Vec::with_capacity(batch.records.len());
        if reader.reported.len() > REPORTED_MAX {
            reader.reported.clear();
        }
        for record in batch.records {
            let line = record.line;
            match reader.pipeline.convert(record, now, &mut notes) {
                Ok(data) => records.extend(data.map(|data| UserRecord::new(self.partition_key(&data), data))),
                Err(problem) => {
                    tracing::warn!(?file, line, "skipped a record: {problem}");
                    self.metrics.skipped(problem);
                    notes.clear();
                }
            }
            for problem in notes.drain(..) {
                self.metrics.altered(problem);
                if problem == Problem::TooLarge {
                    tracing::warn!(?file, line, "truncated a record: {problem}");
                } else if reader.reported.insert((batch.key, problem.label())) {
                    tracing::warn!(?file, line, "{problem} (sent anyway; further cases in this file are only counted)");
                }
            }
        }
        records
    }

    fn partition_key(&self, data: &[u8]) -> String {
        match self.partition_keys {
            PartitionKeys::Random => format!("{:016x}", self.random.u64()),
            PartitionKeys::Deterministic => format!("{:032x}", u128::from_be_bytes(Md5::digest(data).into())),
        }
    }
}
