//! Removes tags from a stream.

use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{RequestId, StreamUid, TagKey};
use std::collections::BTreeSet;

command! {
    /// Proposed for RemoveTagsFromStream and UntagResource. Unknown keys are ignored.
    pub struct UntagStream -> Result<Recorded, UntagStreamError> {
        pub uid: StreamUid,
        pub keys: BTreeSet<TagKey>,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    UntagStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// Source: AWS API model, ResourceInUseException of RemoveTagsFromStream.
        4 => Deleting,
    }
}

impl Gated for UntagStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, UntagStreamError> {
        let uid = self.uid;
        let stream = find_stream(edit.catalog(), uid)?;
        let mut tagging = stream.tagging().cloned().unwrap_or_default();
        if tagging.recent.contains(&self.request) {
            return Ok(edit.recorded());
        }
        check_not_deleting(&stream.stream)?;
        tagging.tags.retain(|key, _| !self.keys.contains(key));
        tagging.record(self.request);
        edit.replace_stream(&stream, stream.with_tagging(Some(tagging)));
        Ok(edit.recorded())
    }
}
