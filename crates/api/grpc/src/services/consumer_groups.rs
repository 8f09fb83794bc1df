//! `anabranch.v1.ConsumerGroups`.

use crate::call::Call;
use crate::errors::CallError;
use crate::streaming::{self, BUFFERED_MESSAGES_MAX, StreamResult, while_open};
use crate::wire::{self, groups};
use anabranch_api::{self as api, ApiError, ErrorCode, GroupEvents, GroupUpdate, WorkerId};
use anabranch_proto::latest::*;
use anabranch_runtime::Turn;
use anabranch_types::limits::RECORD_BYTES_DEFAULT;
use futures::StreamExt;
use futures::future::OptionFuture;
use prost::Message;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Request, Status};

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

/// Sends a worker's events until the client cancels, the node drains or the membership ends.
async fn send_events(
    call: Call,
    group: Option<GroupRef>,
    reports_start: bool,
    mut events: GroupEvents,
    messages: mpsc::Sender<(ConsumeResponse, Option<Turn>)>,
) -> Result<(), Status> {
    while let Some(Some(event)) = while_open(&call, &messages, events.next()).await? {
        let event = event.map_err(|error| CallError::from(error).to_status())?;
        if let api::GroupEvent::Records { holder, .. } = &event {
            call.bytes.set_holder(holder.clone());
        }
        let (count, plain_bytes) = measure(&event);
        let message = groups::event_out(&group, event, reports_start, call.accepts_compressed);
        let message = message.map_err(|error| error.to_status())?;
        let held_bytes = message.encoded_len().max(plain_bytes);
        // A batch cannot shrink below one record, and a buffer of the largest ones would fill the group's account.
        let (turn, written) = (count == 1 && held_bytes as u64 > RECORD_BYTES_DEFAULT).then(Turn::of_own_call).unzip();

        let sent = async {
            let wait = call.bytes.wait_for_client(held_bytes.saturating_mul(1 + BUFFERED_MESSAGES_MAX));
            let is_sent = messages.send((message, turn)).await.is_ok();
            drop(wait);
            OptionFuture::from(written).await;
            is_sent
        };
        if while_open(&call, &messages, sent).await? != Some(true) {
            break;
        }
    }
    Ok(())
}

/// The number of records in `event`, and their expanded size if they are packed.
fn measure(event: &api::GroupEvent) -> (usize, usize) {
    let api::GroupEvent::Records { records, .. } = event else { return (0, 0) };
    match records {
        api::ReadRecords::Packed { chunks, .. } => (chunks.len(), chunks.plain_bytes()),
        api::ReadRecords::Unpacked(records) => (records.len(), 0),
    }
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
    // Every released Rust client sets that key. It renews on a timer, and `trigger` and `multilang` pass its batches on.
    if reports_start && request.max_records == 0 {
        request.max_records = u32::MAX;
    }
    let events = join(call, request).await.map_err(|error| error.to_status())?;
    call.bytes.release_all();
    let run = |messages| send_events(call.clone(), group, reports_start, events, messages);
    Ok(streaming::open_reader(call, permit, "grpc_consume", run).map(|messages| streaming::in_turns(call, messages)))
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
    let description = if request.kcl {
        let (stream, table) = groups::kcl_application_in(request.group)?;
        call.groups()?.describe_kcl(&context, stream, table)
    } else {
        call.groups()?.describe(&context, groups::group_in(request.group)?)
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
