//! The comparison of one value in a filter pattern.

use regex::Regex;
use serde_json::Value;
use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::net::IpAddr;

const IGNORE_CASE: &str = "equals-ignore-case";

#[derive(Debug, Clone)]
pub(super) enum Rule {
    Equals(Value),
    Exists(bool),
    Text(Regex),
    /// Applies to the value in lower case.
    Lowercase(Box<Rule>),
    /// Each bound with the orderings that it allows.
    Numeric(Vec<(f64, [Ordering; 2])>),
    /// An address, and the number of its last bits that may differ.
    Network(IpAddr, u32),
    AnythingBut(Vec<Rule>),
}

impl Rule {
    pub fn parse(value: &Value) -> Result<Self, String> {
        let rule = match operation(value) {
            Some(("exists", operand)) => operand.as_bool().map(Rule::Exists),
            Some(("numeric", operand)) => numeric(operand),
            Some(("cidr", operand)) => network(operand),
            Some(("anything-but", operand)) => anything_but(operand),
            Some((operator, operand)) => text(operator, operand),
            None => equals(value),
        };
        rule.ok_or_else(|| {
            format!(
                "{value} is neither a value nor a valid use of prefix, suffix, {IGNORE_CASE}, wildcard, anything-but, \
                 numeric, cidr or exists"
            )
        })
    }

    /// `value` is a scalar, or `None` if the field is missing.
    pub fn matches(&self, value: Option<&Value>) -> bool {
        let Some(value) = value else { return matches!(self, Rule::Exists(false)) };
        match self {
            Rule::Equals(other) if other.is_f64() || value.is_f64() => value.as_f64() == other.as_f64(),
            Rule::Equals(other) => value == other,
            Rule::Exists(exists) => *exists,
            Rule::Text(regex) => value.as_str().is_some_and(|text| regex.is_match(text)),
            Rule::Lowercase(rule) => rule.matches(value.as_str().map(|text| Value::from(text.to_lowercase())).as_ref()),
            Rule::Numeric(bounds) => bounds.iter().all(|(bound, allowed)| {
                value.as_f64().and_then(|number| number.partial_cmp(bound)).is_some_and(|is| allowed.contains(&is))
            }),
            Rule::Network(network, host_bits) => {
                let difference = match (network, value.as_str().and_then(|text| text.parse::<IpAddr>().ok())) {
                    (IpAddr::V4(a), Some(IpAddr::V4(b))) => u128::from(a.to_bits() ^ b.to_bits()),
                    (IpAddr::V6(a), Some(IpAddr::V6(b))) => a.to_bits() ^ b.to_bits(),
                    _ => return false,
                };
                difference.unbounded_shr(*host_bits) == 0
            }
            Rule::AnythingBut(rules) => !rules.iter().any(|rule| rule.matches(Some(value))),
        }
    }
}

/// The operator and the operand of an object with one field.
fn operation(value: &Value) -> Option<(&str, &Value)> {
    let (operator, operand) = value.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    Some((operator.as_str(), operand))
}

fn equals(value: &Value) -> Option<Rule> {
    (!value.is_object() && !value.is_array()).then(|| Rule::Equals(value.clone()))
}

fn text(operator: &str, operand: &Value) -> Option<Rule> {
    let lowercase = |value: &Value| value.as_str().map(|text| Value::from(text.to_lowercase()));
    let expression = match (operator, operation(operand)) {
        (IGNORE_CASE, _) => return Some(Rule::Lowercase(Box::new(Rule::Equals(lowercase(operand)?)))),
        (_, Some((IGNORE_CASE, inner))) => return Some(Rule::Lowercase(Box::new(text(operator, &lowercase(inner)?)?))),
        ("prefix", _) => format!("^{}", regex::escape(operand.as_str()?)),
        ("suffix", _) => format!("{}$", regex::escape(operand.as_str()?)),
        ("wildcard", _) => format!("(?s)^{}$", wildcard(operand.as_str()?)?),
        _ => return None,
    };
    Regex::new(&expression).ok().map(Rule::Text)
}

fn wildcard(pattern: &str) -> Option<String> {
    let mut expression = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        expression += &match character {
            '*' => ".*".to_owned(),
            '\\' => format!("\\{}", characters.next().filter(|next| matches!(next, '*' | '\\'))?),
            _ => regex::escape(&character.to_string()),
        };
    }
    Some(expression)
}

fn anything_but(operand: &Value) -> Option<Rule> {
    let (operator, values) = operation(operand).map_or((None, operand), |(name, inner)| (Some(name), inner));
    let values = values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice);
    let rules = values.iter().map(|value| operator.map_or_else(|| equals(value), |operator| text(operator, value)));
    rules.collect::<Option<_>>().map(Rule::AnythingBut)
}

fn numeric(operand: &Value) -> Option<Rule> {
    let bounds = operand.as_array().filter(|list| matches!(list.len(), 2 | 4))?.chunks(2).map(|pair| {
        let allowed = match pair[0].as_str()? {
            "<" => [Less, Less],
            "<=" => [Less, Equal],
            "=" => [Equal, Equal],
            ">=" => [Greater, Equal],
            ">" => [Greater, Greater],
            _ => return None,
        };
        Some((pair[1].as_f64()?, allowed))
    });
    bounds.collect::<Option<_>>().map(Rule::Numeric)
}

fn network(operand: &Value) -> Option<Rule> {
    let (address, prefix) = operand.as_str()?.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let bits: u32 = if address.is_ipv4() { 32 } else { 128 };
    Some(Rule::Network(address, bits.checked_sub(prefix.parse().ok()?)?))
}
