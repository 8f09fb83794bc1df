//! Errors about queues and channels. AWS's texts are unknown.

use crate::error::{ApiError, ErrorCode};
use anabranch_types::limits::CHANNEL_FRESHNESS_SECONDS;
use anabranch_types::{AccountId, AttachmentKind, ConsumerName, Reason, StreamName};
use std::fmt::Display;

pub fn attachment_not_found(kind: AttachmentKind, arn: impl Display) -> ApiError {
    let message =
        format!("The {kind} {arn} was not found. Its ARN ends in a generated id: list the {kind}s to get it.");
    ApiError::new(ErrorCode::ResourceNotFound, message).about(Reason::QueueOrChannel)
}

pub fn stream_has_attachment(stream: &StreamName, account: AccountId, attached: &ConsumerName) -> ApiError {
    let message = format!(
        "Stream {stream} under account {account} is in use by {attached}. Delete the stream's queues and channels first."
    );
    ApiError::new(ErrorCode::ResourceInUse, message).about(Reason::QueueOrChannel)
}

pub fn attachment_exists(kind: AttachmentKind, name: &ConsumerName, account: AccountId) -> ApiError {
    ApiError::new(ErrorCode::ResourceInUse, format!("A {kind} named {name} already exists under account {account}."))
        .about(Reason::QueueOrChannel)
}

pub fn attachment_of_provisioned(kind: AttachmentKind, stream: &StreamName) -> ApiError {
    let message = format!("A {kind} needs an ON_DEMAND stream, but {stream} is PROVISIONED. Change its mode first.");
    ApiError::new(ErrorCode::InvalidArgument, message)
}

pub fn attachment_limit(kind: AttachmentKind, stream: &StreamName, limit: u32) -> ApiError {
    let counted = if kind == AttachmentKind::Queue { "queues and registered consumers" } else { "channels" };
    let message = format!("Stream {stream} has reached its limit of {counted}, which is {limit}. Delete one first.");
    ApiError::new(ErrorCode::LimitExceeded, message)
}

pub fn too_many_attachment_tags(kind: AttachmentKind, requested: u32, limit: u32) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("A {kind} can have at most {limit} tags, not {requested}."))
}

pub fn queue_timestamp_and_position_differ() -> ApiError {
    let message = "Timestamp is required with the starting position AT_TIMESTAMP, and is not allowed with the others.";
    ApiError::new(ErrorCode::Validation, message)
}

pub fn invalid_freshness(seconds: impl Display) -> ApiError {
    let (least, most) = CHANNEL_FRESHNESS_SECONDS.into_inner();
    let message = format!("DataFreshnessInSeconds must be from {least} to {most}, not {seconds}.");
    ApiError::new(ErrorCode::InvalidArgument, message)
}
