//! Evaluates Java's character classes to sets, so that no flag or class of the engines affects their meaning.

use super::property;
use super::source::{Source, hex_escape, unsupported};
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

const UNCLOSED: &str = "a `[` is not closed";

/// Writes a set in the syntax of both engines.
pub(super) fn render(set: &ClassUnicode) -> String {
    let range = |range: &ClassUnicodeRange| format!("{}-{}", hex_escape(range.start()), hex_escape(range.end()));
    match set.ranges() {
        [] => r"[^\x{0}-\x{10FFFF}]".to_owned(),
        [only] if only.start() == only.end() => hex_escape(only.start()),
        ranges => format!("[{}]", ranges.iter().map(range).collect::<String>()),
    }
}

fn between(first: char, last: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(first, last)])
}

impl Source<'_> {
    /// The characters from `first` to `last`, and their other cases if the flags ignore case.
    pub fn range(&self, first: char, last: char) -> ClassUnicode {
        let mut set = between(first, last);
        if self.flags.ignore_case && self.flags.unicode_case {
            set.case_fold_simple();
            // Java compares through upper and lower case, which also joins the Turkish forms of I.
            let forms = ['I', 'i', 'İ', 'ı'];
            if forms.iter().any(|form| (first..=last).contains(form)) {
                forms.iter().for_each(|form| set.union(&between(*form, *form)));
            }
        } else if self.flags.ignore_case {
            let letters = (first..=last.min('z')).filter(char::is_ascii_alphabetic);
            let others = letters.flat_map(|letter| [letter.to_ascii_lowercase(), letter.to_ascii_uppercase()]);
            set.union(&ClassUnicode::new(others.map(|other| ClassUnicodeRange::new(other, other))));
        }
        set
    }

    /// Reads the rest of an escape such as `\d` or `\p{L}`. Returns `None` if `letter` starts another kind of escape.
    pub fn class_escape(&mut self, letter: char) -> Result<Option<ClassUnicode>, String> {
        let set = match letter.to_ascii_lowercase() {
            'p' => {
                let name =
                    if self.eat("{") { self.until('}').map(String::from) } else { self.take().map(String::from) };
                let name = name.ok_or(r"a `\p{` is not closed")?;
                let Some(set) = property::named(&name, self.flags) else {
                    return unsupported(format_args!(r"the property `\{letter}{{{name}}}`"));
                };
                Some(set)
            }
            lowercase => property::predefined(lowercase, self.flags),
        };
        Ok(set.map(|mut set| {
            if letter.is_ascii_uppercase() {
                set.negate();
            }
            set
        }))
    }

    /// Reads the rest of a class after its `[`.
    pub fn class(&mut self) -> Result<ClassUnicode, String> {
        self.descend()?;
        let is_negated = self.rest.starts_with('^') && self.eat("^");
        let mut set = self.class_union(true)?;
        while self.eat("&&") {
            set.intersect(&self.class_union(false)?);
        }
        if !self.eat("]") {
            return Err(UNCLOSED.to_owned());
        }
        if is_negated {
            set.negate();
        }
        self.ascend();
        Ok(set)
    }

    /// Reads members up to a `&&` or the `]`.
    fn class_union(&mut self, is_first: bool) -> Result<ClassUnicode, String> {
        let mut union: Option<ClassUnicode> = None;
        loop {
            let next = self.peek().ok_or(UNCLOSED)?;
            let is_literal_bracket = is_first && union.is_none();
            if self.rest.starts_with("&&") || (next == ']' && !is_literal_bracket) {
                return union.map_or_else(|| unsupported("`&&` without a class on both sides"), Ok);
            }
            // Java's result depends on the members before it.
            if next == '&' && !is_first {
                return unsupported("an unescaped `&` after `&&`");
            }
            let member = self.class_member()?;
            union.get_or_insert_with(ClassUnicode::empty).union(&member);
        }
    }

    fn class_member(&mut self) -> Result<ClassUnicode, String> {
        self.check_posix_class()?;
        let first = match self.take().ok_or(UNCLOSED)? {
            '[' => return self.class(),
            '\\' => match self.take_verbatim().ok_or(UNCLOSED)? {
                'v' if self.rest.starts_with('-') => '\x0b',
                letter => match self.class_escape(letter)? {
                    Some(set) => return Ok(set),
                    None => self.character_escape(letter)?,
                },
            },
            literal => literal,
        };
        if self.peek() != Some('-') || self.rest[1..].starts_with(['[', ']']) {
            return Ok(self.range(first, first));
        }
        self.check_posix_class()?;
        self.take();
        let last = match self.take().ok_or(UNCLOSED)? {
            '\\' => match self.take_verbatim().ok_or(UNCLOSED)? {
                'v' => '\x0b',
                letter => self.character_escape(letter).map_err(|reason| format!("{reason} at the end of a range"))?,
            },
            literal => literal,
        };
        if last < first {
            return Err(format!("the range `{}-{}` is reversed", first.escape_debug(), last.escape_debug()));
        }
        Ok(self.range(first, last))
    }

    /// Finds the syntax that Rust's `regex` reads as a class, and Java as ordinary characters.
    fn check_posix_class(&self) -> Result<(), String> {
        match self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]")) {
            Some((name, _)) if regex_syntax::ast::ClassAsciiKind::from_name(name.trim_start_matches('^')).is_some() => {
                Err(format!(r"`[:{name}:]` is only a list of characters; use a property such as `\p{{Alpha}}`"))
            }
            _ => Ok(()),
        }
    }
}
