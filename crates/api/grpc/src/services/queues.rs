//! `anabranch.v1.Queues`.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire::queues::{arn_in, attributes_in, create_in, list_in, queue_out, summary_out};
use anabranch_proto::v1::*;
use anabranch_service::{DeleteQueue, DescribeQueue, UpdateQueue};
use anabranch_types::AttachmentKind;

pub(super) async fn create_queue(call: &Call, request: CreateQueueRequest) -> Result<CreateQueueResponse, CallError> {
    let queue = call.service.create_queue(&call.context(), create_in(request)?).await?;
    Ok(CreateQueueResponse { queue: Some(queue_out(&queue)) })
}

pub(super) async fn describe_queue(
    call: &Call,
    request: DescribeQueueRequest,
) -> Result<DescribeQueueResponse, CallError> {
    let queue = arn_in(AttachmentKind::Queue, &request.queue_arn)?;
    let queue = call.service.describe_queue(&call.context(), DescribeQueue { queue }).await?;
    Ok(DescribeQueueResponse { queue: Some(queue_out(&queue)) })
}

pub(super) async fn update_queue(call: &Call, request: UpdateQueueRequest) -> Result<UpdateQueueResponse, CallError> {
    let queue = arn_in(AttachmentKind::Queue, &request.queue_arn)?;
    let input = UpdateQueue { queue, attributes: attributes_in(request.attributes)? };
    let queue = call.service.update_queue(&call.context(), input).await?;
    Ok(UpdateQueueResponse { queue: Some(queue_out(&queue)) })
}

pub(super) async fn delete_queue(call: &Call, request: DeleteQueueRequest) -> Result<DeleteQueueResponse, CallError> {
    let queue = arn_in(AttachmentKind::Queue, &request.queue_arn)?;
    call.service.delete_queue(&call.context(), DeleteQueue { queue }).await?;
    Ok(DeleteQueueResponse {})
}

pub(super) async fn list_queues(call: &Call, request: ListQueuesRequest) -> Result<ListQueuesResponse, CallError> {
    let context = call.context();
    let input = list_in(request.stream, request.next_token, request.max_results, &context)?;
    let page = call.service.list_queues(&context, input).await?;
    let queues = page.attachments.iter().map(summary_out).collect();
    Ok(ListQueuesResponse { queues, next_token: page.next_token })
}
