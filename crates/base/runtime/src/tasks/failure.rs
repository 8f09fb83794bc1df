//! Task failures and how they are reported.

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// What a task's failure means for the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailure {
    /// The task is critical. [`crate::TaskGroup::failure`] resolves and the node shuts down in order.
    ShutDown,
    /// Only this task's work is lost. A warning is logged.
    Log,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("task {task} of {group} failed: {cause}")]
pub struct TaskFailure {
    pub task: &'static str,
    pub group: &'static str,
    pub cause: FailureCause,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FailureCause {
    #[error("{0}")]
    Error(String),
    #[error("panic: {0}")]
    Panic(String),
}

/// Holds the first reported failure and wakes its waiters.
#[derive(Default)]
pub(super) struct FirstFailure {
    failure: Mutex<Option<TaskFailure>>,
    reported: CancellationToken,
}

impl FirstFailure {
    /// Stores `failure` if it is the first.
    pub(super) fn report(&self, failure: TaskFailure) {
        self.failure.lock().get_or_insert(failure);
        self.reported.cancel();
    }

    /// Waits for a failure. Cancel-safe.
    pub(super) async fn wait(&self) -> TaskFailure {
        self.reported.cancelled().await;
        self.failure.lock().clone().expect("the failure is stored before the token is cancelled")
    }
}
