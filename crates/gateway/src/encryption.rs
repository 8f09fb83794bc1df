//! The encryption of streams: the operations that switch it, and how records are sealed on their way in
//! and opened on their way out.
//!
//! Everything below the gateway has sealed records only. What that means for switches, retries and limits:
//! docs/internals/adr/0013-encryption.md.

mod data_keys;
mod decrypt;
mod encrypt;
mod kms_errors;
mod record_format;
mod rotation;
mod start_stream_encryption;
mod stop_stream_encryption;

pub(crate) use data_keys::DataKeys;
pub(crate) use decrypt::decrypt_records;
pub(crate) use encrypt::encrypt_records;
pub(crate) use start_stream_encryption::start_stream_encryption;
pub(crate) use stop_stream_encryption::stop_stream_encryption;
