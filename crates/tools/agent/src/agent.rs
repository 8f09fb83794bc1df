//! Runs all flows and saves their checkpoints.

use crate::checkpoints::{CheckpointError, Checkpoints};
use crate::config::Config;
use crate::descriptors::Descriptors;
use crate::flow::{Flow, Shared};
use crate::{inheritance, metrics};
use anabranch_client::{Client, ErrorKind, Producer, ProducerConfig, Retry};
use anabranch_runtime::blocking;
use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// After a crash, the agent resends the records that were acknowledged within about this time.
const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest pause between two saves. New lines wait for a save, so a busy log causes one after another.
const SAVE_PAUSE_MIN: Duration = Duration::from_millis(50);
/// The pause between attempts to verify that the endpoint is a node.
const VERIFY_PAUSE: Duration = Duration::from_secs(2);
/// The memory for unacknowledged records. The streams get equal shares.
const BUFFER_BYTES: usize = 4 << 20;
const STREAM_BUFFER_BYTES_MIN: usize = 256 << 10;

/// Why the agent failed. Its checkpoints remain valid.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Checkpoints(#[from] CheckpointError),
    /// A new flow cannot read its directory or one of its files. The text has the path and the cause.
    #[error("cannot read {0}; a new flow must be able to read all its files to apply initialPosition")]
    FirstScan(String),
    /// The cluster rejected a record as invalid. Every other error is retried.
    #[error("the cluster rejected a record of the flow {flow}: {error}")]
    Rejected {
        /// The stream and the file pattern.
        flow: String,
        error: anabranch_client::Error,
    },
    /// A task panicked.
    #[error("a task of the agent failed: {0}")]
    Task(#[from] JoinError),
}

/// An agent that has found its files and holds the lock on its checkpoint file.
pub struct Agent {
    client: Client,
    flows: Vec<Arc<Flow>>,
    checkpoints: Mutex<Checkpoints>,
    save_wanted: Arc<Notify>,
    shutdown_timeout: Duration,
}

