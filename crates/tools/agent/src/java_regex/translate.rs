//! Translates the structure of a Java pattern: alternatives, groups, repetitions and anchors.
//!
//! The output contains no inline flags of the input. They are applied during the translation.

use super::Anchors;
use super::class::render;
use super::source::{Source, expand_quotes, unsupported};

/// Java's line terminators other than CR and LF.
const RARE_ENDS: &str = r"\x{85}\x{2028}\x{2029}";
const COUNT_MAX: u32 = i32::MAX as u32;

/// A pattern for `regex` or, if that rejects its syntax, for `fancy-regex`.
pub(super) struct Translation {
    pub pattern: String,
    pub groups: usize,
    /// A construct whose result can differ from Java's.
    pub inexact: Option<&'static str>,
}

/// A translated part of a pattern.
struct Part {
    text: String,
    can_be_empty: bool,
}

impl Part {
    fn consuming(text: impl Into<String>) -> Self {
        Part { text: text.into(), can_be_empty: false }
    }

    fn assertion(text: impl Into<String>) -> Self {
        Part { text: text.into(), can_be_empty: true }
    }
}

/// The constructs around the current position.
#[derive(Clone, Copy, Default)]
struct Within {
    group: bool,
    look_behind: bool,
    negative_look: bool,
}

struct Group<'text> {
    name: Option<&'text str>,
    /// `None` until the group is closed.
    can_be_empty: Option<bool>,
}

struct Translator<'text> {
    source: Source<'text>,
    anchors: Anchors,
    within: Within,
    groups: Vec<Group<'text>>,
    inexact: Option<&'static str>,
}

/// # Errors
/// A clause that names the invalid or unsupported construct.
pub(super) fn translate(pattern: &str, anchors: Anchors) -> Result<Translation, String> {
    let pattern = expand_quotes(pattern);
    let source = Source::new(&pattern);
    let mut translator = Translator { source, anchors, within: Within::default(), groups: Vec::new(), inexact: None };
    let body = translator.alternatives()?;
    let Translator { source, groups, inexact, .. } = translator;
    if !source.rest.is_empty() {
        return Err("a `)` has no `(`".to_owned());
    }
    Ok(Translation { pattern: anchors.around(&body.text), groups: groups.len(), inexact })
}

impl<'text> Translator<'text> {
    /// Reads up to a `)` or the end.
    fn alternatives(&mut self) -> Result<Part, String> {
        let mut all = Part::consuming("");
        loop {
            let mut can_be_empty = true;
            while let Some(next) = self.source.peek().filter(|next| !matches!(next, '|' | ')')) {
                let is_line_break = self.source.rest.starts_with(r"\R");
                self.source.take();
                if let Some(atom) = self.atom(next)? {
                    let part = self.repetition(atom, next == '(' || is_line_break, is_line_break)?;
                    all.text += &part.text;
                    can_be_empty &= part.can_be_empty;
                }
            }
            all.can_be_empty |= can_be_empty;
            if !self.source.eat("|") {
                return Ok(all);
            }
            all.text.push('|');
        }
    }

    /// Reads the rest of the atom that starts with `first`. Returns `None` if it only sets flags.
    fn atom(&mut self, first: char) -> Result<Option<Part>, String> {
        let flags = self.source.flags;
        Ok(Some(match first {
            '(' => return self.group(),
            '\\' => self.escape()?,
            '[' => Part::consuming(render(&self.source.class()?)),
            '.' if flags.dot_all => Part::consuming("(?s:.)"),
            '.' if flags.unix_lines => Part::consuming(r"[^\n]"),
            '.' => Part::consuming(format!(r"[^\n\r{RARE_ENDS}]")),
            '^' if !flags.multiline => Part::assertion(r"\A"),
            '^' if flags.unix_lines => Part::assertion(r"(?:(?m:^)(?!\z))"),
            '^' => Part::assertion(format!(r"(?:(?:(?Rm:^)|(?<=[{RARE_ENDS}]))(?!\z))")),
            '$' => self.line_end(flags.multiline),
            '*' | '+' | '?' | '{' => {
                return Err(format!(r"a `{first}` has nothing to repeat; write `\{first}` to match it"));
            }
            literal => Part::consuming(render(&self.source.range(literal, literal))),
        }))
    }

