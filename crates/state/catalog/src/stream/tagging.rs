//! A stream's tags.
//!
//! They have their own row, because fifty tags can be 77 KB and the stream's row is rewritten at every status change.
//! The gateway validates their characters: builds may use different Unicode versions, and replicas must not diverge
//! (D5).

use crate::codec::fields;
use crate::limits::RECENT_TAG_CALLS_MAX;
use crate::recent::push_bounded;
use anabranch_types::limits::TAGS_PER_STREAM_MAX;
use anabranch_types::{RequestId, Tags};

/// The row of a stream whose tags were ever changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Tagging {
    /// The tags; at most [`TAGS_PER_STREAM_MAX`].
    pub tags: Tags,
    /// The latest calls, oldest first, for deduplication (I12). At most [`RECENT_TAG_CALLS_MAX`].
    pub recent: Vec<RequestId>,
}

fields!(Tagging { tags, recent });

impl Tagging {
    /// Records a call for deduplication.
    pub fn record(&mut self, request: RequestId) {
        push_bounded(&mut self.recent, request, RECENT_TAG_CALLS_MAX);
    }
}

/// Returns the number of `tags` and the limit if the limit is exceeded.
pub(crate) fn too_many(tags: &Tags) -> Option<(u32, u32)> {
    let number = |count: usize| u32::try_from(count).expect("a command has fewer than 2^32 tags");
    (tags.len() > TAGS_PER_STREAM_MAX).then(|| (number(tags.len()), number(TAGS_PER_STREAM_MAX)))
}
