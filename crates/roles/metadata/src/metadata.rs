//! The metadata service of a node.

use crate::controllers::repair::Observations;
use crate::controllers::{
    expired_shards, flush, leaders, on_demand, outages, placement, reconcile, reshard, scrub, splits, token_keys, usage,
};
use crate::error::GroupStopped;
use crate::forming::ListedPeers;
use crate::machine::CatalogStore;
use crate::propose::{check_gate, check_leader, not_leader, propose_encoded};
use crate::{create_stream, delete_stream, set_retention};
use anabranch_catalog::{
    CommandKind, CreateAutoStream, CreateOnDemandStream, CreateStreamWithSettings, PlacementOptions, Usage,
};
use anabranch_cluster::{
    CreateStreamReply, GroupReport, MetadataNode, NodeError, ReportPoll, Router, ViewWatch, Vitals, Writable,
};
use anabranch_consensus::{BarrierError, Group};
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{AccountId, MapVersion, NodeId, RequestId, StreamName, limits};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, watch};

/// A replica of the metadata group and its controllers. Cheap to clone.
#[derive(Clone)]
pub struct Metadata {
    pub(crate) group: Group,
    pub(crate) view: ViewWatch,
    pub(crate) writable: Writable,
    /// The limit of open shards per account.
    pub(crate) shards_max: u32,
    /// The latest measurements. `None` until this replica leads and has collected them.
    pub(crate) usage: watch::Sender<Option<Arc<Usage>>>,
    pub(crate) placement: PlacementOptions,
    pub(crate) listed: ListedPeers,
    /// What the nodes have reported about their replicas.
    pub(crate) observations: watch::Sender<Observations>,
    /// The polls of the leader controller, as they start.
    pub(crate) polls: broadcast::Sender<ReportPoll>,
    /// How long a node may be down before its replicas are replaced. `None` never replaces them.
    pub(crate) replace_down_after: Option<Duration>,
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) env: Env,
}

impl Metadata {
    /// Wraps a started replica. `view` must be its machine's view. `writable` is the node's write switch.
    pub fn new(group: Group, view: ViewWatch, writable: Writable, env: Env) -> Self {
        let usage = watch::Sender::new(None);
        let shards_max = limits::SHARDS_PER_ACCOUNT_MAX;
        let observations = watch::Sender::new(Observations::default());
        let vitals = Arc::default();
        Metadata {
            group,
            view,
            writable,
            shards_max,
            usage,
            placement: PlacementOptions::default(),
            listed: ListedPeers::default(),
            observations,
            polls: broadcast::Sender::new(1),
            replace_down_after: None,
            vitals,
            env,
        }
    }

    /// Sets the limit of open shards per account.
    pub fn with_shards_max(self, shards_max: u32) -> Self {
        Metadata { shards_max, ..self }
    }

    /// Sets how long a node may be down before its replicas are replaced. By default they never are.
    pub fn with_replace_down_after(self, replace_down_after: Option<Duration>) -> Self {
        Metadata { replace_down_after, ..self }
    }

    /// Sets the targets and thresholds of placement.
    pub fn with_placement(self, placement: PlacementOptions) -> Self {
        Metadata { placement, ..self }
    }

    /// Sets the nodes from which the cluster forms. Its first stream waits for their replicas.
    pub fn with_listed_peers(self, listed: ListedPeers) -> Self {
        Metadata { listed, ..self }
    }

    /// Sets where the leader controller learns of slow disks.
    pub fn with_vitals(self, vitals: Arc<Vitals>) -> Self {
        Metadata { vitals, ..self }
    }

    /// Starts to verify the files of `store`, which must be that of this replica's machine, at intervals of `every`.
    pub fn start_scrub(&self, store: CatalogStore, every: Duration) {
        self.env.tasks.spawn_until_stopped("catalog-scrub", OnFailure::Log, scrub::run(self.clone(), store, every));
    }

    /// The condition of all nodes, as this one knows it.
    pub fn vitals(&self) -> &Vitals {
        &self.vitals
    }

    /// The view that gateways route by.
    pub fn view(&self) -> ViewWatch {
        self.view.clone()
    }

    /// Creates the service, which reaches storage nodes through `router`.
    pub fn service(&self, router: Router) -> MetadataService {
        MetadataService { metadata: self.clone(), router }
    }

    /// Starts the controllers, which act while this replica leads and finish what earlier leaders began. The storage
    /// role must already be serving.
    ///
    /// A single-node cluster first finishes its unfinished streams, as far as it can. A larger cluster does not wait,
    /// because its groups may lack a majority until more nodes have started.
    pub fn start_controllers<'a>(&'a self, service: &'a MetadataService) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let tasks = &self.env.tasks;
            // An unfinished retention change can wait for a split.
            tasks.spawn_until_stopped("splits", OnFailure::ShutDown, splits::run(service.clone()));
            if self.group.is_alone().await && self.view.load().map.nodes().count() == 1 {
                reconcile::finish_all(service).await;
            }

