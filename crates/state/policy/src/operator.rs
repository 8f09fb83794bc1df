//! Condition operators.
//!
//! Source: IAM user guide, condition operators. `BinaryEquals` is unsupported, because no supported key is binary.

/// How a request's value is compared with the operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Text,
    TextIgnoreCase,
    Pattern,
    Number(Order),
    Time(Order),
    Bool,
    Network,
    Arn,
    /// Tests whether the value is absent.
    Null,
}

/// The required relation of a request's value to an operand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Same,
    Below,
    AtMost,
    Above,
    AtLeast,
}

impl Order {
    /// False for values that cannot be compared.
    pub fn holds<T: PartialOrd>(self, value: T, operand: T) -> bool {
        match self {
            Order::Same => value == operand,
            Order::Below => value < operand,
            Order::AtMost => value <= operand,
            Order::Above => value > operand,
            Order::AtLeast => value >= operand,
        }
    }
}

/// How many of a key's values must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quantifier {
    All,
    Any,
}

/// An operator of the `Condition` element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Operator {
    pub quantifier: Option<Quantifier>,
    pub comparison: Comparison,
    /// Whether it holds when no operand matches.
    pub is_negated: bool,
    /// Whether it holds when the request has no value.
    pub if_exists: bool,
}

const OPERATORS: [(&str, Comparison, bool); 26] = [
    ("StringEquals", Comparison::Text, false),
    ("StringNotEquals", Comparison::Text, true),
    ("StringEqualsIgnoreCase", Comparison::TextIgnoreCase, false),
    ("StringNotEqualsIgnoreCase", Comparison::TextIgnoreCase, true),
    ("StringLike", Comparison::Pattern, false),
    ("StringNotLike", Comparison::Pattern, true),
    ("NumericEquals", Comparison::Number(Order::Same), false),
    ("NumericNotEquals", Comparison::Number(Order::Same), true),
    ("NumericLessThan", Comparison::Number(Order::Below), false),
    ("NumericLessThanEquals", Comparison::Number(Order::AtMost), false),
    ("NumericGreaterThan", Comparison::Number(Order::Above), false),
    ("NumericGreaterThanEquals", Comparison::Number(Order::AtLeast), false),
    ("DateEquals", Comparison::Time(Order::Same), false),
    ("DateNotEquals", Comparison::Time(Order::Same), true),
    ("DateLessThan", Comparison::Time(Order::Below), false),
    ("DateLessThanEquals", Comparison::Time(Order::AtMost), false),
    ("DateGreaterThan", Comparison::Time(Order::Above), false),
    ("DateGreaterThanEquals", Comparison::Time(Order::AtLeast), false),
    ("Bool", Comparison::Bool, false),
    ("IpAddress", Comparison::Network, false),
    ("NotIpAddress", Comparison::Network, true),
    ("ArnEquals", Comparison::Arn, false),
    ("ArnLike", Comparison::Arn, false),
    ("ArnNotEquals", Comparison::Arn, true),
    ("ArnNotLike", Comparison::Arn, true),
    ("Null", Comparison::Null, false),
];

impl Operator {
    /// Parses an operator name with an optional quantifier and `IfExists` suffix.
    pub fn parse(text: &str) -> Option<Self> {
        let (quantifier, text) = match text.split_once(':') {
            None => (None, text),
            Some((prefix, rest)) if prefix.eq_ignore_ascii_case("ForAllValues") => (Some(Quantifier::All), rest),
            Some((prefix, rest)) if prefix.eq_ignore_ascii_case("ForAnyValue") => (Some(Quantifier::Any), rest),
            Some(_) => return None,
        };
        let name = text.strip_suffix("IfExists").unwrap_or(text);
        let if_exists = name.len() < text.len();
        let found = OPERATORS.into_iter().find(|(known, ..)| known.eq_ignore_ascii_case(name));
        let (_, comparison, is_negated) = found?;
        // `Null` already tests for existence.
        let makes_sense = comparison != Comparison::Null || (!if_exists && quantifier.is_none());
        makes_sense.then_some(Operator { quantifier, comparison, is_negated, if_exists })
    }
}
