//! Creates a queue or a channel.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use crate::stream::attachment::{Attachment, AttachmentSettings};
use crate::stream::consumer::ConsumerChanged;
use crate::stream::tagging::too_many;
use anabranch_types::{
    AttachmentId, AttachmentKind, ConsumerName, Counter, RequestId, ShardId, StreamMode, StreamUid, Tags, Timestamp,
};
use std::collections::BTreeMap;
use std::sync::Arc;

command! {
    /// Proposed for CreateQueue and CreateChannel, after the gateway has validated the settings.
    pub struct CreateAttachment -> Result<Recorded, AttachmentError> {
        pub uid: StreamUid,
        /// From the proposer's random source.
        pub id: AttachmentId,
        pub name: ConsumerName,
        /// The proposer's time.
        pub now: Timestamp,
        pub tags: Tags,
        pub settings: AttachmentSettings,
        pub starts: BTreeMap<ShardId, Counter>,
        /// The stream's limit of channels, or of queues and consumers together.
        pub limit: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why a command about a queue or a channel was rejected.
    AttachmentError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        #[error("the stream has no such attachment as {id}")]
        5 => NoAttachment {
            id: AttachmentId,
        },
        #[error("stream {uid} is not on demand")]
        6 => Provisioned {
            uid: StreamUid,
        },
        #[error("attachment {id} has the name {name}")]
        7 => Exists {
            id: AttachmentId,
            name: ConsumerName,
        },
        #[error("the stream has {current} of {limit}")]
        8 => Limit {
            current: u32,
            limit: u32,
        },
        #[error("the attachment would have {requested} tags of {limit}")]
        9 => TagLimit {
            requested: u32,
            limit: u32,
        },
    }
}

impl CreateAttachment {
    fn validate(&self, map: &ShardMap, stream: &StreamMap) -> Result<(), AttachmentError> {
        check_stream_serving(&stream.stream)?;
        if stream.mode() != StreamMode::OnDemand {
            return Err(AttachmentError::Provisioned { uid: self.uid });
        }

        let kind = self.settings.kind();
        let account = stream.stream.account;
        let named = map.attachments(kind).find(|(of, other)| of.stream.account == account && other.name == self.name);
        if let Some((_, other)) = named {
            return Err(AttachmentError::Exists { id: other.id, name: other.name.clone() });
        }

        let current = match kind {
            AttachmentKind::Queue => stream.counted_consumers(),
            AttachmentKind::Channel => stream.attachment_count(kind),
        };
        if current >= self.limit { Err(AttachmentError::Limit { current, limit: self.limit }) } else { Ok(()) }
    }
}

impl Gated for CreateAttachment {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, AttachmentError> {
        let stream = find_stream(edit.catalog(), self.uid)?;
        if stream.attachment(self.id).is_some() || stream.consumer_rows().previous_outcome(self.request).is_some() {
            return Ok(edit.recorded());
        }
        self.validate(&edit.catalog().map, &stream)?;
        let CreateAttachment { id, name, now, tags, settings, starts, request, .. } = self;
        let attachment = Attachment { id, version: edit.next_version(), name, created: now, tags, settings, starts };
        put_attachment(edit, &stream, attachment, request)
    }
}

/// Stores `attachment` unless it has too many tags, and records the call.
pub(super) fn put_attachment(
    edit: &mut Edit<'_>,
    stream: &StreamMap,
    attachment: Attachment,
    request: RequestId,
) -> Result<Recorded, AttachmentError> {
    if let Some((requested, limit)) = too_many(&attachment.tags) {
        return Err(AttachmentError::TagLimit { requested, limit });
    }
    let mut consumers = stream.consumer_rows().clone();
    consumers.record(request, ConsumerChanged { version: edit.next_version(), created: attachment.created });
    consumers.attachments.insert(attachment.id, Arc::new(attachment));
    edit.replace_stream(stream, stream.with_consumers(consumers));
    Ok(edit.recorded())
}
