//! The identity by which a resent record is recognised (I13).

use std::time::Duration;

/// The longest time for which a group remembers a record's identity. Apply depends on this value, so changing it needs
/// a new command version.
pub const IDEMPOTENCE_WINDOW_MAX: Duration = Duration::from_secs(600);

/// One SDK call, or one writer of the gRPC API. It is a hash that includes the caller, so callers cannot choose it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriterId(pub u128);

/// A record's writer and number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordId {
    pub writer: WriterId,
    pub number: u64,
    /// The writer will not send a number below this one again. Not part of the identity.
    pub settled_below: u64,
}

impl RecordId {
    /// Splits `ids` into runs that differ only in their numbers.
    pub fn runs(ids: &[RecordId]) -> impl Iterator<Item = &[RecordId]> {
        ids.chunk_by(|one, next| (one.writer, one.settled_below) == (next.writer, next.settled_below))
    }
}
