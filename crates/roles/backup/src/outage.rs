//! Lets a backup continue while some replication groups have no majority.

use crate::call::Call;
use crate::create::Start;
use crate::error::{BackupError, survivable, unreadable};
use crate::job::Job;
use crate::manifest::State;
use crate::node::Node;
use anabranch_types::{Monotonic, Timestamp};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::cell::{Cell, OnceCell};
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The exports of one backup. They fail with [`BackupError::NoMajority`] once `wait` has passed since the first such reply.
pub(crate) struct Exports<'a> {
    job: &'a Job<'a>,
    pub node: &'a dyn Node,
    wait: Duration,
    waits_until: OnceCell<Monotonic>,
    /// Whether an image may show a shard as open that a stalled reshard has sealed.
    pub has_stalled_reshard: Cell<bool>,
}

impl<'a> Exports<'a> {
    pub fn new(job: &'a Job<'a>, node: &'a dyn Node, wait: Duration) -> Self {
        let waits_until = OnceCell::new();
        Exports { job, node, wait, waits_until, has_stalled_reshard: Cell::new(false) }
    }

    fn may_wait(&self) -> bool {
        let now = self.job.env.clock.monotonic();
        now < *self.waits_until.get_or_init(|| now + self.wait)
    }
}

impl Node for Exports<'_> {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            loop {
                match self.node.query::<bool>(Call::UnlessDown, &message).await? {
                    (true, reply) => return Ok(reply),
                    _ if self.may_wait() => {
                        self.job.progress(|| "waiting for a replication group that has no majority".to_owned());
                        self.job.env.sleep(RETRY_INTERVAL).await;
                    }
                    (_, reply) if reply.is_empty() => return Err(BackupError::NoMajority),
                    (_, image) => {
                        self.has_stalled_reshard.set(true);
                        return Ok(image);
                    }
                }
            }
        })
    }
}

/// Separates a group without a majority, which a backup survives, from other failures.
pub(crate) fn available<T>(result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
    match result {
        Err(BackupError::NoMajority) => Ok(None),
        other => other.map(Some),
    }
}

impl Job<'_> {
    /// The state of the cluster's previous backup and the time of its tables. Empty if there is no readable one.
    pub(crate) async fn previous_state(&self, start: &Start) -> Result<(State, Timestamp), BackupError> {
        let Some(manifest) = self.newest(start.cluster.id, &start.ids).await?.own else {
            return Ok(Default::default());
        };
        let Ok(body) = survivable(self.repository.read(&manifest.state).await)? else { return Ok(Default::default()) };
        let (state, origin) = State::decode(&body, manifest.created).map_err(unreadable)?;
        Ok((state, origin.coordination))
    }
}
