//! Consumer groups: resolves names, validates requests and forwards them to the coordination group.

pub(crate) mod backlog;
mod batch_size;
mod describe;
mod gaps;
mod kcl;
mod lag_metrics;
mod largest_lag;
mod reader;
mod session;
mod time_left;

pub(crate) use describe::describe;
pub(crate) use kcl::{Caller as KclCaller, describe_kcl, kcl_streams};
pub(crate) use lag_metrics::{LagMetrics, measure_lag};
pub(crate) use reader::read_budget;

use crate::attachments::starts::first_counters;
use crate::coordination::{self, unexpected_reply};
use crate::gateway::Gateway;
use crate::records::get_shard_iterator::{first_counter, known_shard};
use crate::resolve;
use anabranch_catalog::StreamMap;
use anabranch_coordination::{Command, Query, Reply};
use anabranch_lease::{Command as LeaseCommand, GroupKey, LeaseError, Start};
use anabranch_service::{
    ApiError, Checkpoint, Consume, ErrorCode, GroupEvents, GroupSelector, GroupStart, GroupSummary, GroupUpdate,
    IteratorStart, LeaseId, Release, RequestContext, StreamSelector,
};
use anabranch_types::{MapVersion, Reason};
use std::sync::Arc;

/// A group name resolved against the catalog. The group itself may not exist.
#[derive(Clone)]
struct Resolved {
    key: GroupKey,
    map: Arc<StreamMap>,
}

impl Resolved {
    async fn of(gateway: &Gateway, context: &RequestContext, group: &GroupSelector) -> Result<Resolved, ApiError> {
        let map = resolve::served_stream(gateway, context, &group.stream).await?;
        Ok(Resolved { key: GroupKey { stream: map.stream.uid, name: group.name.to_string() }, map })
    }

    async fn execute(
        &self,
        gateway: &Gateway,
        context: &RequestContext,
        command: LeaseCommand,
    ) -> Result<Reply, ApiError> {
        self.accepted(coordination::execute(gateway, context, Command::Lease(self.key.clone(), command)).await?)
    }

    async fn query(&self, gateway: &Gateway, context: &RequestContext, query: Query) -> Result<Reply, ApiError> {
        self.accepted(coordination::query(gateway, context, query).await?)
    }

    fn accepted(&self, reply: Reply) -> Result<Reply, ApiError> {
        let Reply::Rejected(error) = reply else { return Ok(reply) };
        let code = match error {
            LeaseError::GroupNotFound => ErrorCode::ResourceNotFound,
            LeaseError::WorkerNotFound | LeaseError::Fenced(_) => ErrorCode::LeaseLost,
            LeaseError::Backwards(_) => ErrorCode::InvalidArgument,
            LeaseError::TooManyGroups | LeaseError::TooManyWorkers => ErrorCode::LimitExceeded,
            LeaseError::StalePlan => return Err(unexpected_reply()),
        };
        Err(ApiError::new(
            code,
            format!("Consumer group {} of stream {}: {error}.", self.key.name, self.map.stream.name),
        )
        .about(Reason::ConsumerGroup))
    }

    /// Fixes a start position against the current catalog, and returns that catalog's version.
    async fn start(
        &self,
        gateway: &Gateway,
        context: &RequestContext,
        start: GroupStart,
    ) -> Result<(Start, MapVersion), ApiError> {
        gateway.refresh().await?;
        let view = gateway.view.load();
        let map = view.map.stream(self.key.stream).unwrap_or(&self.map);

        let start = match start {
            GroupStart::Oldest => Start::Oldest,
            GroupStart::Timestamp(time) => {
                // Rejects a time far in the future, as GetShardIterator does.
                let shard = map.open_shards().next().expect("a stream has an open shard");
                first_counter(gateway, context, map, shard, IteratorStart::AtTimestamp(time)).await?;
                Start::Timestamp(time)
            }
            GroupStart::Latest => {
                let open: Vec<_> = map.open_shards().copied().collect();
                let tips = first_counters(gateway, context, map, &open, IteratorStart::Latest).await?;
                Start::Latest(tips.into_iter().collect())
            }
        };
        Ok((start, view.map.version()))
    }

