//! Condition, key condition, update and projection expressions, and their placeholders.

mod condition;
mod parser;
mod update;

use std::collections::{BTreeMap, BTreeSet};

use anabranch_table::{Comparator, Condition, KeyCondition, Operand, Path, Step, Update, Value};

pub(crate) use self::condition::check_operands;
use self::parser::Parser;
use crate::error::{Result, invalid};
use crate::input::{FromJson, Params, check_attribute_name};
use crate::limits::MAX_REPEATED_BYTES;

const EXPRESSION_PARAMETERS: [&str; 5] =
    ["ConditionExpression", "UpdateExpression", "KeyConditionExpression", "FilterExpression", "ProjectionExpression"];
const LEGACY_PARAMETERS: [&str; 7] = [
    "Expected",
    "AttributeUpdates",
    "KeyConditions",
    "QueryFilter",
    "ScanFilter",
    "AttributesToGet",
    "ConditionalOperator",
];

/// The bytes that a request has copied so far. It keeps a small request from compiling to a huge tree.
#[derive(Default)]
pub(crate) struct CopyBudget(usize);

impl CopyBudget {
    pub fn spend(&mut self, bytes: usize) -> Result<()> {
        self.0 += bytes;
        if self.0 > MAX_REPEATED_BYTES {
            return Err(invalid!("Repeated names and values exceed the limit of {} MiB", MAX_REPEATED_BYTES >> 20));
        }
        Ok(())
    }
}

/// The placeholders that the expressions of one request, or of one part of a request, share.
pub(crate) struct Expressions<'a> {
    names: BTreeMap<String, String>,
    values: BTreeMap<String, Value>,
    used: BTreeSet<String>,
    budget: &'a mut CopyBudget,
}

