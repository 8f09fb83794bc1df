//! The parts of the catalog that a backup holds.

use crate::catalog::Catalog;
use crate::cluster::token_key::TokenSecret;
use crate::codec::{DecodeError, Field, Reader, fields};
use crate::rows::load::LoadError;
use crate::rows::{RowKey, decode_value, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::attachment::{Attachment, AttachmentSettings};
use crate::stream::consumer::Consumers;
use crate::stream::policy::{Policies, PolicyRow};
use crate::stream::reshard::ReshardHistory;
use crate::stream::{Stream, StreamMap, StreamStatus};
use anabranch_types::{DataKeyId, RequestId, StreamName};
use bytes::Bytes;
use std::sync::Arc;

/// The stored rows of one stream, or of the accounts. Each row carries its version, so later builds can read an image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Image {
    rows: Vec<(Vec<u8>, Vec<u8>)>,
}

fields!(Image { rows });

impl Image {
    /// The rows of an active or updating stream, as an active stream. A pending retention counts as set, and a pending
    /// reshard as aborted. The queues' secrets are blank.
    pub fn of_stream(map: &StreamMap) -> Self {
        let mut stream = map.stream.clone();
        stream.retention = stream.target_retention();
        stream.retention_changes.pending = None;
        stream.status = StreamStatus::Active;
        let mut history = map.history().cloned();
        history.iter_mut().for_each(ReshardHistory::end_scaling);
        let settled = map.with_stream(stream).with_round(None).with_history(history);
        let streams = std::iter::once(Arc::new(settled)).collect();
        Image::of(ShardMap { streams, ..ShardMap::default() }).with_secrets(|| TokenSecret::new([0; 32]))
    }

    /// The rows of a copy that can exist together with the stream. It has the stream's own policy. It has no registered
    /// consumers, queues or channels, whose ids are the original's.
    pub fn of_copy(map: &StreamMap, name: StreamName, request: RequestId) -> Self {
        let policy = map.policy(None).map(|policy| policy.renamed(&map.stream.name, &name));
        let policies = policy.map(|policy| (None, PolicyRow { policy: Some(policy), recent: Vec::new() }));
        let renamed = map.with_stream(Stream { name, request, ..map.stream.clone() });
        Image::of_stream(&renamed.with_consumers(Consumers::default()).with_policies(Policies::from_iter(policies)))
    }

    /// Gives each queue a secret from `generate`. A restore must do this, which also invalidates old receipt handles.
    #[must_use]
    pub fn with_secrets(mut self, mut generate: impl FnMut() -> TokenSecret) -> Self {
        for (key, value) in &mut self.rows {
            if let Ok(RowKey::Attachment(..)) = RowKey::decode(key)
                && let Ok(mut row) = decode_value::<Attachment>(value)
                && let AttachmentSettings::Queue { secret, .. } = &mut row.settings
            {
                *secret = generate();
                *value = encode_value(&row).to_vec();
            }
        }
        self
    }

    /// The settings of all accounts.
    pub fn of_accounts(map: &ShardMap) -> Self {
        Image::of(ShardMap { accounts: Arc::clone(&map.accounts), ..ShardMap::default() })
    }

    fn of(map: ShardMap) -> Self {
        let catalog = Catalog { map: Arc::new(map), ..Catalog::default() };
        Image { rows: catalog.rows().map(|(key, value)| (key.to_vec(), value.to_vec())).collect() }
    }

    /// Takes the data keys from a later image of the same stream. A stream only ever gains keys.
    #[must_use]
    pub fn with_keys_of(mut self, later: Image) -> Self {
        let is_key = |key: &[u8]| matches!(RowKey::decode(key), Ok(RowKey::DataKey(..)));
        self.rows.retain(|(key, _)| !is_key(key));
        self.rows.extend(later.rows.into_iter().filter(|(key, _)| is_key(key)));
        self
    }

    /// Drops the data keys that `is_kept` rejects. The result is only for checking the remaining keys, and cannot be
    /// restored.
    pub fn retain_keys(&mut self, is_kept: impl Fn(DataKeyId) -> bool) {
        self.rows.retain(|(key, _)| !matches!(RowKey::decode(key), Ok(RowKey::DataKey(_, id)) if !is_kept(id)));
    }

    /// A map with the image's stream or accounts, and nothing else. Its invariants are not checked.
    ///
    /// # Errors
    /// [`LoadError`] if a row is corrupt or from a newer version.
    pub fn load(&self) -> Result<Arc<ShardMap>, LoadError> {
        let rows = self.rows.iter().map(|(key, value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        Ok(Catalog::load_unchecked(rows)?.map)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Reads what [`Image::encode`] wrote.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are truncated or too long.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let image = Image::read(&mut input)?;
        input.end().map(|()| image)
    }
}
