//! A record whose data stays in base64 from the source to the target.

use anabranch_types::Timestamp;
use bytes::Bytes;
use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::SystemTime;

/// The start of KPL's magic bytes, in base64.
const AGGREGATE_PREFIX: &[u8] = b"84maw";
pub(crate) const BATCH_RECORDS_MAX: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    pub number: String,
    pub arrival_ms: u64,
    pub key: Option<String>,
    /// Contains nothing that JSON escapes.
    pub base64: Bytes,
}

impl Record {
    /// The target requires a key. A record of an AUTO stream may lack one, and then has no order to keep.
    pub fn target_key(&self) -> &str {
        self.key.as_deref().filter(|key| !key.is_empty()).unwrap_or(&self.number)
    }

    pub fn is_aggregate(&self) -> bool {
        self.base64.starts_with(AGGREGATE_PREFIX)
    }

    pub fn data_bytes(&self) -> usize {
        let padding = self.base64.iter().rev().take_while(|byte| **byte == b'=').count();
        (self.base64.len() - padding) * 3 / 4
    }

    /// Equal for a record and its copy. It is never stored.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.target_key(), &self.base64).hash(&mut hasher);
        hasher.finish()
    }
}

/// Compares decimal sequence numbers of any length.
pub(crate) fn order(a: &str, b: &str) -> Ordering {
    (a.len(), a).cmp(&(b.len(), b))
}

pub(crate) fn millis(time: SystemTime) -> u64 {
    Timestamp::from(time).as_millis()
}

pub(crate) fn rfc3339(ms: u64) -> String {
    Timestamp::from_millis(ms).to_rfc3339()
}
