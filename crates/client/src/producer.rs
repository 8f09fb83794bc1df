//! The producer's interface. `batcher` decides what to send, and `driver` sends it.

mod batcher;
mod driver;
mod failures;
mod lane;
mod receipt;
#[cfg(test)]
mod tests;
mod writer;

pub use receipt::{Receipt, Receipts};
pub use writer::Writer;

use crate::{Client, Error, ErrorKind};
use anabranch_types::limits::RECORD_BYTES_MAX;
use batcher::Identity;
use bytes::Bytes;
use driver::Command;
use receipt::{Results, Waiter, stopped};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

/// The memory that a buffered record takes in addition to its data and key.
const RECORD_OVERHEAD_BYTES: usize = 320;
/// The commands that wait for the driver.
const QUEUE_LENGTH: usize = 1024;

/// A record to write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserRecord {
    /// 1 to 256 characters. Records with the same key keep their order. See also [`ProducerConfig::optional_keys`].
    pub partition_key: String,
    /// Chooses the shard instead of the partition key's hash.
    pub explicit_hash_key: Option<u128>,
    /// The payload. A slice of a larger buffer keeps that whole buffer in memory.
    pub data: Bytes,
}

impl UserRecord {
    /// A record that is routed by its partition key.
    pub fn new(partition_key: impl Into<String>, data: impl Into<Bytes>) -> Self {
        UserRecord { partition_key: partition_key.into(), explicit_hash_key: None, data: data.into() }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.partition_key.len() + self.data.len()
    }

    fn check(&self, is_key_optional: bool) -> Result<(), Error> {
        let characters = self.partition_key.chars().count();
        let bytes = self.bytes();
        let message = if characters > 256 || (characters == 0 && !is_key_optional) {
            format!("a partition key must have 1 to 256 characters, not {characters}")
        } else if bytes as u64 > RECORD_BYTES_MAX {
            format!("a record can have at most {RECORD_BYTES_MAX} bytes with its key, not {bytes}")
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }
}

/// The location of a record that is durable on a majority of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// Its shard.
    pub shard_id: Arc<str>,
    /// Its sequence number.
    pub sequence_number: Arc<str>,
    /// Its index within an aggregated record. 0 for any other record.
    pub sub_sequence_number: u64,
}

/// How long a producer retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// Retry transient errors for this long. Waiting behind records that are being written does not count, so the
    /// time starts again whenever a throttling shard accepts a record of this producer.
    ///
    /// A record that may have been written is resent for at most 100 s, or for this time if it is longer. After that, the
    /// cluster might not recognise it.
    For(Duration),
    /// Retry until the record is written, even while the stream is missing or access is denied. Only an invalid record
    /// fails.
    Forever,
}

impl Retry {
    fn applies_to(self, error: &Error) -> bool {
        error.is_retryable() || (self == Retry::Forever && error.kind() != ErrorKind::InvalidArgument)
    }
}

/// The settings of a [`Producer`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ProducerConfig {
    /// The stream's name or ARN.
    pub stream: String,
    /// How long a record may wait for others to fill its batch, unless its [`Receipt`] is awaited. Default: 20 ms.
    pub max_buffer_time: Duration,
    /// The memory for records without a result. [`Producer::put`] waits while it is full. Default: 16 MiB.
    pub max_buffer_bytes: usize,
    /// Whether to pack records in KPL's format. Consumers must then de-aggregate. Default: `false`.
    pub aggregate: bool,
    /// The size of an aggregated record, at most 1 MiB. Default: 256 KiB.
    pub max_aggregate_bytes: usize,
    /// Whether a record may have an empty partition key. It is then never aggregated, and fails unless the stream's
    /// record distribution is `AUTO`. Default: `false`.
    pub optional_keys: bool,
    /// Default: 90 s, which outlasts an outage of a minute.
    pub retry: Retry,
    /// Whether to continue in a new stream of the same name after the stream was deleted. Otherwise all later records
    /// fail with [`ErrorKind::NotFound`]. [`Retry::Forever`] implies this. Default: `false`.
    pub reopen_by_name: bool,
}

impl ProducerConfig {
    /// The defaults for a stream's name or ARN.
    pub fn new(stream: impl Into<String>) -> Self {
        ProducerConfig {
            stream: stream.into(),
            max_buffer_time: Duration::from_millis(20),
            max_buffer_bytes: 16 << 20,
            aggregate: false,
            max_aggregate_bytes: 256 << 10,
            optional_keys: false,
            retry: Retry::For(Duration::from_secs(90)),
            reopen_by_name: false,
        }
    }
}

/// What a producer has done since it was created. Bytes are those of data and partition keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerMetrics {
    /// Records that have no result yet.
    pub records_pending: u64,
    /// Records written.
    pub records_stored: u64,
    /// Bytes of the records written.
    pub bytes_stored: u64,
    /// Records that failed permanently.
    pub records_failed: u64,
    /// Records queued again after an attempt.
    pub records_retried: u64,
    /// Records written as the server counts them. An aggregate is one.
    pub kinesis_records_stored: u64,
    /// Aggregates that were packed again, because a reshard had divided their keys.
    pub aggregates_misrouted: u64,
    /// The latest error that is being retried. A written record clears it.
    pub last_error: Option<Error>,
}

