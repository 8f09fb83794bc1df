//! Admits expensive table requests one at a time, and lets the tables take turns.

use anabranch_cluster::{Cause, NodeError};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex as Queue, OwnedMutexGuard};

/// Shorter than a gateway's timeout, so that the gateway learns that its request had no effect.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Only the first request of each table waits in `next`, so a request waits for at most one of each other table.
#[derive(Default)]
pub(super) struct Turns {
    tables: Mutex<BTreeMap<String, Weak<Queue<()>>>>,
    next: Arc<Queue<()>>,
}

/// The permission to run one expensive request. The work must hold it, because it continues if its caller leaves.
pub(super) struct Turn {
    _guards: [OwnedMutexGuard<()>; 2],
}

impl Turns {
    /// # Errors
    /// [`Cause::TablesBusy`] after [`WAIT_MAX`].
    pub async fn take(&self, table: &str) -> Result<Turn, NodeError> {
        let own = self.queue_of(table);
        let wait = async { Turn { _guards: [own.lock_owned().await, Arc::clone(&self.next).lock_owned().await] } };
        tokio::time::timeout(WAIT_MAX, wait).await.map_err(|_| NodeError::Unavailable(Cause::TablesBusy))
    }

    fn queue_of(&self, table: &str) -> Arc<Queue<()>> {
        let mut tables = self.tables.lock();
        tables.get(table).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::default();
            tables.retain(|_, other| other.strong_count() > 0);
            tables.insert(table.to_owned(), Arc::downgrade(&queue));
            queue
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_table_waits_for_one_request_of_a_burst_whose_excess_is_throttled() {
        let (turns, served) = (&Turns::default(), &Mutex::new(Vec::new()));
        let requests = ["burst"; 9].into_iter().chain(["leases"]).map(|table| async move {
            let _turn = turns.take(table).await?;
            served.lock().push(table);
            tokio::time::timeout(WAIT_MAX * 3 / 10, std::future::pending::<()>()).await.expect_err("the work ends");
            Ok::<_, NodeError>(())
        });
        let results = futures::future::join_all(requests).await;
        assert_eq!(*served.lock(), ["burst", "leases", "burst", "burst"]);
        let is_throttled = |result: &&_| matches!(result, Err(NodeError::Unavailable(Cause::TablesBusy)));
        assert_eq!(results.iter().filter(is_throttled).count(), 6);
    }
}