    /// Translates `$`. It needs look-ahead and thus backtracking, except where it usually is: at the pattern's end.
    fn line_end(&mut self, multiline: bool) -> Part {
        let is_last = !self.within.group && matches!(self.source.peek(), None | Some('|'));
        // `(?Rm:$)` does not match between CR and LF.
        let (common, last_end) = match self.source.flags.unix_lines {
            true => ("(?m:$)", r"\n?\z".to_owned()),
            false => ("(?Rm:$)", format!(r"(?:(?Rm:$)(?:\r\n|[\r\n])?|[{RARE_ENDS}])\z")),
        };
        Part::assertion(match self.anchors {
            Anchors::Both if is_last => r"\z".to_owned(),
            _ if multiline && self.source.flags.unix_lines => common.to_owned(),
            _ if multiline => format!("(?:{common}|(?=[{RARE_ENDS}]))"),
            Anchors::Start if is_last => last_end,
            _ => format!("(?={last_end})"),
        })
    }

    fn escape(&mut self) -> Result<Part, String> {
        let letter = self.source.take_verbatim().ok_or("it ends in a backslash")?;
        Ok(match letter {
            'A' => Part::assertion(r"\A"),
            'Z' => self.line_end(false),
            // A start pattern sees the line end, so in Java this could match only at the end of a file.
            'z' if self.anchors == Anchors::Start => {
                self.inexact = Some(r"`\z` in a start pattern, in place of `$`");
                self.line_end(false)
            }
            'z' => Part::assertion(r"\z"),
            'b' if self.source.rest.starts_with('{') => return unsupported(r"the boundary `\b{…}`"),
            'b' | 'B' => Part::assertion(format!(r"\{letter}")),
            'R' if self.within.look_behind => return unsupported(r"`\R` in a look-behind"),
            'R' => Part::consuming(format!(r"(?:\r\n|[\n-\r{RARE_ENDS}])")),
            'X' => return unsupported(r"the grapheme cluster `\X`"),
            'G' => return unsupported(r"the boundary `\G`"),
            'k' => {
                let name = self.source.eat("<").then(|| self.source.until('>')).flatten();
                self.backreference(self.groups.iter().position(|group| name.is_some() && group.name == name))?
            }
            '1'..='9' => {
                let first = u32::from(letter) - u32::from('0');
                let (number, _) = self.source.digits(first, 10, usize::MAX, self.groups.len() as u32);
                self.backreference(Some(number as usize - 1))?
            }
            _ => Part::consuming(render(&match self.source.class_escape(letter)? {
                Some(set) => set,
                None => self.source.character_escape(letter).map(|literal| self.source.range(literal, literal))?,
            })),
        })
    }

    fn backreference(&self, index: Option<usize>) -> Result<Part, String> {
        match index.and_then(|index| Some((index + 1, self.groups.get(index)?.can_be_empty?))) {
            None => unsupported("a backreference to a group that does not end before it"),
            Some(_) if self.source.flags.ignore_case => unsupported("a backreference under `(?i)`"),
            Some(_) if self.within.look_behind => unsupported("a backreference in a look-behind"),
            Some((number, can_be_empty)) => Ok(Part { text: format!(r"(?:\{number})"), can_be_empty }),
        }
    }

    fn group(&mut self) -> Result<Option<Part>, String> {
        let outer_flags = self.source.flags;
        let outer = self.within;
        let mut name = None;
        let open = match ["?:", "?=", "?!", "?<=", "?<!", "?>"].into_iter().find(|open| self.source.eat(open)) {
            Some(open) => open,
            None if self.source.eat("?<") => {
                name = Some(self.group_name()?);
                ""
            }
            None if self.source.eat("?") => match self.flags()? {
                ')' => return Ok(None),
                _ => "?:",
            },
            None => "",
        };
        match open {
            "" if outer.look_behind => return unsupported("a capturing group in a look-behind"),
            "" if outer.negative_look => return unsupported("a capturing group in a negative look-ahead"),
            "?>" if outer.look_behind => return unsupported("an atomic group in a look-behind"),
            "" => self.groups.push(Group { name, can_be_empty: None }),
            _ => {}
        }
        let number = self.groups.len();
        let look_behind = outer.look_behind || open.starts_with("?<");
        self.within = Within { group: true, look_behind, negative_look: outer.negative_look || open.ends_with('!') };
        self.source.descend()?;
        let Part { text, can_be_empty } = self.alternatives()?;
        self.source.ascend();
        if !self.source.eat(")") {
            return Err("a `(` is not closed".to_owned());
        }
        self.source.flags = outer_flags;
        self.within = outer;
        if open.is_empty() {
            self.groups[number - 1].can_be_empty = Some(can_be_empty);
        }
        Ok(Some(Part { text: format!("({open}{text})"), can_be_empty: can_be_empty || open.ends_with(['=', '!']) }))
    }

