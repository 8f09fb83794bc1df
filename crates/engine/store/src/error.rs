//! Errors of opening and using a store.

use std::path::PathBuf;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The bucket was never created or has been dropped.
    #[error("bucket {bucket} does not exist")]
    UnknownBucket { bucket: u32 },
    /// The disk has no space left.
    #[error("disk full during {operation}: {reason}")]
    DiskFull { operation: &'static str, reason: String },
    /// The data on disk differs from what was written.
    #[error("corrupt data found during {operation}: {reason}")]
    Corrupt { operation: &'static str, reason: String },
    /// Any other failure of RocksDB or the disk.
    #[error("{operation} failed: {reason}")]
    Engine { operation: &'static str, reason: String },
    /// An earlier write or flush failed. The store must be reopened and the log replayed.
    #[error("the store rejects writes after an earlier failure: {first}")]
    Failed { first: String },
}

/// A store could not be opened. Nothing in its directory was deleted (D8).
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Written by a newer build (D15).
    #[error("store in {dir} has format version {found}, this build opens versions up to {supported}")]
    NewerFormat {
        dir: PathBuf,
        /// The version on disk.
        found: u32,
        /// The newest version this build opens.
        supported: u32,
    },
    #[error("store in {dir} holds data but no format version")]
    MissingVersion { dir: PathBuf },
    #[error("{dir} holds SST files but no CURRENT file that names the manifest")]
    MissingManifest { dir: PathBuf },
    /// A column family is not recorded in the store's ledger.
    #[error("store in {dir} has an unknown column family {family}")]
    StrayFamily { dir: PathBuf, family: String },
    #[error("store in {dir} is missing column family {family} of bucket {bucket}")]
    MissingFamily {
        dir: PathBuf,
        bucket: u32,
        /// The name of the column family in RocksDB.
        family: String,
    },
    /// A ledger record or a memory checkpoint cannot be decoded.
    #[error("store in {dir} has a corrupt record: {what}")]
    CorruptRecord {
        dir: PathBuf,
        /// What is wrong with which record.
        what: String,
    },
    /// A file of the database is corrupt, unreadable or missing.
    #[error("store in {dir} is corrupt: {reason}")]
    Corrupt { dir: PathBuf, reason: String },
    /// RocksDB failed to open the directory for another reason.
    #[error("cannot open store in {dir}: {reason}")]
    Engine { dir: PathBuf, reason: String },
    /// RocksDB rejected the settings of the shared resources.
    #[error("cannot create the shared RocksDB resources: {reason}")]
    SharedResources { reason: String },
    /// The directory cannot be read or written.
    #[error("cannot open store in {dir}")]
    Io {
        dir: PathBuf,
        #[source]
        source: std::io::Error,
    },
}

impl OpenError {
    /// Whether stored data is corrupt or missing, so that neither a retry nor another build can open the store.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        !matches!(
            self,
            OpenError::NewerFormat { .. }
                | OpenError::Engine { .. }
                | OpenError::SharedResources { .. }
                | OpenError::Io { .. }
        )
    }
}
