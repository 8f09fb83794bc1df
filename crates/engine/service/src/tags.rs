//! Requests and responses of the operations on tags.

use crate::resource_arn::ResourceArn;
use crate::stream_selector::StreamSelector;
use anabranch_types::{TagKey, TagValue, Tags};
use std::collections::BTreeSet;

/// Adds tags to a stream. Existing keys are overwritten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddTagsToStream {
    pub stream: StreamSelector,
    /// The tags to add, at least one.
    pub tags: Tags,
}

/// Lists all tags of a resource by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTagsForResource {
    /// The stream or consumer.
    pub resource: ResourceArn,
}

/// Lists a stream's tags by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTagsForStream {
    pub stream: StreamSelector,
    /// The page starts after this key, whether the stream has it or not.
    pub after: Option<TagKey>,
    /// The page size, 1 to 50. Defaults to all tags.
    pub limit: Option<usize>,
}

/// A page of tags, by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTagsForStreamOutput {
    pub tags: Vec<(TagKey, TagValue)>,
    pub has_more_tags: bool,
}

/// Removes tags from a stream. Unknown keys are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveTagsFromStream {
    pub stream: StreamSelector,
    /// The keys to remove, at least one.
    pub keys: BTreeSet<TagKey>,
}

/// Adds tags to a resource. Existing keys are overwritten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagResource {
    /// The stream or consumer.
    pub resource: ResourceArn,
    /// The tags to add, at least one.
    pub tags: Tags,
}

/// Removes tags from a resource. Unknown keys are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UntagResource {
    /// The stream or consumer.
    pub resource: ResourceArn,
    /// The keys to remove, at least one.
    pub keys: BTreeSet<TagKey>,
}
