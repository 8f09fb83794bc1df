//! Runs one flow: reads batches, hands their records to the producer, and counts the acknowledged batches in order.

use crate::AgentError;
use crate::config::{FlowConfig, PartitionKeys};
use crate::convert::{Piece, Pipeline, Problem};
use crate::descriptors::Descriptors;
use crate::inheritance::Positions;
use crate::metrics::FlowMetrics;
use crate::record_size::RecordSize;
use crate::tracker::{Batch, Entry, FileCheckpoint, Settings, Tracker};
use anabranch_client::{Client, Producer, Receipt, UserRecord, Writer};
use anabranch_runtime::{Clock, SystemClock, blocking};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The reads that the producer has accepted and the cluster has not acknowledged.
const READS_IN_FLIGHT_MAX: usize = 32;

/// What all flows of an agent use.
#[derive(Clone)]
pub(crate) struct Shared {
    pub client: Client,
    pub descriptors: Descriptors,
    /// Gives equally named files of different agents different partition keys.
    pub key_seed: u32,
    /// The modification time of the checkpoint file before this start.
    pub saved_at: Option<i64>,
    /// Requests a save of the checkpoints.
    pub save_wanted: Arc<Notify>,
}

/// One running flow.
pub(crate) struct Flow {
    pub id: String,
    stream: String,
    /// These two are locked only on blocking threads.
    tracker: Mutex<Tracker>,
    pipeline: Mutex<Pipeline>,
    acknowledged_batches: AtomicU64,
    saves: watch::Sender<Saves>,
    writers: Mutex<HashMap<u128, Writer>>,
    producer: Producer,
    partition_keys: PartitionKeys,
    poll_interval: Duration,
    metrics: FlowMetrics,
    clock: SystemClock,
    shared: Shared,
}

/// The numbers of the flow's last checkpoints.
#[derive(Clone, Copy, Default)]
struct Saves {
    attempted: u64,
    succeeded: u64,
}

struct Read {
    batches: Vec<Batch>,
    /// The number of the checkpoint that covers the records.
    checkpoint: u64,
}

struct Submitted {
    receipts: Vec<Receipt>,
    bytes: usize,
    batches: u64,
}

impl Flow {
    /// Scans the flow's directory. It blocks.
    pub fn open(
        config: FlowConfig,
        positions: Positions,
        producer: Producer,
        shared: Shared,
    ) -> Result<Self, AgentError> {
        let id = config.id();
        let clock = SystemClock::new();
        let metrics = FlowMetrics::new(config.stream.as_str(), &config.path.to_string_lossy());
        let settings = Settings {
            pattern: config.pattern,
            rotation_directory: config.rotation_directory,
            splitter: config.splitter,
            initial_position: config.initial_position,
            unfinished_line_timeout: config.unfinished_line_timeout,
            ordered: config.partition_keys == PartitionKeys::File,
            options: config.checksum,
            descriptors: shared.descriptors.clone(),
            saved_at: shared.saved_at,
        };
        let mut tracker = Tracker::new(settings, positions.files, clock.monotonic());
        tracker.apply_initial_position_to(positions.unfollowed);
        tracker.watch(clock.monotonic());
        if let Some(error) = tracker.first_scan_error() {
            return Err(AgentError::FirstScan(error.clone()));
        }
        if tracker.status().followed == 0 {
            tracing::info!(pattern = ?config.path, "no file matches the filePattern yet");
        }
        Ok(Flow {
            id,
            stream: config.stream.as_str().to_owned(),
            tracker: Mutex::new(tracker),
            pipeline: Mutex::new(config.pipeline),
            acknowledged_batches: AtomicU64::new(0),
            saves: watch::Sender::default(),
            writers: Mutex::default(),
            producer,
            partition_keys: config.partition_keys,
            poll_interval: config.poll_interval,
            metrics,
            clock,
            shared,
        })
    }

