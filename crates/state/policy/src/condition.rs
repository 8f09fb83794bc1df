//! Parses and evaluates one key of a statement's `Condition`.

use crate::arn::{ArnPattern, in_common_partition};
use crate::document::{Effect, Kind};
use crate::error::InvalidPolicy;
use crate::glob::Glob;
use crate::key::Key;
use crate::network::Network;
use crate::operator::{Comparison, Operator, Order, Quantifier};
use crate::request::Request;
use crate::time;
use crate::variable::Alternatives;
use anabranch_types::AccountId;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Holds if the value of `key` matches any operand or, if negated, none.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Condition {
    pub key: Key,
    operator: Operator,
    operands: Alternatives<Operand>,
    /// Those that the operands name, if the key's value has an account.
    accounts: BTreeSet<AccountId>,
}

/// A value from a policy, parsed for its operator.
#[derive(Debug, Clone, PartialEq)]
enum Operand {
    Text(String),
    TextIgnoreCase(String),
    Pattern(Glob),
    Number(Order, f64),
    Time(Order, i64),
    Bool(bool),
    Network(Network),
    Arn(ArnPattern),
    Null(bool),
}

impl Condition {
    /// Builds the condition for the operator `name`.
    ///
    /// # Errors
    /// [`InvalidPolicy`] for an unknown or unsupported operator or key, or a value that the operator cannot compare.
    pub fn new(name: &str, key: &str, values: Vec<String>, kind: Kind) -> Result<Self, InvalidPolicy> {
        let operator = Operator::parse(name).ok_or_else(|| InvalidPolicy::Operator(name.to_owned()))?;
        let of_trust = || Key::parse_trust(key).filter(|_| kind == Kind::Trust);
        let key = Key::parse(key).or_else(of_trust).ok_or_else(|| InvalidPolicy::Key(key.to_owned()))?;
        let parse = |text: &str| Operand::parse(operator.comparison, &key, text);
        let invalid = |value| InvalidPolicy::Value { operator: name.to_owned(), value };
        let parts = values.iter().filter(|_| key.has_account()).flat_map(|value| value.split(':'));
        let accounts: BTreeSet<_> = parts.filter_map(AccountId::parse).collect();
        let operands = Alternatives::new(values, operator.is_negated, parse, invalid)?;
        Ok(Condition { key, operator, operands, accounts })
    }

    pub fn has_variables(&self) -> bool {
        self.operands.has_variables()
    }

    /// Whether an operand is a pattern that matches `text`.
    pub fn has_pattern_for(&self, text: &str) -> bool {
        self.operands.fixed.iter().any(|operand| matches!(operand, Operand::Pattern(_)) && operand.matches(text))
    }

    /// Whether it holds only for listed values or patterns of `key`.
    pub fn requires(&self, key: &Key) -> bool {
        self.key == *key && !self.operator.is_negated && self.operator.comparison != Comparison::Null
    }

    /// `effect` is that of the statement.
    pub fn holds(&self, request: &Request<'_>, effect: Effect) -> bool {
        let Operator { quantifier, comparison, is_negated, if_exists } = self.operator;
        let mut values = self.key.values(request).peekable();
        let is_absent = values.peek().is_none();
        if comparison == Comparison::Null {
            return self.operands.fixed.contains(&Operand::Null(is_absent));
        }
        if is_absent {
            return if_exists || quantifier.map_or(is_negated, |quantifier| quantifier == Quantifier::All);
        }
        let parse = |text: &str| Operand::parse(comparison, &self.key, text);
        let matches = |value: Cow<'_, str>| {
            let others = self.accounts.iter().filter(|_| effect.restricts(is_negated));
            let moved = others.map(|other| value.replacen(&request.account.to_string(), &other.to_string(), 1));
            let moved: Vec<String> = moved.collect();
            self.operands
                .has(request, effect, parse, |one| one.matches(&value) || moved.iter().any(|own| one.matches(own)))
        };
        // Without a quantifier, a further value must not help a caller past the condition.
        match (quantifier, effect) {
            (Some(Quantifier::All), _) | (None, Effect::Allow) => values.all(matches),
            (Some(Quantifier::Any), _) | (None, Effect::Deny) => values.any(matches),
        }
    }
}

impl Operand {
    fn parse(comparison: Comparison, key: &Key, text: &str) -> Option<Self> {
        let moved = matches!(key, Key::PrincipalArn | Key::FederatedProvider).then(|| in_common_partition(text));
        let text = moved.as_deref().unwrap_or(text);
        Some(match comparison {
            Comparison::Text => Operand::Text(text.to_owned()),
            Comparison::TextIgnoreCase => Operand::TextIgnoreCase(text.to_owned()),
            Comparison::Pattern => Operand::Pattern(Glob::new(text)),
            Comparison::Number(order) => Operand::Number(order, number(text)?),
            Comparison::Time(order) => Operand::Time(order, time::parse(text)?),
            Comparison::Bool => Operand::Bool(boolean(text)?),
            Comparison::Network => Operand::Network(Network::parse(text)?),
            Comparison::Arn => Operand::Arn(ArnPattern::parse(text)?),
            Comparison::Null => Operand::Null(boolean(text)?),
        })
    }

    /// A value of another type never matches.
    fn matches(&self, value: &str) -> bool {
        match self {
            Operand::Text(text) => text == value,
            Operand::TextIgnoreCase(text) => text.to_lowercase() == value.to_lowercase(),
            Operand::Pattern(pattern) => pattern.matches(value),
            Operand::Number(order, operand) => number(value).is_some_and(|value| order.holds(value, *operand)),
            Operand::Time(order, operand) => time::parse(value).is_some_and(|value| order.holds(value, *operand)),
            Operand::Bool(operand) => boolean(value) == Some(*operand),
            Operand::Network(network) => value.parse::<IpAddr>().is_ok_and(|address| network.contains(address)),
            Operand::Arn(pattern) => pattern.matches(value),
            Operand::Null(_) => false,
        }
    }
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

fn boolean(text: &str) -> Option<bool> {
    [("true", true), ("false", false)].into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, is)| is)
}
