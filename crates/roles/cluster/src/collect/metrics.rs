//! Queries the CloudWatch metrics of all nodes.

use crate::router::Router;
use bytes::Bytes;
use std::time::Duration;

/// Returns the encoded replies to an encoded query. Omits nodes that are down, too old for the call, or slower than
/// `timeout`.
pub async fn collect_metrics(router: &Router, query: &Bytes, timeout: Duration) -> Vec<Bytes> {
    let nodes = router.present().into_iter().filter_map(|node| router.node(node));
    let calls = nodes
        .map(|node| async move { tokio::time::timeout(timeout, node.query_metrics(query.clone())).await.ok()?.ok() });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}
