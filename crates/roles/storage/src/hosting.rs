//! Starts and deletes this node's replicas to match the catalog.
//!
//! A replica starts when the catalog places it here. Its data is deleted only when the catalog marks it retired (D8).
//! Data that the catalog does not mention is left alone. A corrupt replica that cannot start is reported instead, if
//! its group has other members.

use crate::error::HostError;
use crate::hosted_group::{HostParts, HostedGroup};
use crate::split::is_pending_child;
use crate::storage::Storage;
use anabranch_catalog::{ForgetReplica, Group as GroupRow, Replica, ReplicaState, ShardMap};
use anabranch_cluster::{MetadataNode, Replicas, Router, ViewWatch, propose, reconcile_members};
use anabranch_runtime::{Env, OnFailure};
use anabranch_store::{ProviderError, Store};
use anabranch_types::{GroupId, NodeId, ReplicaId};
use anabranch_walog::GroupLog;
use futures::future::BoxFuture;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// How often a failed start or deletion is retried.
const RETRY_EVERY: Duration = Duration::from_secs(2);

/// Where replicas keep their log and their state.
pub trait ReplicaFiles: Send + Sync + 'static {
    /// Opens the log and state of replica `own`, creating them if the replica is new.
    fn open(&self, group: &GroupRow, own: Replica, map: &ShardMap) -> BoxFuture<'_, Result<HostParts, FilesError>>;

    /// Durably creates the state of `child` as a fork of `parent`. Fails if `child` has any state.
    fn fork(&self, parent: Arc<dyn Store>, child: GroupId) -> BoxFuture<'_, Result<(), FilesError>>;

    /// Permanently deletes the data of `group`. Idempotent.
    fn delete(&self, group: GroupId) -> BoxFuture<'_, Result<(), FilesError>>;
}

/// Files of a replica could not be opened or deleted.
pub type FilesError = Box<dyn Error + Send + Sync>;

/// A group member has neither log nor state. It must not restart empty under its old replica id (D8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("replica {replica} of group {group} has lost its log and its state")]
pub struct ReplicaLost {
    pub group: GroupId,
    pub replica: ReplicaId,
}

/// Computes [`HostParts::initial_members`] for replica `own`. A single-member group bootstraps itself. Every other
/// replica gets its membership from the leader.
///
/// # Errors
/// [`ReplicaLost`] if the replica has lost its data.
pub fn initial_members(
    group: &GroupRow,
    own: Replica,
    map: &ShardMap,
    log: &GroupLog,
) -> Result<Vec<(ReplicaId, NodeId)>, ReplicaLost> {
    if map.is_halted(group.id) || is_pending_child(map, group.id) {
        return Ok(Vec::new());
    }
    let mut members: Vec<_> = group.members().map(|replica| (replica.id, replica.node)).collect();
    if own.state != ReplicaState::Member || members.len() != 1 {
        members.clear();
    }

    // The state of a quarantined log is unreliable, and the replica's start reports the quarantine.
    let is_quarantined = log.quarantine().is_some_and(|quarantine| quarantine.group.is_some());
    let is_new = !is_quarantined && log.state().last.is_none() && log.state().purged.is_none();
    let holds_shards = map.holds_shards(group.id);
    let is_lost = is_new && own.state == ReplicaState::Member && (members.is_empty() || holds_shards);
    #[cfg(feature = "planted-bugs")]
    let is_lost = is_lost && !anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ReusesReplica);
    if is_lost { Err(ReplicaLost { group: group.id, replica: own.id }) } else { Ok(members) }
}

/// A replica could not be started.
#[derive(Debug, thiserror::Error)]
pub enum HostingError {
    /// Its files are not usable.
    #[error(transparent)]
    Files(FilesError),
    #[error(transparent)]
    Host(#[from] HostError),
}

impl HostingError {
    /// The corruption that caused this error, if any.
    pub(crate) fn corruption(&self) -> Option<String> {
        match self {
            HostingError::Files(error) => {
                let first: &(dyn Error + 'static) = &**error;
                let mut causes = std::iter::successors(Some(first), |cause| (*cause).source());
                let store = causes.find_map(|cause| cause.downcast_ref::<ProviderError>())?;
                store.is_corruption().then(|| store.to_string())
            }
            HostingError::Host(error) => matches!(error, HostError::Corrupt(_)).then(|| error.to_string()),
        }
    }
}

/// Reconciles one node's replicas with the catalog.
#[derive(Clone)]
pub struct Hosting {
    pub node: NodeId,
    pub storage: Arc<Storage>,
    /// Makes the replicas reachable for other nodes.
    pub replicas: Replicas,
    /// This node's view of the catalog.
    pub view: ViewWatch,
    /// Receives reports of completed steps.
    pub metadata: Arc<dyn MetadataNode>,
    /// Used to query the clocks of other nodes.
    pub router: Router,
    /// Opens and deletes replica data.
    pub files: Arc<dyn ReplicaFiles>,
    /// The node's clock, randomness and tasks.
    pub env: Env,
}

impl Hosting {
    /// Concurrently starts every replica that the catalog places here.
    ///
    /// # Errors
    /// The first [`HostingError`], except corruption that other members can repair. Replicas that have started keep
    /// running.
    pub fn start_all(&self) -> BoxFuture<'_, Result<(), HostingError>> {
        Box::pin(async move {
            let view = self.view.load();
            let rows = self.missing(&view.map);
            futures::future::try_join_all(rows.iter().map(|(row, own)| self.start(row, *own, &view.map))).await?;
            Ok(())
        })
    }

