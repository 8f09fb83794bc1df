//! Serves the admin API, which `anabranch-admin-api` describes. The HTTP server authenticates the caller.

use super::Endpoints;
use anabranch_admin_api::{
    BALANCE_STATE, CLUSTER_HEALTH, Comparisons, Empty, GROUP_LIST, GROUP_MOVE, GROUP_RECOVER, GROUP_SPLIT,
    GROUP_SPLIT_STATE, GROUP_VERIFY, GroupList, MoveReplica, NODE_CLOCK_PLAN, NODE_LIST, NODE_REJOIN, NODE_SCALE_IN,
    NODE_STATE, PlanClock, SHARD_HOT, ScaleInNode, SetBalancing, SetNodeState, UPGRADE_FINISH,
};
use anabranch_backup::CallFailed;
use anabranch_http::{AdminHandler, BACKUP_PATH, EndpointFuture, EndpointResponse, admin_error};
use anabranch_operations::{OperationError, OperationFuture, Operations, ReplicaMove};
use anabranch_types::{GroupId, NodeId, Timestamp};
use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::ready;
use std::sync::Arc;

/// Returns the handler for `path`, if there is one.
pub(super) fn find(endpoints: &Endpoints, path: &str) -> Option<AdminHandler> {
    match path {
        CLUSTER_HEALTH => Some(call(endpoints, |_: Empty, operations| async move { operations.health().await })),
        NODE_LIST => Some(call(endpoints, |_: Empty, operations| async move { operations.nodes().await })),
        NODE_STATE => Some(call(endpoints, |request: SetNodeState, operations| async move {
            done(operations.set_node_state(NodeId(request.node), request.state)).await
        })),
        NODE_SCALE_IN => Some(call(endpoints, |request: ScaleInNode, operations| async move {
            done(operations.scale_in(NodeId(request.node))).await
        })),
        // A removed node serves no other operation.
        NODE_REJOIN => {
            let health = endpoints.health.clone();
            Some(Box::new(move |body: Bytes| -> EndpointFuture {
                if let Err(error) = serde_json::from_slice::<Empty>(&body) {
                    return bad_request(&error);
                }
                health.rejoin_requests.notify_waiters();
                Box::pin(ready(to_response(Ok(Empty {}))))
            }))
        }
        NODE_CLOCK_PLAN => Some(call(endpoints, |request: PlanClock, operations| async move {
            operations.confirm_clock(Timestamp::from_millis(request.now_ms), !request.confirm).await
        })),
        GROUP_LIST => {
            Some(call(
                endpoints,
                |_: Empty, operations| async move { Ok(GroupList { groups: operations.groups().await? }) },
            ))
        }
        GROUP_VERIFY => Some(call(endpoints, |_: Empty, operations| async move {
            Ok(Comparisons { groups: operations.compare().await? })
        })),
        GROUP_MOVE => Some(call(endpoints, |request: MoveReplica, operations| async move {
            let MoveReplica { group, from, to } = request;
            let replica = ReplicaMove { group: GroupId(group), from: NodeId(from), to: NodeId(to) };
            done(operations.move_replica(replica)).await
        })),
        GROUP_SPLIT => {
            Some(call(endpoints, |request, operations| async move { operations.split_group(request).await }))
        }
        GROUP_SPLIT_STATE => {
            Some(call(endpoints, |split, operations| async move { operations.split_state(split).await }))
        }
        BALANCE_STATE => Some(call(endpoints, |request: SetBalancing, operations| async move {
            done(operations.set_balancing(request.paused)).await
        })),
        GROUP_RECOVER => {
            Some(call(endpoints, |request, operations| async move { operations.recover_groups(request).await }))
        }
        SHARD_HOT => Some(call(endpoints, |_: Empty, operations| async move { operations.hot_shards().await })),
        UPGRADE_FINISH => {
            Some(call(endpoints, |_: Empty, operations| async move { operations.finish_upgrade().await }))
        }
        BACKUP_PATH => {
            let endpoints = endpoints.clone();
            Some(Box::new(move |body: Bytes| -> EndpointFuture { Box::pin(backup(endpoints, body)) }))
        }
        _ => None,
    }
}

