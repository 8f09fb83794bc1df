//! What the API model has and this server does not serve: refused by name, never ignored. A member is
//! served once its row is taken out of the table.

use crate::model::{Document, Fields};
use anabranch_api::{ApiError, messages};

struct Unsupported {
    /// A member at the top of a request; it means the same in every operation that has it.
    member: &'static str,
    /// Whether this value of it asks for what is not served.
    rejected: fn(&Document) -> bool,
    text: &'static str,
}

const TABLE: &[Unsupported] = &[
    Unsupported {
        member: "StreamId",
        rejected: always,
        text: "StreamId is not supported; name the stream with StreamName or StreamARN.",
    },
    Unsupported {
        member: "DryRun",
        rejected: |value| *value == Document::Boolean(true),
        text: "DryRun is not supported.",
    },
    Unsupported {
        member: "RecordDistributionStrategy",
        rejected: |value| *value == Document::Text("AUTO".to_owned()),
        text: "RecordDistributionStrategy AUTO is not supported; use USER_PARTITION_KEY.",
    },
];

fn always(_: &Document) -> bool {
    true
}

/// Whether there are values of `member` that are refused because they ask for what is not served.
#[cfg(any(test, feature = "bad-inputs"))]
pub(super) fn rejects(member: &str) -> bool {
    TABLE.iter().any(|row| row.member == member)
}

/// Looks for members that ask for what is not served.
///
/// # Errors
/// InvalidArgumentException that names the member.
pub(super) fn check(fields: &Fields) -> Result<(), ApiError> {
    match TABLE.iter().find(|row| fields.get(row.member).is_some_and(row.rejected)) {
        Some(row) => Err(messages::not_supported(row.text)),
        None => Ok(()),
    }
}
