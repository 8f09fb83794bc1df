//! What the catalog records of a stream's encryption.
//!
//! Its data keys are here as master keys have wrapped them: nothing in the catalog can open them, and no
//! replica needs to. A stream keeps every data key until it is deleted, since nobody here knows whether
//! records that a key has sealed are left (D8). How records are sealed: docs/internals/adr/0013-encryption.md.

use crate::codec::fields;
use crate::limits::{ENCRYPTION_SWITCHES_PER_DAY, RECENT_ENCRYPTION_CALLS_MAX};
use crate::recent::push_bounded;
use crate::stream::daily_quota;
use anabranch_types::{DataKeyId, KmsKeyId, RequestId, Timestamp, WrappedKey};
use std::collections::BTreeMap;

/// A data key of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamKey {
    /// Counts from 1 in its stream. Sealed records name it.
    pub id: DataKeyId,
    /// The key, as its master key has wrapped it.
    pub wrapped: WrappedKey,
    /// When it was made.
    pub created: Timestamp,
}

fields!(StreamKey { id, wrapped, created });

/// How the new records of a stream are sealed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveKey {
    /// By which of its data keys.
    pub key: DataKeyId,
    /// The master key behind it, as the client has named it.
    pub master: KmsKeyId,
}

fields!(ActiveKey { key, master });

/// Whether a stream's new records are sealed, and the calls that decided it. A stream that nobody has
/// asked to be encrypted, or not to be, has the default and no row.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct EncryptionSetting {
    /// None: they are written as they are.
    pub active_key: Option<ActiveKey>,
    /// When it was changed last, oldest first; at most [`ENCRYPTION_SWITCHES_PER_DAY`].
    pub switched: Vec<Timestamp>,
    /// The last calls, oldest first; at most [`RECENT_ENCRYPTION_CALLS_MAX`]. One that is repeated changes
    /// nothing, so that it cannot undo what another call did in between (I12).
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
    /// When the setting may be changed again in a cluster of `level`; none when it may be changed at `now`.
    pub fn blocked_until(&self, now: Timestamp, level: u16) -> Option<Timestamp> {
        daily_quota::blocked_until(&self.switched, ENCRYPTION_SWITCHES_PER_DAY, now, level)
    }

    /// Changes how new records are written, in a cluster of `level`.
    pub fn switch(&mut self, active_key: Option<ActiveKey>, now: Timestamp, level: u16) {
        self.active_key = active_key;
        daily_quota::remember(&mut self.switched, ENCRYPTION_SWITCHES_PER_DAY, now, level);
    }

    /// Remembers a call, in place of the oldest when there are many.
    pub fn remember(&mut self, request: RequestId) {
        push_bounded(&mut self.recent, request, RECENT_ENCRYPTION_CALLS_MAX);
    }
}

impl Encryption {
    /// Adds a data key and answers its id.
    pub fn add(&mut self, wrapped: WrappedKey, created: Timestamp) -> DataKeyId {
        let id = DataKeyId(self.keys.last_key_value().map_or(1, |(last, _)| last.0 + 1));
        self.keys.insert(id, StreamKey { id, wrapped, created });
        id
    }
}
