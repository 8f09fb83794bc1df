//! The operations on tags. The model checks the lengths of a tag, and the backend checks its characters.

use super::input::{count, resource, stream};
use super::{Call, output};
use crate::model::Fields;
use anabranch_service::{
    AddTagsToStream, ApiError, ListTagsForResource, ListTagsForStream, RemoveTagsFromStream, TagResource, UntagResource,
};
use anabranch_types::{TagKey, TagValue, Tags};
use bytes::Bytes;
use serde::Serialize;
use std::collections::BTreeSet;

pub(super) async fn add_tags_to_stream(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = AddTagsToStream { stream: stream(&mut fields)?, tags: read(&mut fields) };
    call.service.add_tags_to_stream(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn remove_tags_from_stream(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = RemoveTagsFromStream { stream: stream(&mut fields)?, keys: read_keys(&mut fields) };
    call.service.remove_tags_from_stream(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn tag_resource(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = TagResource { resource: resource(&mut fields)?, tags: read(&mut fields) };
    call.service.tag_resource(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn untag_resource(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = UntagResource { resource: resource(&mut fields)?, keys: read_keys(&mut fields) };
    call.service.untag_resource(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn list_tags_for_stream(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = ListTagsForStream {
        stream: stream(&mut fields)?,
        after: fields.text("ExclusiveStartTagKey").map(|text| key(&text)),
        limit: count(&mut fields, "Limit"),
    };
    let page = call.service.list_tags_for_stream(call.context, request).await?;
    let tags = page.tags.into_iter().map(Tag::from).collect();
    Ok(call.encode(&StreamTags { tags, has_more_tags: page.has_more_tags }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StreamTags {
    tags: Vec<Tag>,
    has_more_tags: bool,
}

pub(super) async fn list_tags_for_resource(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = ListTagsForResource { resource: resource(&mut fields)? };
    let tags = call.service.list_tags_for_resource(call.context, request).await?;
    Ok(call.encode(&ResourceTags { tags: tags.into_iter().map(Tag::from).collect() }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ResourceTags {
    tags: Vec<Tag>,
}

/// Takes `Tags`, which may be absent. The last value of a repeated key wins.
pub(super) fn read(fields: &mut Fields) -> Tags {
    let value = |text: &str| TagValue::new(text).expect("the model's constraints on values match the type's");
    let tags = fields.texts_by_key("Tags").unwrap_or_default();
    tags.into_iter().map(|(text, tag_value)| (key(&text), value(&tag_value))).collect()
}

/// Takes `TagKeys`, which the model requires.
fn read_keys(fields: &mut Fields) -> BTreeSet<TagKey> {
    let keys = fields.texts("TagKeys").expect("the model requires them");
    keys.iter().map(|text| key(text)).collect()
}

/// Converts a key that has passed the constraint check.
fn key(checked: &str) -> TagKey {
    TagKey::new(checked).expect("the model's constraints on keys match the type's")
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Tag {
    #[serde(serialize_with = "output::text")]
    key: TagKey,
    #[serde(serialize_with = "output::text")]
    value: TagValue,
}

impl From<(TagKey, TagValue)> for Tag {
    fn from((key, value): (TagKey, TagValue)) -> Self {
        Tag { key, value }
    }
}
