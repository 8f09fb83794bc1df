//! Errors of requests and of opening the log.

use std::io;
use std::path::PathBuf;

use anabranch_types::DATA_LOSS_REMEDY;

use crate::entry::Quarantine;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// A write or sync failed. The log is unusable and the process must exit. Whether outstanding requests are durable
    /// is unknown until the next open.
    #[error("the log is poisoned: {0}")]
    Poisoned(String),
    /// There is no space for another segment. Nothing was changed. Retry after a purge or when the disk has space.
    #[error("the log is full: {0}")]
    Full(String),
    /// The bytes on disk differ from what was written. They are not served.
    #[error("{file} is corrupt at byte {position}: {reason}")]
    Corrupt {
        /// Name of the file in the log's directory.
        file: String,
        /// The byte offset in the file.
        position: u64,
        reason: String,
    },
    /// The group was found corrupt when the log was opened.
    #[error("{0}")]
    Quarantined(Box<Quarantine>),
    #[error("index {index} is purged; the first available index is {first}")]
    Purged {
        index: u64,
        /// The first index that can be read.
        first: u64,
    },
    /// An entry, vote or request larger than the options allow.
    #[error("{bytes} bytes exceed the limit of {bytes_max}")]
    TooLarge {
        /// The requested size.
        bytes: u64,
        bytes_max: u64,
    },
    /// A disk read failed.
    #[error("cannot read {file} at byte {position}: {reason}")]
    Unreadable {
        /// Name of the file in the log's directory.
        file: String,
        /// The byte offset in the file.
        position: u64,
        /// The I/O error.
        reason: String,
    },
    #[error("the log is closed")]
    Closed,
}

/// Why a log could not be opened. A failed attempt loses no durable data.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed or has no space for the first segments. A failed read is never treated as the end of the log.
    #[error("cannot {action} {path}")]
    Io {
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Written by a newer program (D15).
    #[error("{path} has log format {found}, but this build supports up to {known}; run a newer build")]
    NewerFormat {
        path: PathBuf,
        found: u16,
        /// The newest format that this build supports.
        known: u16,
    },
    /// No segment has a readable header, so nothing can be verified.
    #[error(
        "{path} has no readable header, nor has any other segment. The file is kept. To recover, \
         {DATA_LOSS_REMEDY}"
    )]
    NoHeader { path: PathBuf },
    /// The options contradict each other.
    #[error("invalid log options: {0}")]
    Options(&'static str),
}
