//! `anabranch.v1.ConsumerGroups`.

use crate::call::{Call, into_response};
use crate::errors::CallError;
use crate::streaming::{self, BUFFERED_MESSAGES_MAX, while_open};
use crate::wire::{self, groups};
use anabranch_api::{self as api, ApiError, ErrorCode, GroupEvents, GroupUpdate, WorkerId};
use anabranch_proto::v1::consumer_groups_server::ConsumerGroups;
use anabranch_proto::v1::*;
use futures::StreamExt;
use prost::Message;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status};

impl Call {
    fn groups(&self) -> Result<&dyn api::ConsumerGroups, ApiError> {
        let missing = || ApiError::new(ErrorCode::UnknownOperation, "This server has no consumer groups.");
        self.service.consumer_groups().ok_or_else(missing)
    }

    async fn update_group<T: Default>(
        &self,
        request: Result<(Option<GroupRef>, GroupUpdate), CallError>,
    ) -> Result<Response<T>, Status> {
        let updated = async {
            let (group, update) = request?;
            self.groups()?.update(&self.context(), groups::group_in(group)?, update).await?;
            Ok(T::default())
        };
        into_response(updated.await)
    }
}

fn worker_in(
    worker: Option<Worker>,
    update: fn(WorkerId) -> GroupUpdate,
) -> Result<(Option<GroupRef>, GroupUpdate), CallError> {
    let worker = worker.ok_or_else(|| CallError::field("worker", "must be set to the worker of a heartbeat"))?;
    Ok((worker.group, update(WorkerId(worker.id))))
}

/// Sends a worker's events until the client cancels, the node drains or the membership ends.
async fn send_events(
    call: Call,
    group: Option<GroupRef>,
    reports_start: bool,
    mut events: GroupEvents,
    messages: mpsc::Sender<ConsumeResponse>,
) -> Result<(), Status> {
    while let Some(Some(event)) = while_open(&call, &messages, events.next()).await? {
        let message =
            groups::event_out(&group, event.map_err(|error| CallError::from(error).to_status())?, reports_start);
        let _wait = call.bytes.wait_for_client(message.encoded_len().saturating_mul(1 + BUFFERED_MESSAGES_MAX));
        let sent = async { messages.send(message).await.is_ok() };
        if while_open(&call, &messages, sent).await? != Some(true) {
            break;
        }
    }
    Ok(())
}

#[tonic::async_trait]
impl ConsumerGroups for Call {
    type ConsumeStream = streaming::ResponseStream<ConsumeResponse>;

    async fn consume(&self, request: Request<ConsumeRequest>) -> Result<Response<Self::ConsumeStream>, Status> {
        // First, because joining replaces a worker of the same name.
        let permit = streaming::admit(self)?;
        let group = request.get_ref().group.clone();
        let reports_start = request.metadata().contains_key("anabranch-report-start");
        let join =
            async { Ok(self.groups()?.consume(&self.context(), groups::consume_in(request.into_inner())?).await?) };
        let events = into_response(join.await)?.into_inner();
        self.bytes.release_all();
        let run = |messages| send_events(self.clone(), group, reports_start, events, messages);
        Ok(streaming::open(self, permit, "grpc_consume", run))
    }

    async fn checkpoint(&self, request: Request<CheckpointRequest>) -> Result<Response<CheckpointResponse>, Status> {
        let stored = async {
            let (group, update) = groups::checkpoint_in(request.into_inner())?;
            Ok(CheckpointResponse {
                revoked: self.groups()?.update(&self.context(), groups::group_in(group)?, update).await?,
            })
        };
        into_response(stored.await)
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewResponse>, Status> {
        self.update_group(worker_in(request.into_inner().worker, GroupUpdate::Renew)).await
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveResponse>, Status> {
        self.update_group(worker_in(request.into_inner().worker, GroupUpdate::Leave)).await
    }

    async fn list_consumer_groups(
        &self,
        request: Request<ListConsumerGroupsRequest>,
    ) -> Result<Response<ListConsumerGroupsResponse>, Status> {
        let listed = async {
            let listed = self.groups()?.list(&self.context(), wire::stream_in(request.into_inner().stream)?).await?;
            Ok(ListConsumerGroupsResponse { groups: listed.into_iter().map(groups::summary_out).collect() })
        };
        into_response(listed.await)
    }

    async fn describe_consumer_group(
        &self,
        request: Request<DescribeConsumerGroupRequest>,
    ) -> Result<Response<DescribeConsumerGroupResponse>, Status> {
        let (DescribeConsumerGroupRequest { group, kcl }, context) = (request.into_inner(), self.context());
        let described = async {
            let description = if kcl {
                let (stream, table) = groups::kcl_application_in(group)?;
                self.groups()?.describe_kcl(&context, stream, table)
            } else {
                self.groups()?.describe(&context, groups::group_in(group)?)
            };
            Ok(groups::description_out(description.await?))
        };
        into_response(described.await)
    }

    async fn reset_consumer_group(
        &self,
        request: Request<ResetConsumerGroupRequest>,
    ) -> Result<Response<ResetConsumerGroupResponse>, Status> {
        let ResetConsumerGroupRequest { group, start } = request.into_inner();
        let required = || CallError::field("start", "must be set to oldest, latest or a timestamp");
        let start = groups::start_in(start).and_then(|start| start.ok_or_else(required));
        self.update_group(start.map(|start| (group, GroupUpdate::Reset(start)))).await
    }

    async fn reset_kcl_application(
        &self,
        request: Request<ResetKclApplicationRequest>,
    ) -> Result<Response<ResetKclApplicationResponse>, Status> {
        let request = request.into_inner();
        let reset = async {
            let required = || CallError::field("start", "must be set to oldest, latest or a timestamp");
            let start = groups::start_in(request.start)?.ok_or_else(required)?;
            let (stream, table) = groups::kcl_application_in(request.group)?;
            self.groups()?.reset_kcl(&self.context(), stream, table, start).await?;
            Ok(ResetKclApplicationResponse {})
        };
        into_response(reset.await)
    }

    async fn delete_consumer_group(
        &self,
        request: Request<DeleteConsumerGroupRequest>,
    ) -> Result<Response<DeleteConsumerGroupResponse>, Status> {
        self.update_group(Ok((request.into_inner().group, GroupUpdate::Delete))).await
    }
}
