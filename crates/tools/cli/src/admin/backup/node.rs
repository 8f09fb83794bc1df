//! The connection of a backup command to the cluster.

use crate::admin::client::{AdminClient, CallError};
use crate::admin::waiting::{Progress, wait};
use crate::output::note;
use anabranch_backup::{BackupError, Node};
use anabranch_runtime::Env;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::Notify;

/// How long a call is retried while the cluster is unavailable. A node can restart in that time.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(120);
/// The first pause between attempts. It doubles up to [`PAUSE_MAX`].
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause between attempts. Only attempts that are this far apart are reported.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// A series ends if its key is rejected for so long. Nodes disagree about a new key during a rolling restart.
const REJECTED_MAX: Duration = Duration::from_secs(60);

pub(super) struct RetryingNode {
    client: AdminClient,
    env: Env,
    /// Nothing is retried until a node has responded, because the endpoints are probably wrong.
    has_responded: Cell<bool>,
    /// Signals that a node has rejected the key.
    rejected: Notify,
}

impl RetryingNode {
    pub fn new(client: AdminClient) -> Self {
        RetryingNode { client, env: Env::system(), has_responded: Cell::new(false), rejected: Notify::new() }
    }

    /// Resolves once the cluster keeps rejecting the key. It does not wait for the next backup, which may be a day away.
    pub async fn lasting_rejection(&self) -> CallError {
        loop {
            self.rejected.notified().await;
            let until = self.env.clock.monotonic() + REJECTED_MAX;
            // A node checks the key before it finds that this message is empty.
            while let Some(error) =
                self.client.call_backup(Bytes::new()).await.err().filter(CallError::is_about_credentials)
            {
                if self.env.clock.monotonic() >= until {
                    return error;
                }
                self.env.sleep(PAUSE_MAX).await;
            }
        }
    }

    /// Any response will do, because a cluster that is unhealthy needs its backup most.
    pub async fn wait_for_response(&self) -> Result<(), CallError> {
        let poll = async || match self.client.status().await {
            Err(CallError::Unreachable(cause)) => Ok(Progress::At(format!("waiting for the cluster: {cause}"))),
            _ => Ok(Progress::Finished),
        };
        wait(&self.env, poll, note).await
    }
}

impl Node for RetryingNode {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            let env = &self.env;
            let until = env.clock.monotonic() + UNAVAILABLE_MAX;
            let mut pause = PAUSE_FIRST;
            loop {
                let result = self.client.call_backup(message.clone()).await;
                if !matches!(result, Err(CallError::Unreachable(_))) {
                    self.has_responded.set(true);
                }
                let error = match result {
                    Ok(reply) => return Ok(reply),
                    Err(error) => error,
                };

                if error.is_about_credentials() {
                    self.rejected.notify_one();
                }
                if !error.is_retryable() || !self.has_responded.get() || env.clock.monotonic() >= until {
                    let reason = if let CallError::Rejected { reason, .. } = error { reason } else { None };
                    return Err(BackupError::of_call(reason, error.to_string()));
                }
                if pause == PAUSE_MAX {
                    note(&format!("{error}; retrying"));
                }
                env.sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        })
    }
}
