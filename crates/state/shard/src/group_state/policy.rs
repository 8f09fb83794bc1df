//! The parameters of apply. They are replicated, so that every node and version uses the same values.

use crate::codec::{Malformed, Reader, Writer};
use anabranch_types::{Timestamp, limits};
use bytes::BufMut;
use std::time::Duration;

/// How a group rolls buckets, retains data and deduplicates requests. Set once, by `Init`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// The lowest age at which a bucket is closed. A long retention raises it.
    pub bucket_span: Duration,
    /// The smallest size of its chunks at which a bucket is closed. It grows with a group that has extents.
    pub bucket_bytes: u64,
    /// The longest retention of the first retention class. An unindexed bucket is kept for at least this long.
    pub retention_max: Duration,
    /// Maximum requests in the deduplication table. Four times as many are allowed from the last tenth of the window.
    pub requests_max: u32,
    /// The deduplication window, and the maximum age of a request when it is first applied.
    pub request_window: Duration,
    /// How far a gateway's clock may be ahead of the leader's.
    pub request_skew: Duration,
    /// Maximum bytes of the deduplication table, with the same allowance. A request's size grows with the shards it
    /// wrote to.
    pub requests_bytes_max: u64,
}

impl Default for Policy {
    fn default() -> Self {
        Policy {
            bucket_span: Duration::from_secs(3600),
            bucket_bytes: 1 << 30,
            retention_max: limits::RETENTION_DEFAULT,
            requests_max: 65_536,
            request_window: Duration::from_secs(300),
            request_skew: Duration::from_secs(10),
            requests_bytes_max: 4 << 20,
        }
    }
}

/// Buckets per longest retention, unless they fill up early. Keeps a one-year retention from creating thousands of
/// column families (docs/internals/design/storage.md#the-store).
const BUCKETS_PER_RETENTION: u32 = 24;

impl Policy {
    /// The age at which a bucket is closed, if the group has no extents and keeps records for `kept_for`.
    pub(crate) fn span_for(&self, kept_for: Duration) -> Duration {
        self.bucket_span.max(kept_for / BUCKETS_PER_RETENTION)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        write_span(out, self.bucket_span);
        out.put_u64(self.bucket_bytes);
        write_span(out, self.retention_max);
        out.put_u32(self.requests_max);
        write_span(out, self.request_window);
        write_span(out, self.request_skew);
        out.put_u64(self.requests_bytes_max);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Policy {
            bucket_span: read_span(reader, "bucket span")?,
            bucket_bytes: reader.u64("bucket bytes")?,
            retention_max: read_span(reader, "longest retention")?,
            requests_max: reader.u32("most requests")?,
            request_window: read_span(reader, "request window")?,
            request_skew: read_span(reader, "request skew")?,
            requests_bytes_max: reader.u64("most bytes of requests")?,
        })
    }
}

/// Writes whole milliseconds in 48 bits, saturating.
pub(crate) fn write_span(out: &mut Vec<u8>, span: Duration) {
    out.timestamp(Timestamp::EPOCH.plus(span));
}

pub(crate) fn read_span(reader: &mut Reader<'_>, what: &'static str) -> Result<Duration, Malformed> {
    reader.timestamp(what).map(|time| Duration::from_millis(time.as_millis()))
}
