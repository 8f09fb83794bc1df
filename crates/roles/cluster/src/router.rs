//! Routes calls to the storage and metadata roles of all nodes, including this one.

pub(crate) mod follower_reads;
pub(crate) mod leader_calls;

use crate::call_deadline;
use crate::error::{Cause, NodeError};
use crate::roles::feed::{FeedPoll, FeedReply};
use crate::roles::metadata::{CreateStreamReply, MetadataNode, propose};
use crate::roles::referral::LeaderRead;
use crate::roles::storage::{Attempt, ReadReply, ReadRequest, StorageNode};
use crate::router::follower_reads::{Follower, ReadOf};
use crate::router::leader_calls::{LeaderCalls, Nodes};
use crate::view::{ClusterView, ViewWatch};
use crate::wire::PeerLinks;
use anabranch_catalog::{BeginDeleteStreamByUid, BeginDeleteStreamByUidError, NodeState};
use anabranch_runtime::Env;
use anabranch_types::{AccountId, GroupId, MapVersion, Monotonic, NodeId, RequestId, StreamName, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

/// Calls the storage nodes that lead groups.
pub type Router = LeaderCalls<dyn StorageNode>;

/// How long a version query looks for the catalog's leader. Short, because a client is usually waiting for a "not
/// found".
const VERSION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a call waits for its effect to appear in this node's view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a metadata call without a deadline. Long, because creating a stream waits for its groups.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a call waits for a new cluster's replicas. The retries of an SDK would end too soon.
const FORMING_TIMEOUT: Duration = Duration::from_secs(20);
const FORMING_PAUSE: Duration = Duration::from_millis(250);

impl Router {
    /// Creates the router of node `this`, with `local` as its own storage role and `links` to the others. Each attempt
    /// looks up a group's nodes in `view`.
    pub fn for_cluster(this: NodeId, local: Arc<dyn StorageNode>, links: PeerLinks, view: ViewWatch, env: Env) -> Self {
        let own_links = links.clone();
        let remote = move |node| Arc::new(links.storage(node)) as Arc<dyn StorageNode>;
        let leader = |local: &dyn StorageNode, group| local.leader(group);
        let nodes = ClusterNodes { this, local, leader, leader_at: Some(reported_leader), remote, view };
        let mut router = LeaderCalls::new(nodes, env);
        router.links = Some(own_links);
        router
    }

    /// One attempt of a client's read on `leader`. A nearer follower may supply the records.
    ///
    /// # Errors
    /// Those of [`StorageNode::read`].
    pub async fn read(&self, leader: Arc<dyn StorageNode>, request: ReadRequest) -> Result<ReadReply, NodeError> {
        let remote = leader.remote_node();
        // If the local replica and the leader are a majority, this saves the heartbeat of the leader's read barrier.
        let confirmation = remote.and(self.nodes.local()).and_then(|local| local.confirmation(request.group));
        let request = ReadRequest { confirmation, ..request };

        match remote.and_then(|leader| self.follower(leader, &request)) {
            // Boxed, so that the reads without a follower stay small.
            Some(follower) => Box::pin(self.follower_reads.read(leader, follower, request)).await,
            None => leader.read(request).await,
        }
    }

    /// One attempt of a feed's poll on `leader`. A follower in this zone may supply the records.
    ///
    /// # Errors
    /// Those of [`StorageNode::feed`].
    pub fn feed<'a>(
        &'a self,
        leader: &'a Arc<dyn StorageNode>,
        group: GroupId,
        poll: FeedPoll,
        read_of: ReadOf<'a>,
    ) -> BoxFuture<'a, Result<Option<FeedReply<ReadReply>>, NodeError>> {
        let near = leader.remote_node().and_then(|leader| self.nodes.in_zone(group, leader));
        match near.and_then(|node| Some((node, self.node(node)?))) {
            Some(follower) => Box::pin(self.follower_reads.feed(leader, follower, group, poll, read_of)),
            None => {
                Box::pin(
                    async move { Ok(leader.feed(group, poll).await?.map(|reply| reply.convert(LeaderRead::served))) },
                )
            }
        }
    }

    fn follower(&self, leader: NodeId, request: &ReadRequest) -> Option<Follower> {
        match self.nodes.in_zone(request.group, leader) {
            Some(node) => Some(Follower::InZone(node, self.node(node)?)),
            None => self.nodes.local().filter(|local| local.has_backlog(request)).cloned().map(Follower::Local),
        }
    }
}

/// A query for the term and the leader of a group.
type LeaderQuery = BoxFuture<'static, Option<(u64, NodeId)>>;

