//! UpdateLocalRetention, VerifyTier and GiveUpTierRange (docs/internals/design/tiering.md).

use crate::gateway::Gateway;
use crate::records::get_shard_iterator::known_shard;
use crate::{convert, resolve};
use anabranch_catalog::{SetLocalRetention, Shard, StreamMap, TierError, Tiering};
use anabranch_cluster::{NodeError, ShardKey, TierCall, TierReply, UnreadableRange};
use anabranch_service::{
    ApiError, ErrorCode, GiveUpTierRange, RequestContext, StreamTier, TierRange, TierVerified, UpdateLocalRetention,
    VerifyTier, messages,
};
use anabranch_types::{GroupId, SequenceNumber, Timestamp};
use futures::future::try_join_all;
use std::time::Duration;

/// A node that has just started may still be writing the tier's marker.
const TIER_WAIT: Duration = Duration::from_secs(3);
const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a leader may take to read from a slow store.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn update_local_retention(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateLocalRetention,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let local_retention = request.local_retention;
    if local_retention.is_some() {
        gateway.view.wait_within(TIER_WAIT, |view| view.map.active_tier().is_some()).await;
    }

    let name = &map.stream.name;
    let command = SetLocalRetention { uid: map.stream.uid, local_retention, request: context.request_id };
    let recorded = gateway.propose(&command).await?.map_err(|rejection| match rejection {
        TierError::NoStream { .. } => messages::stream_not_found(name, context.account),
        TierError::Status { status } => convert::not_active(name, context.account, status),
        TierError::NoTier { .. } | TierError::Bounds { .. } | TierError::OtherTier { .. } => {
            ApiError::new(ErrorCode::InvalidArgument, format!("Cannot tier {name}: {rejection}."))
        }
        TierError::NotBootstrapped | TierError::FeatureLevel { .. } => messages::not_yet(&rejection),
    })?;

    gateway.wait_for_version(recorded.version).await;
    Ok(())
}

/// `None` for a stream that was never tiered.
pub(crate) async fn describe(gateway: &Gateway, map: &StreamMap) -> Option<StreamTier> {
    if map.stream.tiering == Tiering::Never {
        return None;
    }

    let deadline = gateway.env.clock.monotonic() + MEASURE_TIMEOUT;
    let call = TierCall::Measure(map.stream.uid);
    let measure =
        |group: GroupId| gateway.router.call(group, deadline, move |node| async move { node.tier(group, call).await });
    let replies = try_join_all(Vec::from_iter(map.groups().into_iter().map(measure))).await.ok();

    let sum = |field: fn(&TierReply) -> u64| replies.as_ref().map(|replies| replies.iter().map(field).sum());
    Some(StreamTier {
        local_retention: map.stream.tiering.local_retention(),
        tiered_bytes: sum(|reply| reply.bytes),
        backlog_bytes: sum(|reply| reply.backlog_bytes),
        has_borrowed_objects: replies.iter().flatten().any(|reply| reply.has_borrowed),
    })
}

pub(crate) async fn verify_tier(
    gateway: &Gateway,
    context: &RequestContext,
    request: VerifyTier,
) -> Result<TierVerified, ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let (map, shard) = known_shard(gateway, context, map, request.shard).await?;
    let reply =
        call_leader(gateway, context, &map, &shard, TierCall::Verify(map.stream.uid, shard.id, request.from)).await?;
    let unreadable = reply.unreadable.map(|range| range_of(&shard, range));
    Ok(TierVerified {
        bytes: reply.bytes,
        repaired_bytes: reply.backlog_bytes,
        next: reply.next,
        unreadable,
        unused_objects: reply.unused,
    })
}

pub(crate) async fn give_up_tier_range(
    gateway: &Gateway,
    context: &RequestContext,
    request: GiveUpTierRange,
) -> Result<TierRange, ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let through = request.through;
    let name = &map.stream.name;
    let invalid = |cause: &str| {
        let message = format!("Nothing was given up, because {through} {cause}. Run `anabranch tier verify {name}`.");
        ApiError::new(ErrorCode::InvalidArgument, message)
    };

    let shard = map.shard(through.epoch.shard).filter(|shard| shard.epoch() == through.epoch);
    let shard = shard.ok_or_else(|| invalid("belongs to no shard of the stream"))?;

    let reply =
        call_leader(gateway, context, &map, shard, TierCall::GiveUp(map.stream.uid, shard.id, through.counter)).await?;
    reply
        .unreadable
        .map(|range| range_of(shard, range))
        .ok_or_else(|| invalid("is in no missing or corrupt object, or is still on disk"))
}

async fn call_leader(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    call: TierCall,
) -> Result<TierReply, ApiError> {
    // This also keeps the call from nodes of an older build.
    if map.stream.tiering == Tiering::Never {
        return Ok(TierReply::default());
    }
    let deadline = gateway.deadline(context, VERIFY_TIMEOUT);
    let in_group = |group| {
        gateway
            .router
            .call_long_poll(group, deadline, VERIFY_TIMEOUT, move |node, _| async move { node.tier(group, call).await })
    };
    let key = ShardKey { stream: map.stream.uid, shard: shard.id };
    let reply = gateway.view.follow_shard(&gateway.env, key, shard.group, deadline, in_group).await;
    reply.map_err(|error| match error {
        NodeError::NoSuchShard { .. } => messages::shard_absent(shard.id, &map.stream.name, context.account),
        error => resolve::read_failed(&error),
    })
}

fn range_of(shard: &Shard, UnreadableRange { counters, reason, is_given_up }: UnreadableRange) -> TierRange {
    let number = |counter| SequenceNumber::of_record(shard.epoch(), counter, Timestamp::EPOCH);
    TierRange { first: number(counters.start), last: number(counters.end.previous()).just_after(), reason, is_given_up }
}
