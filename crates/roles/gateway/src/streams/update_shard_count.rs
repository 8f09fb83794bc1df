//! UpdateShardCount.

use super::reshard;
use crate::convert;
use crate::gateway::Gateway;
use anabranch_catalog::{
    ScaleStream, ScalingRules, StreamMap, UpdateShardCount as Command, UpdateShardCountError as CommandError,
};
use anabranch_service::{ApiError, RequestContext, UpdateShardCount, UpdateShardCountOutput, messages};

pub(crate) async fn update_shard_count(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateShardCount,
) -> Result<UpdateShardCountOutput, ApiError> {
    let map = reshard::current_stream(gateway, context, &request.stream).await?;
    reshard::check_available(gateway, map.open_shards())?;

    let command = Command {
        uid: map.stream.uid,
        target: request.target,
        now: gateway.now(),
        shard_limit: gateway.options.shards_max,
        request: context.request_id,
    };

    let rules = gateway.options.scaling;
    let begun = if rules == ScalingRules::AWS {
        gateway.propose(&command).await?
    } else {
        gateway.propose(&ScaleStream { call: command, rules }).await?
    };

    match begun {
        Ok(begun) => {
            reshard::wait_for_version(gateway, begun.version).await;
            let arn = convert::arn(context, &map);
            Ok(UpdateShardCountOutput { arn, current: begun.before, target: begun.after })
        }
        Err(rejection) => Err(to_api_error(context, &map, request.target.get(), rules, &rejection)),
    }
}

/// Where no AWS response was recorded, the codes follow other Kinesis implementations and the texts are ours.
fn to_api_error(
    context: &RequestContext,
    map: &StreamMap,
    target: u32,
    rules: ScalingRules,
    rejection: &CommandError,
) -> ApiError {
    let name = &map.stream.name;
    let account = context.account;
    match rejection {
        CommandError::NotBootstrapped | CommandError::FeatureLevel { .. } => messages::not_yet(rejection),
        CommandError::NoStream { .. } => messages::stream_not_found(name, account),
        CommandError::Status { status } => reshard::not_active(context, map, *status),
        CommandError::Same { .. } => messages::target_shard_count(target, name, account, &rejection.to_string()),
        CommandError::Growth { current, .. } => messages::scaled_up_too_far(*current, target, rules.growth_max),
        CommandError::Shrinking { current, .. } => messages::scaled_down_too_far(*current, target, rules.shrinking_max),
        CommandError::TargetLimit { .. } | CommandError::TooOften { .. } | CommandError::Steps { .. } => {
            messages::stream_limit(name, account, &rejection.to_string())
        }
        CommandError::ShardLimit { current, limit, requested } => {
            reshard::shard_limit(context, (*current).into(), (*limit).into(), (*requested).into())
        }
    }
}
