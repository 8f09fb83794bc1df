//! Seals records on their way in.

use super::data_keys::PlaintextKey;
use super::kms_errors::kms_failed;
use super::record_format::Encryptor;
use super::rotation;
use crate::gateway::Gateway;
use crate::records::route::IndexedRecord;
use anabranch_api::{ApiError, ErrorCode, messages};
use anabranch_catalog::StreamMap;
use anabranch_cluster::PutRecordIn;
use anabranch_runtime::{BudgetSpent, Charge, blocking};
use anabranch_types::SEAL_BYTES;
use bytes::Bytes;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Bytes that are sealed or opened between two awaits: a tenth of a millisecond's work. More is done where
/// it holds up nobody.
pub(super) const IN_PLACE_BYTES_MAX: usize = 256 << 10;

/// `records` as they are to be stored: sealed where the stream is encrypted, and else as they came. Each is
/// read and written once, and its partition key is inside.
///
/// # Errors
/// Those of the key service, when the stream's key is out of reach; `ServiceUnavailable` when there is no memory
/// for them until `deadline`. Nothing is written then.
pub(crate) async fn encrypt_records(
    gateway: &Gateway,
    map: &StreamMap,
    records: Vec<IndexedRecord>,
    deadline: Duration,
) -> Result<Vec<IndexedRecord>, ApiError> {
    let Some(active_key) = map.active_key() else { return Ok(records) };
    let stored = map.data_key(active_key.key).expect("check(): the active data key exists");
    let (kms, random) = (&*gateway.options.kms, &*gateway.env.random);
    let key = gateway.data_keys.open(kms, map.stream.uid, stored, &gateway.env).await;
    let key: Arc<PlaintextKey> = key.map_err(|error| kms_failed(gateway, map.stream.uid, &error))?;
    rotation::replace_when_old(gateway, &key, stored);
    let bytes: usize = records.iter().map(|(_, record)| encrypted_bytes(record)).sum();
    // Who has sent them may keep them as they came until they are answered, as produce streams do.
    let charge = charge(gateway, bytes, deadline).await.map_err(messages::not_yet)?;
    let count = u32::try_from(records.len()).expect("a call has at most 500 records");
    let (encryptor, first) = key.take_numbers(count, random);
    if bytes <= IN_PLACE_BYTES_MAX {
        return Ok(encrypt_all(&encryptor, first, charge, records));
    }
    let work = blocking(move || encrypt_all(&encryptor, first, charge, records));
    work.await.map_err(|error| {
        tracing::error!(%error, "failed to encrypt records");
        ApiError::new(ErrorCode::InternalFailure, messages::INTERNAL_FAILURE)
    })
}

/// Waits for memory: those that have it give it back when their groups have answered, and need no more until then.
async fn charge(gateway: &Gateway, bytes: usize, deadline: Duration) -> Result<Charge, BudgetSpent> {
    let left = deadline.saturating_sub(gateway.env.clock.monotonic());
    let charged = pin!(gateway.options.encryption_memory.charge_when_free(bytes));
    let timeout = pin!(gateway.env.sleep(left));
    match select(charged, timeout).await {
        Either::Left((charged, _)) => charged,
        Either::Right(_) => Err(BudgetSpent),
    }
}

fn key_of(record: &PutRecordIn) -> &[u8] {
    record.partition_key.as_ref().map_or(&[], |key| key.as_str().as_bytes())
}

fn encrypted_bytes(record: &PutRecordIn) -> usize {
    record.data.len() + key_of(record).len() + SEAL_BYTES
}

/// All of them in one piece of memory, as large as `charge`, which is given back with the last of them.
fn encrypt_all(encryptor: &Encryptor, first: u32, charge: Charge, records: Vec<IndexedRecord>) -> Vec<IndexedRecord> {
    let mut buffer = vec![0; charge.bytes()];
    let mut left = &mut buffer[..];
    for (number, (_, record)) in (first..).zip(&records) {
        let (own, rest) = left.split_at_mut(encrypted_bytes(record));
        encryptor.encrypt(number, key_of(record), &record.data, own);
        left = rest;
    }
    let mut buffer = charge.hold(Bytes::from(buffer));
    let encrypt = |(index, record): IndexedRecord| {
        let data = buffer.split_to(encrypted_bytes(&record));
        (index, PutRecordIn { hash_key: record.hash_key, partition_key: None, data })
    };
    records.into_iter().map(encrypt).collect()
}
