//! The stored form of consumer groups: one row for the id counter, one per group and one per lease.

use crate::group::{Group, GroupKey, Lease};
use crate::leases::Leases;
use anabranch_types::ShardId;
use serde::{Deserialize, Serialize};

/// A row's key with its new value, or with `None` if it is deleted.
pub type RowChange = (Vec<u8>, Option<Vec<u8>>);

/// Group rows sort before lease rows, because the variant is the first byte.
#[derive(Serialize, Deserialize)]
pub(crate) enum RowKey {
    LastId,
    Group(GroupKey),
    Lease(GroupKey, ShardId),
}

/// A stored row cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("the lease row with key \"{}\" is corrupt or of a newer format", .0.escape_ascii())]
pub struct CorruptRow(Vec<u8>);

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("serializing into a vector cannot fail")
}

impl Leases {
    /// Adds a stored row. Rows must be loaded in key order.
    ///
    /// # Errors
    /// When the row cannot be decoded, or is a lease without a group.
    pub fn load_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRow> {
        self.try_load_row(key, value).ok_or_else(|| CorruptRow(key.to_vec()))
    }

    fn try_load_row(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match postcard::from_bytes(key).ok()? {
            RowKey::LastId => self.last_id = postcard::from_bytes(value).ok()?,
            RowKey::Group(key) => drop(self.groups.insert(key, postcard::from_bytes::<Group>(value).ok()?)),
            RowKey::Lease(key, shard) => {
                self.groups.get_mut(&key)?.leases.insert(shard, postcard::from_bytes::<Lease>(value).ok()?);
            }
        }
        Some(())
    }

    /// All rows, in the same order on every replica.
    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let last_id = (self.last_id > 0).then(|| (encode(&RowKey::LastId), encode(&self.last_id)));
        last_id.into_iter().chain(self.groups.iter().flat_map(|(key, group)| {
            let leases =
                group.leases().map(|(shard, lease)| (encode(&RowKey::Lease(key.clone(), shard)), encode(&lease)));
            std::iter::once((encode(&RowKey::Group(key.clone())), encode(group))).chain(leases)
        }))
    }
}