            tasks.spawn_until_stopped("placement", OnFailure::ShutDown, placement::run(service.clone()));
            tasks.spawn_until_stopped("leaders", OnFailure::ShutDown, leaders::run(service.clone()));
            tasks.spawn_until_stopped("reconcile", OnFailure::ShutDown, reconcile::run(service.clone()));
            tasks.spawn_until_stopped("reshard", OnFailure::ShutDown, reshard::run(service.clone()));
            tasks.spawn_until_stopped("expired-shards", OnFailure::ShutDown, expired_shards::run(service.clone()));
            tasks.spawn_until_stopped("on-demand", OnFailure::ShutDown, on_demand::run(service.clone()));
            tasks.spawn_until_stopped("outages", OnFailure::ShutDown, outages::run(service.clone()));
            tasks.spawn_until_stopped("usage", OnFailure::ShutDown, usage::run(service.clone()));
            tasks.spawn_until_stopped("retention", OnFailure::ShutDown, set_retention::run(service.clone()));
            tasks.spawn("catalog-flush", OnFailure::Log, flush::flush(self.clone()));
            tasks.spawn_until_stopped("token-keys", OnFailure::Log, token_keys::rotate_daily(self.clone()));
            tasks.spawn_until_stopped("metadata-group", OnFailure::ShutDown, self.clone().watch());
        })
    }

    /// The replica's Raft handle.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Shuts the node down if the group stops by itself, which means that its log or state failed.
    async fn watch(self) -> Result<(), GroupStopped> {
        Err(GroupStopped { reason: self.group.stopped().await })
    }

    pub fn report(&self) -> GroupReport {
        self.group.status().into()
    }

    /// Flushes the catalog before a shutdown, so that the next start needs none of its log entries.
    pub async fn flush(&self, store: &CatalogStore) {
        let Some(store) = store.get().filter(|_| self.env.disk_space.fits(flush::FLUSH_SPACE_BYTES)) else { return };
        let flushed = anabranch_runtime::blocking(move || store.flush().map_err(|error| error.to_string())).await;
        if let Err(error) = flushed.unwrap_or_else(|error| Err(error.to_string())) {
            tracing::warn!(error, "failed to flush the catalog at shutdown");
        }
    }

    pub async fn shutdown(&self) {
        self.group.shutdown().await;
    }
}

/// The [`MetadataNode`] of this node: its catalog replica and a router to the storage nodes.
#[derive(Clone)]
pub struct MetadataService {
    pub(crate) metadata: Metadata,
    pub(crate) router: Router,
}

impl MetadataService {
    /// Waits up to `timeout` for the leader controller to start a poll. It polls only on the catalog's voters.
    pub async fn next_poll(&self, timeout: Duration) -> Option<ReportPoll> {
        tokio::time::timeout(timeout, self.metadata.polls.subscribe().recv()).await.ok()?.ok()
    }
}

impl MetadataNode for MetadataService {
    fn leader(&self) -> Option<NodeId> {
        self.metadata.group.status().leader_node()
    }

    fn create_stream(
        &self,
        request: RequestId,
        account: AccountId,
        name: StreamName,
        shards: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        Box::pin(create_stream::create_stream(self, request, account, name, shards))
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move {
            let metadata = &self.metadata;
            check_leader(&metadata.group)?;
            let kind = check_gate(&command, metadata.view.load().feature_level, &metadata.writable)?;
            metadata.check_formed(kind)?;
            let outcome = propose_encoded(&metadata.group, kind, command).await?;
            if kind == CommandKind::CreateOnDemandStream {
                create_stream::finish_proposed::<CreateOnDemandStream>(self, &outcome).await?;
            } else if kind == CommandKind::CreateAutoStream {
                create_stream::finish_proposed::<CreateAutoStream>(self, &outcome).await?;
            } else if kind == CommandKind::CreateStreamWithSettings {
                create_stream::finish_proposed::<CreateStreamWithSettings>(self, &outcome).await?;
            } else if kind == CommandKind::BeginDeleteStreamByUid {
                delete_stream::finish_by_uid(self, &outcome).await?;
            }
            Ok(outcome)
        })
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        Box::pin(async move {
            let group = &self.metadata.group;
            check_leader(group)?;
            group.read_barrier().await.map_err(|error| match error {
                BarrierError::NotLeader { leader } => not_leader(group, leader),
                BarrierError::Unavailable { reason } => NodeError::Unknown { reason },
            })?;
            Ok(self.metadata.view.load().map.version())
        })
    }
}
