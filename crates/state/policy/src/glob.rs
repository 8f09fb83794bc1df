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

    /// Whether some text of this `form` matches. In a form, `N` stands for a name and `D` for a number, each of one or
    /// more characters, and `H` for one hexadecimal digit. A form has fewer than 64 ASCII characters.
    pub fn can_match(&self, form: &str) -> bool {
        let form = form.as_bytes();
        // Bit `n` is set if the pattern so far can match the first `n` elements of the form.
        let mut reached: u64 = 1;
        for wanted in self.0.chars() {
            if wanted == '*' {
                reached = u64::MAX.checked_shl(reached.trailing_zeros()).unwrap_or(0);
                continue;
            }
            let before = std::mem::take(&mut reached);
            for (index, element) in form.iter().enumerate().filter(|(_, element)| accepts(**element, wanted)) {
                let repeats = matches!(element, b'N' | b'D') && before >> (index + 1) & 1 == 1;
                reached |= u64::from(before >> index & 1 == 1 || repeats) << (index + 1);
            }
        }
        reached >> form.len() & 1 == 1
    }

    pub fn matches_ignore_case(&self, text: &str) -> bool {
        matches(&self.0, text, |wanted, found| wanted.eq_ignore_ascii_case(&found))
    }
}

/// Whether the pattern character `wanted` can match a character of this element of a form.
fn accepts(element: u8, wanted: char) -> bool {
    match element {
        _ if wanted == '?' => true,
        b'N' => wanted.is_ascii_alphanumeric() || "_.-".contains(wanted),
        b'H' => matches!(wanted, '0'..='9' | 'a'..='f'),
        b'D' => wanted.is_ascii_digit(),
        literal => char::from(literal) == wanted,
    }
}

/// Runs in O(pattern × text) steps, because it backtracks only to the last `*`.
fn matches(pattern: &str, text: &str, same: impl Fn(char, char) -> bool) -> bool {
    let mut pattern = pattern.chars();
    let mut text = text.chars();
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
        pattern = rest.clone();
        text = index.clone();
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
        fn a_pattern_can_match_a_form_exactly_if_it_matches_a_text_of_that_form(pattern in "[a1/ *?]{0,4}") {
            // Four characters of each part are enough for a pattern of four.
            let longer = |names: &Vec<String>| Some(names.iter().flat_map(|name| [format!("{name}a"), format!("{name}1")]).collect());
            let names = std::iter::successors(Some(vec![String::new()]), longer).skip(1).take(4).flatten();
            let mut texts = names.flat_map(|name| (1..=4).map(move |digits| format!("{name}/{}", "1".repeat(digits))));
            let glob = Glob::new(&pattern);
            prop_assert_eq!(glob.can_match("N/D"), texts.any(|text| glob.matches(&text)));
        }

        #[test]
        fn matching_agrees_with_the_reference_implementation(pattern in "[ab*?]{0,8}", text in "[abé]{0,8}") {
            let wanted = defined(&pattern.chars().collect::<Vec<_>>(), &text.chars().collect::<Vec<_>>());
            prop_assert_eq!(Glob::new(&pattern).matches(&text), wanted);
        }
    }
}
