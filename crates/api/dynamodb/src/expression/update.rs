//! The grammar of updates.
//!
//! ```text
//! updates = ( SET path "=" sum, ... | REMOVE path, ... | ADD path value, ... | DELETE path value, ... )+
//! sum     = term [ ( "+" | "-" ) term ]
//! term    = path | value | if_not_exists "(" path "," term ")" | list_append "(" term "," term ")" | "(" sum ")"
//! ```

use anabranch_table::{Term, Update, UpdateAction, Value, ValueType};

use super::parser::{Parser, wrong_function, wrong_operand};
use crate::error::{Result, invalid};

impl Parser<'_, '_> {
    pub fn updates(&mut self) -> Result<Vec<Update>> {
        let mut updates = Vec::new();
        let mut seen = Vec::new();
        while let Some(clause) = ["SET", "REMOVE", "ADD", "DELETE"].into_iter().find(|clause| self.accept(clause)) {
            if seen.contains(&clause) {
                return Err(invalid!("The \"{clause}\" section can only be used once in an update expression;"));
            }
            seen.push(clause);
            let update = |parser: &mut Self| Ok(Update { path: parser.path()?, action: parser.action(clause)? });
            updates.extend(self.separated(",", update)?);
        }
        Ok(updates)
    }

    fn action(&mut self, clause: &str) -> Result<UpdateAction> {
        match clause {
            "SET" => self.expect("=").and_then(|()| self.sum()).map(UpdateAction::Set),
            "REMOVE" => Ok(UpdateAction::Remove),
            _ => match (clause, self.value()?) {
                ("ADD", value) if value.value_type().is_set() || matches!(value, Value::Number(_)) => {
                    Ok(UpdateAction::Add(value))
                }
                ("DELETE", value) if value.value_type().is_set() => Ok(UpdateAction::Delete(value)),
                (_, value) => Err(wrong_operand(clause, &value)),
            },
        }
    }

    fn sum(&mut self) -> Result<Term> {
        let left = self.term()?;
        let Some(operator) = ["+", "-"].into_iter().find(|operator| self.accept(operator)) else { return Ok(left) };
        let a = typed(operator, left, ValueType::Number)?;
        let b = typed(operator, self.term()?, ValueType::Number)?;
        Ok(if operator == "+" { Term::Plus(a, b) } else { Term::Minus(a, b) })
    }

    fn term(&mut self) -> Result<Term> {
        let list = |parser: &mut Self| typed("list_append", parser.term()?, ValueType::List);
        match self.peek_function() {
            Some("if_not_exists") => {
                self.call(|parser| Ok(Term::IfNotExists(parser.path()?, Box::new(parser.second(Self::term)?))))
            }
            Some("list_append") => self.call(|parser| Ok(Term::ListAppend(list(parser)?, parser.second(list)?))),
            Some(name) => Err(wrong_function(name)),
            None if self.peek() == "(" => self.parenthesized(Self::sum),
            None if self.at_value() => self.value().map(Term::Value),
            None => self.path().map(Term::Path),
        }
    }
}

/// Rejects a constant that does not have the type which `operator` needs.
fn typed(operator: &str, term: Term, needed: ValueType) -> Result<Box<Term>> {
    match &term {
        Term::Value(value) if value.value_type() != needed => Err(wrong_operand(operator, value)),
        _ => Ok(Box::new(term)),
    }
}
