//! Document paths, and the projection of an item onto them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::value::{Item, SLOT_WEIGHT, Value};

/// The location of a value in an item, such as `a.b[2]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Path {
    /// The top-level attribute.
    pub attribute: String,
    /// The steps from that attribute to the value.
    pub steps: Vec<Step>,
}

/// One step into a map or a list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// An entry of a map.
    Field(String),
    /// An element of a list.
    Index(u32),
}

impl Step {
    fn get<'a>(&self, parent: &'a Value) -> Option<&'a Value> {
        match (self, parent) {
            (Step::Field(name), Value::Map(map)) => map.get(name),
            (Step::Index(index), Value::List(list)) => list.get(*index as usize),
            _ => None,
        }
    }

    pub(crate) fn get_mut<'a>(&self, parent: &'a mut Value) -> Option<&'a mut Value> {
        match (self, parent) {
            (Step::Field(name), Value::Map(map)) => map.get_mut(name),
            (Step::Index(index), Value::List(list)) => list.get_mut(*index as usize),
            _ => None,
        }
    }
}

impl Path {
    /// Returns the path of a top-level attribute.
    pub fn new(attribute: impl Into<String>) -> Self {
        Path { attribute: attribute.into(), steps: Vec::new() }
    }

    /// Returns the bytes of the names, plus one for each step.
    pub fn size(&self) -> usize {
        let step_size = |step: &Step| if let Step::Field(name) = step { 1 + name.len() } else { 1 };
        self.attribute.len() + self.steps.iter().map(step_size).sum::<usize>()
    }

    /// The work of following the path.
    pub(crate) fn weight(&self) -> usize {
        self.size() + (1 + self.steps.len()) * SLOT_WEIGHT
    }

    pub(crate) fn get<'a>(&self, item: &'a Item) -> Option<&'a Value> {
        self.steps.iter().try_fold(item.get(&self.attribute)?, |value, step| step.get(value))
    }
}

impl fmt::Display for Path {
    /// Prints the path as DynamoDB's error messages do, with long names cut short.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{:.255}", self.attribute)?;
        for step in &self.steps {
            match step {
                Step::Field(name) => write!(f, ", {name:.255}")?,
                Step::Index(index) => write!(f, ", [{index}]")?,
            }
        }
        f.write_str("]")
    }
}

/// Returns the parts of `item` that `paths` select. Selected list elements keep their order, without gaps.
pub(crate) fn project<'a>(item: &Item, paths: impl IntoIterator<Item = &'a Path>) -> Item {
    let groups = group(paths.into_iter().map(|path| (&path.attribute, path.steps.as_slice())));
    groups.into_iter().filter_map(|(name, rest)| Some((name.clone(), select(item.get(name)?, &rest)?))).collect()
}

fn select(value: &Value, paths: &[&[Step]]) -> Option<Value> {
    if paths.iter().any(|steps| steps.is_empty()) {
        return Some(value.clone());
    }
    let mut map = Item::new();
    let mut list = Vec::new();
    for (step, rest) in group(paths.iter().filter_map(|steps| steps.split_first())) {
        match (step, step.get(value).and_then(|child| select(child, &rest))) {
            (Step::Field(name), Some(child)) => drop(map.insert(name.clone(), child)),
            (Step::Index(_), Some(child)) => list.push(child),
            (_, None) => {}
        }
    }
    if list.is_empty() { (!map.is_empty()).then_some(Value::Map(map)) } else { Some(Value::List(list)) }
}

fn group<'a, K: Ord>(paths: impl Iterator<Item = (K, &'a [Step])>) -> BTreeMap<K, Vec<&'a [Step]>> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for (first, rest) in paths {
        groups.entry(first).or_default().push(rest);
    }
    groups
}