async fn backup(endpoints: Endpoints, body: Bytes) -> EndpointResponse {
    let served = match endpoints.backups.get() {
        Some(backups) => backups.serve(&body).await,
        None => Err(CallFailed::Unavailable("the node is starting".to_owned())),
    };
    let error = match served {
        Ok(body) => return EndpointResponse { status: StatusCode::OK, content_type: Endpoints::BINARY_TYPE, body },
        Err(CallFailed::Rejected(reason)) => OperationError::Rejected(reason),
        Err(CallFailed::About(reason, message)) => {
            let body = serde_json::json!({ "error": "Refused", "message": message, "reason": reason.name() });
            let body = body.to_string().into();
            return EndpointResponse { status: StatusCode::CONFLICT, content_type: Endpoints::JSON_TYPE, body };
        }
        Err(CallFailed::Unavailable(reason)) => OperationError::Unavailable(reason),
    };
    to_response(Err::<Empty, _>(error))
}

async fn done(request: OperationFuture<'_, ()>) -> Result<Empty, OperationError> {
    request.await.map(|()| Empty {})
}

/// Builds a handler that parses the body as `I`, runs `operate` and serializes the result.
fn call<I, O, F>(endpoints: &Endpoints, operate: fn(I, Arc<dyn Operations>) -> F) -> AdminHandler
where
    I: DeserializeOwned + Send + 'static,
    O: Serialize,
    F: Future<Output = Result<O, OperationError>> + Send + 'static,
{
    let endpoints = endpoints.clone();
    Box::new(move |body: Bytes| -> EndpointFuture {
        let operations = match endpoints.operations() {
            Ok(operations) => operations,
            Err(rejection) => return Box::pin(ready(rejection)),
        };
        match serde_json::from_slice(&body) {
            Ok(input) => Box::pin(async move { to_response(operate(input, operations).await) }),
            Err(error) => bad_request(&error),
        }
    })
}

fn bad_request(error: &serde_json::Error) -> EndpointFuture {
    Box::pin(ready(admin_error(StatusCode::BAD_REQUEST, "BadRequest", &error.to_string())))
}

fn to_response(result: Result<impl Serialize, OperationError>) -> EndpointResponse {
    let (status, code, error) = match result {
        Ok(output) => {
            let body = serde_json::to_vec(&output).expect("a response always serializes");
            return EndpointResponse {
                status: StatusCode::OK,
                content_type: Endpoints::JSON_TYPE,
                body: Bytes::from(body),
            };
        }
        Err(error @ OperationError::NotFound(_)) => (StatusCode::NOT_FOUND, "NotFound", error),
        Err(error @ OperationError::Rejected(_)) => (StatusCode::CONFLICT, "Refused", error),
        Err(error @ OperationError::Unavailable(_)) => (StatusCode::SERVICE_UNAVAILABLE, "Unavailable", error),
    };
    admin_error(status, code, &error.to_string())
}

impl Endpoints {
    /// Returns the operations, or an error response if they are not set.
    fn operations(&self) -> Result<Arc<dyn Operations>, EndpointResponse> {
        if self.health.is_removed() {
            let reason = "this node was removed from the cluster: use another endpoint";
            return Err(admin_error(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", reason));
        }
        match (self.operations.get(), self.health.has_started().ok) {
            (Some(operations), _) => Ok(Arc::clone(operations)),
            (None, false) => {
                let reason = format!("temporarily unavailable: {}", self.health.is_ready().reasons.join("; "));
                Err(admin_error(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", &reason))
            }
            (None, true) => {
                Err(admin_error(StatusCode::NOT_IMPLEMENTED, "NotServed", "this node does not serve the admin API"))
            }
        }
    }
}

#[cfg(test)]
mod tests;
