//! UpdateShardCount.

use super::reshard;
use crate::convert;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, RequestContext, UpdateShardCount, UpdateShardCountOutput, messages};
use anabranch_catalog::{
    CommandKind, ScaleStream, ScalingRules, StreamMap, UpdateShardCount as Command, UpdateShardCountRefused as Refused,
};

pub(crate) async fn update_shard_count(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateShardCount,
) -> Result<UpdateShardCountOutput, ApiError> {
    let map = reshard::current_stream(gateway, context, &request.stream).await?;
    let command = Command {
        uid: map.stream.uid,
        target: request.target,
        now: gateway.now(),
        shard_limit: gateway.options.shards_max,
        request: context.request_id,
    };
    // Until every node knows others, the rules are those of AWS.
    let knows_others = gateway.has_level(&gateway.view.load(), CommandKind::ScaleStream);
    let rules = if knows_others { gateway.options.scaling } else { ScalingRules::AWS };
    let begun = if rules == ScalingRules::AWS {
        gateway.propose(&command).await?
    } else {
        gateway.propose(&ScaleStream { call: command, rules }).await?
    };
    match begun {
        Ok(begun) => {
            reshard::see(gateway, begun.version).await;
            let arn = convert::arn(context, &map);
            Ok(UpdateShardCountOutput { arn, current: begun.before, target: begun.after })
        }
        Err(refused) => Err(told(context, &map, request.target.get(), rules, &refused)),
    }
}

/// Where no answer of AWS was recorded, the codes are those of other servers of the protocol, and the texts ours.
fn told(context: &RequestContext, map: &StreamMap, target: u32, rules: ScalingRules, refused: &Refused) -> ApiError {
    let (name, account) = (&map.stream.name, context.account);
    match refused {
        Refused::NotBootstrapped | Refused::FeatureLevel { .. } => messages::not_yet(refused),
        Refused::NoStream { .. } => messages::stream_not_found(name, account),
        Refused::Status { status } => reshard::not_active(context, map, *status),
        Refused::Same { .. } => messages::target_shard_count(target, name, account, &refused.to_string()),
        Refused::Growth { current, .. } => messages::scaled_up_too_far(*current, target, rules.growth_max),
        Refused::Shrinking { current, .. } => messages::scaled_down_too_far(*current, target, rules.shrinking_max),
        Refused::TargetLimit { .. } | Refused::TooOften { .. } => {
            messages::stream_limit(name, account, &refused.to_string())
        }
        Refused::ShardLimit { current, limit, asked } => {
            reshard::shard_limit(context, (*current).into(), (*limit).into(), (*asked).into())
        }
    }
}
