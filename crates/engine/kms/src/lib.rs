//! Master keys, which wrap the data keys of encrypted streams.
//!
//! Start with the [`Kms`] trait, which [`KeyFile`] implements. This crate does not encrypt records (see
//! `gateway/src/encryption`) or store wrapped data keys (see the catalog).

mod data_key;
mod key_file;
mod kms;
mod master_key;
mod no_keys;

pub use data_key::DataKey;
pub use key_file::{KeyFile, KeyFileError};
pub use kms::{Kms, KmsError};
pub use master_key::MasterKeys;
pub use no_keys::NoKeys;
