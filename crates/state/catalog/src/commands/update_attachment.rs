//! Changes the settings or the tags of a queue or a channel.

use crate::commands::TagChange;
use crate::commands::checks::{Gated, find_stream};
use crate::commands::create_attachment::{AttachmentError, put_attachment};
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::attachment::{Attachment, AttachmentSettings};
use anabranch_types::{AttachmentId, ChannelLogging, RequestId, StreamUid};
use std::num::NonZeroU32;
use std::time::Duration;

encoded! {
    /// `None` keeps a setting, so that concurrent changes of different settings do not undo each other.
    pub enum AttachmentChange {
        1 => Tags { change: TagChange },
        2 => Queue { visibility_timeout: Option<Duration>, max_receive_count: Option<Option<NonZeroU32>> },
        3 => Channel { freshness: Option<Duration>, logging: Option<ChannelLogging> },
    }
}

command! {
    /// Proposed for UpdateQueue, UpdateChannel, TagResource and UntagResource.
    pub struct UpdateAttachment -> Result<Recorded, AttachmentError> {
        pub uid: StreamUid,
        pub id: AttachmentId,
        pub change: AttachmentChange,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

impl AttachmentChange {
    /// The changed attachment, or `None` if the change is for the other kind.
    pub fn applied_to(self, attachment: &Attachment) -> Option<Attachment> {
        let mut changed = attachment.clone();
        match (self, &mut changed.settings) {
            (Self::Tags { change }, _) => change.apply_to(&mut changed.tags),
            (Self::Queue { visibility_timeout, max_receive_count }, AttachmentSettings::Queue { settings, .. }) => {
                settings.visibility_timeout = visibility_timeout.unwrap_or(settings.visibility_timeout);
                settings.max_receive_count = max_receive_count.unwrap_or(settings.max_receive_count);
            }
            (Self::Channel { freshness, logging }, AttachmentSettings::Channel { settings }) => {
                settings.freshness = freshness.unwrap_or(settings.freshness);
                settings.logging = logging.unwrap_or_else(|| settings.logging.clone());
            }
            (Self::Queue { .. } | Self::Channel { .. }, _) => return None,
        }
        Some(changed)
    }
}

impl Gated for UpdateAttachment {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, AttachmentError> {
        let UpdateAttachment { uid, id, change, request } = self;
        let stream = find_stream(edit.catalog(), uid)?;
        if stream.consumer_rows().previous_outcome(request).is_some() {
            return Ok(edit.recorded());
        }
        let changed = stream.attachment(id).and_then(|attachment| change.applied_to(attachment));
        put_attachment(edit, &stream, changed.ok_or(AttachmentError::NoAttachment { id })?, request)
    }
}