/// Writes records to one stream. Clones share the buffer.
///
/// Records with the same partition key are written in the order of their `put` calls, also across retries and
/// reshards. A retry stores its record once, within the cluster's deduplication window. A record that fails does not
/// stop later ones, and is logged. While nothing fails, each shard also has the order of the calls, whatever their keys.
/// A stream with `AUTO` record distribution keeps no order.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), anabranch_client::Error> {
/// use anabranch_client::{Client, ClientConfig, ErrorKind, Producer, ProducerConfig, UserRecord};
///
/// let client = Client::new(ClientConfig::new(["http://127.0.0.1:4567"]))?;
/// let producer = Producer::new(&client, ProducerConfig::new("orders"));
/// // An invalid record is rejected before anything is sent.
/// let rejected = producer.put(UserRecord::new("", "no key")).await;
/// assert_eq!(rejected.unwrap_err().kind(), ErrorKind::InvalidArgument);
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Producer {
    commands: mpsc::Sender<Command>,
    memory: Arc<Semaphore>,
    memory_bytes: usize,
    optional_keys: bool,
    metrics: watch::Receiver<ProducerMetrics>,
}

impl Producer {
    /// Starts a producer, which connects at the first record. After the last clone is dropped, it sends the buffered
    /// records in the background. They are lost if the runtime ends first, so call [`Producer::try_flush`] before you
    /// exit.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn new(client: &Client, config: ProducerConfig) -> Self {
        let memory_bytes = config.max_buffer_bytes.clamp(1, Semaphore::MAX_PERMITS);
        let (commands, inbox) = mpsc::channel(QUEUE_LENGTH);
        let (publisher, metrics) = watch::channel(ProducerMetrics::default());
        let optional_keys = config.optional_keys;
        tokio::spawn(driver::run(client.clone(), config, inbox, publisher));
        Producer { commands, memory: Arc::new(Semaphore::new(memory_bytes)), memory_bytes, optional_keys, metrics }
    }

    /// Buffers a record, and returns before it is sent. Await the [`Receipt`], or call [`Producer::try_flush`], to
    /// learn whether it was stored.
    ///
    /// It waits while [`ProducerConfig::max_buffer_bytes`] are in use, until earlier records have their results. That
    /// is how a throttled or unavailable stream slows its producer. If the call is cancelled, as by a timeout, the
    /// record is not written. Once it has returned, the record cannot be withdrawn.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] for an invalid key or a record over 10 MiB. The [`Receipt`] has all other errors.
    pub async fn put(&self, record: UserRecord) -> Result<Receipt, Error> {
        self.buffer(record, None).await
    }

    /// As [`Producer::put`], for the record with this `number` of `writer`. If the cluster has stored it already, the
    /// receipt has its original location. The record is never aggregated. Do not put it again while its receipt is
    /// pending.
    ///
    /// # Errors
    /// As [`Producer::put`].
    pub async fn put_as(&self, writer: &Writer, number: u64, record: UserRecord) -> Result<Receipt, Error> {
        self.buffer(record, Some(Identity { writer: Some(writer.clone()), number })).await
    }

    /// As [`Producer::put`] for each of `records`, at a fraction of its cost. It reports only their failures.
    ///
    /// # Errors
    /// That of the first record that fails [`Producer::check`]. None is written then.
    pub async fn put_all(&self, records: Vec<UserRecord>) -> Result<Receipts, Error> {
        let (results, receipts) = Results::new(records.len(), self.admit(&records).await?);
        self.commands.send(Command::PutAll(records, results)).await.map_err(|_| stopped())?;
        Ok(receipts)
    }

    /// Checks a record as a put does.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] for an invalid key or a record over 10 MiB.
    pub fn check(&self, record: &UserRecord) -> Result<(), Error> {
        record.check(self.optional_keys)
    }

    async fn buffer(&self, record: UserRecord, identity: Option<Identity>) -> Result<Receipt, Error> {
        let (waiter, receipt) = Waiter::single(self.admit(std::slice::from_ref(&record)).await?, &self.commands);
        self.commands.send(Command::Put(record, identity, waiter)).await.map_err(|_| stopped())?;
        Ok(receipt)
    }

    /// Waits for space in the buffer. Records that are larger than the buffer take all of it.
    async fn admit(&self, records: &[UserRecord]) -> Result<OwnedSemaphorePermit, Error> {
        records.iter().try_for_each(|record| self.check(record))?;
        let bytes: usize = records.iter().map(|record| record.bytes() + RECORD_OVERHEAD_BYTES).sum();
        let permits = u32::try_from(bytes.min(self.memory_bytes)).unwrap_or(u32::MAX);
        Arc::clone(&self.memory).acquire_many_owned(permits).await.map_err(|_| stopped())
    }

    /// Sends the buffered records at once, and waits until every record put before this call has its result.
    ///
    /// In an outage, it waits for as long as [`ProducerConfig::retry`] allows. If it is cancelled, the records are still
    /// sent, and the next call reports their failure.
    ///
    /// # Errors
    /// The first failure since the last `try_flush`, or else that of a record that this call has waited for. If tasks
    /// share the producer, it also returns a failure of this task's records that another task's call has taken.
    pub async fn try_flush(&self) -> Result<(), Error> {
        let (done, result) = oneshot::channel();
        self.commands.send(Command::Flush(done, tokio::task::try_id())).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }

    /// A snapshot of the counters.
    pub fn metrics(&self) -> ProducerMetrics {
        self.metrics.borrow().clone()
    }
}
