//! What the catalog records of a stream's tags.
//!
//! They have a row of their own: fifty tags can have 77 KB, and the stream's row is rewritten with
//! every change of its status. Which characters a tag may have is not judged here but where tags are
//! proposed: what counts as a letter differs between versions of Unicode, and so between builds,
//! whose replicas must decide alike (D5).

use crate::codec::fields;
use crate::limits::RECENT_TAG_CALLS_MAX;
use crate::recent::push_bounded;
use anabranch_types::limits::TAGS_PER_STREAM_MAX;
use anabranch_types::{RequestId, Tags};

/// Of a stream whose tags were changed at least once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Tagging {
    /// The tags; at most [`TAGS_PER_STREAM_MAX`].
    pub tags: Tags,
    /// The last calls that changed them, oldest first; at most [`RECENT_TAG_CALLS_MAX`]. One that is
    /// repeated changes nothing, so that it cannot undo what another call did in between (I12).
    pub recent: Vec<RequestId>,
}

fields!(Tagging { tags, recent });

impl Tagging {
    /// Remembers a call, in place of the oldest when there are many.
    pub fn remember(&mut self, request: RequestId) {
        push_bounded(&mut self.recent, request, RECENT_TAG_CALLS_MAX);
    }
}

/// How many tags those are and how many there may be, of a stream or of a consumer; none when they are not too many.
pub(crate) fn too_many(tags: &Tags) -> Option<(u32, u32)> {
    let number = |count: usize| u32::try_from(count).expect("a command has fewer than 2^32 tags");
    (tags.len() > TAGS_PER_STREAM_MAX).then(|| (number(tags.len()), number(TAGS_PER_STREAM_MAX)))
}
