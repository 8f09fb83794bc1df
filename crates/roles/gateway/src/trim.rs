//! TrimStream and DescribeTrim (docs/internals/design/retention.md#trims).

use crate::gateway::Gateway;
use crate::{convert, resolve};
use anabranch_catalog::{Shard, StreamMap, TrimStreamError};
use anabranch_cluster::{NodeError, ShardKey, TrimCall, TrimStep, call_within};
use anabranch_service::{
    ApiError, DescribeTrim, ErasingNode, ErrorCode, RequestContext, TrimPoint, TrimStream, Trimmed, messages,
};
use anabranch_types::{Monotonic, NodeId, RecordMark, SequenceNumber, StreamUid};
use futures::future::{join_all, try_join_all};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
const SHARDS_AT_ONCE: usize = 64;
/// A deposed leader continues streaming reads for this long.
const STALE_READ_TIME: Duration = Duration::from_millis(250);
/// A node that takes longer to respond counts as down.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn trim_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: TrimStream,
) -> Result<Trimmed, ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let uid = map.stream.uid;
    let name = &map.stream.name;

    let leaders = Leaders { gateway, stream: uid, deadline: gateway.deadline(context, TIMEOUT) };
    let (shards, step) = search_for(&leaders, &map, request.before).await?;
    let mut cuts: Vec<(Shard, RecordMark)> = Vec::new();
    for some in shards.chunks(SHARDS_AT_ONCE) {
        let found = try_join_all(some.iter().map(|shard| leaders.call(shard, step))).await;
        let found = found.map_err(|error| unreadable(&map, &error))?;
        cuts.extend(some.iter().zip(found).filter_map(|(shard, cut)| Some((*shard, cut?))));
    }

    let command =
        anabranch_catalog::TrimStream { uid, cuts: cuts.iter().map(|(shard, cut)| (shard.id, *cut)).collect() };
    let recorded = gateway.propose(&command).await?.map_err(|rejection| match rejection {
        TrimStreamError::NoStream { .. } => messages::stream_not_found(name, context.account),
        TrimStreamError::Status { status } => convert::not_active(name, context.account, status),
        TrimStreamError::Protected { .. } => messages::stream_protected(name, context.account),
        TrimStreamError::NotBootstrapped | TrimStreamError::FeatureLevel { .. } => messages::not_yet(&rejection),
    })?;

    for some in cuts.chunks(SHARDS_AT_ONCE) {
        let hidden = try_join_all(some.iter().map(|(shard, cut)| leaders.wait_until_hidden(shard, *cut))).await;
        hidden.map_err(|error| {
            unavailable(&format!("The trim of {name} is recorded, but a shard has yet to apply it"), &error)
        })?;
    }
    gateway.env.sleep(STALE_READ_TIME).await;
    Ok(Trimmed { trim: recorded.version.0, shards: cuts.len() as u32 })
}

fn unreadable(map: &StreamMap, error: &NodeError) -> ApiError {
    unavailable(&format!("Nothing was trimmed, because a shard of {} cannot be read", map.stream.name), error)
}

fn unavailable(outcome: &str, error: &NodeError) -> ApiError {
    let cause = match error {
        NodeError::NotLeader { group, .. } => format!("group {group} has no leader that responds"),
        other => other.to_string(),
    };
    ApiError::new(
        ErrorCode::ServiceUnavailable,
        format!("{outcome}: {cause}. Repeat the call once the cluster is healthy."),
    )
}

