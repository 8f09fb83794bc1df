//! The stored form of consumer groups: one row for the id counter, one per group and one per lease.

use crate::group::{Group, GroupKey, Lease};
use crate::leases::Leases;
use anabranch_types::{MapVersion, ShardId, StreamUid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A row's key with its new value, or with `None` if it is deleted.
pub type RowChange = (Vec<u8>, Option<Vec<u8>>);

/// A row's key and value.
type Row = (Vec<u8>, Vec<u8>);

/// Group rows sort before lease rows, because the variant is the first byte.
#[derive(Serialize, Deserialize)]
pub enum RowKey {
    LastId,
    Group(GroupKey),
    Lease(GroupKey, ShardId),
}

/// A stored row cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("the lease row with key \"{}\" is corrupt or of a newer format", .0.escape_ascii())]
pub struct CorruptRow(Vec<u8>);

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("serializing into a vector cannot fail")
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

    /// The rows of all groups and leases, for [`Leases::import_row`]. A group's row precedes those of its leases.
    pub fn exported_rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.rows().skip(usize::from(self.last_id > 0))
    }

    /// Moves one of [`Leases::exported_rows`] to the uid that `uids` has for its stream. A group gets the id that
    /// `next_id` returns. Returns `None` if `uids` lacks the stream.
    ///
    /// # Errors
    /// When the row cannot be decoded.
    pub fn move_row(
        (key, value): (&[u8], &[u8]),
        uids: &BTreeMap<StreamUid, StreamUid>,
        next_id: impl FnOnce() -> u64,
    ) -> Result<Option<Row>, CorruptRow> {
        let corrupt = || CorruptRow(key.to_vec());
        let mut row_key: RowKey = postcard::from_bytes(key).map_err(|_| corrupt())?;
        let (RowKey::Group(group) | RowKey::Lease(group, _)) = &mut row_key else { return Err(corrupt()) };
        let Some(uid) = uids.get(&group.stream) else { return Ok(None) };
        group.stream = *uid;
        let value = match row_key {
            RowKey::Group(_) => encode(&Group { id: next_id(), ..postcard::from_bytes(value).map_err(|_| corrupt())? }),
            _ => value.to_vec(),
        };
        Ok(Some((encode(&row_key), value)))
    }

    /// Adds a group or a lease of another cluster, without its workers. A row that exists is left unchanged.
    ///
    /// New ids start above `last_id`. No leader plans for the group with a view older than `map_version`.
    ///
    /// # Errors
    /// When the row cannot be decoded, or is a lease without a group.
    pub fn import_row(
        &mut self,
        (key, value): (&[u8], &[u8]),
        last_id: u64,
        map_version: MapVersion,
        rows: &mut Vec<RowChange>,
    ) -> Result<(), CorruptRow> {
        let corrupt = || CorruptRow(key.to_vec());
        let row_key: RowKey = postcard::from_bytes(key).map_err(|_| corrupt())?;
        let added = match &row_key {
            RowKey::LastId => return Err(corrupt()),
            RowKey::Group(key) => {
                let group: Group = postcard::from_bytes(value).map_err(|_| corrupt())?;
                let group = Group { workers: BTreeMap::new(), map_version, ..group };
                encode(self.groups.entry(key.clone()).or_insert(group))
            }
            RowKey::Lease(key, shard) => {
                let lease: Lease = postcard::from_bytes(value).map_err(|_| corrupt())?;
                encode(self.groups.get_mut(key).ok_or_else(corrupt)?.leases.entry(*shard).or_insert(lease.released()))
            }
        };
        rows.push((encode(&row_key), Some(added)));
        if self.last_id < last_id {
            self.last_id = last_id;
            rows.push((encode(&RowKey::LastId), Some(encode(&last_id))));
        }
        Ok(())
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
