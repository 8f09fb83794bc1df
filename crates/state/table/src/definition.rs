//! The definition of a table: keys, indexes and settings.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::command::TableChange;
use crate::limits::{MAX_GLOBAL_INDEXES, MAX_LOCAL_INDEXES, MAX_PROJECTED_ATTRIBUTES, MAX_TAGS};
use crate::response::{TableError, invalid, invalid_parameter};
use crate::value::ValueType;

/// Everything about a table except its items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDefinition {
    pub name: String,
    /// The types of the key attributes of the table and its indexes.
    pub attributes: BTreeMap<String, ValueType>,
    pub key: KeySchema,
    pub indexes: Vec<IndexDefinition>,
    /// The recorded throughput; `None` is on-demand billing.
    pub throughput: Option<Throughput>,
    pub deletion_protection: bool,
    /// The attribute that holds an item's expiry time in seconds since the Unix epoch.
    pub time_to_live: Option<String>,
    /// The recorded point-in-time recovery period in days. It has no effect.
    pub recovery_period: Option<u32>,
    pub tags: BTreeMap<String, String>,
}

/// The names of the key attributes of a table or index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySchema {
    /// The partition (`HASH`) key.
    pub partition: String,
    /// The sort (`RANGE`) key.
    pub sort: Option<String>,
}

/// A secondary index. It omits the items that lack one of its key attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDefinition {
    pub name: String,
    /// Whether the index is local. A read of a local index can return attributes that it does not project.
    pub local: bool,
    pub key: KeySchema,
    pub projection: IndexProjection,
    /// The recorded throughput.
    pub throughput: Option<Throughput>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexProjection {
    All,
    /// The keys of the table and the index, and the named attributes.
    Keys(Vec<String>),
}

/// Provisioned capacity units. They are reported back and never enforced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throughput {
    /// Read capacity units.
    pub read: u64,
    /// Write capacity units.
    pub write: u64,
}

impl KeySchema {
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.partition).chain(&self.sort)
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.names().any(|key| key == name)
    }
}

impl TableDefinition {
    pub(crate) fn projects(&self, index: &IndexDefinition, name: &String) -> bool {
        match &index.projection {
            IndexProjection::All => true,
            IndexProjection::Keys(more) => self.key.contains(name) || index.key.contains(name) || more.contains(name),
        }
    }

    fn key_attributes(&self) -> BTreeSet<String> {
        self.key.names().chain(self.indexes.iter().flat_map(|index| index.key.names())).cloned().collect()
    }

    pub(crate) fn validate(&self) -> Result<(), TableError> {
        // A zero byte ends the name in the key of a row.
        if self.name.contains('\0') {
            return Err(invalid!("A table name must not contain a zero byte"));
        }
        let used = self.key_attributes();
        if let Some(name) = used.iter().find(|name| !self.attributes.get(*name).is_some_and(|t| t.is_ordered())) {
            return Err(invalid_parameter!(
                "Some index key attributes are not defined in AttributeDefinitions. Keys: [{name}]"
            ));
        }
        if used.len() != self.attributes.len() {
            return Err(invalid_parameter!(
                "Number of attributes in KeySchema does not exactly match number of attributes defined in \
                 AttributeDefinitions"
            ));
        }
        if self.tags.len() > MAX_TAGS {
            return Err(invalid_parameter!("A table can have at most {MAX_TAGS} tags"));
        }
        self.validate_indexes()
    }

    fn validate_indexes(&self) -> Result<(), TableError> {
        let mut names = BTreeSet::new();
        let mut projected = 0;
        for IndexDefinition { name, local, key, projection, .. } in &self.indexes {
            if !names.insert(name) {
                return Err(invalid_parameter!("Duplicate index name: {name}"));
            }
            if *local && (self.key.sort.is_none() || key.sort.is_none() || key.partition != self.key.partition) {
                return Err(invalid_parameter!(
                    "Local secondary index {name} needs the table's hash key, and both need a range key"
                ));
            }
            if let IndexProjection::Keys(more) = projection {
                projected += more.len();
            }
        }
        if projected > MAX_PROJECTED_ATTRIBUTES {
            return Err(invalid_parameter!(
                "Indexes can project at most {MAX_PROJECTED_ATTRIBUTES} attributes by name"
            ));
        }
        let local = self.indexes.iter().filter(|index| index.local).count();
        if local > MAX_LOCAL_INDEXES || self.indexes.len() - local > MAX_GLOBAL_INDEXES {
            return Err(TableError::LimitExceeded(format!(
                "A table can have at most {MAX_GLOBAL_INDEXES} global and {MAX_LOCAL_INDEXES} local secondary indexes"
            )));
        }
        Ok(())
    }

    /// Applies one change. The caller validates the result.
    pub(crate) fn change(&mut self, change: TableChange) -> Result<(), TableError> {
        match change {
            TableChange::CreateIndex(index, types) => {
                if self.indexes.iter().any(|existing| existing.name == index.name) {
                    return Err(invalid!("Attempting to create an index which already exists"));
                }
                for (name, new) in types.into_iter().filter(|(name, _)| index.key.contains(name)) {
                    let old = *self.attributes.entry(name.clone()).or_insert(new);
                    if old != new {
                        return Err(invalid_parameter!("Attribute {name} has type {old} and cannot become {new}"));
                    }
                }
                self.indexes.push(index);
            }
            TableChange::DeleteIndex(name) => {
                self.indexes.remove(self.global_index(name)?);
                let used = self.key_attributes();
                self.attributes.retain(|name, _| used.contains(name));
            }
            TableChange::IndexThroughput(name, throughput) => {
                let position = self.global_index(name)?;
                self.indexes[position].throughput = Some(throughput);
            }
            TableChange::Throughput(None) => {
                self.throughput = None;
                self.indexes.iter_mut().for_each(|index| index.throughput = None);
            }
            TableChange::Throughput(throughput) => self.throughput = throughput,
            TableChange::DeletionProtection(enabled) => self.deletion_protection = enabled,
            TableChange::TimeToLive(name, enable) => match (&self.time_to_live, enable) {
                (Some(current), _) if *current != name => {
                    return Err(invalid!(
                        "TimeToLive is active on a different AttributeName: current AttributeName is {current}"
                    ));
                }
                (Some(_), true) => return Err(invalid!("TimeToLive is already enabled")),
                (None, false) => return Err(invalid!("TimeToLive is already disabled")),
                _ => self.time_to_live = enable.then_some(name),
            },
            TableChange::RecoveryPeriod(days) => self.recovery_period = days,
            TableChange::Tag(tags) => self.tags.extend(tags),
            TableChange::Untag(keys) => self.tags.retain(|key, _| !keys.contains(key)),
        }
        Ok(())
    }

    fn global_index(&self, name: String) -> Result<usize, TableError> {
        self.indexes.iter().position(|index| index.name == name && !index.local).ok_or(TableError::IndexNotFound(name))
    }
}
