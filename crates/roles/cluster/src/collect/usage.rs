//! Collects the stored bytes and traffic of nodes.

use crate::roles::reports::NodeUsage;
use crate::router::Router;
use anabranch_types::NodeId;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::time::Duration;

/// The usage of each of `nodes`, with the bytes of each stream if `with_streams` is set. Omits nodes that are down, too
/// old for the call, or slower than `timeout`.
pub fn collect_usage(
    router: &Router,
    nodes: Vec<NodeId>,
    with_streams: bool,
    timeout: Duration,
) -> BoxFuture<'_, BTreeMap<NodeId, NodeUsage>> {
    Box::pin(async move {
        let queries = nodes.into_iter().filter_map(|id| Some((id, router.node(id)?)));
        let queries = queries.map(|(id, node)| async move {
            let reply = tokio::time::timeout(timeout, node.usage(with_streams)).await;
            reply.ok().and_then(Result::ok).map(|usage| (id, usage))
        });
        futures::future::join_all(queries).await.into_iter().flatten().collect()
    })
}
