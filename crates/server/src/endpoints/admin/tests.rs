use super::*;
use anabranch_admin_api::{
    ClockPlan, ClusterHealth, Comparison, ErrorBody, GroupStatus, HotShards, NodeList, NodeState, Split, SplitGroup,
    SplitState, UpgradeFinished,
};
use anabranch_operations::{Health, Phase};
use anabranch_runtime::Env;
use anabranch_types::Timestamp;
use parking_lot::Mutex;

/// Records the requests that it gets. Node 9 does not exist.
#[derive(Default)]
struct RecordingCluster(Mutex<Vec<String>>);

impl Operations for RecordingCluster {
    fn health(&self) -> OperationFuture<'_, ClusterHealth> {
        Box::pin(ready(Ok(ClusterHealth::default())))
    }

    fn nodes(&self) -> OperationFuture<'_, NodeList> {
        Box::pin(ready(Ok(NodeList { nodes: Vec::new(), cluster_feature_level: Some(8) })))
    }

    fn set_node_state(&self, node: NodeId, state: NodeState) -> OperationFuture<'_, ()> {
        let unknown = node == NodeId(9);
        self.0.lock().push(format!("node {node} {state}"));
        Box::pin(ready(if unknown { Err(OperationError::NotFound("node 9".to_owned())) } else { Ok(()) }))
    }

    fn scale_in(&self, node: NodeId) -> OperationFuture<'_, ()> {
        self.set_node_state(node, NodeState::Decommissioning)
    }

    fn groups(&self) -> OperationFuture<'_, Vec<GroupStatus>> {
        Box::pin(ready(Err(OperationError::Unavailable("no leader".to_owned()))))
    }

    fn compare(&self) -> OperationFuture<'_, Vec<Comparison>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    fn hot_shards(&self) -> OperationFuture<'_, HotShards> {
        Box::pin(ready(Ok(HotShards { shards: Vec::new(), unknown: 2 })))
    }

    fn confirm_clock(&self, _: Timestamp, _: bool) -> OperationFuture<'_, ClockPlan> {
        Box::pin(ready(Ok(ClockPlan::default())))
    }

    fn finish_upgrade(&self) -> OperationFuture<'_, UpgradeFinished> {
        Box::pin(ready(Ok(UpgradeFinished { cluster_feature_level: 8 })))
    }

    fn recover_groups(
        &self,
        _: anabranch_admin_api::RecoverGroups,
    ) -> OperationFuture<'_, anabranch_admin_api::RecoveryStatus> {
        Box::pin(ready(Ok(Default::default())))
    }

    fn split_group(&self, request: SplitGroup) -> OperationFuture<'_, Split> {
        Box::pin(ready(Ok(Split { group: request.group, child: 7 })))
    }

    fn split_state(&self, split: Split) -> OperationFuture<'_, SplitState> {
        Box::pin(ready(Ok(SplitState::Cancelled { reason: format!("no group {}", split.child) })))
    }

    fn set_balancing(&self, is_paused: bool) -> OperationFuture<'_, ()> {
        self.0.lock().push(format!("paused {is_paused}"));
        Box::pin(ready(Ok(())))
    }

    fn move_replica(&self, replica: ReplicaMove) -> OperationFuture<'_, ()> {
        self.0.lock().push(format!("group {} from {} to {}", replica.group, replica.from, replica.to));
        Box::pin(ready(Err(OperationError::Rejected("a replica of group 4 is on node 3".to_owned()))))
    }
}

fn endpoints() -> (Endpoints, Health) {
    let health = Health::new();
    (Endpoints::new(health.clone(), Arc::new(String::new), Env::simulated(Timestamp::EPOCH, 1).clock), health)
}

async fn post(endpoints: &Endpoints, path: &str, body: &'static str) -> (u16, String) {
    let page = find(endpoints, path).expect(path)(Bytes::from_static(body.as_bytes())).await;
    (page.status.as_u16(), String::from_utf8_lossy(&page.body).into_owned())
}