fn reported_leader(node: Arc<dyn StorageNode>, group: GroupId) -> LeaderQuery {
    Box::pin(async move {
        let report = node.report().await.ok()?.into_iter().find(|report| report.group == group)?;
        let leader = report.members.iter().find(|member| Some(member.replica) == report.leader)?;
        // A leader that cannot write is stalled, not slow.
        let is_stalled = report.refuses_writes && leader.replica == report.replica;
        (!is_stalled).then_some((report.term, leader.node))
    })
}

/// The cluster's nodes as this node sees them. A local replica is tried first: that is free and usually names the
/// leader.
struct ClusterNodes<N: ?Sized, L, F> {
    this: NodeId,
    local: Arc<N>,
    /// Returns the leader known to `local`.
    leader: L,
    /// `None` for a role without large writes.
    leader_at: Option<fn(Arc<N>, GroupId) -> LeaderQuery>,
    remote: F,
    view: ViewWatch,
}

impl<N, L, F> Nodes<N> for ClusterNodes<N, L, F>
where
    N: ?Sized + Send + Sync + 'static,
    L: Fn(&N, GroupId) -> Option<NodeId> + Send + Sync + 'static,
    F: Fn(NodeId) -> Arc<N> + Send + Sync + 'static,
{
    fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        let view = self.view.load();
        let hosts = view.map.group(group).into_iter().flat_map(|group| group.voters().map(|replica| replica.node));
        let mut nodes: Vec<NodeId> = hosts.collect();
        nodes.sort_by_key(|node| *node != self.this);
        nodes
    }

    fn node(&self, node: NodeId) -> Option<Arc<N>> {
        if node == self.this {
            return Some(Arc::clone(&self.local));
        }
        self.view.load().map.node(node).map(|_| (self.remote)(node))
    }

    fn present(&self) -> BTreeSet<NodeId> {
        let view = self.view.load();
        view.map.nodes().filter(|node| node.state != NodeState::Lost).map(|node| node.id).collect()
    }

    fn pauses_expiry(&self, now: Timestamp) -> bool {
        self.view.load().map.catalog_recovery().is_some_and(|recovery| recovery.pauses_expiry(now))
    }

    fn local(&self) -> Option<&Arc<N>> {
        Some(&self.local)
    }

    fn in_zone(&self, group: GroupId, leader: NodeId) -> Option<NodeId> {
        let view = self.view.load();
        let zone = &view.map.node(self.this).filter(|this| !this.zone.is_empty() && !this.zone.is_machine())?.zone;
        if view.map.node(leader)?.zone == *zone {
            return None;
        }
        let voters = view.map.group(group)?.voters().filter_map(|replica| view.map.node(replica.node));
        let near = voters.filter(|node| node.zone == *zone && node.state != NodeState::Lost);
        near.map(|node| node.id).min_by_key(|node| *node != self.this)
    }

    fn leader(&self, group: GroupId) -> Option<NodeId> {
        (self.leader)(&self.local, group)
    }

    fn leader_at(&self, node: NodeId, group: GroupId) -> LeaderQuery {
        match self.leader_at.zip(self.node(node)) {
            Some((query, node)) => query(node, group),
            None => Box::pin(std::future::ready(None)),
        }
    }
}

/// Calls the metadata leader. When a stream call returns, its effect is visible in this node's view.
#[derive(Clone)]
pub struct MetadataRouter {
    leaders: LeaderCalls<dyn MetadataNode>,
    view: ViewWatch,
    env: Env,
}

impl MetadataRouter {
    /// Creates the router of node `this`, with `local` as its own metadata role.
    pub fn for_cluster(
        this: NodeId,
        local: Arc<dyn MetadataNode>,
        links: PeerLinks,
        view: ViewWatch,
        env: Env,
    ) -> Self {
        let remote = move |node| Arc::new(links.metadata(node)) as Arc<dyn MetadataNode>;
        let leader = |local: &dyn MetadataNode, _| local.leader();
        let nodes = ClusterNodes { this, local, leader, leader_at: None, remote, view: view.clone() };
        MetadataRouter { leaders: LeaderCalls::new(nodes, env.clone()), view, env }
    }

    async fn call<T, F>(&self, operation: F) -> Result<T, NodeError>
    where
        F: Fn(Arc<dyn MetadataNode>) -> BoxFuture<'static, Result<T, NodeError>>,
    {
        let deadline = self.deadline();
        let held_until = deadline.min(self.env.clock.monotonic() + FORMING_TIMEOUT);
        loop {
            match self.leaders.call(GroupId::METADATA, deadline, &operation).await {
                Err(NodeError::Unavailable(Cause::Forming)) if self.env.clock.monotonic() < held_until => {}
                reply => return reply,
            }
            self.env.sleep(FORMING_PAUSE).await;
        }
    }

