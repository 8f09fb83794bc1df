//! The calls of a command to its node.

use crate::call::Call;
use crate::error::{BackupError, failed, unreadable};
use anabranch_cluster::{pack, unpack};
use anabranch_coordination::{Snapshot, decode};
use anabranch_runtime::Env;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::de::DeserializeOwned;

/// How many shards of a stream are exported or imported at once.
pub(crate) const SHARDS_AT_ONCE: usize = 4;
/// How many streams are backed up or restored at once. One with few records mostly waits for the store.
pub(crate) const STREAMS_AT_ONCE: usize = 32;
/// How often a snapshot of the coordination group is started. A change of its leader loses the snapshot.
const SNAPSHOT_ATTEMPTS: u32 = 5;

/// The connection to a node's [`BackupService`](crate::BackupService).
pub trait Node {
    /// Sends one call, and retries it for a while if the cluster is unavailable. [`BackupError::of_call`] converts a
    /// failure.
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>>;
}

impl dyn Node + '_ {
    /// Returns the reply's header and payload.
    pub(crate) async fn query<T: DeserializeOwned>(
        &self,
        call: Call,
        payload: &[u8],
    ) -> Result<(T, Bytes), BackupError> {
        let reply = self.call(pack(&call, payload)).await?;
        unpack(&reply).map_err(|error| BackupError::UnknownCall(error.to_string()))
    }

    /// Sends a call whose reply is empty.
    pub(crate) async fn run(&self, call: Call, payload: &[u8]) -> Result<(), BackupError> {
        self.call(pack(&call, payload)).await.map(drop)
    }

    /// Reads all tables and consumer groups at one point in time.
    pub(crate) async fn coordination(&self, env: &Env) -> Result<Snapshot, BackupError> {
        for _ in 0..SNAPSHOT_ATTEMPTS {
            let snapshot = env.random.u128();
            let mut bytes = Vec::<u8>::new();
            loop {
                let call = Call::ExportCoordination { snapshot, offset: bytes.len() as u64 };
                let (size, page) = self.query::<Option<u64>>(call, &[]).await?;
                let Some(size) = size.filter(|_| !page.is_empty()) else { break };
                bytes.extend_from_slice(&page);
                if bytes.len() as u64 >= size {
                    return decode(&bytes).map_err(unreadable);
                }
            }
        }
        failed("cannot read the tables: their leader keeps changing, or another backup is running")
    }
}
