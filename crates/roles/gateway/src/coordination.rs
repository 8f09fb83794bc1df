//! Sends commands and queries to the leader of the coordination group, and creates that group if it is missing.

use crate::gateway::Gateway;
use crate::records::pacing::Slot;
use crate::resolve::{node_failed, read_failed};
use anabranch_catalog::{CreateCoordinationGroup, NodeRole};
use anabranch_cluster::{Attempt, Cause, ClusterView, NodeError};
use anabranch_coordination::{Command, Executed, Query, Reply, Request, State, decode, encode};
use anabranch_service::{ApiError, ErrorCode, RequestContext, messages};
use anabranch_types::Holder;
use anabranch_types::{GroupId, Monotonic, NodeId};
use bytes::Bytes;
use futures::future::select_ok;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How long the first write waits for the new group's replicas. A new catalog leader places none for five seconds.
/// It is below the 15 s after which a joining worker takes its node for unreachable, so the worker learns the cause.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(12);

/// Smaller writes, such as leases and checkpoints, are never throttled for the bytes of others.
const PACED_BYTES_MIN: usize = 4 << 10;

/// Larger replies are decoded on the blocking pool.
const INLINE_BYTES: usize = 32 << 10;

/// What this gateway knows about the coordination group.
#[derive(Default)]
pub(crate) struct CoordinationCache {
    /// The highest [`Executed::sequence`] seen. Above 0, the group is known to be in use.
    sequence: AtomicU64,
}

/// Applies `command` at most once (I12).
///
/// # Errors
/// `ServiceUnavailable` or throttling if it was not applied, and `InternalFailure` if the outcome is unknown.
pub(crate) async fn execute(gateway: &Gateway, context: &RequestContext, command: Command) -> Result<Reply, ApiError> {
    let command = into_encoded(command);
    let group = writable_group(gateway, context).await?;
    let sequence = &gateway.coordination.sequence;
    let deadline = gateway.deadline(context, gateway.options.put_timeout);
    let id = gateway.env.random.u128();

    loop {
        let after = sequence.load(Ordering::Relaxed);
        let encoded = Request::encode(id, after, &command);
        let was_repeated = AtomicBool::new(false);
        let slot = admit(gateway, group, encoded.len(), deadline).await?;
        let queued_bytes = slot.as_ref().map_or(encoded.len(), |slot| slot.queued_bytes);
        let call = gateway.router.call_write(group, deadline, queued_bytes, |node, attempt| {
            was_repeated.fetch_or(attempt == Attempt::Retry, Ordering::Relaxed);
            let encoded = encoded.clone();
            async move { node.execute(group, encoded).await }
        });
        let reply = call.await;

        if let Some(slot) = slot {
            slot.finish(
                reply.as_ref().map(|_| true).or_else(|error| if is_throttled(error) { Ok(false) } else { Err(error) }),
            );
        }

        let executed: Executed = decoded(reply).await.map_err(|error| throttled_or(&error, node_failed))?;
        sequence.fetch_max(executed.sequence, Ordering::Relaxed);
        match executed.reply {
            Some(reply) => return Ok(reply),
            None if was_repeated.into_inner() => {
                return Err(node_failed(&NodeError::Unknown {
                    reason: "the retry is too old to deduplicate".to_owned(),
                }));
            }
            // The only attempt was not applied, so the request can start over with the current sequence.
            None => {}
        }
    }
}

async fn admit(gateway: &Gateway, group: GroupId, bytes: usize, deadline: Monotonic) -> Result<Option<Slot>, ApiError> {
    if bytes < PACED_BYTES_MIN {
        return Ok(None);
    }
    let left = gateway.time_left(deadline);
    let slot = gateway.pacing.admit(group, &Holder::Node, bytes, left / 2).await;
    slot.map(Some).map_err(|error| throttled_or(&error, node_failed))
}

/// Evaluates `query` on the leader.
///
/// # Errors
/// `ServiceUnavailable` if no leader responds.
pub(crate) async fn query(gateway: &Gateway, context: &RequestContext, query: Query) -> Result<Reply, ApiError> {
    let Some(group) = find_group(gateway).await? else { return Ok(State::default().query(&query)) };
    let held = if let Query::Watch { wait, .. } = query { wait } else { Duration::ZERO };
    let encoded = into_encoded(query);
    let deadline = gateway.deadline(context, gateway.options.read_timeout + held);
    let call = gateway.router.call_long_poll(group, deadline, held, |node, _| {
        let encoded = encoded.clone();
        async move { node.query(group, encoded).await }
    });
    decoded(call.await).await.map_err(|error| throttled_or(&error, read_failed))
}

