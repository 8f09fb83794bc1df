//! One task per lease, and the shutdown.

use anabranch_client::{Consumer, Lease};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

/// How long a task may continue after the worker has left its group.
const EXIT_TIME: Duration = Duration::from_secs(5);

/// Why a worker stopped.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError<E> {
    /// The worker cannot join its group, or cannot stay in it.
    #[error(transparent)]
    Group(#[from] anabranch_client::Error),
    /// The task of this shard failed.
    #[error("{0}: {1}")]
    Shard(String, E),
    #[error("the shutdown was not clean, so records after the last checkpoints will be delivered again: {0}")]
    Shutdown(anabranch_client::Error),
}

/// Runs `process` for each lease until `stop` completes or a task fails. The tasks then have `grace` to release their
/// leases, and the worker leaves the group.
///
/// # Errors
/// The first failure.
pub async fn process_leases<E, F>(
    mut consumer: Consumer,
    grace: Duration,
    stop: impl Future<Output = ()>,
    process: impl Fn(Lease) -> F,
) -> Result<(), WorkerError<E>>
where
    E: Send + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
{
    let mut stop = std::pin::pin!(stop);
    let mut shards = JoinSet::<Result<(), WorkerError<E>>>::new();
    // A worker can get a shard back while the task of its lost lease still runs. The new task waits for this lock.
    let mut locks: HashMap<String, Arc<Mutex<()>>> = HashMap::new();
    let mut result = loop {
        tokio::select! {
            biased;
            () = &mut stop => break Ok(()),
            Some(ended) = shards.join_next() => if let Err(error) = outcome(ended) {
                break Err(error);
            },
            lease = consumer.next_lease() => match lease {
                Ok(lease) => {
                    let shard = lease.shard_id().to_owned();
                    let task = process(lease);
                    locks.retain(|_, lock| Arc::strong_count(lock) > 1);
                    let lock = Arc::clone(locks.entry(shard.clone()).or_default());
                    shards.spawn(async move {
                        let _running = lock.lock().await;
                        task.await.map_err(|error| WorkerError::Shard(shard, error))
                    });
                }
                Err(error) => break Err(error.into()),
            },
        }
    };
    let left = consumer.shutdown(grace).await;
    // Only a task whose lease has already ended can still be running after a clean shutdown.
    let wait = if left.is_ok() { EXIT_TIME } else { Duration::ZERO };
    while let Ok(Some(ended)) = timeout(wait, shards.join_next()).await {
        result = result.and(outcome(ended));
    }
    shards.shutdown().await;
    result.and(left.map_err(WorkerError::Shutdown))
}

fn outcome<T>(ended: Result<T, JoinError>) -> T {
    ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
