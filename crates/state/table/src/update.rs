//! The changes that UpdateItem makes to an item.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_ITEM_BYTES;
use crate::path::{Path, Step};
use crate::response::{TableError, invalid};
use crate::value::{Item, Value, item_weight};
use crate::work::{Work, too_heavy};

/// The work of moving an element of a list, which does not touch its content.
const MOVE_WEIGHT: usize = 4;

/// A change to one path. The paths of one request do not overlap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The value to change.
    pub path: Path,
    pub action: UpdateAction,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateAction {
    /// Replaces the value. An index past the end of a list appends.
    Set(Term),
    Remove,
    /// Adds to a number, a set or a list.
    Add(Value),
    /// Removes members from a set, and the set if none remain.
    Delete(Value),
}

/// The right side of a `SET`. Paths refer to the item before the update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    /// A constant.
    Value(Value),
    /// The value at a path, which must exist.
    Path(Path),
    /// `if_not_exists(path, default)`
    IfNotExists(Path, Box<Term>),
    /// `list_append(a, b)`
    ListAppend(Box<Term>, Box<Term>),
    /// `a + b`
    Plus(Box<Term>, Box<Term>),
    /// `a - b`
    Minus(Box<Term>, Box<Term>),
}

impl Update {
    /// Whether the update can only remove data.
    pub(crate) fn only_removes(&self) -> bool {
        matches!(self.action, UpdateAction::Remove | UpdateAction::Delete(_))
    }
}

/// What the terms of an update may still copy. A short expression can name a large attribute many times.
struct CopyBudget {
    bytes: usize,
    weight: usize,
}

pub(crate) fn apply(old: &Item, updates: &[Update], weight_max: usize, work: &Work) -> Result<Item, TableError> {
    let mut budget = CopyBudget { bytes: MAX_ITEM_BYTES, weight: weight_max };
    let mut results = Vec::new();
    for Update { path, action } in updates {
        let result = match (action, path.get(old)) {
            (UpdateAction::Set(term), _) => Some(term.evaluate(old, &mut budget, work)?),
            (UpdateAction::Remove, _) | (UpdateAction::Delete(_), None) => None,
            (UpdateAction::Add(value), None) => Some(value.clone()),
            (UpdateAction::Add(value), Some(current)) => Some(add(current, value)?),
            (UpdateAction::Delete(value), Some(current)) => delete(current, value)?,
        };
        results.push((path, result));
    }
    // List indexes refer to the old item. Removals therefore come last, from the highest index down.
    results.sort_by_key(|(path, _)| *path);
    let (stores, removals): (Vec<_>, Vec<_>) = results.into_iter().partition(|(_, result)| result.is_some());
    work.charge(|| item_weight(old))?;
    let mut item = old.clone();
    for (path, result) in stores.into_iter().chain(removals.into_iter().rev()) {
        store(&mut item, path, result, path.get(old).is_some(), work)
            .ok_or_else(|| invalid!("The document path provided in the update expression is invalid for update"))?;
        work.check()?;
    }
    Ok(item)
}

/// Stores or removes the value at `path`. Returns `None` if the path's parent is not a matching map or list.
fn store(item: &mut Item, path: &Path, value: Option<Value>, existed: bool, work: &Work) -> Option<()> {
    let (map, name) = match path.steps.split_last() {
        None => (item, &path.attribute),
        Some((last, steps)) => {
            let parent = steps.iter().try_fold(item.get_mut(&path.attribute)?, |value, step| step.get_mut(value))?;
            match (parent, last) {
                (Value::Map(map), Step::Field(name)) => (map, name),
                (Value::List(list), Step::Index(index)) => {
                    let index = *index as usize;
                    match (value, existed && index < list.len()) {
                        (Some(value), true) => list[index] = value,
                        (Some(value), false) => list.push(value),
                        (None, true) => {
                            work.spend(|| (list.len() - index) * MOVE_WEIGHT);
                            list.remove(index);
                        }
                        (None, false) => {}
                    }
                    return Some(());
                }
                _ => return None,
            }
        }
    };
    match value {
        Some(value) => map.insert(name.clone(), value),
        None => map.remove(name),
    };
    Some(())
}

impl Term {
    fn evaluate(&self, item: &Item, budget: &mut CopyBudget, work: &Work) -> Result<Value, TableError> {
        let source = match self {
            Term::Value(value) => value,
            Term::Path(path) => path.get(item).ok_or_else(|| {
                invalid!("The provided expression refers to an attribute that does not exist in the item")
            })?,
            Term::IfNotExists(path, default) => match path.get(item) {
                Some(value) => value,
                None => return default.evaluate(item, budget, work),
            },
            Term::ListAppend(a, b) | Term::Plus(a, b) | Term::Minus(a, b) => {
                return match (self, a.evaluate(item, budget, work)?, b.evaluate(item, budget, work)?) {
                    (Term::ListAppend(..), Value::List(mut a), Value::List(b)) => {
                        work.charge(|| b.len() * MOVE_WEIGHT)?;
                        a.extend(b);
                        Ok(Value::List(a))
                    }
                    (Term::Plus(..), Value::Number(a), Value::Number(b)) => a.checked_add(b).map(Value::Number),
                    (Term::Minus(..), Value::Number(a), Value::Number(b)) => a.checked_add(-b).map(Value::Number),
                    _ => Err(wrong_type()),
                };
            }
        };
        budget.bytes = budget.bytes.checked_sub(source.size()).ok_or_else(too_large)?;
        let weight = source.weight();
        work.charge(|| weight)?;
        budget.weight = budget.weight.checked_sub(weight).ok_or_else(too_heavy)?;
        Ok(source.clone())
    }
}

fn add(current: &Value, value: &Value) -> Result<Value, TableError> {
    Ok(match (current, value) {
        (Value::Number(a), Value::Number(b)) => Value::Number(a.checked_add(*b)?),
        (Value::StringSet(a), Value::StringSet(b)) => Value::StringSet(a | b),
        (Value::NumberSet(a), Value::NumberSet(b)) => Value::NumberSet(a | b),
        (Value::BinarySet(a), Value::BinarySet(b)) => Value::BinarySet(a | b),
        (Value::List(a), Value::List(b)) => Value::List([a.as_slice(), b].concat()),
        _ => return Err(wrong_type()),
    })
}

fn delete(current: &Value, value: &Value) -> Result<Option<Value>, TableError> {
    fn remainder<T: Ord + Clone>(a: &BTreeSet<T>, b: &BTreeSet<T>) -> Option<BTreeSet<T>> {
        Some(a - b).filter(|set| !set.is_empty())
    }
    Ok(match (current, value) {
        (Value::StringSet(a), Value::StringSet(b)) => remainder(a, b).map(Value::StringSet),
        (Value::NumberSet(a), Value::NumberSet(b)) => remainder(a, b).map(Value::NumberSet),
        (Value::BinarySet(a), Value::BinarySet(b)) => remainder(a, b).map(Value::BinarySet),
        _ => return Err(wrong_type()),
    })
}

fn wrong_type() -> TableError {
    invalid!("An operand in the update expression has an incorrect data type")
}

pub(crate) fn too_large() -> TableError {
    invalid!("Item size to update has exceeded the maximum allowed size")
}
