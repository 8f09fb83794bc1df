//! Starts to delete one incarnation of a stream.

use crate::commands::begin_delete_stream::{StreamDeleting, begin_delete, is_protected};
use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::stream::StreamStatus;
use anabranch_types::{ConsumerName, StreamUid};

command! {
    /// Proposed for DeleteStream, with the effect of [`crate::BeginDeleteStream`]. Uids are never reused, so a late
    /// retry cannot delete a new stream of the same name (I12).
    #[derive(Copy)]
    pub struct BeginDeleteStreamByUid -> Result<StreamDeleting, BeginDeleteStreamByUidError> {
        pub uid: StreamUid,
    }
}

command_errors! {
    BeginDeleteStreamByUidError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        #[error("the stream has the queue or channel {name}")]
        4 => Attached {
            name: ConsumerName,
        },
        #[error("the stream is protected")]
        5 => Protected {
            uid: StreamUid,
        },
    }
}

impl Gated for BeginDeleteStreamByUid {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamDeleting, BeginDeleteStreamByUidError> {
        let stream = find_stream(edit.catalog(), self.uid)?;
        if is_protected(&stream) {
            return Err(BeginDeleteStreamByUidError::Protected { uid: self.uid });
        }
        // The streams of a cancelled restore are already `Deleting`, with their attachments.
        if stream.stream.status != StreamStatus::Deleting
            && let Some(attachment) = stream.all_attachments().next()
        {
            return Err(BeginDeleteStreamByUidError::Attached { name: attachment.name.clone() });
        }
        Ok(begin_delete(edit, &stream))
    }
}
