//! Bounds the client text that error messages repeat.

use std::borrow::Cow;

/// AWS repeats a rejected value in full. This limit keeps a bad request from inflating its response (D16).
const REPEATED_CHARACTERS_MAX: usize = 4_096;

/// Returns `text`, or its first 4,096 characters and `...` if it is longer.
pub fn shortened(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(REPEATED_CHARACTERS_MAX) {
        None => Cow::Borrowed(text),
        Some((end, _)) => Cow::Owned(format!("{}...", &text[..end])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let longest = "ä".repeat(REPEATED_CHARACTERS_MAX);
        assert_eq!(shortened(&longest), longest);
        assert_eq!(shortened(&format!("{longest}ä")), format!("{longest}..."));
    }
}
