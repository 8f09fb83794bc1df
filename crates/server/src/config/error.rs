//! Configuration errors, with the line and key that caused them.

use super::Violation;
use std::borrow::Cow;
use std::ops::Range;
use std::path::{Path, PathBuf};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Characters from documents and web pages that look like the quotes and spaces of TOML.
const PASTED: [char; 5] = ['\u{a0}', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}'];

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {path}", path = path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The file has a syntax error, an unknown key or an invalid value.
    #[error("{path}:{line}: {}{message}", key.as_ref().map(|key| format!("{key}: ")).unwrap_or_default(), path = path.display())]
    InFile {
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The key or table on that line, if any.
        key: Option<String>,
        /// What is wrong. Never contains a secret.
        message: String,
    },
    /// A variable has an invalid value.
    #[error("{variable}: {message}")]
    InVariable {
        /// The variable. It ends with `*` if the error concerns a table that only variables set.
        variable: String,
        /// What is wrong. Never contains a secret.
        message: String,
    },
    /// Something that the settings refer to is missing or unusable.
    #[error("{0}")]
    Unusable(String),
    /// The flags are out of range or conflict with each other.
    #[error("{key} {rule}")]
    Invalid {
        /// The dotted path of the key.
        key: &'static str,
        /// The rule it breaks.
        rule: Cow<'static, str>,
    },
}

impl ConfigError {
    pub(super) fn in_variable(variable: &str, message: impl AsRef<str>) -> Self {
        ConfigError::InVariable { variable: variable.to_owned(), message: message.as_ref().replace('\n', " ") }
    }

    /// Locates a parse error in the file's `text`.
    pub(super) fn from_parse_error(path: &Path, text: &str, error: &toml::de::Error) -> Self {
        let (line, key) = place(text, error.span().unwrap_or(0..0));
        let mut message = without_value(error.message()).replace('\n', " ");
        if text.lines().nth(line - 1).is_some_and(|line| line.contains(PASTED)) {
            message.push_str(" (the line has a typographic quote or a non-breaking space)");
        }
        ConfigError::InFile { path: path.to_owned(), line, key, message }
    }

    /// Locates a violation in the file's `text`: at its key, or at the enclosing table if the key is omitted.
    pub(super) fn from_violation(path: &Path, text: &str, violation: &Violation) -> Self {
        let span = DeTable::parse(text).map(|document| span_of(document.get_ref(), violation)).unwrap_or(0..0);
        let (line, _) = place(text, span);
        let key = Some(violation.key.to_owned());
        let message = violation.rule.clone().into_owned();
        ConfigError::InFile { path: path.to_owned(), line, key, message }
    }
}

/// Removes the offending value from a type error, because it may be a misplaced secret. Source: serde's
/// `de::Error::invalid_type` prints the type, the quoted value and what was expected.
pub(super) fn without_value(message: &str) -> Cow<'_, str> {
    let repeats = message.starts_with("invalid type: ") || message.starts_with("invalid value: ");
    match message.rsplit_once(", expected ") {
        Some((found, expected)) if repeats => {
            let kind = found.split(['"', '`']).next().unwrap_or_default().trim_end();
            Cow::Owned(format!("{kind}, expected {expected}"))
        }
        Some(_) | None => Cow::Borrowed(message),
    }
}

/// Returns the span of the violation's key, or of the innermost table on its path.
pub(super) fn span_of(document: &DeTable<'_>, violation: &Violation) -> Range<usize> {
    let mut table = document;
    let mut span = 0..0;
    for name in violation.key.split('.') {
        let Some((key, value)) = table.iter().find(|(key, _)| key.get_ref() == name) else { break };
        let element = value.get_ref().as_array().and_then(|list| list.get(violation.element));
        span = element.map_or_else(|| key.span(), Spanned::span);
        match element.unwrap_or(value).get_ref() {
            DeValue::Table(inner) => table = inner,
            DeValue::String(_)
            | DeValue::Integer(_)
            | DeValue::Float(_)
            | DeValue::Boolean(_)
            | DeValue::Datetime(_)
            | DeValue::Array(_) => break,
        }
    }
    span
}

/// The line where `span` starts, and the key or table on it.
fn place(text: &str, span: Range<usize>) -> (usize, Option<String>) {
    let before = text.get(..span.start).unwrap_or(text);
    let line = before.matches('\n').count();
    let key = text.lines().nth(line).and_then(key_of);
    (line + 1, key)
}

/// Returns the key before `=` or the table name in brackets. Returns `None` unless it is a bare key, because the line
/// might hold a secret.
fn key_of(line: &str) -> Option<String> {
    let line = line.trim();
    let table = line.strip_prefix('[').map(|rest| rest.trim_start_matches('[').split(']').next().unwrap_or(rest));
    let key = match table {
        Some(table) => table,
        None => line.split_once('=')?.0,
    };
    let key = key.trim();
    let plain = !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'));
    plain.then(|| key.to_owned())
}
