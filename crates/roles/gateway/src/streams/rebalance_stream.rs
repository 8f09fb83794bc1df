//! RebalanceStream, which only the gRPC API has.

use super::reshard;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_catalog::{
    PlacementOptions, RebalanceStream as Command, RebalanceStreamError, ShardMove, StepsError, StreamMap, StreamStatus,
    pending_groups, rebalance_moves,
};
use anabranch_cluster::{collect_reports, leaders_of};
use anabranch_service::{ApiError, MovingShard, Operation, Rebalance, RebalanceStream, RequestContext, messages};
use anabranch_types::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a node may take to report its replicas.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts to spread the stream's open shards over the groups. It shares the call rate of UpdateShardCount.
pub(crate) async fn rebalance_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: RebalanceStream,
) -> Result<Rebalance, ApiError> {
    let selector = &request.stream;
    gateway.check_call_rate(Operation::UpdateShardCount, context, Some(&resolve::stream_name(context, selector)?))?;
    let stream = resolve::latest_stream(gateway, context, selector).await?;
    if stream.stream.status != StreamStatus::Active {
        return Err(reshard::not_active(context, &stream, stream.stream.status));
    }
    reshard::check_available(gateway, stream.open_shards())?;

    let map = Arc::clone(&gateway.view.load().map);
    let reports = collect_reports(&gateway.router, &map, REPORT_TIMEOUT).await;
    let responsive: BTreeSet<NodeId> = reports.keys().copied().collect();
    let pending = pending_groups(&map, &PlacementOptions::default(), &responsive);
    if pending > 0 {
        return Ok(Rebalance { moves: Vec::new(), pending_groups: u32::try_from(pending).unwrap_or(u32::MAX) });
    }

    let leaders: BTreeMap<GroupId, NodeId> =
        leaders_of(&reports).into_iter().map(|(group, (node, _))| (group, node)).collect();
    let moves = rebalance_moves(&map, &stream, &responsive, &leaders);
    let command = Command { uid: stream.stream.uid, moves, request: context.request_id };
    if !command.moves.is_empty() {
        let begun = gateway.propose(&command).await?.map_err(|rejection| to_api_error(context, &stream, &rejection))?;
        reshard::wait_for_version(gateway, begun.version).await;
    }

    let moving = |ShardMove { shard, group }| Some(MovingShard { shard, from: stream.shard(shard)?.group, to: group });
    Ok(Rebalance { moves: command.moves.into_iter().filter_map(moving).collect(), pending_groups: 0 })
}

fn to_api_error(context: &RequestContext, map: &StreamMap, rejection: &RebalanceStreamError) -> ApiError {
    let name = &map.stream.name;
    let account = context.account;
    match rejection {
        RebalanceStreamError::NoStream { .. } => messages::stream_not_found(name, account),
        RebalanceStreamError::Status { status } => reshard::not_active(context, map, *status),
        RebalanceStreamError::Steps { reason: StepsError::KeptShardLimit { .. } | StepsError::ShardIds { .. } } => {
            messages::stream_limit(name, account, &rejection.to_string())
        }
        // If another reshard came first, a retry plans again.
        RebalanceStreamError::NotBootstrapped
        | RebalanceStreamError::FeatureLevel { .. }
        | RebalanceStreamError::NoGroup { .. }
        | RebalanceStreamError::Steps { .. } => messages::not_yet(rejection),
    }
}
