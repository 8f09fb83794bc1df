//! Decodes the rows of a [`Snapshot`].

use crate::message::{Snapshot, decode, encode};
use crate::state::{LEASES, TABLES};
use anabranch_lease::{Group, GroupKey, Lease, RowKey};
use anabranch_table::{Item, kcl, table_of_definition, table_of_item};
use anabranch_types::{SequenceNumber, ShardId, Timestamp};
use std::collections::BTreeSet;

/// Tells a table or a consumer group from a later one of the same name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identity {
    Table { name: String, created_millis: u64 },
    Group { id: u64 },
}

impl Snapshot {
    pub fn identities(&self) -> BTreeSet<Identity> {
        self.rows.iter().filter_map(|(key, value)| Identity::of_row(key, value)).collect()
    }

    /// Gives the tables that were created after `time` that creation time instead.
    pub fn date_tables_until(&mut self, time: Timestamp) {
        for (key, value) in &mut self.rows {
            if let Some((_, created_millis)) = key.strip_prefix(TABLES).and_then(|key| table_of_definition(key, value))
                && created_millis > time.as_millis()
            {
                // A definition starts with that time.
                *value = [&encode(&time.as_millis())[..], &value[encode(&created_millis).len()..]].concat();
            }
        }
    }
}

impl Identity {
    fn of_row(key: &[u8], value: &[u8]) -> Option<Self> {
        if let Some(key) = key.strip_prefix(TABLES) {
            let (name, created_millis) = table_of_definition(key, value)?;
            return Some(Identity::Table { name: name.to_owned(), created_millis });
        }
        let RowKey::Group(_) = decode(key.strip_prefix(LEASES)?).ok()? else { return None };
        Some(Identity::Group { id: decode::<Group>(value).ok()?.id })
    }
}

/// A row that belongs to a stream, or may. [`encode`](crate::encode) turns its lease or item back into its value.
#[derive(Debug)]
pub enum SnapshotRow {
    Group(GroupKey),
    Lease(GroupKey, ShardId, Lease),
    /// With the name of its table.
    Item(String, Item),
}

impl SnapshotRow {
    /// The checkpoint of a lease of KCL, if that names a record.
    pub fn kcl_checkpoint(&self) -> Option<SequenceNumber> {
        let SnapshotRow::Item(_, item) = self else { return None };
        SequenceNumber::parse(&kcl::Lease::parse(item)?.checkpoint).ok()
    }

    /// Returns `None` for any other row.
    pub fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        if let Some(key) = key.strip_prefix(TABLES) {
            return Some(SnapshotRow::Item(table_of_item(key)?.to_owned(), decode(value).ok()?));
        }
        match decode(key.strip_prefix(LEASES)?).ok()? {
            RowKey::LastId => None,
            RowKey::Group(group) => Some(SnapshotRow::Group(group)),
            RowKey::Lease(group, shard) => Some(SnapshotRow::Lease(group, shard, decode(value).ok()?)),
        }
    }
}