    /// Updates the gauges and returns the next checkpoint and its number. Report its fate to [`Self::saved`]. It blocks.
    pub fn checkpoint(&self) -> Option<(u64, Vec<FileCheckpoint>)> {
        let mut tracker = self.tracker.lock();
        tracker.acknowledge(self.acknowledged_batches.load(Ordering::Acquire));
        self.metrics.files(tracker.status());
        self.metrics.writes_failing(self.producer.metrics().last_error.is_some());
        tracker.checkpoint()
    }

    /// Releases the records that wait for a checkpoint. `files` is `None` if it could not be saved.
    pub fn saved(&self, checkpoint: u64, files: Option<&[FileCheckpoint]>) {
        if let Some(files) = files {
            let mut writers = self.writers.lock();
            let mut earlier = std::mem::take(&mut *writers);
            for (file, span) in files.iter().flat_map(|file| file.writers.iter().map(move |span| (file, span))) {
                if let Some(writer) = earlier.remove(&span.writer) {
                    writer.settle_below(file.acknowledged.cursor.offset);
                    writers.insert(span.writer, writer);
                }
            }
        }
        self.saves.send_modify(|saves| {
            *saves = Saves { attempted: checkpoint, succeeded: files.map_or(saves.succeeded, |_| checkpoint) };
        });
    }

