//! Decrypts records for readers.

use super::data_keys::PlaintextKey;
use super::encrypt::IN_PLACE_BYTES_MAX;
use super::kms_errors::kms_failed;
use super::record_format::{DecryptError, RecordKey, RecordKeyId, data_key_of};
use crate::gateway::Gateway;
use crate::resolve::{node_failed, read_failed};
use anabranch_catalog::Shard;
use anabranch_cluster::{NodeError, ReadReply};
use anabranch_memory::response_cost;
use anabranch_runtime::blocking;
use anabranch_service::{ApiError, ReadRecords};
use anabranch_types::{ChunkList, Chunks, ChunksBuilder, DataKeyId, Holder, StreamUid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Takes the records from `reply` and returns them as their producers sent them (I2). If one cannot be decrypted, the
/// reply is cut before it and the next read starts with it. The plaintext is charged to `holder`. A read with a grant
/// has none.
///
/// # Errors
/// Only if the first record fails: a key service error if its key is unavailable, `InternalFailure` if it is corrupt,
/// `ServiceUnavailable` if there is no memory.
pub(crate) async fn decrypt_records(
    gateway: &Gateway,
    stream: StreamUid,
    shard: &Shard,
    holder: Option<Holder>,
    reply: &mut ReadReply,
) -> Result<ReadRecords, ApiError> {
    let (records, failure) = decrypt_prefix(gateway, stream, shard, holder, std::mem::take(&mut reply.records)).await?;
    if let Some(error) = failure {
        reply.next = records.chunks.last().ok_or(error)?.counter.next();
        reply.ended = false;
        reply.millis_behind_latest = reply.millis_behind_latest.max(1);
    }
    Ok(records)
}

/// Returns the records before the first that cannot be decrypted, and the error of that one.
pub(crate) async fn decrypt_prefix(
    gateway: &Gateway,
    stream: StreamUid,
    shard: &Shard,
    holder: Option<Holder>,
    stored: Chunks,
) -> Result<(ReadRecords, Option<ApiError>), ApiError> {
    let epoch = shard.epoch();
    if !stored.has_encrypted() {
        return Ok((ReadRecords { epoch, chunks: stored }, None));
    }

    let mut decryptor = Decryptor::default();
    let mut key_error = None;
    for id in data_keys_of(&stored) {
        match open_key(gateway, stream, id).await {
            Ok(key) => decryptor.keys.extend(key.map(|key| (id, key))),
            Err(error) => {
                key_error = Some((id, error));
                break;
            }
        }
    }

    let bytes = stored.plain_bytes();
    let charge = holder.map(|holder| gateway.options.memory.of(holder).charge(response_cost(bytes))).transpose();
    let charge = charge.map_err(|spent| read_failed(&spent.into()))?;
    let (mut chunks, failure) = if bytes <= IN_PLACE_BYTES_MAX {
        decryptor.all(stored)
    } else {
        let work = blocking(move || decryptor.all(stored)).await;
        work.map_err(|error| node_failed(&NodeError::Corrupt { reason: error.to_string() }))?
    };
    if let Some(charge) = charge.map(Arc::new) {
        chunks.hold_with(|| Arc::clone(&charge));
    }

    let error = failure.map(|Failure { record, data_key, reason }| match key_error {
        Some((id, error)) if Some(id) == data_key => error,
        _ => {
            let reason = format!("stream {stream}, {}, record {record}: {reason}", shard.id);
            node_failed(&NodeError::Corrupt { reason })
        }
    });
    Ok((ReadRecords { epoch, chunks }, error))
}

/// In the order of their first use.
fn data_keys_of(stored: &Chunks) -> Vec<DataKeyId> {
    let chunks = stored.lists().iter().flat_map(ChunkList::chunks);
    let mut ids = Vec::new();
    for id in chunks.flat_map(|chunk| chunk.encrypted_records()).map_while(data_key_of) {
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    ids
}

/// `None` if even a refreshed catalog lacks the key.
async fn open_key(gateway: &Gateway, stream: StreamUid, id: DataKeyId) -> Result<Option<Arc<PlaintextKey>>, ApiError> {
    let look = || gateway.view.load().map.stream(stream).and_then(|map| map.data_key(id).cloned());
    if look().is_none() {
        gateway.refresh().await?;
    }
    let Some(wrapped) = look() else { return Ok(None) };
    let key = gateway.data_keys.open(&*gateway.options.kms, stream, &wrapped, &gateway.env).await;
    key.map(Some).map_err(|error| kms_failed(gateway, stream, &error))
}

/// A record that cannot be decrypted.
struct Failure {
    /// The bits of its counter.
    record: u64,
    data_key: Option<DataKeyId>,
    reason: DecryptError,
}

#[derive(Default)]
struct Decryptor {
    keys: BTreeMap<DataKeyId, Arc<PlaintextKey>>,
    /// Derived once for all records of one encryptor.
    record_keys: BTreeMap<RecordKeyId, RecordKey>,
}

impl Decryptor {
    /// Decrypts up to the first failure, and releases each list's ciphertext.
    fn all(mut self, stored: Chunks) -> (Chunks, Option<Failure>) {
        let mut plain = ChunksBuilder::default();
        for list in stored.into_lists() {
            for chunk in list.chunks() {
                let mut failure = None;
                let mut left = chunk.record_count() as u64;
                plain.push_decrypted(&chunk, |encrypted, out| {
                    left -= 1;
                    let record = chunk.last().bits() - left;
                    let fail = |reason| failure = Some(Failure { record, data_key: data_key_of(encrypted), reason });
                    self.decrypt(encrypted, out).map_err(fail).ok()
                });
                if failure.is_some() {
                    return (plain.finish(), failure);
                }
            }
        }
        (plain.finish(), None)
    }

    fn decrypt(&mut self, record: &[u8], out: &mut Vec<u8>) -> Result<usize, DecryptError> {
        let by = RecordKeyId::of(record)?;
        let key = self.keys.get(&by.data_key).ok_or(DecryptError::Corrupt)?;
        let derive = || RecordKey::derive(&key.data_key, by, key.bound_to);
        self.record_keys.entry(by).or_insert_with(derive).decrypt(record, out)
    }
}