    fn group_name(&mut self) -> Result<&'text str, String> {
        let name = self.source.until('>').ok_or("a `(?<` has no `>`")?;
        if !name.starts_with(|c: char| c.is_ascii_alphabetic()) || !name.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Err(format!("the group name {name:?} is not a letter followed by letters and digits"));
        }
        if self.groups.iter().any(|group| group.name == Some(name)) {
            return Err(format!("the group name {name:?} appears twice"));
        }
        Ok(name)
    }

    /// Applies the flags after a `(?`, and returns the `)` or `:` that ends them.
    fn flags(&mut self) -> Result<char, String> {
        let mut is_on = true;
        loop {
            let letter = self.source.take().ok_or("a `(?` is not closed")?;
            let flags = &mut self.source.flags;
            match letter {
                ')' | ':' => return Ok(letter),
                '-' if is_on => is_on = false,
                'i' => flags.ignore_case = is_on,
                'm' => flags.multiline = is_on,
                's' => flags.dot_all = is_on,
                'd' => flags.unix_lines = is_on,
                'x' => flags.comments = is_on,
                'u' => flags.unicode_case = is_on,
                'U' => (flags.unicode_classes, flags.unicode_case) = (is_on, is_on),
                _ => return unsupported(format_args!("the flag or group `(?{letter}`")),
            }
        }
    }

    /// Applies the quantifier after `atom`, if there is one. `is_compound` is false for a single character.
    fn repetition(&mut self, atom: Part, is_compound: bool, is_line_break: bool) -> Result<Part, String> {
        let Some((min, max)) = self.counts()? else { return Ok(atom) };
        let is_optional = (min, max) == (0, Some(1));
        let is_lazy = self.source.eat("?");
        let is_possessive = !is_lazy && self.source.eat("+");
        if self.within.look_behind && (max.is_none() || is_possessive || (is_compound && !is_optional)) {
            return unsupported("a look-behind that repeats a group, or repeats possessively or without a limit,");
        }
        // Java ends a loop after an empty iteration, and the engines skip that iteration. Only the extent of the match
        // and of its groups can differ.
        if atom.can_be_empty && !is_optional {
            self.inexact = Some("a repetition of a part that can match the empty string");
        }
        // Java does not backtrack into one iteration of these.
        let open = if is_line_break || (is_possessive && is_compound) { "?>" } else { "?:" };
        let max = max.map_or(String::new(), |max| max.to_string());
        let mut text = match (is_optional && atom.can_be_empty, is_lazy) {
            // `fancy-regex` rejects a quantifier after a look-around.
            (true, false) => format!("(?:{}|)", atom.text),
            (true, true) => format!("(?:|{})", atom.text),
            (false, _) => format!("({open}{}){{{min},{max}}}{}", atom.text, if is_lazy { "?" } else { "" }),
        };
        if is_possessive {
            text = format!("(?>{text})");
        }
        Ok(Part { text, can_be_empty: atom.can_be_empty || min == 0 })
    }

    fn counts(&mut self) -> Result<Option<(u32, Option<u32>)>, String> {
        let source = &mut self.source;
        for (symbol, counts) in [("?", (0, Some(1))), ("*", (0, None)), ("+", (1, None))] {
            if source.eat(symbol) {
                return Ok(Some(counts));
            }
        }
        if !source.eat("{") {
            return Ok(None);
        }
        let number = |source: &mut Source<'_>| {
            let (number, digits) = source.digits(0, 10, usize::MAX, COUNT_MAX);
            (digits > 0).then_some(number)
        };
        let min = if source.rest.starts_with(|c: char| c.is_ascii_digit()) { number(source) } else { None };
        let max = if source.eat(",") { number(source) } else { min };
        match min {
            Some(min) if source.eat("}") && max.is_none_or(|max| min <= max) => Ok(Some((min, max))),
            _ => Err(r"a `{` does not start a valid repetition such as `{2,5}`; write `\{` to match it".to_owned()),
        }
    }
}
