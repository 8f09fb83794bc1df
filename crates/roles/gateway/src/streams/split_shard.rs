//! SplitShard.

use super::reshard;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, RequestContext, SplitShard, messages};
use anabranch_catalog::ReshardStep;
use anabranch_types::HashKey;

pub(crate) async fn split_shard(
    gateway: &Gateway,
    context: &RequestContext,
    request: SplitShard,
) -> Result<(), ApiError> {
    let name = resolve::stream_name(context, &request.stream)?;
    let parent = resolve::shard_id(context, &name, &request.shard)?;
    let map = reshard::current_stream(gateway, context, &request.stream).await?;
    reshard::check_shard(context, &map, parent)?;
    let out_of_range = |_| {
        let range = map.shard(parent).expect("found above").range;
        let ends = (range.start(), range.end());
        messages::split_hash_key(&request.at, parent, &map.stream.name, context.account, ends)
    };
    let at = HashKey::parse(&request.at).map_err(out_of_range)?;
    reshard::begin(gateway, context, &map, ReshardStep::Split { parent, at }).await
}
