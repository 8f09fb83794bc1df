//! A JSON object whose options are taken one by one. The options that remain are unsupported.

use serde_json::{Map, Value};
use std::fmt::Display;
use std::time::Duration;

const MILLIS_MAX: u64 = 86_400_000;

/// As in the Kinesis Agent, numbers and booleans may be quoted. Null and the empty string mean "not set".
pub(super) struct Section {
    /// The prefix of option names in messages, such as `flows[0].`.
    prefix: String,
    options: Map<String, Value>,
}

impl Section {
    pub fn new(prefix: String, json: Value) -> Result<Self, String> {
        match (json, prefix.strip_suffix('.')) {
            (Value::Object(options), _) => Ok(Section { prefix, options }),
            (_, name) => Err(format!("{} must be a JSON object", name.unwrap_or("the configuration"))),
        }
    }

    /// A message about the option `key`.
    pub fn message(&self, key: &str, text: impl Display) -> String {
        format!("{}{key} {text}", self.prefix)
    }

    pub fn missing(&self, key: &str) -> String {
        self.message(key, "is required")
    }

    pub fn invalid(&self, key: &str, reason: impl Display) -> String {
        self.message(key, format_args!("is invalid: {reason}"))
    }

    /// A checksum of the options that are not taken yet.
    pub fn checksum(&self) -> u32 {
        crc_fast::crc32_iscsi(Value::Object(self.options.clone()).to_string().as_bytes())
    }

    pub fn raw(&mut self, key: &str) -> Option<Value> {
        self.options.remove(key).filter(|value| !value.is_null())
    }

    pub fn text(&mut self, key: &str) -> Result<Option<String>, String> {
        match self.raw(key) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
            Some(Value::Array(_) | Value::Object(_)) => Err(self.message(key, "must be a single value")),
            Some(scalar) => Ok(Some(scalar.to_string())),
        }
    }

    pub fn number(&mut self, key: &str, min: u64, max: u64) -> Result<Option<u64>, String> {
        let Some(text) = self.text(key)? else { return Ok(None) };
        let digits = text.trim().strip_suffix(".0").unwrap_or(text.trim());
        match digits.parse() {
            Ok(number) if (min..=max).contains(&number) => Ok(Some(number)),
            _ => Err(self.message(key, format_args!("must be a whole number from {min} to {max}, not {text:?}"))),
        }
    }

    pub fn millis(&mut self, key: &str, min: u64) -> Result<Option<Duration>, String> {
        Ok(self.number(key, min, MILLIS_MAX)?.map(Duration::from_millis))
    }

    /// The value of the choice whose name the option has, in any case.
    pub fn choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
        let Some(text) = self.text(key)? else { return Ok(None) };
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
        found.map(|(_, value)| Some(*value)).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            self.message(key, format_args!("must be one of {}, not {text:?}", names.join(", ")))
        })
    }

    pub fn texts(&mut self, key: &str) -> Result<Option<Vec<String>>, String> {
        let texts = self.raw(key).map(serde_json::from_value).transpose();
        texts.map_err(|_| self.message(key, "must be a list of strings"))
    }

    pub fn sections(&mut self, key: &str) -> Result<Vec<Section>, String> {
        match self.raw(key) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => {
                let section = |(index, item)| Section::new(format!("{}{key}[{index}].", self.prefix), item);
                items.into_iter().enumerate().map(section).collect()
            }
            Some(_) => Err(self.message(key, "must be a list")),
        }
    }

    /// Adds a warning for each remaining option that is turned on. `reasons` explains options by their prefix.
    pub fn finish(self, reasons: &[(&str, &str)], warnings: &mut Vec<String>) {
        for (key, value) in &self.options {
            let text = match reasons.iter().find(|(prefix, _)| key.starts_with(prefix)) {
                Some(_) if value.is_null() || *value == "" || *value == false || *value == "false" => continue,
                Some((_, reason)) => format!("is not supported and is ignored: {reason}"),
                None => "is unknown and is ignored".to_owned(),
            };
            warnings.push(self.message(&key.escape_debug().to_string(), text));
        }
    }
}
