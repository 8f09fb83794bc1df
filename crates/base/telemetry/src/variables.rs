//! Reads the values of `OTEL_` variables, and collects a warning for each one that cannot be used.
//!
//! Source: OpenTelemetry, "Environment Variable Specification".

use percent_encoding::percent_decode_str;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The specification lets an implementation reject larger numbers.
pub(crate) const NUMBER_MAX: u32 = i32::MAX.unsigned_abs();

pub(crate) struct Variables<'a> {
    lookup: &'a dyn Fn(&str) -> Option<String>,
    pub warnings: Vec<String>,
}

impl<'a> Variables<'a> {
    pub fn new(lookup: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Variables { lookup, warnings: Vec::new() }
    }

    /// The value without surrounding white space. An empty one counts as not set.
    pub fn text(&self, name: &str) -> Option<String> {
        (self.lookup)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// A value from a fixed set, in lower case.
    pub fn word(&self, name: &str) -> Option<String> {
        self.text(name).map(|value| value.to_ascii_lowercase())
    }

    pub fn words(&self, name: &str) -> Vec<String> {
        let list = self.word(name).unwrap_or_default();
        list.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
    }

    /// The variable for a `setting` of the exporter. The one for traces takes precedence over the general one.
    pub fn of_exporter(&self, setting: &str) -> String {
        let for_traces = format!("OTEL_EXPORTER_OTLP_TRACES_{setting}");
        if self.text(&for_traces).is_some() { for_traces } else { format!("OTEL_EXPORTER_OTLP_{setting}") }
    }

    /// Adds a warning that quotes the variable's value.
    pub fn warn(&mut self, name: &str, problem: impl Display) {
        let value = self.text(name).unwrap_or_default();
        self.warnings.push(format!("{name}={value:?} {problem}"));
    }

    pub fn is_true(&mut self, name: &str) -> bool {
        let word = self.word(name);
        if !matches!(word.as_deref(), None | Some("true" | "false")) {
            self.warn(name, "is neither true nor false; using false");
        }
        word.as_deref() == Some("true")
    }

    pub fn number(&mut self, name: &str, range: RangeInclusive<u32>) -> Option<u32> {
        let number = self.text(name)?.parse().ok().filter(|number| range.contains(number));
        if number.is_none() {
            let (first, last) = range.into_inner();
            self.warn(name, format_args!("is not a whole number from {first} to {last}; using the default"));
        }
        number
    }

    pub fn millis(&mut self, name: &str) -> Option<Duration> {
        self.number(name, 1..=NUMBER_MAX).map(|millis| Duration::from_millis(millis.into()))
    }

    /// The entries of `name=value,name=value` that `is_valid` accepts, with percent-decoded values. The warning about
    /// another entry does not quote it, because it may hold a secret.
    pub fn pairs(&mut self, name: &str, is_valid: fn(&str, &str) -> bool) -> Vec<(String, String)> {
        let list = self.text(name).unwrap_or_default();
        let mut pairs = Vec::new();
        for (entry, nth) in list.split(',').zip(1..).filter(|(entry, _)| !entry.trim().is_empty()) {
            let decode = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
            match entry.split_once('=').map(|(key, value)| (key.trim().to_owned(), decode(value))) {
                Some((key, value)) if is_valid(&key, &value) => pairs.push((key, value)),
                Some(_) | None => {
                    self.warnings.push(format!("{name}: entry {nth} is not a valid NAME=VALUE; ignoring it"))
                }
            }
        }
        pairs
    }
}
