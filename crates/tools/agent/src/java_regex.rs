//! Patterns with the syntax and the meaning of `java.util.regex` in Java 17 (docs/reference/agent.md, "Patterns").
//!
//! A pattern is translated for `regex`, which matches in linear time. Only a construct that `regex` lacks, such as
//! look-around, selects the backtracking engine of `fancy-regex`.

mod budget;
mod class;
mod property;
mod source;
mod translate;

use budget::Metered;
use fancy_regex::Input;
use regex::bytes::{Regex, RegexBuilder};
use source::unsupported;
use std::ops::Range;

/// Bounds the backtracking that reads no input, which [`Metered`] cannot see.
const BACKTRACKS_MAX: usize = 10_000_000;

/// The part of a text that a pattern must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anchors {
    /// Any part, as in Java's `Matcher.find`.
    None,
    /// Its start, as in `Matcher.lookingAt`.
    Start,
    /// All of it, as in `Matcher.matches`.
    Both,
}

/// A match exceeded its budget, so its result is unknown. It has been counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Abandoned;

/// The text of each capturing group that took part in a match.
pub(crate) type Groups<'text> = Vec<Option<&'text [u8]>>;

/// A compiled pattern.
#[derive(Debug, Clone)]
pub(crate) struct JavaRegex {
    text: String,
    engine: Engine,
    groups: usize,
    warning: Option<String>,
}

#[derive(Debug, Clone)]
enum Engine {
    Linear(Regex),
    Backtracking(Box<fancy_regex::Regex>),
    /// The untranslated pattern.
    RustSyntax(Regex),
}

impl JavaRegex {
    /// # Errors
    /// Names the construct that is invalid or unsupported. A pattern that Rust's `regex` accepts gets a warning instead.
    pub fn new(text: &str, anchors: Anchors) -> Result<Self, String> {
        let translated = translate::translate(text, anchors).and_then(|translation| {
            let engine = Engine::new(&translation.pattern);
            Ok((engine.or_else(|reason| translation.inexact.map_or(Err(reason), unsupported))?, translation))
        });
        let (engine, groups, warning) = match translated {
            Ok((engine, translation)) => {
                let warning = match translation.inexact {
                    Some(construct) if rust_syntax(text, anchors).is_none() => return unsupported(construct),
                    inexact => inexact.map(|it| format!("contains {it}, so its result can differ from Java's")),
                };
                (engine, translation.groups, warning)
            }
            Err(reason) => {
                let Some(regex) = rust_syntax(text, anchors) else { return Err(reason) };
                let warning = format!(
                    "is read in the syntax of Rust's regex crate, which counts bytes, because as a Java pattern {reason}"
                );
                let groups = regex.captures_len() - 1;
                (Engine::RustSyntax(regex), groups, Some(warning))
            }
        };
        Ok(JavaRegex { text: text.to_owned(), engine, groups, warning })
    }

    /// Describes a difference from Java. The text follows the name of the option.
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// The number of capturing groups.
    pub fn groups(&self) -> usize {
        self.groups
    }

    /// As in Java, invalid UTF-8 matches as U+FFFD. An abandoned match is counted and logged, and is not a match.
    pub fn is_match(&self, line: &[u8]) -> bool {
        let text = String::from_utf8_lossy(line);
        let outcome = match &self.engine {
            Engine::Linear(regex) => Ok(regex.is_match(text.as_bytes())),
            Engine::Backtracking(regex) => budget::run(&text, |text| regex.is_match(text).ok()),
            // Rust's `$` does not match before a line end.
            Engine::RustSyntax(regex) => {
                let content = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n"));
                Ok(regex.is_match(line) || content.is_some_and(|content| regex.is_match(content)))
            }
        };
        outcome.unwrap_or_else(|Abandoned| {
            let pattern = &self.text;
            let bytes = line.len();
            tracing::warn!(
                pattern,
                bytes,
                "a pattern took too long, so the line counts as not matching; simplify the pattern"
            );
            false
        })
    }

