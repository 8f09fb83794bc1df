//! The configuration file with the `ANABRANCH_SERVER_*` variables applied to it.
//!
//! A variable's value is inserted into the parsed file, so one deserializer handles both. Its span lies beyond the end
//! of the file's text, which identifies the variable in errors.

use super::error::{span_of, without_value};
use super::schema::{Key, Kind};
use super::{ConfigError, Environment, Violation, expand_home};
use anabranch_cli::{duration, retention, size};
use serde::de::DeserializeOwned;
use std::ops::Range;
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

/// The variables of all keys start with this and an underscore.
const PREFIX: &str = "ANABRANCH_SERVER";

/// The merged settings, and where each came from.
pub(super) struct Document<'a> {
    /// The file's path and text.
    file: Option<(&'a Path, &'a str)>,
    root: Spanned<DeTable<'a>>,
    /// The variables that spans beyond the text refer to.
    variables: Vec<String>,
}

impl<'a> Document<'a> {
    /// Parses `file`, applies the variables of `keys`, expands `~` in paths, and converts values with units.
    ///
    /// # Errors
    /// The file or a variable is malformed.
    pub fn new(
        file: Option<(&'a Path, &'a str)>,
        keys: &[Key],
        environment: &'a Environment,
    ) -> Result<Self, ConfigError> {
        let mut document = Document { file, root: Spanned::new(0..0, DeTable::new()), variables: Vec::new() };
        document.root = match file {
            Some((path, text)) => {
                DeTable::parse(text).map_err(|error| ConfigError::from_parse_error(path, text, &error))?
            }
            None => Spanned::new(document.span_for(format!("{PREFIX}_*")), DeTable::new()),
        };
        for key in keys {
            for variable in variables_of(key) {
                let Some(text) = environment.text(&variable)? else { continue };
                let value = value_of(text, key.kind).map_err(|reason| ConfigError::in_variable(&variable, reason))?;
                document.set(key, variable, value);
            }
            if key.kind == Kind::Path {
                document.expand_home(key);
            }
            document.resolve_unit(key);
        }
        Ok(document)
    }

    /// # Errors
    /// A key is unknown or missing, or has a value of the wrong type.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        T::deserialize(Deserializer::from(self.root.clone())).map_err(|error| {
            match self.origin(&error.span().unwrap_or_else(|| self.root.span())) {
                Origin::File(path, text) => ConfigError::from_parse_error(path, text, &error),
                Origin::Variable(variable) => ConfigError::in_variable(variable, without_value(error.message())),
            }
        })
    }

    /// Locates `violation` in the file or in a variable.
    pub fn error(&self, violation: &Violation) -> ConfigError {
        match self.origin(&span_of(self.root.get_ref(), violation)) {
            Origin::File(path, text) => ConfigError::from_violation(path, text, violation),
            Origin::Variable(variable) => {
                ConfigError::in_variable(variable, format!("{}: {}", violation.key, violation.rule))
            }
        }
    }

    fn origin(&self, span: &Range<usize>) -> Origin<'_> {
        match (span.start.checked_sub(self.first_variable_at()), self.file) {
            (None, Some((path, text))) => Origin::File(path, text),
            (index, _) => Origin::Variable(self.variables.get(index.unwrap_or(0)).map_or(PREFIX, String::as_str)),
        }
    }

    fn first_variable_at(&self) -> usize {
        self.file.map_or(0, |(_, text)| text.len()) + 1
    }

    fn span_for(&mut self, variable: String) -> Range<usize> {
        let at = self.first_variable_at() + self.variables.len();
        self.variables.push(variable);
        at..at
    }

    /// Replaces the value of `key`, and creates its tables if needed.
    fn set(&mut self, key: &Key, variable: String, value: DeValue<'a>) {
        let table_spans: Vec<_> = (1..=key.tables.len())
            .map(|depth| self.span_for(format!("{PREFIX}_{}_*", key.tables[..depth].join("_").to_uppercase())))
            .collect();
        let span = self.span_for(variable);
        let mut table = self.root.get_mut();
        for (name, span) in key.tables.iter().zip(table_spans) {
            let entry = table.entry(Spanned::new(span.clone(), (*name).into()));
            // If the file has another type here, deserialization reports it.
            let DeValue::Table(inner) = entry.or_insert(Spanned::new(span, DeValue::Table(DeTable::new()))).get_mut()
            else {
                return;
            };
            table = inner;
        }
        // Inserting alone would keep the span of the file's key.
        table.remove(key.name);
        table.insert(Spanned::new(span.clone(), key.name.into()), with_span(value, &span));
    }

    fn value_mut(&mut self, key: &Key) -> Option<&mut Spanned<DeValue<'a>>> {
        let mut table = self.root.get_mut();
        for name in &key.tables {
            let Some(DeValue::Table(inner)) = table.get_mut(*name).map(Spanned::get_mut) else { return None };
            table = inner;
        }
        table.get_mut(key.name)
    }

    /// Replaces a text such as `1GiB` or `30s` with a number in the unit that the key names.
    fn resolve_unit(&mut self, key: &Key) {
        if let Some(value) = self.value_mut(key).map(Spanned::get_mut)
            && let Some(number) = value.as_str().and_then(|text| in_unit_of(key.name, text))
            // The parser's numbers borrow their digits, and a process reads its configuration once.
            && let Ok(number) = DeValue::parse(number.to_string().leak())
        {
            *value = number.into_inner();
        }
    }

    fn expand_home(&mut self, key: &Key) {
        if let Some(DeValue::String(path)) = self.value_mut(key).map(Spanned::get_mut)
            && let Ok(expanded) = expand_home(path.as_ref().into()).into_os_string().into_string()
        {
            *path = expanded.into();
        }
    }
}

