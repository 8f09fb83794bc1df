//! Requests and responses of the operations on tags.

use crate::resource_arn::ResourceArn;
use crate::stream_selector::StreamSelector;
use anabranch_types::{TagKey, TagValue, Tags};
use std::collections::BTreeSet;

/// Writes tags on a stream; one whose key the stream has replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddTagsToStream {
    /// Which stream.
    pub stream: StreamSelector,
    /// What it gets, at least one.
    pub tags: Tags,
}

/// Asks for all tags of a resource, by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTagsForResource {
    /// Which resource.
    pub resource: ResourceArn,
}

/// Asks for a page of a stream's tags, by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTagsForStream {
    /// Which stream.
    pub stream: StreamSelector,
    /// The page starts after this key, whether the stream has it or not.
    pub after: Option<TagKey>,
    /// Tags on the page, 1..=50, all when absent.
    pub limit: Option<usize>,
}

/// A page of tags, by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTagsForStreamOutput {
    /// The page.
    pub tags: Vec<(TagKey, TagValue)>,
    /// Whether tags follow the page.
    pub has_more_tags: bool,
}

/// Takes tags off a stream. Keys that it does not have are passed over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveTagsFromStream {
    /// Which stream.
    pub stream: StreamSelector,
    /// Of the tags that go, at least one.
    pub keys: BTreeSet<TagKey>,
}

/// Writes tags on a resource; one whose key the resource has replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagResource {
    /// Which resource.
    pub resource: ResourceArn,
    /// What it gets, at least one.
    pub tags: Tags,
}

/// Takes tags off a resource. Keys that it does not have are passed over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UntagResource {
    /// Which resource.
    pub resource: ResourceArn,
    /// Of the tags that go, at least one.
    pub keys: BTreeSet<TagKey>,
}
