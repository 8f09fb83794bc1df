//! Conditions of writes, and filters of reads.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::path::Path;
use crate::response::TableError;
use crate::value::{Item, Value, ValueType};
use crate::work::Work;

/// A predicate on an item. A missing item has no attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// `a = b`, `a < b` and so on.
    Compare(Operand, Comparator, Operand),
    /// `a BETWEEN low AND high`
    Between(Operand, Operand, Operand),
    /// `a IN (b, c)`
    In(Operand, Vec<Operand>),
    /// `attribute_exists(path)`
    Exists(Path),
    /// `attribute_type(path, type)`
    HasType(Operand, Operand),
    /// `begins_with(a, prefix)`
    BeginsWith(Operand, Operand),
    /// `contains(a, part)`
    Contains(Operand, Operand),
    /// `NOT a`
    Not(Box<Condition>),
    /// `a AND b AND c`
    And(Vec<Condition>),
    /// `a OR b OR c`
    Or(Vec<Condition>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    /// A constant.
    Value(Value),
    /// The value at a path.
    Path(Path),
    /// `size(path)`
    Size(Path),
}

/// A comparison. Only `NotEqual` holds for a missing operand or for operands of different types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Condition {
    pub(crate) fn matches(&self, item: &Item, work: &Work) -> Result<bool, TableError> {
        let holds = self.holds(item, work);
        work.check().map(|()| holds)
    }

    /// Past the limit of `work`, operands are not evaluated and the result is meaningless.
    fn holds(&self, item: &Item, work: &Work) -> bool {
        let test = |a: &Operand, b: &Operand, holds: &dyn Fn(&Value, &Value) -> bool| {
            a.evaluate(item, work).zip(b.evaluate(item, work)).is_some_and(|(a, b)| holds(&a, &b))
        };
        let compare = |a, comparator: Comparator, b| test(a, b, &|a, b| comparator.holds(a, b));
        match self {
            Condition::Compare(a, Comparator::NotEqual, b) => !compare(a, Comparator::Equal, b),
            Condition::Compare(a, comparator, b) => compare(a, *comparator, b),
            Condition::Between(a, low, high) => {
                compare(a, Comparator::GreaterOrEqual, low) && compare(a, Comparator::LessOrEqual, high)
            }
            Condition::In(a, candidates) => a.evaluate(item, work).is_some_and(|a| {
                candidates.iter().filter_map(|b| b.evaluate(item, work)).any(|b| Comparator::Equal.holds(&a, &b))
            }),
            Condition::Exists(path) => work.spend(|| path.weight()) && path.get(item).is_some(),
            Condition::HasType(a, b) => test(
                a,
                b,
                &|a, b| matches!(b, Value::String(b) if ValueType::from_descriptor(b) == Some(a.value_type())),
            ),
            Condition::BeginsWith(a, b) => test(a, b, &begins_with),
            Condition::Contains(a, b) => test(a, b, &contains),
            Condition::Not(inner) => !inner.holds(item, work),
            Condition::And(all) => all.iter().all(|inner| inner.holds(item, work)),
            Condition::Or(any) => any.iter().any(|inner| inner.holds(item, work)),
        }
    }

    /// Whether the condition reads the top-level attribute `name`.
    pub(crate) fn reads(&self, name: &str) -> bool {
        let reads = |operand: &Operand| matches!(operand, Operand::Path(p) | Operand::Size(p) if p.attribute == name);
        match self {
            Condition::Compare(a, _, b)
            | Condition::HasType(a, b)
            | Condition::BeginsWith(a, b)
            | Condition::Contains(a, b) => reads(a) || reads(b),
            Condition::Between(a, low, high) => reads(a) || reads(low) || reads(high),
            Condition::In(a, candidates) => reads(a) || candidates.iter().any(reads),
            Condition::Exists(path) => path.attribute == name,
            Condition::Not(inner) => inner.reads(name),
            Condition::And(list) | Condition::Or(list) => list.iter().any(|inner| inner.reads(name)),
        }
    }
}

impl Operand {
    fn evaluate<'a>(&'a self, item: &'a Item, work: &Work) -> Option<Cow<'a, Value>> {
        // No test costs more than its operands weigh.
        let weight = || match self {
            Operand::Value(value) => value.weight(),
            Operand::Path(path) | Operand::Size(path) => path.weight() + path.get(item).map_or(0, Value::weight),
        };
        if !work.spend(weight) {
            return None;
        }
        let size = match self {
            Operand::Value(value) => return Some(Cow::Borrowed(value)),
            Operand::Path(path) => return path.get(item).map(Cow::Borrowed),
            Operand::Size(path) => match path.get(item)? {
                Value::String(text) if text.is_ascii() => text.len(),
                Value::String(text) => text.encode_utf16().count(),
                Value::Binary(bytes) => bytes.len(),
                Value::StringSet(set) => set.len(),
                Value::NumberSet(set) => set.len(),
                Value::BinarySet(set) => set.len(),
                Value::List(list) => list.len(),
                Value::Map(map) => map.len(),
                Value::Number(_) | Value::Bool(_) | Value::Null => return None,
            },
        };
        Some(Cow::Owned(Value::Number((size as u64).into())))
    }
}

impl Comparator {
    fn holds(self, a: &Value, b: &Value) -> bool {
        let ordered = a.value_type() == b.value_type() && a.value_type().is_ordered();
        match self {
            Comparator::Equal => a == b,
            Comparator::NotEqual => a != b,
            Comparator::Less => ordered && a < b,
            Comparator::LessOrEqual => ordered && a <= b,
            Comparator::Greater => ordered && a > b,
            Comparator::GreaterOrEqual => ordered && a >= b,
        }
    }
}

fn begins_with(whole: &Value, prefix: &Value) -> bool {
    match (whole, prefix) {
        (Value::String(whole), Value::String(prefix)) => whole.starts_with(prefix),
        (Value::Binary(whole), Value::Binary(prefix)) => whole.starts_with(prefix),
        _ => false,
    }
}

fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::String(whole), Value::String(part)) => whole.contains(part),
        (Value::Binary(whole), Value::Binary(part)) => memchr::memmem::find(whole, part).is_some(),
        (Value::StringSet(set), Value::String(member)) => set.contains(member),
        (Value::NumberSet(set), Value::Number(member)) => set.contains(member),
        (Value::BinarySet(set), Value::Binary(member)) => set.contains(member),
        (Value::List(list), _) => list.contains(part),
        _ => false,
    }
}
