//! Decrypts records for readers.

use super::data_keys::PlaintextKey;
use super::encrypt::IN_PLACE_BYTES_MAX;
use super::kms_errors::kms_failed;
use super::record_format::{DecryptError, RecordKey, RecordKeyId, plaintext_bytes};
use crate::gateway::Gateway;
use crate::resolve::node_failed;
use anabranch_api::{ApiError, ReadRecords, Record};
use anabranch_catalog::{Shard, StreamKey};
use anabranch_cluster::{NodeError, ReadReply, RecordOut};
use anabranch_runtime::{BudgetExhausted, Holder, MemoryBudget, blocking, response_cost};
use anabranch_types::{Counter, DataKeyId, SequenceNumber, StreamUid};
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Decrypted records share buffers of about this size, which keeps allocations few and limits the data that is held
/// twice.
const CHUNK_BYTES: usize = 64 << 10;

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
    let chunks = std::mem::take(&mut reply.records);
    if !chunks.has_encrypted() {
        return Ok(ReadRecords::Packed { epoch: shard.epoch(), chunks });
    }

    let records = chunks.into_records()?.collect();
    let (decrypted, failure) = decrypt_prefix(gateway, stream, shard, holder, records).await?;
    let Some(error) = failure else { return Ok(ReadRecords::Unpacked(decrypted)) };
    let Some(last) = decrypted.last() else { return Err(error) };

    reply.next = last.sequence_number.counter.next();
    reply.ended = false;
    reply.millis_behind_latest = reply.millis_behind_latest.max(1);
    Ok(ReadRecords::Unpacked(decrypted))
}

/// Returns the records before the first that cannot be decrypted, and the error of that one.
pub(crate) async fn decrypt_prefix(
    gateway: &Gateway,
    stream: StreamUid,
    shard: &Shard,
    holder: Option<Holder>,
    mut records: Vec<RecordOut>,
) -> Result<(Vec<Record>, Option<ApiError>), ApiError> {
    let mut keys = BTreeMap::new();
    let mut key_error = None;
    for (index, record) in records.iter().enumerate() {
        if let Err(error) = find_key(gateway, stream, shard, record, &mut keys).await {
            key_error = Some((index, error));
            break;
        }
    }
    let key_error = key_error.map(|(index, error)| {
        records.truncate(index);
        error
    });

    let (decrypted, failure) =
        decrypt_all(holder.map(|holder| gateway.options.memory.of(holder)), shard, keys, records).await?;
    let failure = failure.map(|failure| match failure {
        DecryptFailure::NoMemory(spent) => crate::resolve::read_failed(&spent.into()),
        DecryptFailure::Corrupt { counter, reason } => corrupt(stream, shard, counter, reason),
    });
    Ok((decrypted, failure.or(key_error)))
}

/// If `record` is encrypted, adds its key to `keys`.
async fn find_key(
    gateway: &Gateway,
    stream: StreamUid,
    shard: &Shard,
    record: &RecordOut,
    keys: &mut BTreeMap<DataKeyId, Arc<PlaintextKey>>,
) -> Result<(), ApiError> {
    if record.partition_key.is_some() {
        return Ok(());
    }
    let by = RecordKeyId::of(&record.data).map_err(|reason| corrupt(stream, shard, record.counter, reason))?;
    if keys.contains_key(&by.data_key) {
        return Ok(());
    }

    let stored = stored_key(gateway, stream, by.data_key).await?;
    let stored = stored.ok_or_else(|| corrupt(stream, shard, record.counter, DecryptError::Corrupt))?;
    let key = gateway.data_keys.open(&*gateway.options.kms, stream, &stored, &gateway.env).await;
    keys.insert(by.data_key, key.map_err(|error| kms_failed(gateway, stream, &error))?);
    Ok(())
}

/// Decrypts records up to the first failure, and also returns that failure.
async fn decrypt_all(
    memory: Option<MemoryBudget>,
    shard: &Shard,
    keys: BTreeMap<DataKeyId, Arc<PlaintextKey>>,
    records: Vec<RecordOut>,
) -> Result<(Vec<Record>, Option<DecryptFailure>), ApiError> {
    let decryptor = Decryptor { shard: *shard, keys, record_keys: HashMap::new(), memory };
    let encrypted = records.iter().filter(|record| record.partition_key.is_none());
    if encrypted.map(plaintext_len).sum::<usize>() <= IN_PLACE_BYTES_MAX {
        return Ok(decryptor.all(records));
    }
    let work = blocking(move || decryptor.all(records)).await;
    work.map_err(|error| node_failed(&NodeError::Corrupt { reason: error.to_string() }))
}

