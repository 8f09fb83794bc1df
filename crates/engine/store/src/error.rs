//! Errors of opening and using a store.

use std::path::PathBuf;

/// An operation on a store failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The bucket was never created or has been dropped.
    #[error("bucket {bucket} does not exist")]
    UnknownBucket {
        /// The bucket.
        bucket: u32,
    },
    /// The disk has no space left.
    #[error("disk full during {operation}: {reason}")]
    DiskFull {
        /// The failed operation.
        operation: &'static str,
        /// The underlying error.
        reason: String,
    },
    /// The data on disk differs from what was written.
    #[error("corrupt data found during {operation}: {reason}")]
    Corrupt {
        /// The failed operation.
        operation: &'static str,
        /// The underlying error.
        reason: String,
    },
    /// Any other failure of RocksDB or the disk.
    #[error("{operation} failed: {reason}")]
    Engine {
        /// The failed operation.
        operation: &'static str,
        /// The underlying error.
        reason: String,
    },
    /// An earlier write or flush failed. The store must be reopened and the log replayed.
    #[error("the store rejects writes after an earlier failure: {first}")]
    Failed {
        /// The first failure.
        first: String,
    },
}

/// A store could not be opened. Nothing in its directory was deleted (D8).
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Written by a newer build (D15).
    #[error("store in {dir} has format version {found}, this build opens versions up to {supported}")]
    NewerFormat {
        /// The store's directory.
        dir: PathBuf,
        /// The version on disk.
        found: u32,
        /// The newest version this build opens.
        supported: u32,
    },
    /// There is data but no format version.
    #[error("store in {dir} holds data but no format version")]
    MissingVersion {
        /// The store's directory.
        dir: PathBuf,
    },
    /// There are SST files but no manifest.
    #[error("{dir} holds SST files but no CURRENT file that names the manifest")]
    MissingManifest {
        /// The store's directory.
        dir: PathBuf,
    },
    /// A column family is not recorded in the store's ledger.
    #[error("store in {dir} has an unknown column family {family}")]
    StrayFamily {
        /// The store's directory.
        dir: PathBuf,
        /// The name of the column family.
        family: String,
    },
    /// The column family of a recorded bucket is missing.
    #[error("store in {dir} is missing column family {family} of bucket {bucket}")]
    MissingFamily {
        /// The store's directory.
        dir: PathBuf,
        /// The bucket.
        bucket: u32,
        /// The name of the column family in RocksDB.
        family: String,
    },
    /// A ledger record or a memory checkpoint cannot be decoded.
    #[error("store in {dir} has a corrupt record: {what}")]
    CorruptRecord {
        /// The store's directory.
        dir: PathBuf,
        /// What is wrong with which record.
        what: String,
    },
    /// A file of the database is corrupt, unreadable or missing.
    #[error("store in {dir} is corrupt: {reason}")]
    Corrupt {
        /// The store's directory.
        dir: PathBuf,
        /// The underlying error.
        reason: String,
    },
    /// RocksDB failed to open the directory for another reason.
    #[error("cannot open store in {dir}: {reason}")]
    Engine {
        /// The store's directory.
        dir: PathBuf,
        /// The underlying error.
        reason: String,
    },
    /// RocksDB rejected the settings of the shared resources.
    #[error("cannot create the shared RocksDB resources: {reason}")]
    SharedResources {
        /// The underlying error.
        reason: String,
    },
    /// The directory cannot be read or written.
    #[error("cannot open store in {dir}")]
    Io {
        /// The store's directory.
        dir: PathBuf,
        /// The I/O error.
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
