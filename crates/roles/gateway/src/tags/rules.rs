//! Validates the characters of tags. Their types limit their length, and the catalog limits their number.
//!
//! What counts as a letter depends on a build's Unicode version. It is checked once here, because catalog replicas
//! could disagree (D5).

use anabranch_service::{ApiError, messages};
use anabranch_types::{AccountId, StreamName, TagKey, Tags};
use std::collections::BTreeSet;

/// Reserved for AWS. Source: AWS, tag restrictions.
const RESERVED_PREFIX: &str = "aws:";

/// Validates tags, with the checks in AWS's order.
///
/// # Errors
/// `InvalidArgument` that lists the allowed characters.
pub(crate) fn check(tags: &Tags, stream: &StreamName, account: AccountId) -> Result<(), ApiError> {
    let texts = tags.iter().flat_map(|(key, value)| [key.as_str(), value.as_str()]);
    check_characters(texts, || messages::illegal_tag_characters(stream, account))?;
    if tags.keys().any(|key| key.as_str().starts_with(RESERVED_PREFIX)) {
        return Err(messages::reserved_tag_key());
    }
    Ok(())
}

/// Whether the server accepts the characters of a tag.
pub fn is_valid_tag(key: &str, value: &str) -> bool {
    check_characters([key, value].into_iter(), messages::invalid_tag_characters).is_ok()
        && !key.starts_with(RESERVED_PREFIX)
}

/// Validates the keys of tags to remove.
///
/// # Errors
/// `InvalidArgument` that lists the allowed characters.
pub(super) fn check_keys(keys: &BTreeSet<TagKey>, stream: &StreamName, account: AccountId) -> Result<(), ApiError> {
    check_characters(keys.iter().map(TagKey::as_str), || messages::illegal_tag_key_characters(stream, account))
}

/// AWS has two checks. A `%` passes the first, and fails the second with the error from `illegal`.
fn check_characters<'a>(
    mut texts: impl Iterator<Item = &'a str> + Clone,
    illegal: impl FnOnce() -> ApiError,
) -> Result<(), ApiError> {
    if !texts.clone().flat_map(str::chars).all(is_valid) {
        return Err(messages::invalid_tag_characters());
    }
    if texts.any(|text| text.contains('%')) { Err(illegal()) } else { Ok(()) }
}

/// Source: the text of AWS's error.
fn is_valid(character: char) -> bool {
    character.is_alphanumeric() || character.is_whitespace() || "_./=+-%@:".contains(character)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::TagValue;

    fn validate(key: &str, value: &str) -> Result<(), ApiError> {
        let tag = (TagKey::new(key).expect("valid"), TagValue::new(value).expect("valid"));
        check(&Tags::from([tag]), &StreamName::new("orders").expect("valid"), AccountId::DEFAULT)
    }

    #[test]
    fn letters_digits_spaces_and_some_symbols_are_accepted() {
        for text in ["team", "Größe 7", "команда", "部署", "a_b.c/d=e+f-g@h:i", " ", "٣", "AWS:x", "x aws:"]
        {
            assert_eq!(validate(text, text), Ok(()), "{text}");
        }
        assert_eq!(validate("empty", ""), Ok(()));
    }

    #[test]
    fn other_characters_are_rejected_in_keys_and_in_values() {
        for text in ["a,b", "a!", "\u{0}", "🦀", "a\"b", "a*", "<a>"] {
            assert_eq!(validate(text, "v"), Err(messages::invalid_tag_characters()), "{text}");
            assert_eq!(validate("k", text), Err(messages::invalid_tag_characters()), "{text}");
        }
    }

    #[test]
    fn a_percent_sign_passes_the_first_check_and_fails_the_second() {
        let message = validate("50%", "v").expect_err("rejected").message;
        assert!(message.starts_with("Failed to add tags to stream orders under account 000000000000 because"));
        assert_eq!(validate("k", "50%").expect_err("rejected").message, message);
        assert_eq!(validate("50%", "!"), Err(messages::invalid_tag_characters()), "the first check comes first");
    }

    #[test]
    fn keys_to_be_removed_have_the_same_characters() {
        let stream = StreamName::new("orders").expect("valid");
        let validate = |key: &str| {
            let keys = BTreeSet::from(["good", key].map(|key| TagKey::new(key).expect("valid")));
            check_keys(&keys, &stream, AccountId::DEFAULT)
        };
        assert_eq!(validate("ü0 _./=+-@:"), Ok(()));
        assert_eq!(validate("abc;def"), Err(messages::invalid_tag_characters()));
        let message = validate("abc%def").expect_err("rejected").message;
        assert!(message.starts_with("Failed to remove tags from stream orders under account 000000000000 because"));
    }

    #[test]
    fn keys_with_the_reserved_prefix_are_rejected() {
        assert_eq!(validate("aws:team", "v"), Err(messages::reserved_tag_key()));
        assert_eq!(validate("k", "aws:team"), Ok(()), "only keys are reserved");
    }
}
