//! One table: its items, and the indexes and totals derived from them.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_types::Timestamp;

use crate::definition::{IndexDefinition, IndexProjection, TableDefinition};
use crate::limits::{
    ENTRY_OVERHEAD_BYTES, INDEX_OVERHEAD_BYTES, MAX_EXPIRY_AGE, NAME_OVERHEAD_BYTES, QUOTA_BYTES, TABLE_OVERHEAD_BYTES,
};
use crate::response::{Response, TableDescription, TableError, Usage};
use crate::row;
use crate::value::{Item, SLOT_WEIGHT, Value, item_size, item_weight};
use crate::work::Work;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Table {
    pub definition: TableDefinition,
    pub created_millis: u64,
    /// Encoded items by encoded key. Decoded items would take many times the memory that the quota counts.
    pub items: BTreeMap<Vec<u8>, Box<[u8]>>,
    pub derived: Derived,
}

/// The state that is not stored, because the definition and the items determine it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Derived {
    /// In the order of the definition's indexes.
    pub indexes: Vec<Index>,
    /// Expiry time in seconds, and key.
    expiries: BTreeSet<(u64, Vec<u8>)>,
    item_bytes: u64,
    /// The quota that the items and their entries use.
    pub charge: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// The index key followed by the primary key, and the offset of the primary key.
    pub entries: BTreeMap<Vec<u8>, usize>,
    item_bytes: u64,
}

/// What one item contributes to [`Derived`].
pub(crate) struct Footprint {
    /// For each index: the entry and the size of the projected attributes.
    entries: Vec<Option<(Vec<u8>, u64)>>,
    expiry: Option<u64>,
    item_bytes: u64,
    pub charge: u64,
}

impl Footprint {
    pub fn new(definition: &TableDefinition, key: &[u8], item: &Item, stored_bytes: usize) -> Self {
        let entry = |index: &IndexDefinition| {
            let index_key = definition.encode_key(&index.key, item).ok()?;
            let projected = item_size(item.iter().filter(|(name, _)| definition.projects(index, name)));
            Some(([&index_key, key].concat(), projected as u64))
        };
        let entries: Vec<_> = definition.indexes.iter().map(entry).collect();
        let expiry = match definition.time_to_live.as_ref().and_then(|name| item.get(name)) {
            Some(Value::Number(seconds)) => seconds.to_u64(),
            _ => None,
        };
        let charge = std::iter::once(definition.name.len() + key.len() + stored_bytes)
            .chain(entries.iter().flatten().map(|(entry, _)| entry.len()))
            .chain(expiry.map(|_| key.len()))
            .map(|bytes| bytes as u64 + ENTRY_OVERHEAD_BYTES)
            .sum();
        Footprint { entries, expiry, item_bytes: item_size(item) as u64, charge }
    }
}

impl Derived {
    pub fn new(definition: &TableDefinition, items: &BTreeMap<Vec<u8>, Box<[u8]>>) -> Self {
        let indexes = definition.indexes.iter().map(|_| Index::default()).collect();
        let mut derived = Derived { indexes, ..Derived::default() };
        for (key, stored) in items {
            let examined = examine(definition, key, stored, &Work::unbounded());
            derived.add(key, examined.expect("the work has no limit").1);
        }
        derived
    }

    /// The `charge` that [`Derived::new`] would have, computed without its memory. Stops early past the quota.
    pub fn charge_of(
        definition: &TableDefinition,
        items: &BTreeMap<Vec<u8>, Box<[u8]>>,
        work: &Work,
    ) -> Result<u64, TableError> {
        let mut charge = 0;
        for (key, stored) in items {
            charge += examine(definition, key, stored, work)?.1.charge;
            if charge > QUOTA_BYTES {
                break;
            }
        }
        Ok(charge)
    }

    fn add(&mut self, key: &[u8], footprint: Footprint) {
        for (index, entry) in self.indexes.iter_mut().zip(footprint.entries) {
            if let Some((entry, bytes)) = entry {
                let offset = entry.len() - key.len();
                let earlier = index.entries.insert(entry, offset);
                debug_assert!(earlier.is_none(), "each item has an index entry of its own");
                index.item_bytes += bytes;
            }
        }
        self.expiries.extend(footprint.expiry.map(|seconds| (seconds, key.to_vec())));
        self.item_bytes += footprint.item_bytes;
        self.charge += footprint.charge;
    }

    fn remove(&mut self, key: &[u8], footprint: Footprint) {
        for (index, entry) in self.indexes.iter_mut().zip(footprint.entries) {
            if let Some((entry, bytes)) = entry {
                let removed = index.entries.remove(&entry);
                debug_assert!(removed.is_some(), "an item leaves the index entry that it has added");
                index.item_bytes -= bytes;
            }
        }
        if let Some(seconds) = footprint.expiry {
            let was_listed = self.expiries.remove(&(seconds, key.to_vec()));
            debug_assert!(was_listed, "an item leaves the expiry that it has added");
        }
        self.item_bytes -= footprint.item_bytes;
        self.charge -= footprint.charge;
    }
}

