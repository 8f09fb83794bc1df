//! Reads the characters of a Java pattern, and the escapes that stand for one character.

/// Bounds the recursion for groups and classes.
const DEPTH_MAX: usize = 40;

/// The inline flags in effect.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Flags {
    pub ignore_case: bool,
    pub unicode_case: bool,
    pub unicode_classes: bool,
    pub multiline: bool,
    pub dot_all: bool,
    pub unix_lines: bool,
    pub comments: bool,
}

/// A position in a pattern.
pub(super) struct Source<'text> {
    pub rest: &'text str,
    pub flags: Flags,
    depth: usize,
}

pub(super) fn unsupported<T>(construct: impl std::fmt::Display) -> Result<T, String> {
    Err(format!("{construct} is not supported"))
}

/// Replaces each `\Q…\E` with the escapes of its characters.
pub(super) fn expand_quotes(mut pattern: &str) -> String {
    let mut expanded = String::new();
    while let Some(first) = pattern.chars().next() {
        if let Some(rest) = pattern.strip_prefix(r"\Q") {
            let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            expanded.extend(quoted.chars().map(hex_escape));
            pattern = rest;
        } else {
            let mut characters = pattern.chars();
            expanded.extend(characters.by_ref().take(if first == '\\' { 2 } else { 1 }));
            pattern = characters.as_str();
        }
    }
    expanded
}

/// An escape that Java and both engines accept.
pub(super) fn hex_escape(character: char) -> String {
    format!(r"\x{{{:X}}}", u32::from(character))
}

impl<'text> Source<'text> {
    pub fn new(pattern: &'text str) -> Self {
        Source { rest: pattern, flags: Flags::default(), depth: 0 }
    }

    /// Returns the next character without consuming it. Under `(?x)`, skips white space and comments first.
    pub fn peek(&mut self) -> Option<char> {
        while self.flags.comments {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
            let Some(comment) = self.rest.strip_prefix('#') else { break };
            let unix_lines = self.flags.unix_lines;
            let ends_line = |c| c == '\n' || (!unix_lines && matches!(c, '\r' | '\u{85}' | '\u{2028}' | '\u{2029}'));
            self.rest = comment.trim_start_matches(|c| !ends_line(c));
        }
        self.rest.chars().next()
    }

    pub fn take(&mut self) -> Option<char> {
        self.peek()?;
        self.take_verbatim()
    }

    /// Returns the next character, even if it is white space.
    pub fn take_verbatim(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let character = characters.next();
        self.rest = characters.as_str();
        character
    }

    /// Consumes `prefix` if it is next.
    pub fn eat(&mut self, prefix: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Returns the text before `end`, and consumes both.
    pub fn until(&mut self, end: char) -> Option<&'text str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    /// Appends digits to `value` while it stays at most `max`, up to `count` of them. Returns it and their number.
    pub fn digits(&mut self, mut value: u32, radix: u32, count: usize, max: u32) -> (u32, usize) {
        for read in 0..count {
            let digit = self.peek().and_then(|character| character.to_digit(radix));
            let longer = digit.and_then(|digit| value.checked_mul(radix)?.checked_add(digit));
            let Some(longer) = longer.filter(|longer| *longer <= max) else { return (value, read) };
            value = longer;
            self.take();
        }
        (value, count)
    }

    /// Enters a group or a class.
    pub fn descend(&mut self) -> Result<(), String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            unsupported(format_args!("nesting deeper than {DEPTH_MAX} levels"))
        } else {
            Ok(())
        }
    }

    pub fn ascend(&mut self) {
        self.depth -= 1;
    }

    /// Reads the rest of an escape that stands for one character. `letter` follows its backslash.
    pub fn character_escape(&mut self, letter: char) -> Result<char, String> {
        let code = match letter {
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' => Some(0x1b),
            'c' => self.take().map(|control| u32::from(control) ^ 0x40),
            '0' => self.code(8, 1, 3, 0o377),
            'x' if self.eat("{") => self.code(16, 1, usize::MAX, char::MAX.into()).filter(|_| self.eat("}")),
            'x' => self.code(16, 2, 2, 0xff),
            'u' => self.utf16_escape(),
            'N' => return unsupported(r"the named character `\N{…}`"),
            _ if letter.is_ascii_alphanumeric() => return unsupported(format_args!(r"the escape `\{letter}`")),
            _ => Some(letter.into()),
        };
        code.and_then(char::from_u32).ok_or_else(|| format!(r"the escape `\{letter}` does not specify a character"))
    }

    fn code(&mut self, radix: u32, digits_min: usize, digits_max: usize, max: u32) -> Option<u32> {
        let (code, digits) = self.digits(0, radix, digits_max, max);
        (digits >= digits_min).then_some(code)
    }

    fn utf16_escape(&mut self) -> Option<u32> {
        let mut units = vec![self.code(16, 4, 4, 0xffff)? as u16];
        if (0xd800..0xdc00).contains(&units[0]) && self.eat(r"\u") {
            units.push(self.code(16, 4, 4, 0xffff)? as u16);
        }
        char::decode_utf16(units).next()?.ok().map(u32::from)
    }
}