#[tokio::test]
async fn requests_reach_the_cluster() {
    let (endpoints, _) = endpoints();
    let request = Arc::new(RecordingCluster::default());
    endpoints.set_operations(Arc::clone(&request) as Arc<dyn Operations>);
    assert_eq!(post(&endpoints, NODE_LIST, "{}").await, (200, r#"{"nodes":[],"cluster_feature_level":8}"#.to_owned()));
    assert_eq!(post(&endpoints, SHARD_HOT, "{}").await, (200, r#"{"shards":[],"unknown":2}"#.to_owned()));
    let drain = r#"{"node":3,"state":"draining"}"#;
    assert_eq!(post(&endpoints, NODE_STATE, drain).await, (200, "{}".to_owned()));
    post(&endpoints, GROUP_MOVE, r#"{"group":4,"from":1,"to":3}"#).await;
    let split = r#"{"group":4,"child":7}"#;
    assert_eq!(post(&endpoints, GROUP_SPLIT, r#"{"group":4}"#).await.1, split);
    assert_eq!(post(&endpoints, GROUP_SPLIT_STATE, split).await.1, r#"{"state":"cancelled","reason":"no group 7"}"#);
    post(&endpoints, BALANCE_STATE, r#"{"paused":true}"#).await;
    assert_eq!(*request.0.lock(), ["node 3 draining", "group 4 from 1 to 3", "paused true"]);
}

#[tokio::test]
async fn a_removed_node_accepts_only_the_request_to_rejoin() {
    let (endpoints, health) = endpoints();
    endpoints.set_operations(Arc::new(RecordingCluster::default()));
    assert_eq!(post(&endpoints, NODE_SCALE_IN, r#"{"node":3}"#).await.0, 200);

    health.set_removed();
    let requested = health.rejoin_requests.notified();
    assert_eq!(post(&endpoints, NODE_SCALE_IN, r#"{"node":3}"#).await.0, 503);
    assert_eq!(post(&endpoints, NODE_REJOIN, "{}").await.0, 200);
    assert!(futures::FutureExt::now_or_never(requested).is_some());
}

#[tokio::test]
async fn each_error_has_its_status_and_message() {
    let (endpoints, _) = endpoints();
    endpoints.set_operations(Arc::new(RecordingCluster::default()));
    for (path, body, status, expected) in [
        (NODE_STATE, r#"{"node":9,"state":"active"}"#, 404, "NotFound"),
        (GROUP_MOVE, r#"{"group":4,"from":1,"to":3}"#, 409, "a replica of group 4 is on node 3"),
        (GROUP_LIST, "{}", 503, "temporarily unavailable: no leader"),
        (NODE_STATE, r#"{"node":3,"state":"asleep"}"#, 400, "unknown variant `asleep`"),
        (NODE_STATE, r#"{"node":3,"state":"active","when":1}"#, 400, "unknown field `when`"),
        (NODE_LIST, "", 400, "BadRequest"),
    ] {
        let (to_response, text) = post(&endpoints, path, body).await;
        assert!(to_response == status && text.contains(expected), "{path} {body}: {to_response} {text}");
        let parsed: ErrorBody = serde_json::from_str(&text).expect("our own JSON");
        assert!(!parsed.error.is_empty() && !parsed.message.is_empty());
    }
}

#[tokio::test]
async fn requests_fail_until_the_operations_are_set() {
    let (endpoints, health) = endpoints();
    let (status, text) = post(&endpoints, NODE_LIST, "{}").await;
    assert!(status == 503 && text.contains("the node is starting"), "{status} {text}");
    health.enter(Phase::Serving);
    let (status, text) = post(&endpoints, NODE_LIST, "{}").await;
    assert!(status == 501 && text.contains("NotServed"), "{status} {text}");
}

#[test]
fn other_paths_are_not_admin_routes() {
    let (endpoints, _) = endpoints();
    for path in ["/", "/admin", "/admin/v1/node", "/admin/v1/node/list/", "/admin/v2/node/list"] {
        assert!(find(&endpoints, path).is_none(), "{path}");
    }
}