/// The replacement of one item, computed but not yet applied.
pub(crate) struct Replacement {
    pub key: Vec<u8>,
    pub old: Option<Footprint>,
    pub new: Option<(Vec<u8>, Footprint)>,
}

impl Replacement {
    /// The quota that is released, and the quota that is taken.
    pub fn charges(&self) -> (u64, u64) {
        (self.old.as_ref().map_or(0, |old| old.charge), self.new.as_ref().map_or(0, |(_, new)| new.charge))
    }
}

impl Table {
    pub fn new(definition: TableDefinition, created_millis: u64) -> Result<Self, TableError> {
        definition.validate()?;
        let items = BTreeMap::new();
        Ok(Table { derived: Derived::new(&definition, &items), definition, created_millis, items })
    }

    /// Returns the key and value of the definition's row.
    pub fn row(&self) -> (Vec<u8>, Vec<u8>) {
        (row::definition_key(&self.definition.name), row::encode(&(self.created_millis, &self.definition)))
    }

    /// Returns the quota that the table uses.
    pub fn charge(&self) -> u64 {
        definition_charge(&self.definition) + self.derived.charge
    }

    pub fn describe(&self) -> Response {
        let indexes = self.definition.indexes.iter().zip(&self.derived.indexes);
        let usage = |index: &Index| Usage { items: index.entries.len() as u64, bytes: index.item_bytes };
        Response::Table(Box::new(TableDescription {
            definition: self.definition.clone(),
            created_millis: self.created_millis,
            usage: Usage { items: self.items.len() as u64, bytes: self.derived.item_bytes },
            index_usage: indexes.map(|(definition, index)| (definition.name.clone(), usage(index))).collect(),
        }))
    }

    /// Returns the item with an encoded key, and its footprint.
    pub fn current(&self, key: &[u8], work: &Work) -> Result<Option<(Item, Footprint)>, TableError> {
        self.items.get(key).map(|stored| examine(&self.definition, key, stored, work)).transpose()
    }

    pub fn replace(&mut self, Replacement { key, old, new }: Replacement) {
        debug_assert_eq!(old.is_some(), self.items.contains_key(&key), "a replacement is planned for the current item");
        if let Some(old) = old {
            self.derived.remove(&key, old);
        }
        match new {
            Some((stored, footprint)) => {
                self.derived.add(&key, footprint);
                // The copies have no spare capacity, which the quota would not count.
                self.items.insert(key.to_vec(), stored.as_slice().into())
            }
            None => self.items.remove(&key),
        };
        debug_assert_eq!(self.items.is_empty(), self.derived.charge == 0, "the charge follows the items");
    }

    /// Returns the keys of the items whose expiry time has passed.
    pub fn expired(&self, now: Timestamp) -> impl Iterator<Item = &Vec<u8>> {
        let range = (now.minus(MAX_EXPIRY_AGE).as_secs(), Vec::new())..(now.as_secs(), Vec::new());
        self.derived.expiries.range(range).map(|(_, key)| key)
    }
}

pub(crate) fn definition_charge(definition: &TableDefinition) -> u64 {
    row::encode(definition).len() as u64 + ENTRY_OVERHEAD_BYTES
}

/// The memory of a decoded definition and of the first nodes of its trees, beyond [`definition_charge`].
pub(crate) fn definition_overhead(definition: &TableDefinition) -> u64 {
    let projected =
        |index: &IndexDefinition| if let IndexProjection::Keys(names) = &index.projection { names.len() } else { 0 };
    let names =
        definition.attributes.len() + definition.tags.len() + definition.indexes.iter().map(projected).sum::<usize>();
    TABLE_OVERHEAD_BYTES + definition.indexes.len() as u64 * INDEX_OVERHEAD_BYTES + names as u64 * NAME_OVERHEAD_BYTES
}

fn examine(
    definition: &TableDefinition,
    key: &[u8],
    stored: &[u8],
    work: &Work,
) -> Result<(Item, Footprint), TableError> {
    let item = decode_item(stored, work)?;
    work.spend(|| definition.indexes.len() * item.len() * SLOT_WEIGHT);
    let footprint = Footprint::new(definition, key, &item, stored.len());
    Ok((item, footprint))
}

/// The limit is checked first, so that even the heaviest item can be read, replaced and deleted.
pub(crate) fn decode_item(stored: &[u8], work: &Work) -> Result<Item, TableError> {
    work.admit(stored)?;
    let item = row::decode(stored).expect("an item in memory was encoded or checked by this process");
    work.spend(|| item_weight(&item));
    Ok(item)
}