impl Expressions<'_> {
    /// Takes the placeholders from `params`, runs `parse`, and rejects any placeholder that it did not use.
    pub fn with<T>(
        params: &mut Params,
        budget: &mut CopyBudget,
        parse: impl FnOnce(&mut Params, &mut Expressions<'_>) -> Result<T>,
    ) -> Result<T> {
        let present = |names: &[&'static str]| Vec::from_iter(names.iter().copied().filter(|name| params.has(name)));
        let legacy = present(&LEGACY_PARAMETERS);
        let modern = present(&EXPRESSION_PARAMETERS);
        // DynamoDB's one exception, on which object mappers rely.
        let may_mix = legacy == ["KeyConditions"] && !params.has("KeyConditionExpression");
        if !legacy.is_empty() && !modern.is_empty() && !may_mix {
            return Err(invalid!(
                "Can not use both expression and non-expression parameters in the same request: \
                 Non-expression parameters: {{{}}} Expression parameters: {{{}}}",
                legacy.join(", "),
                modern.join(", ")
            ));
        }
        let mut expressions = Expressions {
            names: placeholders(params, "ExpressionAttributeNames")?,
            values: placeholders(params, "ExpressionAttributeValues")?,
            used: BTreeSet::new(),
            budget,
        };
        let parsed = parse(params, &mut expressions)?;
        let Expressions { names, values, used, .. } = expressions;
        let mut keys = names.keys().map(|key| ("Names", '#', key)).chain(values.keys().map(|key| ("Values", ':', key)));
        match keys.find(|(_, sign, key)| !key.starts_with(*sign) || !used.contains(*key)) {
            Some((kind, _, key)) => {
                Err(invalid!("Value provided in ExpressionAttribute{kind} unused in expressions: keys: {{{key:.255}}}"))
            }
            None => Ok(parsed),
        }
    }

    pub fn condition(&mut self, params: &mut Params, name: &str) -> Result<Option<Condition>> {
        self.compile(params, name, |parser| parser.condition())
    }

    pub fn updates(&mut self, params: &mut Params) -> Result<Option<Vec<Update>>> {
        self.compile(params, "UpdateExpression", |parser| {
            let updates = parser.updates()?;
            check_disjoint(updates.iter().map(|update| &update.path)).map(|()| updates)
        })
    }

    pub fn projection(&mut self, params: &mut Params) -> Result<Option<Vec<Path>>> {
        self.compile(params, "ProjectionExpression", |parser| {
            let paths = parser.separated(",", Parser::path)?;
            check_disjoint(paths.iter()).map(|()| paths)
        })
    }

    fn compile<T>(
        &mut self,
        params: &mut Params,
        name: &str,
        rule: impl FnOnce(&mut Parser<'_, '_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(text) = params.optional::<String>(name)? else { return Ok(None) };
        Parser::parse(&text, self, rule).map(Some).map_err(|error| invalid!("Invalid {name}: {}", error.message))
    }

    fn name(&mut self, placeholder: &str) -> Result<String> {
        let name = self.names.get(placeholder).ok_or_else(|| {
            invalid!(
                "An expression attribute name used in the document path is not defined; attribute name: {placeholder}"
            )
        })?;
        check_attribute_name(name)?;
        if !self.used.insert(placeholder.to_owned()) {
            self.budget.spend(name.len())?;
        }
        Ok(name.clone())
    }

    fn value(&mut self, placeholder: &str) -> Result<Value> {
        /// A copy of many small maps or sets takes far more memory than its size.
        const WEIGHT_PER_REPEATED_BYTE: usize = 16;
        let value = self.values.get(placeholder).ok_or_else(|| {
            invalid!("An expression attribute value used in expression is not defined; attribute value: {placeholder}")
        })?;
        if !self.used.insert(placeholder.to_owned()) {
            self.budget.spend(value.size().max(value.weight() / WEIGHT_PER_REPEATED_BYTE))?;
        }
        Ok(value.clone())
    }
}

fn placeholders<T: FromJson>(params: &mut Params, name: &str) -> Result<BTreeMap<String, T>> {
    match params.optional::<BTreeMap<String, T>>(name)? {
        Some(map) if map.is_empty() => Err(invalid!("{name} must not be empty")),
        map => Ok(map.unwrap_or_default()),
    }
}

/// Rejects a path that contains another, and paths that treat one value as both a map and a list.
fn check_disjoint<'a>(paths: impl Iterator<Item = &'a Path>) -> Result<()> {
    let mut paths: Vec<_> = paths.collect();
    // If any two paths clash, two neighbours in this order do.
    paths.sort();
    for (a, b) in paths.iter().zip(paths.iter().skip(1)).filter(|(a, b)| a.attribute == b.attribute) {
        let clash = match a.steps.iter().zip(&b.steps).find(|(a, b)| a != b) {
            None => "overlap",
            Some((Step::Field(_), Step::Index(_))) => "conflict",
            Some(_) => continue,
        };
        return Err(invalid!(
            "Two document paths {clash} with each other; must remove or rewrite one of these paths; \
             path one: {a}, path two: {b}"
        ));
    }
    Ok(())
}

/// Converts a condition to the restricted form that selects keys.
pub(crate) fn key_conditions(condition: Condition) -> Result<Vec<(String, KeyCondition)>> {
    use Operand::{Path, Value};
    let mut pending = vec![condition];
    let mut keys = BTreeMap::new();
    while let Some(condition) = pending.pop() {
        let (path, key) = match condition {
            Condition::And(all) => {
                pending.extend(all);
                continue;
            }
            Condition::Compare(Path(path), comparator, Value(value)) => {
                (path, KeyCondition::Compare(comparator, value))
            }
            Condition::Compare(Value(value), comparator, Path(path)) => {
                (path, KeyCondition::Compare(mirror(comparator), value))
            }
            Condition::Between(Path(path), Value(low), Value(high)) => (path, KeyCondition::Between(low, high)),
            Condition::BeginsWith(Path(path), Value(prefix)) => (path, KeyCondition::BeginsWith(prefix)),
            _ => {
                return Err(invalid!(
                    "Invalid operator used in a key condition: use =, <, <=, >, >=, BETWEEN or begins_with on a key \
                     attribute and a value, and join conditions with AND"
                ));
            }
        };
        if !path.steps.is_empty() {
            return Err(invalid!("KeyConditionExpressions cannot have conditions on nested attributes"));
        }
        if keys.insert(path.attribute, key).is_some() {
            return Err(invalid!("KeyConditionExpressions must only contain one condition per key"));
        }
    }
    Ok(keys.into_iter().collect())
}

/// Returns the comparator for swapped operands.
fn mirror(comparator: Comparator) -> Comparator {
    match comparator {
        Comparator::Less => Comparator::Greater,
        Comparator::LessOrEqual => Comparator::GreaterOrEqual,
        Comparator::Greater => Comparator::Less,
        Comparator::GreaterOrEqual => Comparator::LessOrEqual,
        Comparator::Equal | Comparator::NotEqual => comparator,
    }
}
