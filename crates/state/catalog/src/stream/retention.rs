//! The state of retention changes.
//!
//! docs/internals/design/retention.md#changing-the-period explains why the order of the steps never expires a record
//! early. The start of encryption is a change too. It keeps the period, and only sends its number to the groups.

use crate::codec::fields;
use crate::recent::with_recent_call;
use anabranch_types::{MapVersion, RequestId};
use std::time::Duration;

/// A stream's latest retention change and its recent calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionChanges {
    /// The id of the latest change, which is the first map version that contains it. 0 before the first.
    pub last: MapVersion,
    /// The period that is being sent to the stream's groups. The stream is `Updating` while this is set.
    pub pending: Option<Duration>,
    /// The latest calls, oldest first, for deduplication (I12). At most [`crate::limits::RECENT_SETTING_CALLS_MAX`].
    pub calls: Vec<RequestId>,
}

fields!(RetentionChanges { last, pending, calls });

impl Default for RetentionChanges {
    fn default() -> Self {
        RetentionChanges { last: MapVersion(0), pending: None, calls: Vec::new() }
    }
}

impl RetentionChanges {
    /// A copy with a new pending change.
    pub(crate) fn with(&self, change: MapVersion, retention: Duration, call: RequestId) -> Self {
        RetentionChanges { last: change, pending: Some(retention), calls: with_recent_call(&self.calls, call) }
    }
}
