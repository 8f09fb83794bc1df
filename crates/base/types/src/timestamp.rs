//! Wall-clock time as the protocol prints it: milliseconds since 1970-01-01 UTC.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The last millisecond of the year 9999, after which RFC 3339 has no dates.
const RFC3339_MILLIS_MAX: u64 = 253_402_300_799_999;

/// Milliseconds since the Unix epoch. Records' arrival times have this precision
/// (Source: AWS GetRecords, ApproximateArrivalTimestamp).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Timestamp(u64);

impl Timestamp {
    pub const EPOCH: Timestamp = Timestamp(0);

    /// `millis` since the Unix epoch.
    pub const fn from_millis(millis: u64) -> Self {
        Timestamp(millis)
    }

    /// Milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Whole seconds since the Unix epoch, rounded down.
    pub const fn as_secs(self) -> u64 {
        self.0 / 1000
    }

    /// Subtracts `span`, saturating at the epoch.
    pub const fn minus(self, span: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(span.as_millis() as u64))
    }

    /// This instant moved forward by `span`.
    pub const fn plus(self, span: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(span.as_millis() as u64))
    }

    /// Milliseconds from `earlier` to here, 0 when `earlier` is later.
    pub const fn millis_since(self, earlier: Timestamp) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Such as `2026-12-27T06:05:04.123Z`. A time after the year 9999 prints as the end of that year.
    pub fn to_rfc3339(self) -> String {
        humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(self.0.min(RFC3339_MILLIS_MAX))).to_string()
    }
}

impl From<SystemTime> for Timestamp {
    /// Rounds down. A time before the epoch becomes the epoch.
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(since.as_millis().try_into().unwrap_or(u64::MAX))
    }
}

impl fmt::Display for Timestamp {
    /// Seconds with three decimals, as AWS JSON prints times.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1000, self.0 % 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_prints_seconds_with_three_decimals() {
        assert_eq!(Timestamp::from_millis(1_742_000_000_045).to_string(), "1742000000.045");
    }

    #[test]
    fn every_time_prints_in_rfc_3339() {
        let print = |time: SystemTime| Timestamp::from(time).to_rfc3339();
        assert_eq!(print(UNIX_EPOCH + Duration::from_micros(1_742_000_000_045_999)), "2025-03-15T00:53:20.045Z");
        assert_eq!(print(UNIX_EPOCH - Duration::from_secs(1)), "1970-01-01T00:00:00.000Z");
        assert_eq!(print(UNIX_EPOCH + Duration::from_secs(1 << 60)), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn going_back_stops_at_the_epoch() {
        assert_eq!(Timestamp::from_millis(5).minus(Duration::from_secs(1)), Timestamp::EPOCH);
    }
}
