//! The UTF-8 byte order mark, with which some editors and shells start a file.

pub const BOM: &str = "\u{feff}";

/// Removes the marks at the start of `text`. A file that two tools have saved can have several.
pub fn without_bom(text: &str) -> &str {
    text.trim_start_matches(BOM)
}

/// Removes one mark from the start of `bytes`. They need not be text, so a second mark counts as data.
pub fn bytes_without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BOM.as_bytes()).unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_loses_only_its_leading_marks() {
        assert_eq!(without_bom("\u{feff}\u{feff}a\u{feff}"), "a\u{feff}");
        assert_eq!(without_bom("a"), "a");
    }

    #[test]
    fn bytes_lose_one_whole_mark() {
        assert_eq!(bytes_without_bom(b"\xef\xbb\xbf\xef\xbb\xbf\xff"), b"\xef\xbb\xbf\xff");
        assert_eq!(bytes_without_bom(b"\xef\xbb"), b"\xef\xbb");
    }
}
