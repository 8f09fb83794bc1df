//! Encrypts records for storage.

use super::data_keys::PlaintextKey;
use super::kms_errors::kms_failed;
use super::record_format::Encryptor;
use super::rotation;
use crate::gateway::Gateway;
use crate::records::route::IndexedRecord;
use anabranch_api::{ApiError, ErrorCode, messages};
use anabranch_catalog::StreamMap;
use anabranch_cluster::PutRecordIn;
use anabranch_runtime::{BudgetExhausted, Charge, blocking};
use anabranch_types::{ENCRYPTION_OVERHEAD_BYTES, Monotonic};
use bytes::Bytes;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::Arc;

/// The most bytes to encrypt or decrypt on an async task, about 0.1 ms of work. Larger batches go to a blocking thread.
pub(super) const IN_PLACE_BYTES_MAX: usize = 256 << 10;

/// Encrypts the data and partition key of `records` if the stream is encrypted, and otherwise returns them unchanged.
///
/// # Errors
/// A key service error if the stream's key is unavailable. `ServiceUnavailable` if no memory is free by `deadline`.
/// Nothing is written in either case.
pub(crate) async fn encrypt_records(
    gateway: &Gateway,
    map: &StreamMap,
    records: Vec<IndexedRecord>,
    deadline: Monotonic,
) -> Result<Vec<IndexedRecord>, ApiError> {
    let Some(active_key) = map.active_key() else { return Ok(records) };
    let stored = map.data_key(active_key.key).expect("check(): the active data key exists");
    let kms = &*gateway.options.kms;
    let random = &*gateway.env.random;
    let key = gateway.data_keys.open(kms, map.stream.uid, stored, &gateway.env).await;
    let key: Arc<PlaintextKey> = key.map_err(|error| kms_failed(gateway, map.stream.uid, &error))?;
    rotation::replace_when_old(gateway, &key, stored);
    let bytes: usize = records.iter().map(|(_, record)| encrypted_bytes(record)).sum();
    // The ciphertext needs its own memory: callers such as produce streams keep the plaintext until the put completes.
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

/// Waits for memory. This cannot deadlock: holders need no more, and release theirs when their groups respond.
async fn charge(gateway: &Gateway, bytes: usize, deadline: Monotonic) -> Result<Charge, BudgetExhausted> {
    let left = gateway.time_left(deadline);
    let charged = pin!(gateway.options.encryption_memory.charge_when_free(bytes));
    let timeout = pin!(gateway.env.sleep(left));
    match select(charged, timeout).await {
        Either::Left((charged, _)) => charged,
        Either::Right(_) => Err(BudgetExhausted),
    }
}

fn key_of(record: &PutRecordIn) -> &[u8] {
    record.borrowed().partition_key.unwrap_or_default()
}

fn encrypted_bytes(record: &PutRecordIn) -> usize {
    record.data.len() + key_of(record).len() + ENCRYPTION_OVERHEAD_BYTES
}

/// Encrypts into one buffer of the size of `charge`. The charge is released when the last record is dropped.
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
