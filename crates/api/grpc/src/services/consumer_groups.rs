//! `anabranch.v1.ConsumerGroups`.

use crate::call::Call;
use crate::errors::CallError;
use crate::streaming::{self, StreamResult};
use crate::wire::{self, groups};
use anabranch_proto::v1::*;
use anabranch_service::{self as api, ApiError, ErrorCode, GroupDetail, GroupEvents, GroupUpdate, WorkerId};
use futures::StreamExt;
use std::time::Duration;
use tonic::Request;

const HANDOVER_TIME_MAX: Duration = Duration::from_secs(3_600);

impl Call {
    fn groups(&self) -> Result<&dyn api::ConsumerGroups, ApiError> {
        let missing = || ApiError::new(ErrorCode::UnknownOperation, "This server has no consumer groups.");
        self.service.consumer_groups().ok_or_else(missing)
    }

    async fn update_group<T: Default>(&self, group: Option<GroupRef>, update: GroupUpdate) -> Result<T, CallError> {
        self.groups()?.update(&self.context(), groups::group_in(group)?, update).await?;
        Ok(T::default())
    }
}

fn worker_in(worker: Option<Worker>) -> Result<Worker, CallError> {
    worker.ok_or_else(|| CallError::field("worker", "must be set to the worker of a heartbeat"))
}

async fn join(call: &Call, request: ConsumeRequest) -> Result<GroupEvents, CallError> {
    Ok(call.groups()?.consume(&call.context(), groups::consume_in(request)?).await?)
}

pub(super) async fn consume(call: &Call, request: Request<ConsumeRequest>) -> StreamResult<ConsumeResponse> {
    // First, because joining replaces a worker of the same name.
    let permit = streaming::admit(call)?;
    let group = request.get_ref().group.clone();
    let reports_start = request.metadata().contains_key("anabranch-report-start");
    let mut request = request.into_inner();
    // The Rust client of 0.7.0 sets only that key. It renews on a timer, so its batches need not start small.
    if reports_start && request.max_records == 0 {
        request.max_records = u32::MAX;
    }
    let events = join(call, request).await.map_err(|error| error.to_status())?;
    let accepts_compressed = call.accepts_compressed;
    let messages = events.map(move |event| {
        let mut event = event?;
        let grant = if let api::GroupEvent::Records { grant, .. } = &mut event { grant.take() } else { None };
        Ok((groups::event_out(&group, event, reports_start, accepts_compressed)?, grant))
    });
    Ok(streaming::open_encoded(call, permit, "grpc_consume", messages))
}

pub(super) async fn checkpoint(call: &Call, request: CheckpointRequest) -> Result<CheckpointResponse, CallError> {
    let (group, update) = groups::checkpoint_in(request)?;
    let revoked = call.groups()?.update(&call.context(), groups::group_in(group)?, update).await?;
    Ok(CheckpointResponse { revoked })
}

pub(super) async fn renew(call: &Call, request: RenewRequest) -> Result<RenewResponse, CallError> {
    let worker = worker_in(request.worker)?;
    let id = WorkerId(worker.id);
    let update = match request.handover_time.map(Duration::try_from) {
        None => GroupUpdate::Renew(id),
        Some(Ok(limit)) if limit <= HANDOVER_TIME_MAX => GroupUpdate::ProlongHandovers(id, limit),
        Some(_) => return Err(CallError::field("handover_time", "must be a duration of at most 1 h")),
    };
    call.update_group(worker.group, update).await
}

pub(super) async fn leave(call: &Call, request: LeaveRequest) -> Result<LeaveResponse, CallError> {
    let worker = worker_in(request.worker)?;
    call.update_group(worker.group, GroupUpdate::Leave(WorkerId(worker.id))).await
}

pub(super) async fn list_consumer_groups(
    call: &Call,
    request: ListConsumerGroupsRequest,
) -> Result<ListConsumerGroupsResponse, CallError> {
    let listed = call.groups()?.list(&call.context(), wire::stream_in(request.stream)?).await?;
    Ok(ListConsumerGroupsResponse { groups: listed.into_iter().map(groups::summary_out).collect() })
}

pub(super) async fn describe_consumer_group(
    call: &Call,
    request: DescribeConsumerGroupRequest,
) -> Result<DescribeConsumerGroupResponse, CallError> {
    let context = call.context();
    let detail = if request.backlog { GroupDetail::Backlog } else { GroupDetail::Lag };
    let description = if request.kcl {
        let (stream, table) = groups::kcl_application_in(request.group)?;
        call.groups()?.describe_kcl(&context, stream, table, detail)
    } else {
        call.groups()?.describe(&context, groups::group_in(request.group)?, detail)
    };
    Ok(groups::description_out(description.await?))
}

pub(super) async fn reset_consumer_group(
    call: &Call,
    request: ResetConsumerGroupRequest,
) -> Result<ResetConsumerGroupResponse, CallError> {
    let required = || CallError::field("start", "must be set to oldest, latest or a timestamp");
    let start = groups::start_in(request.start)?.ok_or_else(required)?;
    call.update_group(request.group, GroupUpdate::Reset(start)).await
}

pub(super) async fn reset_kcl_application(
    call: &Call,
    request: ResetKclApplicationRequest,
) -> Result<ResetKclApplicationResponse, CallError> {
    let required = || CallError::field("start", "must be set to oldest, latest or a timestamp");
    let start = groups::start_in(request.start)?.ok_or_else(required)?;
    let (stream, table) = groups::kcl_application_in(request.group)?;
    call.groups()?.reset_kcl(&call.context(), stream, table, start).await?;
    Ok(ResetKclApplicationResponse {})
}

pub(super) async fn delete_consumer_group(
    call: &Call,
    request: DeleteConsumerGroupRequest,
) -> Result<DeleteConsumerGroupResponse, CallError> {
    call.update_group(request.group, GroupUpdate::Delete).await
}
