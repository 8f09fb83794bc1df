//! IncreaseStreamRetentionPeriod, DecreaseStreamRetentionPeriod and SetShortRetention.

use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_catalog::{AbortReshard, RetentionDirection, SetRetention, SetRetentionError, StreamMap};
use anabranch_cluster::ClusterView;
use anabranch_service::{
    ApiError, DecreaseStreamRetentionPeriod, ErrorCode, IncreaseStreamRetentionPeriod, RequestContext,
    SetShortRetention, StreamSelector, messages,
};
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MAX, RETENTION_MIN};
use anabranch_types::{MapVersion, StreamName, StreamUid};
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

/// How long a call waits for every group to apply the change. After that it returns with the stream `UPDATING`, as in
/// AWS.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

const HOUR_SECONDS: u64 = 3_600;

pub(crate) async fn increase_stream_retention_period(
    gateway: &Gateway,
    context: &RequestContext,
    request: IncreaseStreamRetentionPeriod,
) -> Result<(), ApiError> {
    change(gateway, context, &request.stream, RetentionDirection::Increase, request.hours).await
}

pub(crate) async fn decrease_stream_retention_period(
    gateway: &Gateway,
    context: &RequestContext,
    request: DecreaseStreamRetentionPeriod,
) -> Result<(), ApiError> {
    change(gateway, context, &request.stream, RetentionDirection::Decrease, request.hours).await
}

pub(crate) async fn set_short_retention(
    gateway: &Gateway,
    context: &RequestContext,
    request: SetShortRetention,
) -> Result<(), ApiError> {
    let hours = request.hours;
    let retention = Duration::from_secs(u64::try_from(hours).unwrap_or(0).saturating_mul(HOUR_SECONDS));
    if !(RETENTION_MIN..RETENTION_DEFAULT).contains(&retention) {
        let message = format!(
            "A short retention period is from 1 to 23 hours, not {hours}. For a longer one, use \
             IncreaseStreamRetentionPeriod or DecreaseStreamRetentionPeriod."
        );
        return Err(ApiError::new(ErrorCode::InvalidArgument, message));
    }
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let direction =
        if retention < map.stream.retention { RetentionDirection::Decrease } else { RetentionDirection::Increase };
    commit(gateway, context, &map, direction, retention).await
}

async fn change(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
    direction: RetentionDirection,
    hours: i64,
) -> Result<(), ApiError> {
    let retention = parse_hours(hours)?;
    let map = resolve::latest_stream(gateway, context, selector).await?;
    commit(gateway, context, &map, direction, retention).await
}

/// Commits the change, and waits a limited time for the groups to apply it.
async fn commit(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    direction: RetentionDirection,
    retention: Duration,
) -> Result<(), ApiError> {
    let hours = in_hours(retention).cast_signed();
    let uid = map.stream.uid;
    let command = SetRetention { uid, retention, direction, request: context.request_id };

    cancel_stalled_reshard(gateway, map, &command).await?;
    let outcome = gateway.propose(&command).await?;
    let recorded = outcome.map_err(|rejection| to_api_error(context, &map.stream.name, hours, &rejection))?;
    wait_until_applied(gateway, context, uid, recorded.version).await;
    Ok(())
}

/// A stalled reshard keeps its stream UPDATING. It yields to a new retention period, which can be the only way to free
/// a full disk, or to keep records through an outage.
async fn cancel_stalled_reshard(gateway: &Gateway, map: &StreamMap, change: &SetRetention) -> Result<(), ApiError> {
    let is_effective = match change.direction {
        RetentionDirection::Increase => change.retention > map.stream.retention,
        RetentionDirection::Decrease => change.retention < map.stream.retention && !map.stream.is_protected,
    };
    let Some(request) = map.stalled_reshard(gateway.now()).filter(|_| is_effective) else { return Ok(()) };
    // A rejection means that the reshard has ended or is sealing. The outcome of `change` shows which.
    if gateway.propose(&AbortReshard { uid: change.uid, request }).await?.is_ok() {
        tracing::warn!(stream = %map.stream.name, "a retention change cancelled a stalled reshard; request it again");
    }
    Ok(())
}

/// The range is checked before the stream is looked up. Source: kinesalite.
fn parse_hours(hours: i64) -> Result<Duration, ApiError> {
    let min = in_hours(RETENTION_DEFAULT);
    let max = in_hours(RETENTION_MAX);
    match u64::try_from(hours) {
        Ok(hours) if hours > max => Err(messages::retention_too_long(hours, max)),
        Ok(hours) if hours >= min => Ok(Duration::from_secs(hours * HOUR_SECONDS)),
        Ok(_) | Err(_) => Err(messages::retention_too_short(hours, min)),
    }
}

fn in_hours(retention: Duration) -> u64 {
    retention.as_secs() / HOUR_SECONDS
}

fn to_api_error(context: &RequestContext, stream: &StreamName, hours: i64, rejection: &SetRetentionError) -> ApiError {
    match rejection {
        SetRetentionError::NoStream { .. } => messages::stream_not_found(stream, context.account),
        SetRetentionError::Status { status } => convert::not_active(stream, context.account, *status),
        SetRetentionError::BelowCurrent { current } => {
            messages::retention_below_existing(hours, stream, in_hours(*current))
        }
        SetRetentionError::AboveCurrent { current } => {
            messages::retention_above_existing(hours, stream, in_hours(*current))
        }
        SetRetentionError::Bounds { min, .. } => messages::retention_too_short(hours, in_hours(*min)),
        SetRetentionError::Protected { .. } => messages::stream_protected(stream, context.account),
        SetRetentionError::NotBootstrapped | SetRetentionError::FeatureLevel { .. } => messages::not_yet(rejection),
    }
}

/// Waits until every group has applied the change at version `recorded`, for at most [`PROPAGATION_TIMEOUT`].
pub(crate) async fn wait_until_applied(
    gateway: &Gateway,
    context: &RequestContext,
    uid: StreamUid,
    recorded: MapVersion,
) {
    let wait = gateway.time_left(gateway.deadline(context, PROPAGATION_TIMEOUT));
    let is_applied = |view: &ClusterView| {
        let stream = view.map.stream(uid);
        view.map.version() >= recorded && stream.is_none_or(|map| map.stream.retention_changes.pending.is_none())
    };
    let applied = pin!(gateway.view.wait(is_applied));
    let timeout = pin!(gateway.env.sleep(wait));
    if let Either::Right(_) = select(applied, timeout).await {
        tracing::info!(stream_uid = %uid, "settings change committed, but not yet applied by every group");
    }
}
