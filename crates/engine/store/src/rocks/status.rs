//! Classifies RocksDB's errors. Its C API returns a status only as text, which starts with the status code.

/// A failed call of RocksDB. It displays as RocksDB's message.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Status {
    pub(super) message: String,
}

impl Status {
    /// A failure of the file system in a step that the store performs for RocksDB.
    pub(super) fn io(reason: &str) -> Self {
        Status { message: format!("IO error: {reason}") }
    }

    /// Whether RocksDB has found invalid bytes, such as a wrong checksum.
    pub(super) fn is_corruption(&self) -> bool {
        self.code() == Some("Corruption")
    }

    /// Whether the call has met corruption or an unreadable sector.
    pub(super) fn is_unreadable(&self) -> bool {
        self.is_corruption() || self.message.contains("Input/output error")
    }

    /// Whether an error of opening or scrubbing shows that stored data is unreadable or missing.
    pub(super) fn is_data_loss(&self) -> bool {
        self.is_unreadable() || self.message.contains("No such file or directory")
    }

    pub(super) fn is_disk_full(&self) -> bool {
        self.code() == Some("IO error") && self.message.contains("No space left on device")
    }

    fn code(&self) -> Option<&str> {
        self.message.split(':').next()
    }
}

impl From<rocksdb::Error> for Status {
    fn from(error: rocksdb::Error) -> Self {
        Status { message: error.into_string() }
    }
}
