//! What a backup and a restore share: the node, the repository and progress reports.

use crate::call::Call;
use crate::error::{BackupError, unreadable};
use crate::repository::Repository;
use anabranch_cluster::{pack, unpack};
use anabranch_coordination::{Snapshot, decode};
use anabranch_runtime::Env;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::time::Duration;

/// How many shards are exported or imported at once.
pub(crate) const SHARDS_AT_ONCE: usize = 4;
/// The shortest time between two progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How often a snapshot of the coordination group is started. A change of its leader loses the snapshot.
const SNAPSHOT_ATTEMPTS: u32 = 5;

/// The connection to a node's [`BackupService`](crate::BackupService).
pub trait Node {
    /// Sends one call, and retries it for a while if the cluster is unavailable.
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>>;
}

/// One run of a backup command.
pub struct Job<'a> {
    pub(crate) repository: &'a Repository,
    node: &'a dyn Node,
    pub(crate) env: &'a Env,
    pub(crate) report: &'a dyn Fn(&str),
    /// Monotonic time.
    next_report: Cell<Duration>,
}

impl<'a> Job<'a> {
    /// Creates a job that passes lines of progress to `report`.
    pub fn new(repository: &'a Repository, node: &'a dyn Node, env: &'a Env, report: &'a dyn Fn(&str)) -> Self {
        Job { repository, node, env, report, next_report: Cell::default() }
    }

    /// Returns the reply's header and payload.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        call: Call,
        payload: &[u8],
    ) -> Result<(T, Bytes), BackupError> {
        unpack(&self.node.call(pack(&call, payload)).await?).map_err(unreadable)
    }

    /// Sends a call whose reply is empty.
    pub(crate) async fn run(&self, call: Call, payload: &[u8]) -> Result<(), BackupError> {
        self.node.call(pack(&call, payload)).await.map(drop)
    }

    /// Reports a line, unless another was reported recently.
    pub(crate) fn progress(&self, line: impl FnOnce() -> String) {
        let now = self.env.clock.monotonic();
        if now >= self.next_report.get() {
            self.next_report.set(now + REPORT_INTERVAL);
            (self.report)(&line());
        }
    }

    /// Reads all tables and consumer groups at one point in time.
    pub(crate) async fn coordination(&self) -> Result<Snapshot, BackupError> {
        for _ in 0..SNAPSHOT_ATTEMPTS {
            let (snapshot, mut bytes) = (self.env.random.u128(), Vec::<u8>::new());
            loop {
                let call = Call::ExportCoordination { snapshot, offset: bytes.len() as u64 };
                let (size, page) = self.call::<Option<u64>>(call, &[]).await?;
                let Some(size) = size.filter(|_| !page.is_empty()) else { break };
                bytes.extend_from_slice(&page);
                if bytes.len() as u64 >= size {
                    return decode(&bytes).map_err(unreadable);
                }
            }
        }
        let reason = "cannot read the tables: their leader keeps changing, or another backup is running";
        Err(BackupError::Failed(reason.to_owned()))
    }
}

/// A size for progress reports.
pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}
