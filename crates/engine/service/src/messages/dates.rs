//! The date formats in AWS's messages.

use anabranch_types::Timestamp;
use std::time::Duration;
use time::UtcDateTime;

/// Dates and weekdays repeat every 400 years.
const CYCLE_SECONDS: u64 = 146_097 * 86_400;

/// `Thu Jan 22 01:22:02 UTC 2015`, as Java's `Date` prints.
pub(super) fn java_date(at: Timestamp) -> String {
    let (year, date) = year_and_date(at);
    let weekday = date.weekday().to_string();
    let month = date.month().to_string();
    let (hour, minute, second) = date.as_hms();
    format!("{weekday:.3} {month:.3} {:02} {hour:02}:{minute:02}:{second:02} UTC {year}", date.day())
}

/// `2015-01-22T01:22:02Z`, as Java's `Instant` prints: with milliseconds where there are any.
pub(super) fn iso_date(at: Timestamp) -> String {
    let (year, date) = year_and_date(at);
    let month = u8::from(date.month());
    let day = date.day();
    let (hour, minute, second) = date.as_hms();
    let date = format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}");
    match at.as_millis() % 1000 {
        0 => format!("{date}Z"),
        millis => format!("{date}.{millis:03}Z"),
    }
}

/// The year, and the same date and time in the first 400 years. Clients can send any year, but `time` ends at 9999.
fn year_and_date(at: Timestamp) -> (u64, UtcDateTime) {
    let date = UtcDateTime::UNIX_EPOCH + Duration::from_secs(at.as_secs() % CYCLE_SECONDS);
    (u64::from(date.year().unsigned_abs()) + at.as_secs() / CYCLE_SECONDS * 400, date)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_print_as_the_service_prints_them() {
        assert_eq!(java_date(Timestamp::from_millis(1_421_889_722_000)), "Thu Jan 22 01:22:02 UTC 2015");
        assert_eq!(java_date(Timestamp::from_millis(951_782_400_000)), "Tue Feb 29 00:00:00 UTC 2000");
    }

    #[test]
    fn instants_print_milliseconds_only_where_there_are_any() {
        assert_eq!(iso_date(Timestamp::from_millis(1_421_889_722_000)), "2015-01-22T01:22:02Z");
        assert_eq!(iso_date(Timestamp::from_millis(1_421_889_722_050)), "2015-01-22T01:22:02.050Z");
        assert_eq!(iso_date(Timestamp::from_millis(13_569_465_600_000)), "2400-01-01T00:00:00Z");
        assert!(iso_date(Timestamp::from_millis(u64::MAX)).starts_with("584556019-04-03T"), "and in no time");
    }
}
