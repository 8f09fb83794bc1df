//! Tokens, and the rules that all expressions share.

use anabranch_table::limits::MAX_VALUE_DEPTH;
use anabranch_table::{Path, Step, Value};

use super::Expressions;
use crate::error::{Error, Result, invalid};
use crate::limits::{MAX_EXPRESSION_BYTES, MAX_EXPRESSION_DEPTH};

/// The words that cannot be attribute names. DynamoDB reserves several hundred more.
const KEYWORDS: [&str; 8] = ["AND", "OR", "NOT", "BETWEEN", "IN", "SET", "ADD", "DELETE"];

/// A recursive descent parser over one expression.
pub(super) struct Parser<'a, 'b> {
    /// The tokens that have not been consumed.
    pub rest: &'a [&'a str],
    previous: &'a str,
    depth: usize,
    placeholders: &'a mut Expressions<'b>,
}

/// Splits `text` into words, placeholders, comparators and single other characters.
fn tokenize(mut text: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    loop {
        text = text.trim_ascii_start();
        let length = match text.chars().next() {
            None => return tokens,
            Some(c) if is_word(c) || c == '#' || c == ':' => {
                text[1..].find(|c| !is_word(c)).map_or(text.len(), |n| n + 1)
            }
            Some(_) if ["<=", ">=", "<>"].iter().any(|comparator| text.starts_with(comparator)) => 2,
            Some(c) => c.len_utf8(),
        };
        tokens.push(&text[..length]);
        text = &text[length..];
    }
}

impl<'a> Parser<'a, '_> {
    /// Parses all of `text` with `rule`.
    pub fn parse<T>(
        text: &str,
        placeholders: &mut Expressions<'_>,
        rule: impl FnOnce(&mut Parser<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        if text.len() > MAX_EXPRESSION_BYTES {
            return Err(invalid!(
                "Expression size has exceeded the maximum allowed size of {MAX_EXPRESSION_BYTES} bytes; \
                 expression size: {}",
                text.len()
            ));
        }
        let tokens = tokenize(text);
        if tokens.is_empty() {
            return Err(invalid!("The expression can not be empty;"));
        }
        let mut parser = Parser { rest: &tokens, previous: "", depth: 0, placeholders };
        let parsed = rule(&mut parser)?;
        if parser.rest.is_empty() { Ok(parsed) } else { Err(parser.syntax_error()) }
    }

    pub fn peek(&self) -> &'a str {
        self.rest.first().copied().unwrap_or("<EOF>")
    }

    fn advance(&mut self) -> &'a str {
        self.previous = self.peek();
        self.rest = self.rest.get(1..).unwrap_or_default();
        self.previous
    }

    /// Consumes the next token if it is `token`, in any case.
    pub fn accept(&mut self, token: &str) -> bool {
        let found = self.peek().eq_ignore_ascii_case(token);
        if found {
            self.advance();
        }
        found
    }

    pub fn expect(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.syntax_error()) }
    }

    pub fn syntax_error(&self) -> Error {
        let near = format!("{} {}", self.previous, self.rest.first().unwrap_or(&""));
        invalid!("Syntax error; token: \"{}\", near: \"{}\"", self.peek(), near.trim())
    }

    /// Parses one or more of `rule` with `separator` between them.
    pub fn separated<T>(&mut self, separator: &str, rule: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut list = vec![rule(self)?];
        while self.accept(separator) {
            list.push(rule(self)?);
        }
        Ok(list)
    }

    /// Parses `rule` one level deeper. All recursion passes through here.
    pub fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == MAX_EXPRESSION_DEPTH {
            return Err(invalid!("The expression is nested deeper than the limit of {MAX_EXPRESSION_DEPTH} levels"));
        }
        self.depth += 1;
        let parsed = rule(self);
        self.depth -= 1;
        parsed
    }

    pub fn parenthesized<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let parsed = self.nested(rule)?;
        self.expect(")").map(|()| parsed)
    }

    /// Returns the name of the function that is called next, if one is.
    pub fn peek_function(&self) -> Option<&'a str> {
        matches!(self.rest, [name, "(", ..] if is_identifier(name)).then(|| self.peek())
    }

    /// Parses a function call, whose arguments `rule` parses.
    pub fn call<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.advance();
        self.parenthesized(rule)
    }

    /// Parses the comma and the second argument of a function.
    pub fn second<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect(",")?;
        rule(self)
    }

    pub fn at_value(&self) -> bool {
        self.peek().starts_with(':')
    }

    /// `:placeholder`
    pub fn value(&mut self) -> Result<Value> {
        if !self.at_value() {
            return Err(self.syntax_error());
        }
        let placeholder = self.advance();
        self.placeholders.value(placeholder)
    }

    /// `name ( "." name | "[" digits "]" )*`
    pub fn path(&mut self) -> Result<Path> {
        let mut path = Path::new(self.name()?);
        loop {
            if self.accept(".") {
                path.steps.push(Step::Field(self.name()?));
            } else if self.accept("[") {
                path.steps.push(Step::Index(self.peek().parse().map_err(|_| self.syntax_error())?));
                self.advance();
                self.expect("]")?;
            } else if path.steps.len() > MAX_VALUE_DEPTH {
                return Err(invalid!(
                    "The document path has too many nesting levels; nesting levels: {}",
                    path.steps.len()
                ));
            } else {
                return Ok(path);
            }
        }
    }

    fn name(&mut self) -> Result<String> {
        match self.peek() {
            token if token.starts_with('#') => {
                self.advance();
                self.placeholders.name(token)
            }
            token if is_identifier(token) => Ok(self.advance().to_owned()),
            _ => Err(self.syntax_error()),
        }
    }
}

fn is_identifier(token: &str) -> bool {
    token.starts_with(|c: char| c.is_ascii_alphabetic())
        && !KEYWORDS.iter().any(|word| word.eq_ignore_ascii_case(token))
}

pub(super) fn wrong_function(name: &str) -> Error {
    invalid!("Invalid function name, or the function is not allowed in this position; function: {name}")
}

pub(super) fn wrong_operand(operator: &str, value: &Value) -> Error {
    invalid!(
        "Incorrect operand type for operator or function; operator or function: {operator}, operand type: {}",
        value.value_type()
    )
}
