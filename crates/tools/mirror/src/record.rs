//! A record whose data stays in base64 from the source to the target.

use anabranch_types::Timestamp;
use anyhow::Context;
use bytes::Bytes;
use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::SystemTime;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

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
    /// Whether a stream stores it encrypted. Its data here is always plain.
    pub is_encrypted: bool,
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

/// Accepts RFC 3339, and the shorter offsets that databases and `date` write.
pub(crate) fn parse_time(text: &str) -> anyhow::Result<SystemTime> {
    let parse = |text: &str| OffsetDateTime::parse(text, &Rfc3339).ok().map(SystemTime::from);
    let with_short_offset = || {
        let (time, offset) = text.split_at(text.rfind(['+', '-'])?);
        let (hours, minutes) = offset.split_at_checked("+01".len())?;
        parse(&format!("{time}{hours}:{}", if minutes.is_empty() { "00" } else { minutes }))
    };
    let time = humantime::parse_rfc3339(text).ok().or_else(|| parse(text)).or_else(with_short_offset);
    time.with_context(|| format!("\"{text:.40}\" is not a time with a zone, such as 2026-01-31T12:00:00Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_and_may_have_any_offset() {
        for time in ["T12:00:00.5Z", "T13:00:00.500+01:00", " 07:00:00.5-05", "T17:30:00.500000+0530"] {
            assert_eq!(millis(parse_time(&format!("1970-01-01{time}")).unwrap()), 43_200_500, "{time}");
        }
        for text in ["2026-01-31T12:00:00", "2026-01-31", "2026-01-31T12:00:00+1é", ""] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
