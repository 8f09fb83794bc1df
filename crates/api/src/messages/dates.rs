//! The date formats in AWS's messages.

use anabranch_types::Timestamp;

/// `Thu Jan 22 01:22:02 UTC 2015`, as Java's `Date` prints.
pub(super) fn java_date(at: Timestamp) -> String {
    const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let (seconds, days) = (at.as_secs() % 86_400, at.as_secs() / 86_400);
    let (year, month, day) = civil_from_days(days);
    format!(
        "{} {} {day:02} {:02}:{:02}:{:02} UTC {year}",
        DAYS[(days % 7) as usize],
        MONTHS[month - 1],
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// `2015-01-22T01:22:02Z`, as Java's `Instant` prints: with milliseconds where there are any.
pub(super) fn iso_date(at: Timestamp) -> String {
    let (seconds, (year, month, day)) = (at.as_secs() % 86_400, civil_from_days(at.as_secs() / 86_400));
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let date = format!("{year}-{month:02}-{day:02}T{hours:02}:{minutes:02}:{seconds:02}");
    match at.as_millis() % 1000 {
        0 => format!("{date}Z"),
        millis => format!("{date}.{millis:03}Z"),
    }
}

/// Year, month (from 1) and day (from 1) of the day `days` after 1970-01-01.
fn civil_from_days(mut days: u64) -> (u64, usize, u64) {
    // The calendar repeats every 400 years. Skip whole cycles, since clients can send any year.
    let mut year = 1970 + days / 146_097 * 400;
    days %= 146_097;
    loop {
        let length = if is_leap(year) { 366 } else { 365 };
        if days < length {
            break;
        }
        days -= length;
        year += 1;
    }
    let february = if is_leap(year) { 29 } else { 28 };
    let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let mut month = 1;
    for length in lengths {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    (year, month, days + 1)
}

const fn is_leap(year: u64) -> bool {
    year.is_multiple_of(4) && !year.is_multiple_of(100) || year.is_multiple_of(400)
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
