//! Errors about a stream's cap and protection.

use crate::error::{ApiError, ErrorCode};
use anabranch_types::{AccountId, StreamName};
use std::num::NonZeroU64;

pub fn stream_protected(stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "Stream {stream} under account {account} is protected from deletion, trimming and a shorter retention \
         period. An operator can run `anabranch stream protect {stream} --off`."
    );
    ApiError::new(ErrorCode::ResourceInUse, message)
}

pub fn stream_at_cap(stream: &StreamName, account: AccountId, cap: NonZeroU64) -> ApiError {
    let message = format!(
        "Stream {stream} under account {account} has reached its cap of {cap} stored bytes. Puts resume when records \
         expire or are trimmed, or when an operator raises the cap."
    );
    ApiError::new(ErrorCode::ProvisionedThroughputExceeded, message)
}

/// The same for a tiered stream, whose cap counts only local records.
pub fn tiered_stream_at_cap(stream: &StreamName, account: AccountId, cap: NonZeroU64) -> ApiError {
    let mut error = stream_at_cap(stream, account, cap);
    error.message += " They also resume when records move to the tier. If they do not, `anabranch health` shows why.";
    error
}
