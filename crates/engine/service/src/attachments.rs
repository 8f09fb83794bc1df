//! Requests and responses that manage queues and channels.

use crate::{ApiError, ErrorCode, StreamSelector, messages};
use anabranch_types::{
    AttachmentArn, AttachmentKind, ChannelCompression, ChannelLogging, ChannelSettings, ConsumerName, QueuePosition,
    QueueSettings, RecordFormat, S3Bucket, StorageClass, StreamArn, Tags, Timestamp,
};
use std::num::NonZeroU32;
use std::time::Duration;

/// Source: AWS developer guide, S3 output key templates.
const KEY_TEMPLATE_DEFAULT: &str = "kinesis-channel/!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/\
                                    !{channel-name}-!{channel-id}-!{yyyy}-!{MM}-!{dd}-!{HH}-!{mm}!{extension}";

/// The description of a queue or a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attached<S> {
    pub name: ConsumerName,
    pub arn: AttachmentArn,
    pub created: Timestamp,
    pub stream: StreamArn,
    pub stream_created: Timestamp,
    pub settings: S,
}

pub type Queue = Attached<QueueSettings>;
pub type Channel = Attached<ChannelSettings>;

/// `None` selects the default in a new queue, and keeps the value in an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QueueAttributes {
    pub visibility_timeout: Option<Duration>,
    /// `Some(None)` turns dead letters off.
    pub max_receive_count: Option<Option<NonZeroU32>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateQueue {
    pub name: ConsumerName,
    pub stream: StreamSelector,
    pub position: QueuePosition,
    /// Required with [`QueuePosition::AtTimestamp`], and rejected otherwise.
    pub timestamp: Option<Timestamp>,
    pub attributes: QueueAttributes,
    pub tags: Tags,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeQueue {
    pub queue: AttachmentArn,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateQueue {
    pub queue: AttachmentArn,
    pub attributes: QueueAttributes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteQueue {
    pub queue: AttachmentArn,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateChannel {
    pub name: ConsumerName,
    pub stream: StreamSelector,
    /// The frontend has checked the lengths and characters of the texts, as in AWS's model.
    pub settings: ChannelSettings,
    pub tags: Tags,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeChannel {
    pub channel: AttachmentArn,
}

/// `None` keeps a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateChannel {
    pub channel: AttachmentArn,
    pub freshness: Option<Duration>,
    pub logging: Option<ChannelLogging>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteChannel {
    pub channel: AttachmentArn,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListAttachments {
    /// Empty selects all streams. The token does not carry it.
    pub streams: Vec<StreamFilter>,
    pub next_token: Option<String>,
    pub max_results: Option<usize>,
}

pub type ListQueues = ListAttachments;
pub type ListChannels = ListAttachments;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamFilter {
    pub stream: StreamArn,
    /// Compared in whole seconds.
    pub created: Option<Timestamp>,
}

/// Ordered by name. It has no settings, because they need the right to describe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachmentPage {
    pub attachments: Vec<Attached<()>>,
    pub next_token: Option<String>,
}

/// The settings of a channel whose request specifies nothing else.
pub fn default_channel_settings(role_arn: String, bucket: S3Bucket) -> ChannelSettings {
    ChannelSettings {
        role_arn,
        format: RecordFormat::ByteArray,
        freshness: Duration::from_secs(300),
        dead_letter_bucket: bucket.clone(),
        bucket,
        key_template: KEY_TEMPLATE_DEFAULT.to_owned(),
        storage_class: StorageClass::Standard,
        compression: ChannelCompression::None,
        dead_letter_prefix: "kinesis-channel-errors/".to_owned(),
        kms_key: None,
        logging: ChannelLogging::default(),
    }
}

/// Parses the ARN of a queue or a channel.
///
/// # Errors
/// `ResourceNotFound` if it has that form but cannot be one of ours. Otherwise `InvalidArgument`.
pub fn attachment_arn(kind: AttachmentKind, text: &str) -> Result<AttachmentArn, ApiError> {
    AttachmentArn::parse(text).filter(|arn| arn.kind == kind).ok_or_else(|| {
        let shown: String = text.chars().take(200).collect();
        if shown.contains(&format!(":{kind}/")) {
            return messages::attachment_not_found(kind, shown);
        }
        ApiError::new(ErrorCode::InvalidArgument, format!("{shown:?} is not the ARN of a {kind}."))
    })
}
