//! Decodes the rows of a [`Snapshot`](crate::Snapshot).

use crate::message::decode;
use crate::state::{LEASES, TABLES};
use anabranch_lease::{GroupKey, Lease, RowKey};
use anabranch_table::{Item, kcl, table_of_item};
use anabranch_types::{SequenceNumber, ShardId};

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
