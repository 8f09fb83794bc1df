//! Request members that this server does not support. They are rejected by name, never ignored.

use crate::model::Fields;
use anabranch_service::{ApiError, messages};

struct Unsupported {
    /// A top-level member. It means the same in every operation that has it.
    member: &'static str,
    text: &'static str,
}

const TABLE: &[Unsupported] = &[
    Unsupported {
        member: "StreamId",
        text: "StreamId is not supported; name the stream with StreamName or StreamARN.",
    },
    Unsupported {
        member: "S3TablesDestinationConfiguration",
        text: "S3TablesDestinationConfiguration (Iceberg tables) is not supported; use S3DestinationConfiguration.",
    },
];

/// Whether `member` is rejected as unsupported.
#[cfg(any(test, feature = "bad-inputs"))]
pub(super) fn rejects(member: &str) -> bool {
    TABLE.iter().any(|row| row.member == member)
}

/// Rejects unsupported members.
///
/// # Errors
/// InvalidArgumentException that names the member.
pub(super) fn check(fields: &Fields) -> Result<(), ApiError> {
    match TABLE.iter().find(|row| fields.get(row.member).is_some()) {
        Some(row) => Err(messages::not_supported(row.text)),
        None => Ok(()),
    }
}
