//! The model's regular expressions. As in AWS, they must match the whole text.

use regex::Regex;

/// A compiled expression and its source.
#[derive(Debug)]
pub(crate) struct Pattern {
    source: String,
    regex: Regex,
}

impl Pattern {
    /// Compiles an expression. As in AWS, `\d` and `\S` are ASCII classes.
    ///
    /// # Errors
    /// If the expression is invalid.
    pub(crate) fn new(source: &str) -> Result<Self, regex::Error> {
        let ascii = source.replace(r"\d", "[0-9]").replace(r"\S", r"[^ \t\n\x0B\f\r]");
        Ok(Pattern { source: source.to_owned(), regex: Regex::new(&format!(r"\A(?:{ascii})\z"))? })
    }

    /// Whether all of `text` matches. Runs in linear time.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    /// The expression as it appears in error messages.
    pub(crate) fn source(&self) -> &str {
        &self.source
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_the_whole_text_and_knows_ascii_digits_only() {
        let name = Pattern::new("[a-zA-Z0-9_.-]+").expect("compiles");
        assert!(name.matches("a.b-C_9") && !name.matches("a b") && !name.matches("a\n") && !name.matches(""));
        let key = Pattern::new(r"^(0|([1-9]\d{0,38}))$").expect("compiles");
        assert!(key.matches("0") && key.matches("10") && !key.matches("01") && !key.matches("1\u{0663}"));
        let arn = Pattern::new(r"arn:aws.*:kinesis:.*:\d{12}:stream/\S+").expect("compiles");
        assert!(arn.matches("arn:aws:kinesis:eu-west-1:000000000000:stream/a"));
        assert!(!arn.matches("arn:aws:kinesis:eu-west-1:000000000000:stream/a b"));
    }
}
