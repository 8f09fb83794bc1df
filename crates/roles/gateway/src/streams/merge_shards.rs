//! MergeShards.

use super::reshard;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, MergeShards, RequestContext};
use anabranch_catalog::ReshardStep;

pub(crate) async fn merge_shards(
    gateway: &Gateway,
    context: &RequestContext,
    request: MergeShards,
) -> Result<(), ApiError> {
    let name = resolve::stream_name(context, &request.stream)?;
    let parent = resolve::shard_id(context, &name, &request.shard)?;
    let adjacent = resolve::shard_id(context, &name, &request.adjacent)?;
    let map = reshard::current_stream(gateway, context, &request.stream).await?;
    reshard::check_shard(context, &map, parent)?;
    reshard::check_shard(context, &map, adjacent)?;
    reshard::begin(gateway, context, &map, ReshardStep::Merge { parent, adjacent }).await
}
