//! Server-side encryption: the operations that switch it, and the encryption and decryption of records.
//!
//! The layers below the gateway see only ciphertext. docs/internals/design/security.md#encryption-at-rest covers
//! switching, retries and limits.

mod data_keys;
mod decrypt;
mod encrypt;
mod kms_errors;
pub(crate) mod record_format;
mod rotation;
mod start_stream_encryption;
mod stop_stream_encryption;

pub(crate) use data_keys::DataKeys;
pub(crate) use decrypt::{decrypt_prefix, decrypt_records};
pub(crate) use encrypt::encrypt_records;
pub(crate) use start_stream_encryption::start_stream_encryption;
pub(crate) use stop_stream_encryption::stop_stream_encryption;