    /// Runs until `stop` is cancelled and everything that was read is acknowledged.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), AgentError> {
        let (reads, to_submit) = mpsc::channel(1);
        let (submitted, to_confirm) = mpsc::channel(READS_IN_FLIGHT_MAX);
        tokio::try_join!(self.read(reads, stop), self.submit(to_submit, submitted), self.confirm(to_confirm))?;
        Ok(())
    }

    /// Keeps scanning under backpressure, so that new files are opened before a rotation can delete them.
    async fn read(self: &Arc<Self>, reads: mpsc::Sender<Read>, stop: CancellationToken) -> Result<(), AgentError> {
        loop {
            let slot = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                slot = reads.reserve() => slot.ok(),
                () = sleep(self.poll_interval) => None,
            };
            let flow = Arc::clone(self);
            let wanted = slot.is_some();
            match (slot, blocking(move || flow.poll(wanted)).await?) {
                (Some(slot), Some(read)) => slot.send(read),
                (Some(_), None) => _ = stop.run_until_cancelled(sleep(self.poll_interval)).await,
                (None, _) => {}
            }
        }
    }

    async fn submit(
        self: &Arc<Self>,
        mut reads: mpsc::Receiver<Read>,
        submitted: mpsc::Sender<Submitted>,
    ) -> Result<(), AgentError> {
        let mut record_size = RecordSize::new(&self.shared.client, &self.stream);
        while let Some(Read { batches: read, checkpoint }) = reads.recv().await {
            let batches = read.len() as u64;
            let lengths = read.iter().flat_map(|batch| &batch.entries).map(|entry| entry.record.data.len());
            let longest = lengths.max().unwrap_or(0);
            let bytes_max = record_size.limit_for(longest).await;
            let flow = Arc::clone(self);
            let records = blocking(move || flow.convert(read, bytes_max)).await?;

            // Without the checkpoint, a restart could give the same writer and number to another record.
            let identified = !records.is_empty() && self.wait_for_save(checkpoint).await;
            let mut receipts = Vec::with_capacity(records.len());
            let mut bytes = 0;
            for (writer, number, record) in records {
                bytes += record.data.len();
                let receipt = if identified {
                    let writer = self.writers.lock().entry(writer).or_insert_with(|| Writer::new(writer)).clone();
                    self.producer.put_as(&writer, number, record).await
                } else {
                    self.producer.put(record).await
                };
                receipts.push(receipt.map_err(|error| self.rejected(error))?);
            }
            // This fails only after `confirm` has failed, which ends the flow.
            let _ = submitted.send(Submitted { receipts, bytes, batches }).await;
        }
        Ok(())
    }

    /// Returns whether the checkpoint or a later one is on disk.
    async fn wait_for_save(&self, checkpoint: u64) -> bool {
        let mut saves = self.saves.subscribe();
        if saves.borrow().attempted < checkpoint {
            self.shared.save_wanted.notify_one();
        }
        saves.wait_for(|saves| saves.attempted >= checkpoint).await.is_ok_and(|saves| saves.succeeded >= checkpoint)
    }

    async fn confirm(&self, mut submitted: mpsc::Receiver<Submitted>) -> Result<(), AgentError> {
        while let Some(Submitted { receipts, bytes, batches }) = submitted.recv().await {
            let records = receipts.len();
            for receipt in receipts {
                receipt.unhurried().await.map_err(|error| self.rejected(error))?;
            }
            self.acknowledged_batches.fetch_add(batches, Ordering::Release);
            self.metrics.sent(records, bytes);
        }
        Ok(())
    }

    fn rejected(&self, error: anabranch_client::Error) -> AgentError {
        AgentError::Rejected { flow: self.id.clone(), error }
    }

    fn poll(&self, wants_records: bool) -> Option<Read> {
        let mut tracker = self.tracker.lock();
        tracker.acknowledge(self.acknowledged_batches.load(Ordering::Acquire));
        tracker.watch(self.clock.monotonic());
        let batches = wants_records.then(|| tracker.next_batches(self.clock.monotonic()))?;
        let checkpoint = batches.iter().map(|batch| batch.checkpoint).max()?;
        Some(Read { batches, checkpoint })
    }

    /// Returns the records to send, each with its writer and number.
    fn convert(&self, batches: Vec<Batch>, bytes_max: usize) -> Vec<(u128, u64, UserRecord)> {
        let mut pipeline = self.pipeline.lock();
        let mut records = Vec::new();
        let now = self.clock.wall();
        for Batch { path: file, log, entries, skipped, .. } in batches {
            if let Some(problem) = skipped {
                tracing::warn!(?file, line = 1, "skipped a record: {problem}");
                self.metrics.skipped(problem);
            }
            for Entry { record, writer, number, problem } in entries {
                let line = record.line;
                let mut notes = Vec::from_iter(problem);
                let converted = pipeline.convert(record, bytes_max, now, &mut notes);
                let Ok(pieces) = converted.inspect_err(|problem| self.metrics.skipped(*problem)) else { continue };

                // One key keeps the pieces of a record in order.
                let keys = if notes.contains(&Problem::TooLarge) { PartitionKeys::File } else { self.partition_keys };
                for problem in notes {
                    self.metrics.altered(problem);
                    tracing::warn!(?file, line, "sent a bad record: {problem}");
                }
                for Piece { data, range } in pieces {
                    // A resend can be cut elsewhere, so only an equal piece may have the same identity.
                    let writer = range.map_or(writer, |range| {
                        md5(&[&writer.to_be_bytes(), &range.start.to_be_bytes(), &range.end.to_be_bytes()])
                    });
                    // A resend must get the same key, or it could reach another shard.
                    let key = match keys {
                        PartitionKeys::Random => {
                            format!("{:016x}", md5(&[&writer.to_be_bytes(), &number.to_be_bytes()]) as u64)
                        }
                        PartitionKeys::Deterministic => format!("{:032x}", md5(&[&data])),
                        PartitionKeys::File => {
                            let seed = self.shared.key_seed.to_be_bytes();
                            format!("{:032x}", md5(&[&seed, self.id.as_bytes(), log.as_bytes()]))
                        }
                    };
                    records.push((writer, number, UserRecord::new(key, data)));
                }
            }
        }
        records
    }
}

fn md5(parts: &[&[u8]]) -> u128 {
    u128::from_be_bytes(parts.iter().fold(Md5::new(), |hash, part| hash.chain_update(part)).finalize().into())
}