    /// Rejects a sequence number of another shard, and finishing a shard that is still open.
    async fn check_checkpoint(
        &self,
        gateway: &Gateway,
        context: &RequestContext,
        lease: LeaseId,
        checkpoint: Option<Checkpoint>,
        release: Release,
    ) -> Result<(), ApiError> {
        let (map, shard) = match known_shard(gateway, context, Arc::clone(&self.map), lease.shard).await {
            Err(error) if error.code == ErrorCode::ResourceNotFound => {
                return self.accepted(Reply::Rejected(LeaseError::Fenced(lease.shard))).map(drop);
            }
            known => known?,
        };

        let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidArgument, message));
        if let Some(Checkpoint { sequence_number, .. }) = checkpoint {
            // Only the shard matters. The time within the number depends on another node's clock.
            if sequence_number.epoch != shard.epoch() {
                let stream = &map.stream.name;
                return invalid(format!("Sequence number {sequence_number} is not from {} of {stream}.", shard.id));
            }
        }

        if release == Release::Finish && shard.is_open() {
            gateway.refresh().await?;
            let view = gateway.view.load();
            if view.map.stream(self.key.stream).and_then(|map| map.shard(shard.id)).is_some_and(|shard| shard.is_open())
            {
                return invalid(format!("{} is open. Finish a shard only after its shard_ended event.", shard.id));
            }
        }
        Ok(())
    }
}

pub(crate) async fn consume(
    gateway: &Gateway,
    context: &RequestContext,
    request: Consume,
) -> Result<GroupEvents, ApiError> {
    let group = Resolved::of(gateway, context, &request.group).await?;
    let name = request.worker_name.unwrap_or_else(|| format!("worker-{:016x}", gateway.env.random.u64()));
    let join = |create| LeaseCommand::Join { name: name.clone(), create, lease_time: request.lease_time };

    let joined = match group.execute(gateway, context, join(None)).await {
        Err(error) if error.code == ErrorCode::ResourceNotFound => {
            let start = group.start(gateway, context, request.start).await?;
            group.execute(gateway, context, join(Some(start))).await?
        }
        joined => joined?,
    };

    let Reply::Done(Some(worker)) = joined else { return Err(unexpected_reply()) };
    Ok(session::start(gateway, context, group, worker, request.records_max))
}

pub(crate) async fn update(
    gateway: &Gateway,
    context: &RequestContext,
    group: &GroupSelector,
    update: GroupUpdate,
) -> Result<bool, ApiError> {
    let group = Resolved::of(gateway, context, group).await?;
    let command = match update {
        GroupUpdate::Renew(worker) => {
            return group.query(gateway, context, Query::Renew(group.key.clone(), worker)).await.map(|_| false);
        }
        GroupUpdate::ProlongHandovers(worker, limit) => {
            let query = Query::ProlongHandovers(group.key.clone(), worker, limit);
            return group.query(gateway, context, query).await.map(|_| false);
        }
        GroupUpdate::Checkpoint(lease, checkpoint, release) => {
            group.check_checkpoint(gateway, context, lease, checkpoint, release).await?;
            LeaseCommand::Checkpoint { shard: lease.shard, epoch: lease.epoch, checkpoint, release }
        }
        GroupUpdate::Leave(worker) => LeaseCommand::Leave(worker),
        GroupUpdate::Reset(start) => {
            let (start, map_version) = group.start(gateway, context, start).await?;
            LeaseCommand::Reset(start, map_version)
        }
        GroupUpdate::Delete => LeaseCommand::Delete,
    };

    Ok(matches!(group.execute(gateway, context, command).await?, Reply::Revoked(_)))
}

pub(crate) async fn list(
    gateway: &Gateway,
    context: &RequestContext,
    stream: &StreamSelector,
) -> Result<Vec<GroupSummary>, ApiError> {
    let map = resolve::served_stream(gateway, context, stream).await?;
    match coordination::query(gateway, context, Query::ListGroups(Some(map.stream.uid))).await? {
        Reply::Groups(groups) => Ok(groups),
        _ => Err(unexpected_reply()),
    }
}
