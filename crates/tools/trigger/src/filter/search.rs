//! Searches for values that meet all conditions, without using two elements of one array.

use super::scope::Scope;
use super::{Condition, TooComplex};

/// The scopes that the search of one record may visit.
const STEPS_MAX: u32 = 1_000_000;

struct Search<'a> {
    conditions: &'a [Condition],
    root: &'a Scope,
    /// The arrays in which earlier conditions were met, and the element of each.
    chosen: Vec<(&'a [Scope], &'a Scope)>,
    steps_left: u32,
}

/// Whether `root` meets all conditions of an alternative.
pub(super) fn any<'a>(
    conditions: &[Condition],
    root: &Scope,
    alternatives: impl Iterator<Item = &'a Vec<usize>>,
) -> Result<bool, TooComplex> {
    let mut search = Search { conditions, root, chosen: Vec::new(), steps_left: STEPS_MAX };
    for alternative in alternatives {
        if search.meets_all(alternative)? {
            return Ok(true);
        }
    }
    Ok(false)
}

impl<'a> Search<'a> {
    fn meets_all(&mut self, indexes: &[usize]) -> Result<bool, TooComplex> {
        let Some((&first, rest)) = indexes.split_first() else { return Ok(true) };
        let may_be_missing = self.conditions[first].rules.iter().any(|rule| rule.matches(None));
        if may_be_missing && !self.has_value(self.root, first)? {
            return self.meets_all(rest);
        }
        self.meets_within(self.root, first, rest)
    }

    /// Whether a value within `scope` meets `first`, so that the record can still meet the `rest`.
    fn meets_within(&mut self, scope: &'a Scope, first: usize, rest: &[usize]) -> Result<bool, TooComplex> {
        self.step()?;
        if scope.results.get(&first) == Some(&true) && self.meets_all(rest)? {
            return Ok(true);
        }
        for array in &scope.arrays {
            for element in self.candidates(array) {
                self.chosen.push((array, element));
                if self.meets_within(element, first, rest)? {
                    return Ok(true);
                }
                self.chosen.pop();
            }
        }
        Ok(false)
    }

    fn has_value(&mut self, scope: &'a Scope, index: usize) -> Result<bool, TooComplex> {
        self.step()?;
        for array in &scope.arrays {
            for element in self.candidates(array) {
                if self.has_value(element, index)? {
                    return Ok(true);
                }
            }
        }
        Ok(scope.results.contains_key(&index))
    }

    fn candidates(&self, array: &'a [Scope]) -> &'a [Scope] {
        let chosen = self.chosen.iter().find(|(other, _)| std::ptr::eq(*other, array));
        chosen.map_or(array, |&(_, element)| std::slice::from_ref(element))
    }

    fn step(&mut self) -> Result<(), TooComplex> {
        self.steps_left = self.steps_left.checked_sub(1).ok_or(TooComplex)?;
        Ok(())
    }
}