enum Origin<'a> {
    File(&'a Path, &'a str),
    Variable(&'a str),
}

/// Returns the variable that sets `key`. A key such as `CreateStream` has two: `CREATESTREAM` and `CREATE_STREAM`.
pub(super) fn variables_of(key: &Key) -> Vec<String> {
    let mut words = String::new();
    for letter in key.name.chars() {
        if letter.is_ascii_uppercase() && !words.is_empty() {
            words.push('_');
        }
        words.push(letter);
    }
    let variable = |name: &str| [&[PREFIX], &key.tables[..], &[name]].concat().join("_").to_uppercase();
    let mut variables = vec![variable(key.name), variable(&words)];
    variables.dedup();
    variables
}

/// Converts the text of a variable. Text that does not fit `kind` stays a string, which deserialization rejects.
fn value_of(text: &str, kind: Kind) -> Result<DeValue<'_>, String> {
    let as_toml = || DeValue::parse(text).map(Spanned::into_inner);
    Ok(match kind {
        Kind::Text | Kind::Path => string(text),
        Kind::Boolean => match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => DeValue::Boolean(true),
            "false" | "no" | "off" | "0" => DeValue::Boolean(false),
            _ => string(text),
        },
        // An IPv6 address also starts with a bracket, but it ends with its port.
        Kind::List if text.starts_with('[') && text.ends_with(']') => {
            as_toml().map_err(|error| format!("not a TOML array: {}", error.message()))?
        }
        Kind::List => {
            let items = text.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty());
            DeValue::Array(items.map(|item| Spanned::new(0..0, string(item))).collect())
        }
        Kind::Other => as_toml().unwrap_or_else(|_| string(text)),
    })
}

/// Converts `text` to the unit that `key` ends with.
pub(super) fn in_unit_of(key: &str, text: &str) -> Option<u128> {
    match key.trim_end_matches("_per_second").rsplit('_').next()? {
        "bytes" => size(text).map(u128::from),
        // A capital M would mean months, where people mean minutes.
        _ if text.contains('M') => None,
        "seconds" => retention(text).ok().map(|span| span.as_secs().into()),
        "ms" => duration(text).filter(|span| span.subsec_nanos() % 1_000_000 == 0).map(|span| span.as_millis()),
        _ => None,
    }
}

/// Removes enclosing quotes, which `docker --env-file` leaves in the value.
fn string(text: &str) -> DeValue<'_> {
    let unquoted = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    DeValue::String(unquoted.unwrap_or(text).into())
}

/// Gives `value` and everything in it the same span.
fn with_span<'a>(value: DeValue<'a>, span: &Range<usize>) -> Spanned<DeValue<'a>> {
    let nested = |value: Spanned<DeValue<'a>>| with_span(value.into_inner(), span);
    let value = match value {
        DeValue::Array(items) => DeValue::Array(items.into_iter().map(nested).collect()),
        DeValue::Table(table) => DeValue::Table(
            table
                .into_iter()
                .map(|(key, value)| (Spanned::new(span.clone(), key.into_inner()), nested(value)))
                .collect(),
        ),
        scalar => scalar,
    };
    Spanned::new(span.clone(), value)
}
