//! The time until a reader loses records, when a shutdown or a step of the clocks delays their expiry.

use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{ExpiryCall, ExpiryReply};
use anabranch_service::{RequestContext, ShardProgress};
use anabranch_types::GroupId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// A smaller delay can come from the skew of the clocks.
const DELAY_MIN: Duration = Duration::from_secs(60);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// `None` if the time left is the retention period minus the largest lag. Leaves out the shards without a lag.
pub(super) async fn delayed_time_left(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shards: &[ShardProgress],
) -> Option<Duration> {
    // Each replication group has its own running time.
    let mut lags = BTreeMap::<GroupId, Duration>::new();
    for progress in shards {
        let Some((shard, lag)) = map.shard(progress.shard).zip(progress.lag) else { continue };
        let largest = lags.entry(shard.group).or_default();
        *largest = lag.max(*largest);
    }
    let undelayed = map.stream.retention.saturating_sub(*lags.values().max()?);

    let queries = lags.into_iter().map(|(group, lag)| time_left(gateway, context, map, group, lag));
    let left = join_all(queries).await.into_iter().min()?;
    (left > undelayed + DELAY_MIN).then_some(left)
}

/// Assumes no delay unless the leader reports one, so that a failure hides no loss.
async fn time_left(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    group: GroupId,
    lag: Duration,
) -> Duration {
    let undelayed = map.stream.retention.saturating_sub(lag);
    if lag < DELAY_MIN {
        return undelayed;
    }

    let call = &ExpiryCall::TimeLeft { stream: map.stream.uid, arrival: gateway.now().minus(lag) };
    let deadline = gateway.deadline(context, QUERY_TIMEOUT);
    match gateway.router.call(group, deadline, |node| async move { node.expiry(group, call.clone()).await }).await {
        Ok(ExpiryReply::TimeLeft(left)) => left.clamp(undelayed, map.stream.retention),
        _ => undelayed,
    }
}
