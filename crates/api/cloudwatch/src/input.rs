//! Typed access to a request's parameters. Errors name the parameter as the query protocol does.

use crate::fault::Fault;
use crate::value::Value;
use anabranch_types::Timestamp;
use std::fmt::Display;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The largest magnitude of a number, about 2^360. No sum of such numbers overflows. Source: AWS API reference.
const NUMBER_MAX: f64 = 2.348543e108;

/// A parameter, which may be absent.
#[derive(Clone)]
pub(crate) struct Input<'a> {
    value: &'a Value,
    path: String,
}

impl<'a> Input<'a> {
    pub fn new(request: &'a Value) -> Self {
        Input { value: request, path: String::new() }
    }

    /// A member of this structure. Anything but a structure has no members.
    pub fn get(&self, name: &str) -> Input<'a> {
        let members = if let Value::Map(members) = self.value { &**members } else { &[] };
        let value = members.iter().find(|(known, _)| **known == *name).map_or(&Value::Null, |(_, value)| value);
        Input { value, path: if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) } }
    }

    pub fn is_present(&self) -> bool {
        *self.value != Value::Null
    }

    /// Applies `read` if the parameter is present.
    pub fn optional<T>(&self, read: impl FnOnce(&Self) -> Result<T, Fault>) -> Result<Option<T>, Fault> {
        self.is_present().then(|| read(self)).transpose()
    }

    /// The error for a parameter that is missing or does not fit `rule`.
    pub fn must(&self, rule: impl Display) -> Fault {
        if self.is_present() {
            Fault::invalid(format_args!("The parameter {} must {rule}.", self.path))
        } else {
            Fault::new("MissingParameter", format_args!("The parameter {} is required.", self.path))
        }
    }

    /// Rejects the parameter if it is present, because it needs `feature`.
    pub fn not_served(&self, feature: &str) -> Result<(), Fault> {
        if self.is_present() {
            Err(self.must(format_args!("be omitted: Anabranch does not serve {feature}")))
        } else {
            Ok(())
        }
    }

    pub fn text(&self) -> Result<&'a str, Fault> {
        if let Value::Text(text) = self.value { Ok(text) } else { Err(self.must("be a string")) }
    }

    pub fn boolean(&self) -> Result<bool, Fault> {
        match self.value {
            Value::Bool(value) => Ok(*value),
            _ => self.text().ok().and_then(|text| text.parse().ok()).ok_or_else(|| self.must("be true or false")),
        }
    }

    pub fn number(&self) -> Result<f64, Fault> {
        let number = match self.value {
            Value::Number(number) => Some(*number),
            _ => self.text().ok().and_then(|text| text.parse().ok()),
        };
        number.filter(|number| number.abs() <= NUMBER_MAX).ok_or_else(|| self.must("be a number from -2^360 to 2^360"))
    }

    pub fn positive_integer(&self) -> Result<u32, Fault> {
        let number = self.number().ok().filter(|number| number.fract() == 0.0 && *number >= 1.0);
        number.map(|number| number as u32).ok_or_else(|| self.must("be a positive integer"))
    }

    /// Seconds since the epoch, or a date in the query protocol. Earlier times become the epoch.
    pub fn time(&self) -> Result<Timestamp, Fault> {
        let millis = match self.value {
            Value::Number(seconds) if seconds.is_finite() => Some(seconds * 1e3),
            Value::Text(text) => {
                OffsetDateTime::parse(text, &Rfc3339).ok().map(|time| (time.unix_timestamp_nanos() / 1_000_000) as f64)
            }
            _ => None,
        };
        let millis = millis.ok_or_else(|| self.must("be a time, such as 2030-01-31T23:59:00Z"))?;
        Ok(Timestamp::from_millis(millis as u64))
    }

    /// Applies `read` to each of at most `max` items. An absent list is empty.
    pub fn list<T>(&self, max: usize, read: impl Fn(&Self) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
        let items = match self.value {
            Value::List(items) if items.len() <= max => &**items,
            Value::Null => &[],
            // The query protocol's empty list.
            Value::Text(text) if text.is_empty() => &[],
            _ => return Err(self.must(format_args!("be a list of at most {max} items"))),
        };
        (1..)
            .zip(items)
            .map(|(nth, value)| read(&Input { value, path: format!("{}.member.{nth}", self.path) }))
            .collect()
    }

    /// Like [`Self::list`], for a list that needs an item.
    pub fn filled_list<T>(&self, max: usize, read: impl Fn(&Self) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
        Some(self.list(max, read)?).filter(|items| !items.is_empty()).ok_or_else(|| self.must("not be empty"))
    }
}
