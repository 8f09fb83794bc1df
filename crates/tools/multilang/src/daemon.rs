//! The worker: one task per lease, and the shutdown.

use crate::config::{Config, ProcessorConfig};
use crate::process::ProcessorError;
use crate::shard::{self, EXIT_TIME};
use anabranch_client::{Client, Consumer, Lease};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

/// Why the daemon stopped.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The worker cannot join its group, or cannot stay in it.
    #[error(transparent)]
    Group(#[from] anabranch_client::Error),
    /// The processor of this shard failed.
    #[error("{0}: {1}")]
    Processor(String, ProcessorError),
    #[error("the shutdown was not clean, so records after the last checkpoints will be delivered again: {0}")]
    Shutdown(anabranch_client::Error),
}

/// A worker that runs one record processor for each of its leases.
#[derive(Debug)]
pub struct Daemon {
    consumer: Consumer,
    processor: Arc<ProcessorConfig>,
    shutdown_grace: Duration,
}

impl Daemon {
    /// Joins the consumer group that `applicationName` names, and creates it if needed.
    ///
    /// # Errors
    /// If no node is available, the stream does not exist, or access is denied.
    pub async fn join(config: Config) -> Result<Self, DaemonError> {
        let client = Client::new(config.client)?;
        match client.verify().await {
            // A node may be starting, and joining retries.
            Err(error) if error.is_retryable() => {}
            verified => verified?,
        }
        let consumer = Consumer::join(&client, config.consumer).await?;
        Ok(Daemon { consumer, processor: Arc::new(config.processor), shutdown_grace: config.shutdown_grace })
    }

    /// Runs until `stop` completes or a processor fails. It then shuts the processors down and leaves the group.
    ///
    /// # Errors
    /// The first failure.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), DaemonError> {
        let (mut stop, mut shards) = (std::pin::pin!(stop), JoinSet::new());
        let mut locks: HashMap<String, Arc<Mutex<()>>> = HashMap::new();
        let mut result = loop {
            tokio::select! {
                biased;
                () = &mut stop => break Ok(()),
                Some(ended) = shards.join_next() => if let Err(error) = outcome(ended) {
                    break Err(error);
                },
                lease = self.consumer.next_lease() => match lease {
                    Ok(lease) => {
                        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
                        let lock = Arc::clone(locks.entry(lease.shard_id().to_owned()).or_default());
                        shards.spawn(process(lease, Arc::clone(&self.processor), lock));
                    }
                    Err(error) => break Err(error.into()),
                },
            }
        };
        let left = self.consumer.shutdown(self.shutdown_grace).await;
        // Only a processor whose lease has already ended can still be running after a clean shutdown.
        let wait = if left.is_ok() { EXIT_TIME } else { Duration::ZERO };
        while let Ok(Some(ended)) = timeout(wait, shards.join_next()).await {
            result = result.and(outcome(ended));
        }
        shards.shutdown().await;
        result.and(left.map_err(DaemonError::Shutdown))
    }
}

/// A worker can get a shard back while the processor of its lost lease still runs. `lock` makes the new one wait.
async fn process(lease: Lease, config: Arc<ProcessorConfig>, lock: Arc<Mutex<()>>) -> Result<(), DaemonError> {
    let _running = lock.lock().await;
    let shard = lease.shard_id().to_owned();
    shard::process(lease, &config).await.map_err(|error| DaemonError::Processor(shard, error))
}

fn outcome(ended: Result<Result<(), DaemonError>, JoinError>) -> Result<(), DaemonError> {
    ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
