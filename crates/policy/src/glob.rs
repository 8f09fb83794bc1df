//! Wildcard patterns: `*` matches zero or more characters, and `?` exactly one.

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Glob(String);

impl Glob {
    pub fn new(pattern: &str) -> Self {
        Glob(pattern.to_owned())
    }

    /// Matches every text.
    pub fn any() -> Self {
        Glob::new("*")
    }

    pub fn matches(&self, text: &str) -> bool {
        matches(&self.0, text, |wanted, found| wanted == found)
    }

    /// Ignores ASCII case.
    pub fn matches_ignore_case(&self, text: &str) -> bool {
        matches(&self.0, text, |wanted, found| wanted.eq_ignore_ascii_case(&found))
    }
}

/// Runs in O(pattern × text) steps, because it backtracks only to the last `*`.
fn matches(pattern: &str, text: &str, same: impl Fn(char, char) -> bool) -> bool {
    let (mut pattern, mut text) = (pattern.chars(), text.chars());
    let mut after_star = None;
    loop {
        let before = (pattern.clone(), text.clone());
        match (pattern.next(), text.next()) {
            (None, None) => return true,
            (Some('*'), _) => {
                text = before.1;
                after_star = Some((pattern.clone(), text.clone()));
                continue;
            }
            (Some(wanted), Some(found)) if wanted == '?' || same(wanted, found) => continue,
            (Some(_) | None, _) => {}
        }
        let Some((rest, mut index)) = after_star else { return false };
        if index.next().is_none() {
            return false;
        }
        (pattern, text) = (rest.clone(), index.clone());
        after_star = Some((rest, index));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_star_stands_for_any_characters_and_a_question_mark_for_one() {
        for (pattern, text) in [
            ("", ""),
            ("*", ""),
            ("*", "stream/orders"),
            ("stream/*", "stream/"),
            ("stream/*", "stream/a/consumer/b:1"),
            ("*orders", "stream/old-orders/orders"),
            ("a*b*c", "a--b-b--c"),
            ("a??d", "abcd"),
            ("?", "é"),
            ("**?", "x"),
        ] {
            assert!(Glob::new(pattern).matches(text), "{pattern} {text}");
        }
        for (pattern, text) in
            [("", "a"), ("a", ""), ("a*", "ba"), ("*a", "ab"), ("?", ""), ("a*b*c", "a--c"), ("orders", "Orders")]
        {
            assert!(!Glob::new(pattern).matches(text), "{pattern} {text}");
        }
        assert!(Glob::new("kinesis:put*").matches_ignore_case("kinesis:PutRecords"));
    }

    /// The reference implementation, which may take exponential time.
    fn defined(pattern: &[char], text: &[char]) -> bool {
        match (pattern, text) {
            ([], []) => true,
            (['*', rest @ ..], _) => defined(rest, text) || (!text.is_empty() && defined(pattern, &text[1..])),
            ([wanted, pattern @ ..], [found, text @ ..]) => {
                (*wanted == '?' || wanted == found) && defined(pattern, text)
            }
            ([_, ..], []) | ([], [_, ..]) => false,
        }
    }

    proptest! {
        #[test]
        fn matching_agrees_with_the_reference_implementation(pattern in "[ab*?]{0,8}", text in "[abé]{0,8}") {
            let wanted = defined(&pattern.chars().collect::<Vec<_>>(), &text.chars().collect::<Vec<_>>());
            prop_assert_eq!(Glob::new(&pattern).matches(&text), wanted);
        }
    }
}
