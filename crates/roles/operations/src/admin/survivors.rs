//! The calls between nodes for `anabranch group recover`.

use super::NodeOperations;
use crate::monitor::Survey;
use crate::operations::OperationError;
use anabranch_admin_api::{RecoverGroups, RecoveryStatus};
use anabranch_backup::RestoredMark;
use anabranch_cluster::{Hold, KnownPeers, NodeError, PeerLinks, RecoveryNode, Survivor};
use anabranch_metadata::{CatalogRecoverer, RecoveryRejected};
use anabranch_storage::{HostingError, Storage};
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::future::{BoxFuture, Shared, join, join_all};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The client waits 30 s for the whole call.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(20);
/// A slow node must not delay the health report.
const MARKS_TIMEOUT: Duration = Duration::from_secs(1);
/// An outage of the store must not prevent a recovery.
const TIER_TIMEOUT: Duration = Duration::from_secs(5);

/// The start of the data groups' replicas. Below the floor of the feature level, only a recovery awaits it, so that an
/// older build can still open them.
pub type ReplicaStart = Shared<BoxFuture<'static, Result<(), Arc<HostingError>>>>;

#[derive(Clone)]
pub struct RecoveryParts {
    pub catalog: CatalogRecoverer,
    pub peers: Arc<KnownPeers>,
    /// Held while this node plans or begins a recovery of the catalog.
    pub turn: Arc<tokio::sync::Mutex<()>>,
    pub links: PeerLinks,
    pub hold: Hold,
    pub storage: Arc<Storage>,
    pub replicas: ReplicaStart,
    pub mark: Arc<Mutex<Option<RestoredMark>>>,
    pub feature_level: u16,
}

/// Calls and replies are JSON, like the documents that they carry.
#[derive(Serialize, Deserialize)]
enum Call {
    Inspect {
        reads_stores: bool,
    },
    /// For the node with the latest catalog.
    Recover(RecoverGroups),
}

fn encode(message: &impl Serialize) -> Result<Bytes, NodeError> {
    serde_json::to_vec(message).map(Bytes::from).map_err(NodeError::unavailable)
}

impl RecoveryNode for NodeOperations {
    fn serve_recovery(&self, call: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move {
            match serde_json::from_slice(&call).map_err(NodeError::unavailable)? {
                Call::Inspect { reads_stores } => encode(&self.inspect_own(reads_stores).await?),
                Call::Recover(request) => encode(&self.recover(request, false).await),
            }
        })
    }
}

impl NodeOperations {
    pub(super) fn awaited_mark(&self) -> Option<u128> {
        // The catalog has only the marks of its latest recovery, so it cannot show that an earlier one released this node.
        // The hold can outlast that recovery, but the plan of the next one calls this first.
        let mut mark = self.recovery.mark.lock();
        mark.take_if(|mark| !self.recovery.hold.is_held() || self.view.load().map.has_recovered(mark.0));
        mark.map(|mark| mark.0)
    }

    /// The next step, if this node is marked as restored, or lacks a catalog because others are.
    pub(super) async fn unfinished_restore(&self, survey: &Survey) -> Option<String> {
        if self.awaited_mark().is_some() {
            return Some(Hold::REASON.to_owned());
        }
        if survey.catalog_version.is_some() {
            return None;
        }
        let others: Vec<NodeId> = survey.reports.keys().copied().filter(|node| *node != self.this).collect();
        let (survivors, _) = tokio::time::timeout(MARKS_TIMEOUT, self.inspect(others, false)).await.ok()?;
        let has_marked = survivors.values().filter_map(|own| own.mark).any(|mark| !survey.map.has_recovered(mark));
        has_marked.then(|| RecoveryRejected::Unmarked(self.this).to_string())
    }

    async fn inspect_own(&self, reads_stores: bool) -> Result<Survivor, NodeError> {
        let RecoveryParts { catalog, storage, replicas, feature_level, .. } = &self.recovery;
        if reads_stores {
            replicas.clone().await.map_err(NodeError::unavailable)?;
        }
        let mut survivor = Survivor {
            feature_level: *feature_level,
            mark: self.awaited_mark(),
            catalog: catalog.position().await.map_err(NodeError::unavailable)?,
            replicas: storage.replica_facts(reads_stores).await?,
            ..Survivor::default()
        };
        if let Some(tier) = storage.own_tier().filter(|_| reads_stores) {
            let map = self.view.load().map.clone();
            let streams = tokio::time::timeout(TIER_TIMEOUT, tier.unexpected_folders(&self.view));
            let (streams, unknown) =
                join(streams, tokio::time::timeout(TIER_TIMEOUT, tier.unknown_folders(&map))).await;
            // The plan reports a failure.
            survivor.unknown_folders = unknown.ok().and_then(Result::ok);
            match streams {
                Ok(Ok(folders)) => survivor.tier_folders = folders,
                cause => tracing::warn!(?cause, "cannot look for streams that were tiered after the surviving catalog"),
            }
        }
        Ok(survivor)
    }

    async fn call<T: DeserializeOwned>(&self, node: NodeId, call: Call) -> Result<T, NodeError> {
        let call = encode(&call)?;
        let remote = self.recovery.links.metadata(node);
        let reply = if node == self.this { self.serve_recovery(call) } else { remote.recover(call) };
        serde_json::from_slice(&reply.await?).map_err(NodeError::unavailable)
    }

    /// Returns the reports of `nodes`, and one failure if there is any.
    pub(super) async fn inspect(
        &self,
        nodes: Vec<NodeId>,
        reads_stores: bool,
    ) -> (BTreeMap<NodeId, Survivor>, Result<(), OperationError>) {
        let inspect = |node| tokio::time::timeout(INSPECT_TIMEOUT, self.call(node, Call::Inspect { reads_stores }));
        let calls: Vec<_> = nodes.iter().copied().map(inspect).collect();
        let replies = join_all(calls).await;

        let mut survivors = BTreeMap::new();
        let mut outcome = Ok(());
        for (node, reply) in nodes.into_iter().zip(replies) {
            match reply.map_err(NodeError::unavailable).flatten() {
                Ok(survivor) => drop(survivors.insert(node, survivor)),
                Err(error) => {
                    outcome = Err(OperationError::Unavailable(format!(
                        "cannot inspect node {node}: {error}. Wait until it has started, upgrade it if its build is \
                         older, or use `anabranch backup salvage`"
                    )));
                }
            }
        }
        (survivors, outcome)
    }

    pub(super) async fn forward(&self, node: NodeId, request: RecoverGroups) -> Result<RecoveryStatus, OperationError> {
        let failed =
            |error| OperationError::Unavailable(format!("node {node} has the latest catalog, and fails: {error}"));
        self.call(node, Call::Recover(request)).await.map_err(failed)?
    }
}
