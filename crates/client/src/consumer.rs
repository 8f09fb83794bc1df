//! A worker of a consumer group. `session` keeps the membership, and `lease` is the application's side of one shard.

mod lease;
mod queue;
mod ready;
mod session;
mod tenure;

pub use lease::{Event, Lease};

use crate::{Client, Error, ErrorKind, Start};
use anabranch_runtime::{OsRandom, Random};
use std::num::NonZeroU32;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// More leases than a stream has shards.
const GRANTS_MAX: usize = 1 << 20;

/// The settings of a [`Consumer`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ConsumerConfig {
    /// The stream's name or ARN.
    pub stream: String,
    /// The group's name.
    pub group: String,
    /// Unique among the running workers. A worker that restarts with its old name gets its shards back at once.
    /// Default: a random name.
    pub worker_name: String,
    /// Where a new group starts. An existing group continues from its checkpoints. Default: the oldest record.
    pub start: Start,
    /// Changes the group's lease time, 1 s to 1 h. A new group has 10 s.
    pub lease_time: Option<Duration>,
    /// How often the position from [`Lease::mark_processed`] is stored. With `None`, it is stored only when the lease
    /// is released. Default: 5 s.
    pub checkpoint_interval: Option<Duration>,
    /// The memory for each shard's received records that the application has not taken yet. Default: 1 MiB.
    pub shard_buffer_bytes: usize,
    /// Whether an aggregated record yields its parts. If not, it arrives as it is stored, also after a checkpoint inside
    /// it. Default: `true`.
    pub deaggregate: bool,
    /// Whether to log and count that records may have expired unread. Default: `true`.
    pub report_expiry: bool,
    /// The most records in one [`Event::Records`], after de-aggregation. Default: all that are waiting.
    pub max_records: Option<NonZeroU32>,
    /// How long a shard's records wait for a batch of `max_records`. Default: not at all.
    ///
    /// The wait ends early at the end of the shard, and for the larger batches while all of them together exceed 64 MiB.
    /// A lease that ends drops its waiting records, and the next owner reads them again.
    pub max_wait: Option<Duration>,
}

impl ConsumerConfig {
    /// The defaults for a group of a stream.
    pub fn new(stream: impl Into<String>, group: impl Into<String>) -> Self {
        ConsumerConfig {
            stream: stream.into(),
            group: group.into(),
            worker_name: format!("worker-{}-{:08x}", std::process::id(), OsRandom.u64() as u32),
            start: Start::Oldest,
            lease_time: None,
            checkpoint_interval: Some(Duration::from_secs(5)),
            shard_buffer_bytes: 1 << 20,
            deaggregate: true,
            report_expiry: true,
            max_records: None,
            max_wait: None,
        }
    }
}

/// A worker of a consumer group. It yields one [`Lease`] for each shard that the server assigns to it.
///
/// A background task renews the leases. After a failure it requests their handover if they are still valid, and
/// otherwise reports them as lost. It then joins again without a time limit.
///
/// Delivery is at least once: the next lease of a shard starts after its last checkpoint.
#[derive(Debug)]
pub struct Consumer {
    grants: mpsc::Receiver<Result<Lease, Error>>,
    stop: oneshot::Sender<Duration>,
    task: JoinHandle<Result<(), Error>>,
}

impl Consumer {
    /// Joins the group, and creates it if needed.
    ///
    /// # Errors
    /// If the stream does not exist, a setting is invalid, or no node is available for the client's retry time.
    pub async fn join(client: &Client, config: ConsumerConfig) -> Result<Self, Error> {
        let (granted, grants) = mpsc::channel(GRANTS_MAX);
        let (stop, stopped) = oneshot::channel();
        let task = session::start(client, config, granted, stopped).await?;
        Ok(Consumer { grants, stop, task })
    }

    /// Waits for the next lease. Process each lease in a task of its own. Cancel-safe.
    ///
    /// # Errors
    /// If the group or the stream is deleted, or access is denied. The worker has then stopped.
    pub async fn next_lease(&mut self) -> Result<Lease, Error> {
        self.grants.recv().await.unwrap_or_else(|| Err(Error::new(ErrorKind::Other, "the consumer has stopped")))
    }

    /// Sends [`Event::ShutdownRequested`] to every lease, waits up to `grace` until all are released or dropped, and
    /// leaves the group. Other workers then take over at once. Dropping the consumer leaves without waiting.
    ///
    /// # Errors
    /// If a last checkpoint or the leaving failed, or the leases were not released in time.
    pub async fn shutdown(self, grace: Duration) -> Result<(), Error> {
        let Consumer { grants, stop, task } = self;
        // The task has already ended after an error.
        let _ = stop.send(grace);
        drop(grants);
        task.await.unwrap_or_else(|error| Err(Error::new(ErrorKind::Other, error.to_string())))
    }
}
