//! The record of a deleted stream.

use crate::codec::fields;
use anabranch_types::{AccountId, RequestId, StreamName};

/// Identifies the call that created a stream that is now deleted. A late retry of that call must not create the stream
/// again (I12).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeletedStream {
    pub account: AccountId,
    pub name: StreamName,
    pub request: RequestId,
}

fields!(DeletedStream { account, name, request });
