//! The date formats of SigV4 and HTTP. Both are UTC with whole seconds.
//!
//! `X-Amz-Date` uses the basic form of ISO 8601: `20130524T000000Z`. `Date` uses the IMF-fixdate of RFC 9110: `Fri, 24
//! May 2013 00:00:00 GMT`.

use anabranch_types::Timestamp;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};
use time::UtcDateTime;
use time::format_description::well_known::Rfc2822;
use time::format_description::{BorrowedFormatItem, parse_borrowed};

/// The end of the year 9999. Neither format can express a later time.
const SECONDS_MAX: u64 = 253_402_300_799;

static BASIC: LazyLock<Vec<BorrowedFormatItem<'static>>> =
    LazyLock::new(|| parse_borrowed::<2>("[year][month][day]T[hour][minute][second]Z").expect("the format is valid"));

/// Formats as `yyyymmddThhmmssZ`.
pub(crate) fn format_basic(instant: Timestamp) -> String {
    let at = UtcDateTime::UNIX_EPOCH + since_epoch(instant);
    at.format(&*BASIC).expect("a date and time has every component of the format")
}

/// Parses `yyyymmddThhmmssZ`. Returns `None` for an invalid date or one before 1970.
pub(crate) fn parse_basic(text: &str) -> Option<Timestamp> {
    // The library would accept a sign before the year.
    let at = UtcDateTime::parse(text, &*BASIC).ok().filter(|_| !text.starts_with('+'))?;
    timestamp(at)
}

/// Formats as IMF-fixdate. Source: RFC 9110, 5.6.7.
pub(crate) fn format_http(instant: Timestamp) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + since_epoch(instant))
}

/// Parses IMF-fixdate. Returns `None` for an invalid date or one before 1970.
///
/// It ignores the weekday, which `httpdate` would check.
pub(crate) fn parse_http(text: &str) -> Option<Timestamp> {
    let (_weekday, date) = text.split_once(", ").filter(|_| text.ends_with(" GMT"))?;
    timestamp(UtcDateTime::parse(date, &Rfc2822).ok()?)
}

fn since_epoch(instant: Timestamp) -> Duration {
    Duration::from_secs(instant.as_secs().min(SECONDS_MAX))
}

fn timestamp(at: UtcDateTime) -> Option<Timestamp> {
    u64::try_from(at.unix_timestamp()).ok().map(|seconds| Timestamp::from_millis(seconds * 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_instants_are_formatted_in_both_forms() {
        let instant = Timestamp::from_millis(784_111_777_000);
        assert_eq!(format_http(instant), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(format_basic(instant), "19941106T084937Z");
        assert_eq!(format_basic(Timestamp::EPOCH), "19700101T000000Z");
        assert_eq!(format_http(Timestamp::EPOCH), "Thu, 01 Jan 1970 00:00:00 GMT");
    }

    #[test]
    fn a_time_after_the_year_9999_is_formatted_as_its_end() {
        let instant = Timestamp::from_millis(u64::MAX);
        assert_eq!(format_http(instant), "Fri, 31 Dec 9999 23:59:59 GMT");
        assert_eq!(format_basic(instant), "99991231T235959Z");
    }

    #[test]
    fn a_wrong_weekday_is_ignored() {
        assert_eq!(parse_http("Mon, 06 Nov 1994 08:49:37 GMT"), Some(Timestamp::from_millis(784_111_777_000)));
    }

    #[test]
    fn days_of_five_centuries_round_trip() {
        const SECONDS_PER_DAY: u64 = 86_400;
        for day in (0..500 * 366).step_by(97) {
            let instant = Timestamp::from_millis((day * SECONDS_PER_DAY + day % SECONDS_PER_DAY) * 1000);
            assert_eq!(parse_basic(&format_basic(instant)), Some(instant), "day {day}");
            assert_eq!(parse_http(&format_http(instant)), Some(instant), "day {day}");
        }
    }

    #[test]
    fn invalid_dates_are_rejected() {
        for bad in [
            "",
            "20130524T000000",
            "20130524 000000Z",
            "20130230T000000Z",
            "20131301T000000Z",
            "20130524T240000Z",
            "20130524T006000Z",
            "19691231T235959Z",
            "2013052\u{661}T00000Z",
            "+0130524T000000Z",
            "+20130524T000000Z",
        ] {
            assert_eq!(parse_basic(bad), None, "{bad}");
        }
        for bad in
            ["a", "Sun, 06 Nov 1994 08:49:37 UTC", "Sun, 06 Now 1994 08:49:37 GMT", "Sun, 31 Feb 1994 08:49:37 GMT"]
        {
            assert_eq!(parse_http(bad), None, "{bad}");
        }
    }
}
