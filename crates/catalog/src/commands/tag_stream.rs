//! Writes tags on a stream.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::tagging::too_many;
use anabranch_types::{RequestId, StreamUid, Tags};

/// Proposed for a client's AddTagsToStream or TagResource, and for the tags of its CreateStream once
/// the stream is there. A tag whose key the stream has replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagStream {
    /// The stream.
    pub uid: StreamUid,
    /// What it gets.
    pub tags: Tags,
    /// The client's call; repeated, it changes nothing (I12).
    pub request: RequestId,
}

fields!(TagStream { uid, tags, request });

command_errors! {
    /// The stream has the tags that it had.
    TagStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// Source: AWS API model, ResourceInUseException of AddTagsToStream.
        4 => Deleting,
        /// More than a stream can have. Source: AWS API reference, AddTagsToStream.
        #[error("the stream would have {requested} tags of {limit}")]
        5 => TagLimit {
            /// Tags that it would have.
            requested: u32,
            /// Tags that it may have.
            limit: u32,
        },
    }
}

impl Command for TagStream {
    const KIND: CommandKind = CommandKind::TagStream;
    type Output = Recorded;
    type Error = TagStreamError;
}

impl Gated for TagStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TagStreamError> {
        let uid = self.uid;
        let stream = find_stream(edit.catalog(), uid)?;
        let mut tagging = stream.tagging().cloned().unwrap_or_default();
        if tagging.recent.contains(&self.request) {
            return Ok(edit.recorded());
        }
        check_not_deleting(&stream.stream)?;
        tagging.tags.extend(self.tags);
        if let Some((requested, limit)) = too_many(&tagging.tags) {
            return Err(TagStreamError::TagLimit { requested, limit });
        }
        tagging.remember(self.request);
        edit.replace_stream(&stream, stream.with_tagging(Some(tagging)));
        Ok(edit.recorded())
    }
}
