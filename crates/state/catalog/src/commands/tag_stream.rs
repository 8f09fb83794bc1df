//! Adds tags to a stream.

use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::tagging::too_many;
use anabranch_types::{RequestId, StreamUid, Tags};

command! {
    /// Proposed for AddTagsToStream and TagResource, and below feature level 18 for the tags of CreateStream. Existing
    /// keys are overwritten.
    pub struct TagStream -> Result<Recorded, TagStreamError> {
        pub uid: StreamUid,
        pub tags: Tags,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    TagStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// Source: AWS API model, ResourceInUseException of AddTagsToStream.
        4 => Deleting,
        /// The stream would have too many tags. Source: AWS API reference, AddTagsToStream.
        #[error("the stream would have {requested} tags of {limit}")]
        5 => TagLimit {
            /// The resulting number of tags.
            requested: u32,
            limit: u32,
        },
    }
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
        tagging.record(self.request);
        edit.replace_stream(&stream, stream.with_tagging(Some(tagging)));
        Ok(edit.recorded())
    }
}
