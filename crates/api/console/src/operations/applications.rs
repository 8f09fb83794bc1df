//! The operations on consumer groups and KCL applications.

use crate::input::{Stream, invalid};
use crate::service::ConsoleBackend;
use anabranch_service::{
    ApiError, Application, Backlog, ConsumerGroups, ErrorCode, ExpiryGap, GroupDetail, GroupSelector, GroupStart,
    GroupUpdate, RequestContext, ShardProgress, StreamSelector,
};
use anabranch_types::{ConsumerName, Timestamp};
use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Named {
    stream: Stream,
    name: String,
    #[serde(default)]
    is_kcl: bool,
    /// Whether a description includes the backlog.
    #[serde(default)]
    with_backlog: bool,
}

#[derive(Deserialize)]
pub(crate) struct Table {
    name: String,
}

#[derive(Deserialize)]
pub(crate) struct Reset {
    group: Named,
    start: Start,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Start {
    Oldest,
    Latest,
    Time(u64),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ApplicationOut {
    name: String,
    is_kcl: bool,
    stream: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ProgressOut {
    retention_millis: u128,
    delayed_time_left_millis: Option<u128>,
    workers: Vec<String>,
    shards: Vec<LeaseOut>,
    gaps: Vec<GapOut>,
}

#[derive(Serialize)]
struct GapOut {
    shard: u32,
    start: u64,
    end: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaseOut {
    shard: u32,
    owner: Option<String>,
    checkpoint: Option<String>,
    lag_millis: Option<u128>,
    backlog: Option<BacklogOut>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BacklogOut {
    records: Option<u64>,
    bytes: u64,
    is_estimate: bool,
}

impl Named {
    fn group(self) -> Result<GroupSelector, ApiError> {
        let name = ConsumerName::new(&self.name).map_err(invalid)?;
        Ok(GroupSelector { stream: StreamSelector::by_name(self.stream.0), name })
    }
}

impl From<Start> for GroupStart {
    fn from(start: Start) -> Self {
        match start {
            Start::Oldest => GroupStart::Oldest,
            Start::Latest => GroupStart::Latest,
            Start::Time(millis) => GroupStart::Timestamp(Timestamp::from_millis(millis)),
        }
    }
}

fn groups(backend: &dyn ConsoleBackend) -> Result<&dyn ConsumerGroups, ApiError> {
    backend
        .consumer_groups()
        .ok_or_else(|| ApiError::new(ErrorCode::UnknownOperation, "No consumer groups are served."))
}

pub(crate) async fn list(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
) -> Result<Vec<ApplicationOut>, ApiError> {
    let out = |Application { name, is_kcl, stream }| ApplicationOut {
        name,
        is_kcl,
        stream: stream.map(|stream| stream.to_string()),
    };
    Ok(backend.applications(context).await?.into_iter().map(out).collect())
}

pub(crate) async fn identify(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    table: Table,
) -> Result<Option<String>, ApiError> {
    Ok(backend.kcl_stream(context, table.name).await?.map(|stream| stream.to_string()))
}

pub(crate) async fn describe(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: Named,
) -> Result<ProgressOut, ApiError> {
    let detail = if request.with_backlog { GroupDetail::Backlog } else { GroupDetail::Lag };
    let description = if request.is_kcl {
        groups(backend)?.describe_kcl(context, StreamSelector::by_name(request.stream.0), request.name, detail).await?
    } else {
        groups(backend)?.describe(context, request.group()?, detail).await?
    };
    let out = |progress: ShardProgress| LeaseOut {
        shard: progress.shard.0,
        owner: progress.owner,
        checkpoint: progress.checkpoint.map(|checkpoint| checkpoint.sequence_number.to_string()),
        lag_millis: progress.lag.map(|lag| lag.as_millis()),
        backlog: progress.backlog.map(|Backlog { records, bytes, is_estimate, .. }| BacklogOut {
            records,
            bytes,
            is_estimate,
        }),
    };
    let gap_out =
        |gap: ExpiryGap| GapOut { shard: gap.shard.0, start: gap.start.as_millis(), end: gap.end.as_millis() };
    Ok(ProgressOut {
        retention_millis: description.retention.as_millis(),
        delayed_time_left_millis: description.delayed_time_left.map(|left| left.as_millis()),
        workers: description.workers,
        shards: description.shards.into_iter().map(out).collect(),
        gaps: description.gaps.into_iter().map(gap_out).collect(),
    })
}

pub(crate) async fn reset(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: Reset,
) -> Result<bool, ApiError> {
    groups(backend)?
        .update(context, request.group.group()?, GroupUpdate::Reset(request.start.into()))
        .await
        .map(|_| true)
}

/// Not a flag of [`reset`], because an older node would ignore that and reset a group of the same name.
pub(crate) async fn reset_kcl(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: Reset,
) -> Result<bool, ApiError> {
    let stream = StreamSelector::by_name(request.group.stream.0);
    groups(backend)?.reset_kcl(context, stream, request.group.name, request.start.into()).await.map(|()| true)
}

pub(crate) async fn delete(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: Named,
) -> Result<bool, ApiError> {
    groups(backend)?.update(context, request.group()?, GroupUpdate::Delete).await.map(|_| true)
}