/// The shards to trim, and how their leaders find the last record to remove.
async fn search_for(
    leaders: &Leaders<'_>,
    map: &StreamMap,
    before: TrimPoint,
) -> Result<(Vec<Shard>, TrimStep), ApiError> {
    let invalid = |cause: String| ApiError::new(ErrorCode::InvalidArgument, format!("Cannot trim {before}: {cause}."));
    let now = leaders.gateway.now();
    match before {
        TrimPoint::Time(time) if time > now => {
            Err(invalid(format!("that is in the future. The server's time is {}", now.to_rfc3339())))
        }
        TrimPoint::Time(time) => Ok((map.shards().to_vec(), TrimStep::FindBefore(time))),
        TrimPoint::SequenceNumber(number) => {
            let shard = map.shard(number.epoch.shard).filter(|shard| shard.epoch() == number.epoch);
            let shard =
                shard.ok_or_else(|| invalid(format!("that number belongs to no shard of {}", map.stream.name)))?;
            let step = TrimStep::FindBelow(number.counter);

            // Require a record with exactly this number, because streams created in the same second have the same
            // epochs.
            let found = leaders.call(shard, TrimStep::FindBelow(number.counter.next())).await;
            let found = found.map_err(|error| unreadable(map, &error))?;
            if found.is_some_and(|last| SequenceNumber::of_record(number.epoch, last.counter, last.arrival) == number) {
                return Ok((vec![*shard], step));
            }

            let is_trimmed = number.counter < map.stream.kept_from(shard.id);
            let is_expired = found.is_none() && number.arrival_s <= now.minus(map.stream.retention).as_secs();
            if is_trimmed || is_expired {
                return Ok((Vec::new(), step));
            }
            Err(invalid(format!("{} has no record with that number. Check which stream it is from", map.stream.name)))
        }
    }
}

struct Leaders<'a> {
    gateway: &'a Gateway,
    stream: StreamUid,
    deadline: Monotonic,
}

impl Leaders<'_> {
    async fn call(&self, shard: &Shard, step: TrimStep) -> Result<Option<RecordMark>, NodeError> {
        let Leaders { gateway, stream, deadline } = *self;
        let call = TrimCall { stream, shard: shard.id, step };
        let in_group =
            |group| gateway.router.call(group, deadline, move |node| async move { node.trim(group, call).await });
        let key = ShardKey { stream, shard: shard.id };
        gateway.view.follow_shard(&gateway.env, key, shard.group, deadline, in_group).await
    }

    async fn wait_until_hidden(&self, shard: &Shard, last: RecordMark) -> Result<(), NodeError> {
        while self.gateway.env.clock.monotonic() < self.deadline {
            if self.call(shard, TrimStep::Await(last.counter)).await?.is_some_and(|cut| cut.counter >= last.counter) {
                return Ok(());
            }
        }
        Err(NodeError::unavailable(format!("the leader of {} is behind the catalog", shard.id)))
    }
}

/// The stream may have been deleted since its trim.
pub(crate) async fn describe_trim(
    gateway: &Gateway,
    _context: &RequestContext,
    request: DescribeTrim,
) -> Result<Vec<ErasingNode>, ApiError> {
    gateway.refresh().await?;
    let view = gateway.view.load();
    let erasure = view.map.erasure();
    if !(1..=erasure.last_trim).contains(&request.trim) {
        let message = format!("There is no trim {}. Pass the number that TrimStream has returned.", request.trim);
        return Err(ApiError::new(ErrorCode::InvalidArgument, message));
    }

    let mut nodes = Vec::new();
    for (&id, pending) in erasure.nodes.iter().filter(|(_, pending)| pending.from <= request.trim) {
        let name = view.map.node(id).map_or("", |node| node.name.as_str()).to_owned();
        let obstacle = pending.obstacle.clone();
        nodes.push(async move { ErasingNode { id, name, is_down: !responds(gateway, id).await, obstacle } });
    }
    Ok(join_all(nodes).await)
}

async fn responds(gateway: &Gateway, node: NodeId) -> bool {
    let Some(node) = gateway.router.node(node) else { return false };
    matches!(call_within(&gateway.env, NODE_TIMEOUT, node.wall_times()).await, Some(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::GroupId;

    #[test]
    fn a_lost_majority_is_not_reported_as_a_redirect() {
        let redirect = NodeError::NotLeader { group: GroupId(1), leader: Some(NodeId(4)) };
        let text = unavailable("Nothing was trimmed", &redirect).to_string();
        assert!(text.contains("group 1 has no leader that responds"), "{text}");
    }
}
