use super::*;
use crate::seeded;
use proptest::prelude::*;

fn whole(pattern: &str) -> JavaRegex {
    JavaRegex::new(pattern, Anchors::Both).unwrap_or_else(|reason| panic!("{pattern}: {reason}"))
}

/// The groups, joined with `|`.
fn fields(pattern: &str, text: &str) -> Option<String> {
    let groups = whole(pattern).captures(text).unwrap()?;
    Some(groups.iter().map(|group| str::from_utf8(group.unwrap_or(b"null")).unwrap()).collect::<Vec<_>>().join("|"))
}

#[test]
fn java_syntax_has_its_meaning_in_java() {
    for (pattern, text, expected) in [
        (r"([\w-.]+)@(\p{Alnum}+)(\p{Punct})", "a-b.c@x1!", Some("a-b.c|x1|!")),
        (r"(\p{Graph}+)\h+(\Q[a.*]\E)", "x=1\t\u{a0}[a.*]", Some("x=1|[a.*]")),
        (r"(.{3})(.)", "añ😀é", Some("añ😀|é")),
        (r"(\w+)", "é", None),
        (r"(?i)(é)", "É", None),
        (r"(?iu)(é)", "É", Some("É")),
        (r"(.*)", "a\rb", None),
        (r"(?!#)(.*?)(?<=\d{1,3})(x)?", "a12", Some("a12|null")),
        (r#"(?<quote>['"])(.*)\k<quote>"#, "'a\"b'", Some("'|a\"b")),
        (r"(a*+)a", "aa", None),
        (r"([a-z&&[^aeiou]]+)\<\0101\u0042\cI", "xyz<AB\t", Some("xyz")),
        ("(?x) (a+) # letters\n \\  (b)", "aa b", Some("aa|b")),
    ] {
        assert_eq!(fields(pattern, text).as_deref(), expected, "{pattern}");
    }
}

#[test]
fn an_unsupported_or_invalid_construct_is_named() {
    for (pattern, construct) in [
        (r"\X", r"`\X`"),
        (r"\p{InGreek}", r"`\p{InGreek}`"),
        (r"\N{DIGIT ONE}", r"`\N{…}`"),
        (r"(?c)a", "`(?c`"),
        (r"(?<=a+)b", "look-behind"),
        (r"(?i)(a)\1", "backreference"),
        (r"(\h*)*", "can match the empty string"),
        (r"\h[[:alpha:]]", "`[:alpha:]`"),
        (r"{a}", "`{`"),
        (r"[z-a]", "`z-a`"),
        (&"(?=".repeat(100_000), "nesting"),
    ] {
        let reason = JavaRegex::new(pattern, Anchors::Both).unwrap_err();
        assert!(reason.contains(construct), "{reason}");
    }
}

#[test]
fn a_pattern_in_the_syntax_of_rust_loads_with_a_warning() {
    for (pattern, text, expected, construct) in [
        (r"([[:digit:]]+)", "12", "12", "`[:digit:]`"),
        (r"(?P<n>\d)", "1", "1", "`(?P`"),
        (r"(?<a_b>\d)", "1", "1", "a_b"),
        (r"(?:a*)*(b)", "ab", "b", "empty string"),
    ] {
        assert_eq!(fields(pattern, text).as_deref(), Some(expected), "{pattern}");
        assert!(whole(pattern).warning().is_some_and(|warning| warning.contains(construct)), "{pattern}");
    }
    for (pattern, text) in [(r"(?U)(\w+)", "é"), (r"(\v)", "\n"), (r"^(\S+)$", "a")] {
        assert_eq!((fields(pattern, text).as_deref(), whole(pattern).warning()), (Some(text), None), "{pattern}");
    }
}

#[test]
fn a_start_pattern_sees_the_line_end_and_invalid_utf8() {
    for pattern in ["a.b$", r"(a.b$)", r"a.b\z", r"a.b\r?\n"] {
        let start = JavaRegex::new(pattern, Anchors::Start).unwrap();
        assert!(start.is_match(b"a\xffb\r\n") && start.is_match("aéb\n".as_bytes()), "{pattern}");
        assert!(!start.is_match(b"a-bc\n") && !start.is_match(b" a-b\n"), "{pattern}");
    }
}

#[test]
fn ordinary_patterns_match_in_linear_time() {
    for anchors in [Anchors::Start, Anchors::Both] {
        let regex = JavaRegex::new(r"(?i)^(\w+\s?)+\b\p{L}$", anchors).unwrap();
        assert!(matches!(regex.engine, Engine::Linear(_)));
    }
}

#[test]
fn a_hostile_line_is_abandoned_and_the_next_line_matches() {
    // The first backtracks exponentially. The second never backtracks, but scans the line at each character.
    for (pattern, length) in [(r"(?:a|(?=a)a)+b", 60), (r"(?:(?=a*[bc])a)++b", 300_000)] {
        let (regex, hostile) = (whole(pattern), "a".repeat(length) + "c");
        assert_eq!(regex.captures(&hostile), Err(Abandoned), "{pattern}");
        assert!(regex.is_match(b"aab"), "{pattern}");
    }
    let delimiter = JavaRegex::new("a*b|a", Anchors::None).unwrap();
    assert_eq!(delimiter.split(&"a".repeat(300_000)), Err(Abandoned));
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn no_pattern_panics_and_every_pattern_of_an_earlier_version_loads(
        pattern in r"([ab1é(){}\[\]\\^$.|?*+&~:<>=!,#xuQEpP -]|\(\?){0,8}",
        text in "[ab1é\r\n]{0,5}",
    ) {
        for anchors in [Anchors::None, Anchors::Start, Anchors::Both] {
            match JavaRegex::new(&pattern, anchors) {
                Ok(regex) => prop_assert!(regex.captures(&text).is_ok() && regex.split(&text).is_ok()),
                Err(reason) => prop_assert!(rust_syntax(&pattern, anchors).is_none(), "{}", reason),
            }
        }
    }
}