impl Agent {
    /// Locks the checkpoint file, scans the directories and saves the initial positions. It needs no connection to
    /// the cluster. Every line that is written after it returns will be sent.
    ///
    /// # Errors
    /// The checkpoint file is locked, invalid or not writable, or a new flow cannot read its files.
    pub fn open(config: Config) -> LocalBoxFuture<'static, Result<Self, AgentError>> {
        Box::pin(async move {
            blocking(move || {
                let mut checkpoints = Checkpoints::open(&config.checkpoint_file)?;
                let positions = inheritance::positions(&config.flows, &mut checkpoints);
                let producers =
                    producers(&config.client, config.flows.iter().map(|flow| flow.stream.as_str()).collect());
                let descriptors = Descriptors::of_process(config.flows.len());
                let key_seed = checkpoints.key_seed();
                let shared = Shared {
                    client: config.client.clone(),
                    descriptors,
                    key_seed,
                    saved_at: checkpoints.saved_at(),
                    save_wanted: Arc::default(),
                };
                let flows = config.flows.into_iter().zip(positions).map(|(flow, positions)| {
                    let producer = producers[flow.stream.as_str()].clone();
                    Flow::open(flow, positions, producer, shared.clone()).map(Arc::new)
                });
                let agent = Agent {
                    client: config.client,
                    flows: flows.collect::<Result<_, _>>()?,
                    checkpoints: Mutex::new(checkpoints),
                    save_wanted: shared.save_wanted,
                    shutdown_timeout: config.shutdown_timeout,
                };
                agent.save(Checkpoints::fold)?;
                Ok(agent)
            })
            .await?
        })
    }

    /// Ships records until `stop` resolves. Then waits for the records in flight, and saves the checkpoints.
    pub fn run(self, stop: LocalBoxFuture<'_, ()>) -> LocalBoxFuture<'_, Result<(), AgentError>> {
        Box::pin(async move {
            let agent = Arc::new(self);
            let stopping = CancellationToken::new();
            let mut tasks = JoinSet::new();
            for flow in &agent.flows {
                tasks.spawn(Arc::clone(flow).run(stopping.clone()));
            }
            let flows = async {
                tokio::select! {
                    () = stop => stopping.cancel(),
                    failed = join_all(&mut tasks) => return failed,
                }
                timeout(agent.shutdown_timeout, join_all(&mut tasks)).await.unwrap_or_else(|_| {
                    tracing::warn!("some records were not acknowledged in time; the next start sends them again");
                    Ok(())
                })
            };
            let result = tokio::select! {
                result = flows => result,
                Err(error) = agent.save_periodically() => Err(error.into()),
                never = verify_endpoint(&agent.client) => match never {},
            };
            tasks.shutdown().await;
            let saved = blocking(move || agent.save(Checkpoints::fold)).await?;
            result.and(saved.map_err(AgentError::from))
        })
    }

    /// A failed save does not stop the flows. It only causes duplicates after a restart.
    async fn save_periodically(self: &Arc<Self>) -> Result<Infallible, JoinError> {
        let mut failing = false;
        let mut pause = Duration::ZERO;
        loop {
            metrics::checkpoints_failing().set(u8::from(failing));
            sleep(pause).await;
            let _ = timeout(CHECKPOINT_INTERVAL - pause, self.save_wanted.notified()).await;
            let agent = Arc::clone(self);
            let started = Instant::now();
            let result = blocking(move || agent.save(Checkpoints::save)).await?;
            // A large checkpoint or a slow disk must not keep the agent saving all the time.
            pause = (started.elapsed() * 3).clamp(SAVE_PAUSE_MIN, CHECKPOINT_INTERVAL);
            match (&result, failing) {
                (Err(error), false) => tracing::error!(%error, "cannot save the checkpoints; retrying"),
                (Ok(()), true) => tracing::info!("saved the checkpoints again"),
                _ => {}
            }
            failing = result.is_err();
        }
    }

    fn save(&self, write: fn(&mut Checkpoints) -> Result<(), CheckpointError>) -> Result<(), CheckpointError> {
        let mut checkpoints = self.checkpoints.lock();
        let mut taken = Vec::new();
        for flow in &self.flows {
            if let Some((number, files)) = flow.checkpoint() {
                checkpoints.set(&flow.id, files);
                taken.push((flow, number));
            }
        }
        let result = write(&mut checkpoints);
        for (flow, number) in taken {
            flow.saved(number, checkpoints.get(&flow.id).filter(|_| result.is_ok()));
        }
        result
    }
}

/// Logs why the endpoint is not usable, until it has been found to be a node. The agent keeps running in any case: the
/// fault can be a proxy's, and an exit would let rotations delete unsent lines.
async fn verify_endpoint(client: &Client) -> Infallible {
    let mut reported = None;
    while let Err(error) = client.verify().await {
        if reported.replace(error.kind()) != Some(error.kind()) {
            if error.kind() == ErrorKind::Unavailable {
                tracing::warn!("{error}; retrying. If the node is up, check the endpoint, including http or https");
            } else {
                tracing::error!("{error}");
            }
        }
        sleep(VERIFY_PAUSE).await;
    }
    std::future::pending().await
}

fn producers(client: &Client, streams: HashSet<&str>) -> HashMap<String, Producer> {
    let producer = |stream: &&str| {
        let mut config = ProducerConfig::new(*stream);
        config.max_buffer_bytes = (BUFFER_BYTES / streams.len()).max(STREAM_BUFFER_BYTES_MIN);
        // This also continues in a re-created stream, because a flow refers to its stream by name.
        config.retry = Retry::Forever;
        ((*stream).to_owned(), Producer::new(client, config))
    };
    streams.iter().map(producer).collect()
}

/// Waits for all flows, or for the first that fails.
async fn join_all(tasks: &mut JoinSet<Result<(), AgentError>>) -> Result<(), AgentError> {
    while let Some(result) = tasks.join_next().await {
        result??;
    }
    Ok(())
}
