//! Resources and their tags. The backend checks the characters of tags.

use super::{name_in, own_arn};
use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::{RequestContext, ResourceArn, messages};
use anabranch_types::{TagKey, TagValue, Tags};
use proto::resource_ref::By;
use std::collections::BTreeSet;

/// The most tags in one request. Source: AWS API model, shape TagMap.
const TAGS_MAX: usize = 200;
/// The most tag keys in one request. Source: AWS API model, shape TagKeyList.
const TAG_KEYS_MAX: usize = 50;
const KEY_RULE: &str = "must have 1 to 128 characters";

pub(crate) fn resource_in(
    resource: Option<proto::ResourceRef>,
    context: &RequestContext,
) -> Result<ResourceArn, CallError> {
    match resource.and_then(|resource| resource.by) {
        Some(By::StreamName(name)) => {
            Ok(ResourceArn::Stream(own_arn(name_in(&name, "resource.stream_name")?, context)))
        }
        Some(By::Arn(arn)) => {
            ResourceArn::parse(&arn).map_err(|_| CallError::about("resource.arn", messages::invalid_resource_arn()))
        }
        None => Err(CallError::field("resource", "must name a resource, by stream_name or by arn")),
    }
}

/// Reads the field `tags`. The last value of a repeated key wins.
pub(crate) fn tags_in(tags: Vec<proto::Tag>) -> Result<Tags, CallError> {
    if tags.len() > TAGS_MAX {
        return Err(CallError::field("tags", "must have at most 200 tags"));
    }
    let read = |(at, tag): (usize, proto::Tag)| {
        let invalid_field = |field: &str, rule: &str| CallError::field(format!("tags[{at}].{field}"), rule);
        let key = TagKey::new(&tag.key).map_err(|_| invalid_field("key", KEY_RULE))?;
        let value =
            TagValue::new(&tag.value).map_err(|_| invalid_field("value", "must have at most 256 characters"))?;
        Ok((key, value))
    };
    tags.into_iter().enumerate().map(read).collect()
}

pub(crate) fn tag_keys_in(keys: &[String]) -> Result<BTreeSet<TagKey>, CallError> {
    if !(1..=TAG_KEYS_MAX).contains(&keys.len()) {
        return Err(CallError::field("tag_keys", "must have 1 to 50 keys"));
    }
    let invalid_field = |at: usize| CallError::field(format!("tag_keys[{at}]"), KEY_RULE);
    keys.iter().enumerate().map(|(at, key)| TagKey::new(key).map_err(|_| invalid_field(at))).collect()
}

pub(crate) fn tags_out(tags: Tags) -> Vec<proto::Tag> {
    tags.into_iter().map(|(key, value)| proto::Tag { key: key.to_string(), value: value.to_string() }).collect()
}