/// Finds a wrapped data key in the catalog, and refreshes the view on a miss.
async fn stored_key(gateway: &Gateway, stream: StreamUid, id: DataKeyId) -> Result<Option<StreamKey>, ApiError> {
    let look = || gateway.view.load().map.stream(stream).and_then(|map| map.data_key(id).cloned());
    match look() {
        Some(key) => Ok(Some(key)),
        None => gateway.refresh().await.map(|()| look()),
    }
}

fn corrupt(stream: StreamUid, shard: &Shard, counter: Counter, reason: DecryptError) -> ApiError {
    let reason = format!("stream {stream}, {}, record {}: {reason}", shard.id, counter.bits());
    node_failed(&NodeError::Corrupt { reason })
}

/// Why a record cannot be returned.
enum DecryptFailure {
    NoMemory(BudgetExhausted),
    Corrupt { counter: Counter, reason: DecryptError },
}

struct Decryptor {
    shard: Shard,
    keys: BTreeMap<DataKeyId, Arc<PlaintextKey>>,
    /// Derived once for all records of one encryptor.
    record_keys: HashMap<RecordKeyId, RecordKey>,
    memory: Option<MemoryBudget>,
}

impl Decryptor {
    /// Decrypts chunk by chunk up to the first failure, and releases each chunk's ciphertext.
    fn all(mut self, records: Vec<RecordOut>) -> (Vec<Record>, Option<DecryptFailure>) {
        let mut readable = Vec::with_capacity(records.len());
        let mut records = records.into_iter();
        while !records.as_slice().is_empty() {
            let mut bytes = 0;
            let chunk: Vec<RecordOut> = std::iter::from_fn(|| {
                let record = if bytes < CHUNK_BYTES { records.next() } else { None };
                bytes += record.as_ref().filter(|record| record.partition_key.is_none()).map_or(0, plaintext_len);
                record
            })
            .collect();
            if let Err(failure) = self.chunk(chunk, bytes, &mut readable) {
                return (readable, Some(failure));
            }
        }
        (readable, None)
    }

    fn chunk(
        &mut self,
        mut chunk: Vec<RecordOut>,
        bytes: usize,
        readable: &mut Vec<Record>,
    ) -> Result<(), DecryptFailure> {
        let charge = self.memory.as_ref().map(|memory| memory.charge(response_cost(bytes))).transpose();
        let charge = charge.map_err(DecryptFailure::NoMemory)?;
        let mut decrypted = Vec::with_capacity(bytes);
        let mut ranges = Vec::new();
        let mut corruption = None;
        for (index, record) in chunk.iter().enumerate().filter(|(_, record)| record.partition_key.is_none()) {
            let data_start = decrypted.len();
            match self.decrypt(&record.data, &mut decrypted) {
                Ok(data_bytes) => {
                    let key_start = data_start + data_bytes;
                    ranges.push((data_start..key_start, key_start..decrypted.len()));
                }
                Err(reason) => {
                    corruption = Some((index, DecryptFailure::Corrupt { counter: record.counter, reason }));
                    break;
                }
            }
        }
        let corruption = corruption.map(|(index, failure)| {
            chunk.truncate(index);
            failure
        });

        let decrypted = charge.into_iter().fold(Bytes::from(decrypted), |bytes, charge| charge.hold(bytes));
        let mut ranges = ranges.into_iter();
        readable.extend(chunk.into_iter().map(|record| {
            let index = if record.partition_key.is_none() { ranges.next() } else { None };
            let decrypted = index.map(|(data, key)| (decrypted.slice(data), decrypted.slice(key)));
            to_record(&self.shard, record, decrypted)
        }));
        corruption.map_or(Ok(()), Err)
    }

    fn decrypt(&mut self, record: &[u8], out: &mut Vec<u8>) -> Result<usize, DecryptError> {
        let by = RecordKeyId::of(record)?;
        let keys = &self.keys;
        let record_key = self.record_keys.entry(by).or_insert_with(|| {
            let key = keys.get(&by.data_key).expect("find_key ran for every encrypted record");
            RecordKey::derive(&key.data_key, by, key.bound_to)
        });
        record_key.decrypt(record, out)
    }
}

/// Builds the API record. `decrypted` holds the data and partition key of an encrypted record.
fn to_record(shard: &Shard, record: RecordOut, decrypted: Option<(Bytes, Bytes)>) -> Record {
    let is_encrypted = decrypted.is_some();
    let plain = record.partition_key.map(|key| (record.data, key));
    let (data, partition_key) = decrypted.or(plain).expect("every encrypted record was decrypted");
    let sequence_number = SequenceNumber::of_record(shard.epoch(), record.counter, record.arrival);
    Record { sequence_number, arrival: record.arrival, data, partition_key, is_encrypted }
}

fn plaintext_len(record: &RecordOut) -> usize {
    plaintext_bytes(&record.data)
}
