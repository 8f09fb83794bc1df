//! Encrypts records for storage.

use super::data_keys::PlaintextKey;
use super::kms_errors::kms_failed;
use super::record_format::Encryptor;
use super::rotation;
use crate::gateway::Gateway;
use crate::records::route::IndexedRecord;
use anabranch_catalog::StreamMap;
use anabranch_cluster::PutRecordIn;
use anabranch_memory::{BudgetExhausted, Charge};
use anabranch_runtime::blocking;
use anabranch_service::{ApiError, ErrorCode, messages};
use anabranch_types::{ENCRYPTION_OVERHEAD_BYTES, Monotonic};
use bytes::Bytes;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::Arc;

/// The most bytes to encrypt or decrypt on an async task, about 0.1 ms of work or 2 ms with compression.
/// Larger batches go to a blocking thread.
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

    let bytes: usize = records.iter().map(|(_, record)| encrypted_bytes_max(record)).sum();
    // The ciphertext needs its own memory: callers such as produce streams keep the plaintext until the put completes.
    let charge = charge(gateway, bytes, deadline).await.map_err(messages::not_yet)?;

    let count = u32::try_from(records.len()).expect("a call has at most 500 records");
    let (encryptor, first) = key.take_numbers(count, random);
    let compresses = gateway.options.compresses_before_encryption;
    let work = move || encrypt_all(&encryptor, first, compresses, charge, records);
    if bytes <= IN_PLACE_BYTES_MAX {
        return Ok(work());
    }
    blocking(work).await.map_err(|error| {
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

fn encrypted_bytes_max(record: &PutRecordIn) -> usize {
    record.data.len() + key_of(record).len() + ENCRYPTION_OVERHEAD_BYTES
}

/// Encrypts into one buffer of the size of `charge`. The charge is released when the last record is dropped.
fn encrypt_all(
    encryptor: &Encryptor,
    first: u32,
    compresses: bool,
    charge: Charge,
    records: Vec<IndexedRecord>,
) -> Vec<IndexedRecord> {
    let encrypt = if compresses { Encryptor::compress_and_encrypt } else { Encryptor::encrypt };
    let mut buffer = Vec::with_capacity(charge.bytes());
    let mut lengths = Vec::with_capacity(records.len());
    for (number, (_, record)) in (first..).zip(&records) {
        let start = buffer.len();
        encrypt(encryptor, number, key_of(record), &record.data, &mut buffer);
        lengths.push(buffer.len() - start);
    }
    debug_assert!(buffer.len() <= charge.bytes(), "compression never lengthens a record");

    let mut buffer = charge.hold(Bytes::from(buffer));
    let encrypted = |((index, record), length): (IndexedRecord, usize)| {
        (index, PutRecordIn { hash_key: record.hash_key, partition_key: None, data: buffer.split_to(length) })
    };
    records.into_iter().zip(lengths).map(encrypted).collect()
}
