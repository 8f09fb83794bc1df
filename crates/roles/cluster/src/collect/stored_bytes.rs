//! Measures the stored bytes of one stream. It waits for no election, and does not involve the catalog's leader.

use crate::roles::reports::StoredShards;
use crate::router::Router;
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_types::{GroupId, ShardId, StreamUid};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a replica may take. A put can be waiting.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The size of one copy of a stream, before compression.
#[derive(Debug, Clone, Default)]
pub struct StreamSize {
    /// By shard, so that a split of a group neither hides one nor counts it twice.
    shards: BTreeMap<ShardId, u64>,
    /// The groups whose leader did not respond.
    pub leaderless: Vec<GroupId>,
    /// Those of them of which no replica responded.
    pub silent: Vec<GroupId>,
    /// The longest of any group.
    pub expiry_delay: Duration,
}

impl StreamSize {
    pub fn bytes(&self) -> u64 {
        self.shards.values().copied().fold(0, u64::saturating_add)
    }

    /// Only a leader lowers a size, because another replica may lag.
    fn add(&mut self, reply: StoredShards) {
        self.expiry_delay = self.expiry_delay.max(reply.expiry_delay);
        for (shard, bytes) in reply.shards {
            let known = self.shards.entry(shard).or_default();
            *known = if reply.is_current { bytes } else { bytes.max(*known) };
        }
    }
}

/// Measures the open and closed shards of `stream`. A shard that no replica reports keeps its `previous` size.
pub fn measure_stream<'a>(
    router: &'a Router,
    map: &'a ShardMap,
    stream: &'a StreamMap,
    previous: &'a StreamSize,
) -> BoxFuture<'a, StreamSize> {
    Box::pin(async move {
        let mut size = StreamSize { shards: previous.shards.clone(), ..StreamSize::default() };
        size.shards.retain(|shard, _| stream.shard(*shard).is_some());

        let query = |group| async move { (group, replies_of(router, map, group, stream.stream.uid).await) };
        for (group, replies) in futures::future::join_all(stream.groups().into_iter().map(query)).await {
            size.leaderless.extend(replies.iter().all(|reply| !reply.is_current).then_some(group));
            size.silent.extend(replies.is_empty().then_some(group));
            replies.into_iter().for_each(|reply| size.add(reply));
        }
        size
    })
}

/// The leader's reply, or else those of the other voters.
async fn replies_of(router: &Router, map: &ShardMap, group: GroupId, stream: StreamUid) -> Vec<StoredShards> {
    let Some(row) = map.group(group) else { return Vec::new() };
    let mut calls = FuturesUnordered::new();
    for node in row.voters().filter_map(|replica| router.node(replica.node)) {
        calls.push(async move { tokio::time::timeout(TIMEOUT, node.stored_bytes(group, stream)).await.ok()?.ok() });
    }
    let mut replies = Vec::new();
    while let Some(reply) = calls.next().await {
        match reply {
            Some(reply) if reply.is_current => return vec![reply],
            reply => replies.extend(reply),
        }
    }
    replies
}
