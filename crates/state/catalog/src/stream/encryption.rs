//! A stream's encryption setting and data keys.
//!
//! The catalog stores only wrapped keys, and cannot unwrap them. A stream keeps every key until it is deleted, because
//! the catalog does not know whether records under a key remain (D8). See
//! docs/internals/design/security.md#encryption-at-rest.

use crate::codec::{DecodeError, Field, Reader, RowValue, fields};
use crate::limits::{ENCRYPTION_SWITCHES_PER_DAY, RECENT_ENCRYPTION_CALLS_MAX};
use crate::recent::push_bounded;
use crate::stream::{StreamMap, daily_quota};
use anabranch_types::{DataKeyId, KmsKeyId, RequestId, StreamUid, Timestamp, WrappedKey};
use std::collections::BTreeMap;
use std::time::Duration;

/// Allows for a gateway that learns late of a new key, and for a clock that was behind.
const RETIREMENT_MARGIN: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamKey {
    /// Starts at 1 in each stream. Encrypted records carry it.
    pub id: DataKeyId,
    /// The key, wrapped by its master key.
    pub wrapped: WrappedKey,
    pub created: Timestamp,
    /// The uid that the key was generated for, if a restore has given its stream another.
    pub origin: Option<StreamUid>,
}

fields!(StreamKey { id, wrapped, created, origin });

impl StreamKey {
    /// The uid that the key and its records are authenticated with, given the current one of its stream.
    pub fn bound_to(&self, stream: StreamUid) -> StreamUid {
        self.origin.unwrap_or(stream)
    }
}

impl RowValue for StreamKey {
    const WHAT: &'static str = "data key row";
    const VERSION: u8 = 2;

    fn version(&self) -> u8 {
        if self.origin.is_none() { 1 } else { 2 }
    }

    /// Version 1 is version 2 without the origin.
    fn write_row(&self, out: &mut Vec<u8>) {
        self.id.write(out);
        self.wrapped.write(out);
        self.created.write(out);
        if RowValue::version(self) > 1 {
            self.origin.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if version > 1 {
            return StreamKey::read(input);
        }
        let id = Field::read(input)?;
        let wrapped = Field::read(input)?;
        let created = Field::read(input)?;
        Ok(StreamKey { id, wrapped, created, origin: None })
    }
}

/// The keys that encrypt a stream's new records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveKey {
    pub key: DataKeyId,
    /// The master key, as the client named it.
    pub master: KmsKeyId,
}

fields!(ActiveKey { key, master });

/// Whether a stream's new records are encrypted. The default value has no row.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct EncryptionSetting {
    /// `None` if new records are not encrypted.
    pub active_key: Option<ActiveKey>,
    /// The times of the latest changes, oldest first. At most [`ENCRYPTION_SWITCHES_PER_DAY`].
    pub switched: Vec<Timestamp>,
    /// The latest calls, oldest first, for deduplication (I12). At most [`RECENT_ENCRYPTION_CALLS_MAX`].
    pub recent: Vec<RequestId>,
}

fields!(EncryptionSetting { active_key, switched, recent });

/// A stream's setting and its data keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Encryption {
    pub setting: EncryptionSetting,
    /// By id, from 1, without a gap.
    pub keys: BTreeMap<DataKeyId, StreamKey>,
}

impl EncryptionSetting {
    /// When the next change is allowed, or `None` if it is allowed at `now`. `level` is the cluster's feature level.
    pub fn blocked_until(&self, now: Timestamp, level: u16) -> Option<Timestamp> {
        daily_quota::blocked_until(&self.switched, ENCRYPTION_SWITCHES_PER_DAY, now, level)
    }

    /// Changes the active key. `level` is the cluster's feature level.
    pub fn switch(&mut self, active_key: Option<ActiveKey>, now: Timestamp, level: u16) {
        self.active_key = active_key;
        daily_quota::record(&mut self.switched, ENCRYPTION_SWITCHES_PER_DAY, now, level);
    }

    /// Records a call for deduplication.
    pub fn record(&mut self, request: RequestId) {
        push_bounded(&mut self.recent, request, RECENT_ENCRYPTION_CALLS_MAX);
    }
}

impl StreamMap {
    /// The data keys of the records that arrive from `time` on. This relies on clocks, so it must delete nothing (D8).
    pub fn data_keys_used_since(&self, time: Timestamp) -> impl Iterator<Item = &StreamKey> {
        let setting = &self.encryption().setting;
        let stopped = setting.switched.last().copied().filter(|_| setting.active_key.is_none());
        self.data_keys().filter(move |key| {
            let replaced = self.data_key(DataKeyId(key.id.0.saturating_add(1))).map(|next| next.created);
            replaced.or(stopped).is_none_or(|retired| retired.plus(RETIREMENT_MARGIN) >= time)
        })
    }
}

impl Encryption {
    pub fn add(&mut self, wrapped: WrappedKey, created: Timestamp) -> DataKeyId {
        let id = DataKeyId(self.keys.last_key_value().map_or(1, |(last, _)| last.0 + 1));
        self.keys.insert(id, StreamKey { id, wrapped, created, origin: None });
        id
    }
}