    /// Starts the scrub and the tier, and follows the catalog until the node stops, retrying failed steps.
    pub fn follow(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.storage.start_scrub();
            crate::tier::start(&self);
            self.env.tasks.until_stopped(self.reconcile_forever()).await;
        })
    }

    async fn reconcile_forever(&self) {
        let mut changes = self.view.changes();
        loop {
            self.reconcile().await;
            tokio::select! {
                () = self.env.sleep(RETRY_EVERY) => {}
                Ok(()) = changes.changed() => {}
            }
        }
    }

    async fn reconcile(&self) {
        let view = self.view.load();
        let own_in = |group: GroupId| view.map.group(group).and_then(|row| row.replica_on(self.node)).map(|own| own.id);
        self.storage.stopped.retain(|group, replica| own_in(group) == Some(replica));
        self.recover(&view.map).await;
        self.start_seeds(&view.map);

        for (row, own) in self.missing(&view.map) {
            match self.start(&row, own, &view.map).await {
                Ok(()) if self.storage.stopped.contains(own.id) => {}
                Ok(()) => tracing::info!(group = %row.id, replica = %own.id, "replica started"),
                Err(error) => {
                    tracing::warn!(group = %row.id, replica = %own.id, %error, "failed to start replica; will retry")
                }
            }
        }

        for (group, own) in self.retired(&view.map) {
            match self.delete(group, own).await {
                Ok(()) => tracing::info!(%group, replica = %own.id, "deleted the data of a retired replica"),
                Err(error) => {
                    tracing::warn!(%group, replica = %own.id, %error, "failed to delete retired replica; will retry")
                }
            }
        }
        self.flush_fallbacks(&view.map).await;
    }

    /// The data groups whose replica on this node is not running, unless corruption or a recovery has stopped it.
    fn missing(&self, map: &ShardMap) -> Vec<(GroupRow, Replica)> {
        let placed = hosted_groups(map).filter_map(|row| Some((row.clone(), *row.replica_on(self.node)?)));
        placed
            .filter(|(row, _)| !map.is_halted(row.id))
            .filter(|(row, _)| !self.storage.seeds.is_running(row.id))
            .filter(|(row, own)| self.storage.hosted(row.id).is_none() && !self.storage.stopped.contains(own.id))
            .collect()
    }

    fn retired(&self, map: &ShardMap) -> Vec<(GroupId, Replica)> {
        let of = |row: &GroupRow| {
            let retired = |replica: &&Replica| replica.node == self.node && replica.state == ReplicaState::Retired;
            row.replicas.iter().find(retired).filter(|own| map.fallback(row.id) != Some(*own)).map(|own| (row.id, *own))
        };
        let rows = hosted_groups(map).chain(map.retired_groups());
        rows.filter(|row| !self.storage.seeds.is_running(row.id)).filter_map(of).collect()
    }

    /// Starts the replica, or records that it is corrupt if the group has another member or is being recovered.
    async fn start(&self, row: &GroupRow, own: Replica, map: &ShardMap) -> Result<(), HostingError> {
        let Err(error) = self.open_and_host(row, own, map).await else { return Ok(()) };
        let has_others = row.members().any(|member| member.id != own.id);
        let Some(reason) = error.corruption().filter(|_| has_others || map.is_recovering(row.id)) else {
            return Err(error);
        };
        self.storage.stopped.insert(row.id, own.id, &reason);
        Ok(())
    }

    async fn open_and_host(&self, row: &GroupRow, own: Replica, map: &ShardMap) -> Result<(), HostingError> {
        let parts = self.files.open(row, own, map).await.map_err(HostingError::Files)?;
        let host = self.storage.host(parts, self.router.clone()).await?;
        if map.coordination_group() == Some(row.id) {
            crate::coordination::start(&host, self.view.clone());
        }
        self.connect(&host);
        Ok(())
    }

    /// Makes a running replica reachable, and has it follow the catalog's members.
    pub(crate) fn connect(&self, host: &HostedGroup) {
        self.replicas.insert(Arc::new(host.group().clone()));
        let view = self.view.clone();
        let metadata = Arc::clone(&self.metadata);
        let env = host.env().clone();
        let members = reconcile_members(host.group().clone(), view, metadata, env);
        host.env().tasks.spawn_until_stopped("membership", OnFailure::ShutDown, members);
    }

    async fn delete(&self, group: GroupId, own: Replica) -> Result<(), FilesError> {
        self.replicas.remove(group, own.id);
        self.storage.remove(group).await;
        self.files.delete(group).await?;
        let forgotten = propose(&*self.metadata, &ForgetReplica { group, replica: own.id }).await?;
        forgotten.map(drop).map_err(|rejection| rejection.to_string().into())
    }
}

fn hosted_groups(map: &ShardMap) -> impl Iterator<Item = &GroupRow> {
    map.groups().filter(|row| row.id != GroupId::METADATA)
}
