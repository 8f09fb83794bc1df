//! Parses and encodes tags. The model checks their lengths, and the backend checks their characters.

use super::output;
use crate::model::Fields;
use anabranch_types::{TagKey, TagValue, Tags};
use serde::Serialize;
use std::collections::BTreeSet;

/// Takes `Tags`, which may be absent. The last value of a repeated key wins.
pub(super) fn read(fields: &mut Fields) -> Tags {
    let value = |text: &str| TagValue::new(text).expect("the model's constraints on values match the type's");
    let tags = fields.texts_by_key("Tags").unwrap_or_default();
    tags.into_iter().map(|(text, tag_value)| (key(&text), value(&tag_value))).collect()
}

/// Takes `TagKeys`, which the model requires.
pub(super) fn read_keys(fields: &mut Fields) -> BTreeSet<TagKey> {
    let keys = fields.texts("TagKeys").expect("the model requires them");
    keys.iter().map(|text| key(text)).collect()
}

/// Converts a key that has passed the constraint check.
pub(super) fn key(checked: &str) -> TagKey {
    TagKey::new(checked).expect("the model's constraints on keys match the type's")
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Tag {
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
