//! Deletes a queue or a channel, with its policy.

use crate::commands::AttachmentError;
use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::command;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{AttachmentId, StreamUid};

command! {
    /// Proposed for DeleteQueue and DeleteChannel. Ids are never reused, so it is idempotent (I12).
    #[derive(Copy)]
    pub struct DeleteAttachment -> Result<Recorded, AttachmentError> {
        pub uid: StreamUid,
        pub id: AttachmentId,
    }
}

impl Gated for DeleteAttachment {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, AttachmentError> {
        let stream = find_stream(edit.catalog(), self.uid)?;
        let mut consumers = stream.consumer_rows().clone();
        if consumers.attachments.remove(&self.id).is_some() {
            edit.replace_stream(&stream, stream.with_consumers(consumers));
        }
        Ok(edit.recorded())
    }
}
