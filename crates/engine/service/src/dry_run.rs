//! Requests that are checked, but not carried out.

use crate::{ApiError, ErrorCode, GetRecords, GetShardIterator, PutRecord, PutRecords, SubscribeToShard};

/// A request whose member `DryRun` is true.
#[derive(Debug)]
pub enum DryRun {
    GetRecords(GetRecords),
    GetShardIterator(GetShardIterator),
    PutRecord(PutRecord),
    PutRecords(PutRecords),
    SubscribeToShard(SubscribeToShard),
}

impl DryRun {
    /// The response if all checks pass. AWS's text is unknown.
    pub fn passed() -> ApiError {
        ApiError::new(ErrorCode::DryRunOperation, "The request would have succeeded, but DryRun is set.")
    }
}
