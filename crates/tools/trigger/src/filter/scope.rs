//! Reduces a record to the conditions that its fields meet.

use super::{Condition, TooComplex, json};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The arrays around a field that a pattern names. Each level reads its text again.
const DEPTH_MAX: usize = 16;

/// A record, or an element of one of its arrays.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope {
    /// The conditions whose fields have values here, and whether one of the values matches.
    pub results: BTreeMap<usize, bool>,
    /// The objects and arrays in each array. Equal ones appear once, which keeps the search of long arrays short.
    pub arrays: Vec<Vec<Scope>>,
}

impl Scope {
    pub fn add_value(&mut self, conditions: &[Condition], path: &str, value: &Value) {
        for (index, condition) in conditions.iter().enumerate().filter(|(_, condition)| condition.path == path) {
            *self.results.entry(index).or_default() |= condition.rules.iter().any(|rule| rule.matches(Some(value)));
        }
    }

    /// `text` is valid JSON without leading space, inside `depth` arrays.
    pub fn add_json(
        &mut self,
        conditions: &[Condition],
        path: &str,
        text: &str,
        depth: usize,
    ) -> Result<(), TooComplex> {
        let mut rests = conditions.iter().filter_map(|condition| condition.path.strip_prefix(path));
        if !rests.any(|rest| rest.is_empty() || rest.starts_with('.')) {
            return Ok(());
        }
        if is_scalar(text) {
            self.add_value(conditions, path, &json::scalar(text));
            return Ok(());
        }
        if depth > DEPTH_MAX {
            return Err(TooComplex);
        }
        let mut elements = BTreeSet::new();
        let mut is_complete = true;
        json::children(text, |name, child| {
            let added = match name {
                Some(name) => self.add_json(conditions, &format!("{path}.{name}"), child, depth),
                None if is_scalar(child) => self.add_json(conditions, path, child, depth),
                None => {
                    let mut element = Scope::default();
                    let added = element.add_json(conditions, path, child, depth + 1);
                    elements.insert(element);
                    added
                }
            };
            is_complete &= added.is_ok();
        });
        if !elements.is_empty() {
            self.arrays.push(elements.into_iter().collect());
        }
        is_complete.then_some(()).ok_or(TooComplex)
    }
}

fn is_scalar(text: &str) -> bool {
    !text.starts_with(['{', '['])
}
