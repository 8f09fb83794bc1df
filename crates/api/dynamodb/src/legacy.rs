//! The parameters that predate expressions. They compile to the same trees.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_table::{Comparator, Condition, Operand, Path, Term, Update, UpdateAction, Value};

use crate::error::{Result, invalid_parameter};
use crate::expression::check_operands;
use crate::input::{Params, check_attribute_name, missing};

const OPERATORS: [&str; 13] = [
    "EQ",
    "NE",
    "IN",
    "LE",
    "LT",
    "GE",
    "GT",
    "BETWEEN",
    "NOT_NULL",
    "NULL",
    "CONTAINS",
    "NOT_CONTAINS",
    "BEGINS_WITH",
];

/// Compiles `Expected`, `QueryFilter` or `ScanFilter`, together with `ConditionalOperator`.
pub(crate) fn condition(params: &mut Params, name: &str) -> Result<Option<Condition>> {
    let conditions = per_attribute(params, name, if name == "Expected" { expectation } else { comparison })?;
    Ok(match params.choice("ConditionalOperator", &["AND", "OR"])? {
        Some(_) if conditions.is_empty() => {
            return Err(invalid_parameter!("ConditionalOperator cannot be used without {name}"));
        }
        None if conditions.is_empty() => None,
        Some("OR") => Some(Condition::Or(conditions)),
        _ => Some(Condition::And(conditions)),
    })
}

pub(crate) fn key_condition(params: &mut Params) -> Result<Option<Condition>> {
    params.if_present("KeyConditions", |params, name| per_attribute(params, name, comparison).map(Condition::And))
}

/// Compiles `AttributeUpdates`.
pub(crate) fn updates(params: &mut Params) -> Result<Vec<Update>> {
    per_attribute(params, "AttributeUpdates", |params, path| {
        let name = params.choice("Action", &["ADD", "PUT", "DELETE"])?.unwrap_or("PUT");
        let action = match (name, params.optional::<Value>("Value")?) {
            ("DELETE", None) => UpdateAction::Remove,
            (_, None) => {
                return Err(invalid_parameter!("Only DELETE action is allowed when no attribute value is specified"));
            }
            ("PUT", Some(value)) => UpdateAction::Set(Term::Value(value)),
            ("ADD", Some(value @ (Value::Number(_) | Value::List(_)))) => UpdateAction::Add(value),
            ("ADD", Some(value)) if value.value_type().is_set() => UpdateAction::Add(value),
            ("DELETE", Some(value)) if value.value_type().is_set() => UpdateAction::Delete(value),
            (_, Some(value)) => {
                return Err(invalid_parameter!("{name} action is not supported for the type {}", value.value_type()));
            }
        };
        Ok(Update { path, action })
    })
}

/// Compiles `AttributesToGet`.
pub(crate) fn projection(params: &mut Params) -> Result<Option<Vec<Path>>> {
    let names = params.optional::<BTreeSet<String>>("AttributesToGet")?;
    let path = |name: String| check_attribute_name(&name).map(|()| Path::new(name));
    names.map(|names| names.into_iter().map(path).collect()).transpose()
}

fn per_attribute<T>(params: &mut Params, name: &str, parse: fn(&mut Params, Path) -> Result<T>) -> Result<Vec<T>> {
    let entries = params.or_default::<BTreeMap<String, Params>>(name)?;
    entries.into_iter().map(|(attribute, entry)| entry.read(|entry| parse(entry, Path::new(attribute)))).collect()
}

fn expectation(params: &mut Params, path: Path) -> Result<Condition> {
    let exists = params.optional::<bool>("Exists")?;
    let value = params.optional::<Value>("Value")?;
    let list = params.optional::<Vec<Value>>("AttributeValueList")?;
    let problem = match (params.choice("ComparisonOperator", &OPERATORS)?, exists, value, list) {
        (_, _, Some(_), Some(_)) => "Value and AttributeValueList cannot be used together",
        (Some(_), Some(_), _, _) => "Exists and ComparisonOperator cannot be used together",
        (Some(operator), None, value, list) => return compare(path, operator, list.unwrap_or(Vec::from_iter(value))),
        (None, _, _, Some(_)) => "AttributeValueList can only be used with a ComparisonOperator",
        (None, Some(false), None, None) => return compare(path, "NULL", Vec::new()),
        (None, Some(false), Some(_), None) => "Value cannot be used when Exists is false",
        (None, _, Some(value), None) => return compare(path, "EQ", vec![value]),
        (None, _, None, None) => "Value must be provided when Exists is true",
    };
    Err(invalid_parameter!("{problem} for Attribute: {:.255}", path.attribute))
}

fn comparison(params: &mut Params, path: Path) -> Result<Condition> {
    let operator = params.choice("ComparisonOperator", &OPERATORS)?.ok_or_else(|| missing("ComparisonOperator"))?;
    compare(path, operator, params.or_default("AttributeValueList")?)
}

fn compare(path: Path, operator: &str, values: Vec<Value>) -> Result<Condition> {
    let is_collection = |value: &&Value| value.value_type().is_set() || matches!(value, Value::List(_) | Value::Map(_));
    if let Some(value) = values.iter().find(is_collection).filter(|_| !matches!(operator, "EQ" | "NE")) {
        let found = value.value_type();
        return Err(invalid_parameter!("ComparisonOperator {operator} is not valid for {found} AttributeValue type"));
    }
    let subject = Operand::Path(path.clone());
    let exists = Condition::Exists(path);
    let not = |condition| Condition::Not(Box::new(condition));
    let operands: Vec<_> = values.into_iter().map(Operand::Value).collect();
    let condition = match (operator, operands.as_slice()) {
        ("NOT_NULL", []) => exists,
        ("NULL", []) => not(exists),
        ("EQ", [value]) => Condition::Compare(subject, Comparator::Equal, value.clone()),
        ("NE", [value]) => Condition::Compare(subject, Comparator::NotEqual, value.clone()),
        ("LT", [value]) => Condition::Compare(subject, Comparator::Less, value.clone()),
        ("LE", [value]) => Condition::Compare(subject, Comparator::LessOrEqual, value.clone()),
        ("GT", [value]) => Condition::Compare(subject, Comparator::Greater, value.clone()),
        ("GE", [value]) => Condition::Compare(subject, Comparator::GreaterOrEqual, value.clone()),
        ("BEGINS_WITH", [value]) => Condition::BeginsWith(subject, value.clone()),
        ("CONTAINS", [value]) => Condition::Contains(subject, value.clone()),
        // Unlike `NOT contains(...)`, this operator needs the attribute to exist.
        ("NOT_CONTAINS", [value]) => Condition::And(vec![exists, not(Condition::Contains(subject, value.clone()))]),
        ("BETWEEN", [low, high]) => Condition::Between(subject, low.clone(), high.clone()),
        ("IN", [_, ..]) => Condition::In(subject, operands),
        _ => return Err(invalid_parameter!("Invalid number of argument(s) for the {operator} ComparisonOperator")),
    };
    check_operands(&condition).map_err(|error| invalid_parameter!("{}", error.message))?;
    Ok(condition)
}