    /// The deadline of the current call.
    fn deadline(&self) -> Monotonic {
        let now = self.env.clock.monotonic();
        now + call_deadline::left(now).unwrap_or(METADATA_TIMEOUT)
    }

    /// Waits up to [`VIEW_TIMEOUT`] for this node's view to satisfy `is_seen`. Returns whether it did.
    async fn wait_for_view(&self, is_seen: impl Fn(&ClusterView) -> bool) -> bool {
        let seen = self.view.wait_within(VIEW_TIMEOUT, is_seen).await.is_some();
        if !seen {
            tracing::warn!("this node's view of the catalog lags behind the leader's");
        }
        seen
    }

    /// Queries the leader's catalog version until `deadline`. Also returns whether this node's view has reached it.
    async fn newest(&self, deadline: Monotonic) -> Result<(MapVersion, bool), NodeError> {
        let query = |node: Arc<dyn MetadataNode>| async move { node.version().await };
        let version = self.leaders.call(GroupId::METADATA, deadline, query).await?;
        Ok((version, self.wait_for_view(|view| view.map.version() >= version).await))
    }

    /// Deletes the stream `uid`, and returns whether it existed. `is_newest` is whether the uid comes from a view that
    /// was current when the call began.
    async fn delete_by_uid(&self, uid: StreamUid, is_newest: bool, deadline: Monotonic) -> Result<bool, NodeError> {
        let delete = |node: Arc<dyn MetadataNode>, attempt: Attempt| async move {
            Ok((propose(&*node, &BeginDeleteStreamByUid { uid }).await?, attempt))
        };
        let existed = match self.leaders.call_with_attempt(GroupId::METADATA, deadline, delete).await? {
            (Ok(_), _) => true,
            // An attempt whose reply was lost may have deleted it.
            (Err(BeginDeleteStreamByUidError::NoStream { .. }), attempt) if is_newest => attempt == Attempt::Retry,
            // The name may belong to a newer stream that this node does not know.
            (Err(BeginDeleteStreamByUidError::NoStream { .. }), _) => return Err(view_lags()),
            (Err(rejection), _) => return Err(NodeError::unavailable(rejection)),
        };
        self.wait_for_view(|view| view.map.stream(uid).is_none()).await;
        Ok(existed)
    }
}

fn view_lags() -> NodeError {
    NodeError::Unknown { reason: "this node's view of the catalog lags behind the leader's".to_owned() }
}

impl MetadataNode for MetadataRouter {
    fn create_stream(
        &self,
        request: RequestId,
        account: AccountId,
        name: StreamName,
        shards: NonZeroU32,
    ) -> BoxFuture<'_, Result<CreateStreamReply, NodeError>> {
        Box::pin(async move {
            let of_call = name.clone();
            let reply = self.call(move |node| {
                let name = of_call.clone();
                Box::pin(async move { node.create_stream(request, account, name, shards).await })
            });
            let reply = reply.await?;
            if reply == CreateStreamReply::Created {
                // Wait for the version, not the name: the stream may already have been deleted.
                if let Err(error) = self.version().await {
                    tracing::warn!(stream = %name, %error, "the new stream may be unknown to this node for a moment");
                }
            }
            Ok(reply)
        })
    }

    fn delete_stream(&self, account: AccountId, name: StreamName) -> BoxFuture<'_, Result<bool, NodeError>> {
        Box::pin(async move {
            let deadline = self.deadline();
            // Pin the stream's uid, because the name may be reused before the next attempt.
            let (_, is_newest) = self.newest(deadline).await?;
            let named = self.view.load().map.stream_named(account, &name).map(|map| map.stream.uid);
            let Some(uid) = named else { return if is_newest { Ok(false) } else { Err(view_lags()) } };
            self.delete_by_uid(uid, is_newest, deadline).await
        })
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(self.call(move |node| {
            let command = command.clone();
            Box::pin(async move { node.propose(command).await })
        }))
    }

    fn version(&self) -> BoxFuture<'_, Result<MapVersion, NodeError>> {
        Box::pin(async move {
            let (version, is_newest) = self.newest(self.env.clock.monotonic() + VERSION_TIMEOUT).await?;
            if is_newest { Ok(version) } else { Err(view_lags()) }
        })
    }
}

#[cfg(test)]
mod tests;