    /// Returns `None` if the text does not match.
    pub fn captures<'text>(&self, text: &'text str) -> Result<Option<Groups<'text>>, Abandoned> {
        let bytes = text.as_bytes();
        let numbers = 1..=self.groups;
        match &self.engine {
            Engine::Linear(regex) | Engine::RustSyntax(regex) => {
                Ok(regex.captures(bytes).map(|found| numbers.map(|n| Some(found.get(n)?.as_bytes())).collect()))
            }
            Engine::Backtracking(regex) => budget::run(text, |text| {
                Some(regex.captures(text).ok()?.map(|found| numbers.map(|n| Some(&bytes[found.get(n)?])).collect()))
            }),
        }
    }

    /// Returns the text between the matches, like Java's `Pattern.split` with a negative limit.
    pub fn split<'text>(&self, text: &'text str) -> Result<Vec<&'text [u8]>, Abandoned> {
        let bytes = text.as_bytes();
        // Even linear searches add up to quadratic time if each looks far ahead, so all share one budget.
        budget::run(text, |metered| {
            let mut fields = Vec::new();
            let mut field_start = 0;
            let mut from = 0;
            while from <= bytes.len() {
                let Some(found) = self.find(metered, from)? else { break };
                if found.end > 0 {
                    fields.push(&bytes[field_start..found.start]);
                }
                field_start = found.end;
                from = if found.is_empty() { metered.advance_position(found.end) } else { found.end };
            }
            fields.push(&bytes[field_start..]);
            Some(fields)
        })
    }

    /// The outer `None` means that the engine gave up.
    fn find(&self, text: &Metered<'_>, from: usize) -> Option<Option<Range<usize>>> {
        match &self.engine {
            Engine::Linear(regex) | Engine::RustSyntax(regex) => {
                Some(regex.find_at(text.as_bytes(), from).map(|found| found.range()))
            }
            Engine::Backtracking(regex) => regex.find_from_pos(text, from).ok(),
        }
    }
}

impl Engine {
    fn new(translated: &str) -> Result<Self, String> {
        match Regex::new(translated) {
            Ok(regex) => Ok(Engine::Linear(regex)),
            Err(regex::Error::CompiledTooBig(_)) => Err("it is too large; lower its repetition counts".to_owned()),
            // Some rewrites of the optimiser change the text that a repeated group captures.
            Err(_) => fancy_regex::RegexBuilder::new(translated)
                .optimize(false)
                .backtrack_limit(BACKTRACKS_MAX)
                .build()
                .map(|regex| Engine::Backtracking(Box::new(regex)))
                .map_err(|error| format!("it cannot be compiled: {error}")),
        }
    }
}

/// Compiles a pattern in the syntax of Rust's `regex`.
fn rust_syntax(text: &str, anchors: Anchors) -> Option<Regex> {
    // `\<` and `\>` are literals in Java, and word boundaries in Rust.
    let mut pattern = String::new();
    let mut escaped = false;
    for character in text.chars() {
        if escaped && matches!(character, '<' | '>') {
            pattern.pop();
        }
        pattern.push(character);
        escaped = !escaped && character == '\\';
    }
    // Unicode mode is needed only for characters outside ASCII in a class.
    let build = |pattern: &str| RegexBuilder::new(pattern).unicode(false).build().or_else(|_| Regex::new(pattern)).ok();
    build(&pattern).and_then(|_| build(&anchors.around(&pattern)))
}

impl Anchors {
    fn around(self, pattern: &str) -> String {
        match self {
            Anchors::None => pattern.to_owned(),
            Anchors::Start => format!(r"\A(?:{pattern})"),
            Anchors::Both => format!(r"\A(?:{pattern})\z"),
        }
    }
}

#[cfg(test)]
mod jdk_tests;
#[cfg(test)]
mod tests;