fn is_throttled(error: &NodeError) -> bool {
    matches!(error, NodeError::Unavailable(Cause::TablesBusy))
}

fn throttled_or(error: &NodeError, other: fn(&NodeError) -> ApiError) -> ApiError {
    if error.is_overloaded() {
        let message = "The tables are getting more writes than the cluster can replicate. Retry with backoff.";
        return ApiError::new(ErrorCode::ProvisionedThroughputExceeded, message);
    }
    if !is_throttled(error) {
        return other(error);
    }
    let message = "Too many expensive table requests are waiting. Retry, or use smaller items or shorter expressions.";
    ApiError::new(ErrorCode::ProvisionedThroughputExceeded, message)
}

/// The error for a reply of the wrong kind.
pub(crate) fn unexpected_reply() -> ApiError {
    node_failed(&NodeError::Corrupt { reason: "the coordination group's reply does not fit the request".to_owned() })
}

/// Frees a message before the wait for its reply. It can take a hundred times the memory of its encoding.
fn into_encoded(message: impl serde::Serialize) -> Bytes {
    encode(&message)
}

async fn decoded<T: serde::de::DeserializeOwned + Send + 'static>(
    reply: Result<Bytes, NodeError>,
) -> Result<T, NodeError> {
    let reply = reply?;
    let is_small = reply.len() <= INLINE_BYTES;
    let work = move || decode(&reply).map_err(|error| NodeError::Corrupt { reason: error.to_string() });
    if is_small {
        return work();
    }
    anabranch_runtime::blocking(work).await.map_err(|error| NodeError::Unknown { reason: error.to_string() })?
}

async fn find_group(gateway: &Gateway) -> Result<Option<GroupId>, ApiError> {
    if !gateway.view.load().map.has_final_coordination_group() {
        gateway.refresh().await?;
    }
    Ok(gateway.view.load().map.coordination_group())
}

/// A new group has one replica. Its first write waits for more, so that it is as durable as a record. A group in use never
/// waits: it must stay available while a growing cluster copies it.
async fn writable_group(gateway: &Gateway, context: &RequestContext) -> Result<GroupId, ApiError> {
    let group = match find_group(gateway).await? {
        Some(group) => group,
        None => create_group(gateway).await?,
    };
    let is_replicated = |view: &ClusterView| view.map.is_replicated(group);
    if gateway.coordination.sequence.load(Ordering::Relaxed) > 0
        || is_replicated(&gateway.view.load())
        || query(gateway, context, Query::IsUsed).await? == Reply::IsUsed(true)
    {
        return Ok(group);
    }
    let timeout = gateway.time_left(gateway.deadline(context, REPLICAS_TIMEOUT));
    let replicated = gateway.view.wait_within(timeout, is_replicated).await;
    replicated.map(|_| group).ok_or_else(|| {
        messages::not_yet(format!(
            "coordination group {group} is new and needs three running nodes to get its replicas, or a finished \
             upgrade in a cluster of two"
        ))
    })
}

async fn create_group(gateway: &Gateway) -> Result<GroupId, ApiError> {
    let command = CreateCoordinationGroup { node: responsive_node(gateway).await? };
    let created = gateway.propose(&command).await?.map_err(messages::not_yet)?;
    gateway.refresh().await?;
    Ok(created.group)
}

/// The first active node that responds. A group that starts on a stopped node could not get further replicas.
async fn responsive_node(gateway: &Gateway) -> Result<NodeId, ApiError> {
    let view = gateway.view.load();
    let active = view.map.active_nodes(NodeRole::Storage);
    let roles = active.filter_map(|node| Some((node.id, gateway.router.node(node.id)?)));
    let probes: Vec<_> = roles.map(|(id, role)| Box::pin(async move { role.report().await.map(|_| id) })).collect();
    if probes.is_empty() {
        return Err(messages::not_yet("no storage node is active"));
    }
    select_ok(probes).await.map(|(node, _)| node).map_err(|error| read_failed(&error))
}
