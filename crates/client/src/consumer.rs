//! A worker of a consumer group.
//!
//! The server assigns the shards. It sends a worker its grants and the records of all its shards on one Consume call.
//! Three kinds of task work with them:
//!
//! | task | file | job |
//! |---|---|---|
//! | The session, one per worker | `session` | Reads the call, fills each lease's `queue`, and renews the leases |
//! | The application's, one per lease | `lease` | Empties that queue with [`Lease::next`], and marks its progress |
//! | The lease's own, in the background | `lease` | Stores the marked position periodically, and after a drop |
//!
//! # A handover
//!
//! Suppose that a second worker joins, and the server chooses one of our shards for it.
//!
//! 1. The server sends `Revoked`. If that event waits behind unread records, the response to a checkpoint reports it
//!    first.
//! 2. The lease stops with `Stop::Handover`, and its queued records are discarded. [`Lease::is_ending`] is now true,
//!    and the next event is [`Event::HandoverRequested`]. The session keeps renewing, so checkpoints still succeed.
//! 3. The application calls [`Lease::release`], or drops the lease. Either sends one Checkpoint call, which stores the
//!    marked position and gives up the shard in the same step. The lease stops with `Stop::Lost`.
//! 4. The server sends us `Released`, and the session forgets the lease. The other worker gets a grant with a higher
//!    epoch, and starts after that position. A record repeats only if it was processed but not marked.
//!
//! Until step 3, the lease's task confirms the lease with empty checkpoints, so the server waits for a slow handler. After
//! 300 s it takes the shard without step 3. It rejects later checkpoints under the old epoch, and the next owner repeats
//! the records since the last stored one.
//!
//! # An outage
//!
//! If the renewals fail for a lease time, every lease stops with `Stop::Lapsed`, and the worker joins again. The server
//! usually grants it the same shards, under new epochs. Each new lease reaches the application only after it has dropped
//! the old one, and continues after the position that was marked there. So no record repeats, and no calls overlap.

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
    /// How long a handover waits for a lease that the application still holds, up to 1 h. It is never below the lease
    /// time, or below the default of 300 s.
    pub handover_time: Option<Duration>,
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
            handover_time: None,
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
/// Delivery is at least once: the next lease of a shard starts after its last checkpoint. If this worker gets a lost shard
/// back, the new lease waits until the old one is dropped, and starts after its [marked](Lease::mark_processed) position.
#[derive(Debug)]
pub struct Consumer {
    grants: mpsc::Receiver<Result<Lease, Error>>,
    stop: oneshot::Sender<Duration>,
    task: JoinHandle<Result<(), Error>>,
}

impl Consumer {
    /// Joins the group, and creates it if needed. It returns once the worker is a member, which can be before its first
    /// lease. Joining ends the membership of any other worker with the same name.
    ///
    /// If it is cancelled, the worker may have joined. The server then holds shards for it for one lease time.
    ///
    /// # Errors
    /// If the stream does not exist, a setting is invalid, or no node is available for the client's retry time.
    pub async fn join(client: &Client, config: ConsumerConfig) -> Result<Self, Error> {
        let (granted, grants) = mpsc::channel(GRANTS_MAX);
        let (stop, stopped) = oneshot::channel();
        let task = session::start(client, config, granted, stopped).await?;
        Ok(Consumer { grants, stop, task })
    }

    /// Waits for the next lease. Process each lease in a task of its own.
    ///
    /// It has no time limit: it also waits while the cluster is unavailable, or while other workers hold all shards.
    /// Keep calling it, because a granted shard is processed by nobody until this returns its lease. It is cancel-safe,
    /// so it can be a branch of `select!`.
    ///
    /// # Errors
    /// If the group or the stream is deleted, or access is denied. The worker has then stopped.
    pub async fn next_lease(&mut self) -> Result<Lease, Error> {
        self.grants.recv().await.unwrap_or_else(|| Err(Error::new(ErrorKind::Other, "the consumer has stopped")))
    }

    /// Sends [`Event::ShutdownRequested`] to every lease, waits up to `grace` until all are released or dropped, and
    /// leaves the group. Other workers then take over at once. Dropping the consumer leaves without waiting.
    ///
    /// Leaving takes up to five seconds more. If the call is cancelled once it has begun, the shutdown continues in the
    /// background for as long as the runtime does.
    ///
    /// # Errors
    /// If a last checkpoint or the leaving failed, or the leases were not released in time ([`ErrorKind::TimedOut`]).
    /// The worker has stopped in any case, and the records since each shard's last checkpoint will repeat.
    pub async fn shutdown(self, grace: Duration) -> Result<(), Error> {
        let Consumer { grants, stop, task } = self;
        // The task has already ended after an error.
        let _ = stop.send(grace);
        drop(grants);
        task.await.unwrap_or_else(|error| Err(Error::new(ErrorKind::Other, error.to_string())))
    }
}
