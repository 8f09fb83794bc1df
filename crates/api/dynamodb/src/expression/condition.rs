//! The grammar of conditions, filters and key conditions.
//!
//! ```text
//! condition = and ( OR and )*
//! and       = not ( AND not )*
//! not       = NOT not | "(" condition ")" | predicate
//! predicate = function | operand ( comparator operand | BETWEEN operand AND operand | IN "(" operand, ... ")" )
//! operand   = path | value | size "(" path ")" | "(" operand ")"
//! ```

use anabranch_table::{Comparator, Condition, Operand, Value, ValueType};

use super::parser::{Parser, wrong_function, wrong_operand};
use crate::error::{Result, invalid};
use crate::limits::MAX_IN_OPERANDS;

const COMPARATORS: [(&str, Comparator); 6] = [
    ("=", Comparator::Equal),
    ("<>", Comparator::NotEqual),
    ("<", Comparator::Less),
    ("<=", Comparator::LessOrEqual),
    (">", Comparator::Greater),
    (">=", Comparator::GreaterOrEqual),
];

impl Parser<'_, '_> {
    pub fn condition(&mut self) -> Result<Condition> {
        let and = |parser: &mut Self| Ok(join(parser.separated("AND", Self::not)?, Condition::And));
        Ok(join(self.separated("OR", and)?, Condition::Or))
    }

    fn not(&mut self) -> Result<Condition> {
        if self.accept("NOT") {
            Ok(Condition::Not(Box::new(self.nested(Self::not)?)))
        } else if self.peek() == "(" && !self.at_parenthesized_operand() {
            self.parenthesized(Self::condition)
        } else {
            let predicate = self.predicate()?;
            check_operands(&predicate).map(|()| predicate)
        }
    }

    /// Whether an operator follows the parenthesis that closes the next one, as in `(a) = :b`.
    fn at_parenthesized_operand(&self) -> bool {
        let mut depth = 0;
        let mut closed = self.rest.iter().skip_while(|token| {
            depth += i32::from(**token == "(") - i32::from(**token == ")");
            depth > 0
        });
        let mut operators = COMPARATORS.iter().map(|(token, _)| *token).chain(["BETWEEN", "IN"]);
        closed.nth(1).is_some_and(|token| operators.any(|operator| operator.eq_ignore_ascii_case(token)))
    }

    fn predicate(&mut self) -> Result<Condition> {
        let binary = |build: fn(Operand, Operand) -> Condition| {
            move |parser: &mut Self| Ok(build(parser.operand()?, parser.second(Self::operand)?))
        };
        match self.peek_function() {
            Some("attribute_exists") => self.call(Self::path).map(Condition::Exists),
            Some("attribute_not_exists") => Ok(Condition::Not(Box::new(Condition::Exists(self.call(Self::path)?)))),
            Some("attribute_type") => self.call(binary(Condition::HasType)),
            Some("begins_with") => self.call(binary(Condition::BeginsWith)),
            Some("contains") => self.call(binary(Condition::Contains)),
            _ => self.comparison(),
        }
    }

    fn comparison(&mut self) -> Result<Condition> {
        let left = self.operand()?;
        if self.accept("BETWEEN") {
            let low = self.operand()?;
            self.expect("AND")?;
            Ok(Condition::Between(left, low, self.operand()?))
        } else if self.accept("IN") {
            Ok(Condition::In(left, self.parenthesized(|parser| parser.separated(",", Self::operand))?))
        } else if let Some((_, comparator)) = COMPARATORS.iter().find(|(token, _)| self.accept(token)) {
            Ok(Condition::Compare(left, *comparator, self.operand()?))
        } else {
            Err(self.syntax_error())
        }
    }

    fn operand(&mut self) -> Result<Operand> {
        match self.peek_function() {
            Some("size") => self.call(Self::path).map(Operand::Size),
            Some(name) => Err(wrong_function(name)),
            None if self.peek() == "(" => self.parenthesized(Self::operand),
            None if self.at_value() => self.value().map(Operand::Value),
            None => self.path().map(Operand::Path),
        }
    }
}

fn join(mut conditions: Vec<Condition>, many: fn(Vec<Condition>) -> Condition) -> Condition {
    if conditions.len() == 1 { conditions.remove(0) } else { many(conditions) }
}

/// Rejects constants with which a predicate can never hold.
pub(crate) fn check_operands(predicate: &Condition) -> Result<()> {
    let require = |operator: &str, operands: &[&Operand], valid: fn(ValueType) -> bool| {
        operands.iter().try_for_each(|operand| match operand {
            Operand::Value(value) if !valid(value.value_type()) => Err(wrong_operand(operator, value)),
            _ => Ok(()),
        })
    };
    match predicate {
        Condition::Compare(a, comparator, b) => match COMPARATORS[2..].iter().find(|(_, c)| c == comparator) {
            Some((token, _)) => require(token, &[a, b], ValueType::is_ordered),
            None => Ok(()),
        },
        Condition::Between(_, Operand::Value(low), Operand::Value(high)) if low.value_type() != high.value_type() => {
            Err(invalid!("The BETWEEN operator requires same data type for lower and upper bounds"))
        }
        Condition::Between(_, Operand::Value(low), Operand::Value(high)) if low > high => {
            Err(invalid!("The BETWEEN operator requires upper bound to be greater than or equal to lower bound"))
        }
        Condition::Between(a, low, high) => require("BETWEEN", &[a, low, high], ValueType::is_ordered),
        Condition::In(_, candidates) if candidates.len() > MAX_IN_OPERANDS => Err(invalid!(
            "The IN operator is provided with too many operands; number of operands: {}",
            candidates.len()
        )),
        Condition::BeginsWith(a, b) => {
            require("begins_with", &[a, b], |found| matches!(found, ValueType::String | ValueType::Binary))
        }
        Condition::HasType(_, Operand::Value(Value::String(name))) if ValueType::from_descriptor(name).is_none() => {
            Err(invalid!("Invalid attribute type name found; type: {name:.100}"))
        }
        Condition::HasType(_, name) => require("attribute_type", &[name], |found| found == ValueType::String),
        _ => Ok(()),
    }
}
