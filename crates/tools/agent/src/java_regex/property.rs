//! Java's named classes, defined in the syntax of Rust's `regex`. Source: the API documentation of
//! `java.util.regex.Pattern` and `java.lang.Character`.

use super::source::Flags;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

const CASED: &str = r"\p{Lowercase}\p{Uppercase}\p{Lt}";
const GRAPHIC: &str = r"[^\s\p{Cc}\p{Cn}]";

/// The POSIX classes: the name, the members, and the members under `(?U)` or with the prefix `Is`.
const POSIX: [(&str, &str, &str); 12] = [
    ("Lower", "a-z", r"\p{Lowercase}"),
    ("Upper", "A-Z", r"\p{Uppercase}"),
    ("Alpha", "[:alpha:]", r"\p{Alphabetic}"),
    ("Digit", "0-9", r"\d"),
    ("Alnum", "[:alnum:]", r"\p{Alphabetic}\d"),
    ("Punct", "[:punct:]", r"\pP"),
    ("Graph", "[:graph:]", GRAPHIC),
    ("Print", "[:print:]", r"[^\s\p{Cc}\p{Cn}]\p{Zs}"),
    ("Blank", "[:blank:]", r"\t\p{Zs}"),
    ("Cntrl", "[:cntrl:]", r"\p{Cc}"),
    ("XDigit", "[:xdigit:]", r"\d\p{Hex_Digit}"),
    ("Space", "[:space:]", r"\s"),
];

/// The properties that need the prefix `Is`, in any case.
const BINARY: [(&str, &str); 17] = [
    ("Alphabetic", r"\p{Alphabetic}"),
    ("Assigned", r"\P{Cn}"),
    ("Control", r"\p{Cc}"),
    ("HexDigit", r"\d\p{Hex_Digit}"),
    ("Hex_Digit", r"\d\p{Hex_Digit}"),
    ("Ideographic", r"\p{Ideographic}"),
    ("JoinControl", r"\p{Join_Control}"),
    ("Join_Control", r"\p{Join_Control}"),
    ("Letter", r"\pL"),
    ("Lowercase", r"\p{Lowercase}"),
    ("Noncharacter_Code_Point", r"\p{Noncharacter_Code_Point}"),
    ("Punctuation", r"\pP"),
    ("Titlecase", r"\p{Lt}"),
    ("Uppercase", r"\p{Uppercase}"),
    ("WhiteSpace", r"\s"),
    ("White_Space", r"\s"),
    ("Word", r"\w"),
];

/// The names that Java accepts in addition to Unicode's general categories.
const EXTRA_CATEGORIES: [(&str, &str); 17] = [
    ("ASCII", "[:ascii:]"),
    ("L1", r"\x00-\xff"),
    ("LC", r"\p{LC}"),
    ("LD", r"\pL\d"),
    ("all", r"\p{Any}"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDefined", r"\P{Cn}"),
    ("javaDigit", r"\d"),
    ("javaISOControl", r"\p{Cc}"),
    ("javaIdeographic", r"\p{Ideographic}"),
    ("javaLetter", r"\pL"),
    ("javaLetterOrDigit", r"\pL\d"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaSpaceChar", r"\pZ"),
    ("javaTitleCase", r"\p{Lt}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaWhitespace", r"\t-\r\x1c-\x1f[\pZ--[\xa0\u2007\u202f]]"),
];

/// The class of `\d`, `\s`, `\w`, `\h` or `\v`.
pub(super) fn predefined(letter: char, flags: Flags) -> Option<ClassUnicode> {
    evaluate(match (letter, flags.unicode_classes) {
        ('d', false) => "0-9",
        ('s', false) => "[:space:]",
        ('w', false) => "[:word:]",
        ('d', true) => r"\d",
        ('s', true) => r"\s",
        ('w', true) => r"\w",
        ('h', _) => r"\t\u180e\p{Zs}",
        ('v', _) => r"\n-\r\x85\u2028\u2029",
        _ => return None,
    })
}

/// The class of `\p{name}`, or `None` if it is unknown or unsupported.
pub(super) fn named(name: &str, flags: Flags) -> Option<ClassUnicode> {
    let unicode_posix = |name: &str| POSIX.iter().find(|row| row.0.eq_ignore_ascii_case(name)).map(|row| row.2);
    let members = if let Some((key, value)) = name.split_once('=') {
        match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => script(value),
            "gc" | "general_category" => category(value, flags),
            _ => None,
        }
    } else if let Some(name) = name.strip_prefix("Is") {
        let binary = BINARY.iter().find(|row| row.0.eq_ignore_ascii_case(name)).map(|row| row.1);
        let members = binary.or(unicode_posix(name)).map(|members| in_any_case(members, flags));
        members.or_else(|| category(name, flags)).or_else(|| script(name))
    } else {
        let members = unicode_posix(name).filter(|_| flags.unicode_classes);
        members.map(|members| in_any_case(members, flags)).or_else(|| category(name, flags))
    };
    evaluate(&members?)
}

fn category(name: &str, flags: Flags) -> Option<String> {
    match name.as_bytes() {
        b"Lu" | b"Ll" | b"Lt" if flags.ignore_case => Some(r"\p{LC}".to_owned()),
        [b'A'..=b'Z'] | [b'A'..=b'Z', b'a'..=b'z'] if name != "Lc" => Some(format!(r"\p{{gc={name}}}")),
        _ => {
            let mut rows = POSIX.iter().map(|row| (row.0, row.1)).chain(EXTRA_CATEGORIES);
            rows.find(|row| row.0 == name).map(|row| in_any_case(row.1, flags))
        }
    }
}

fn script(name: &str) -> Option<String> {
    name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_').then(|| format!(r"\p{{sc={name}}}"))
}

/// Under `(?i)`, a class of one case matches every case.
fn in_any_case(members: &str, flags: Flags) -> String {
    match members {
        "a-z" | "A-Z" if flags.ignore_case => "[:alpha:]",
        r"\p{Lowercase}" | r"\p{Uppercase}" | r"\p{Lt}" if flags.ignore_case => CASED,
        _ => members,
    }
    .to_owned()
}

fn evaluate(members: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{members}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(set)) => Some(set),
        HirKind::Literal(only) => Some(ClassUnicode::new(
            str::from_utf8(&only.0).ok()?.chars().map(|only| ClassUnicodeRange::new(only, only)),
        )),
        _ => None,
    }
}
