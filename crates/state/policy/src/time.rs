//! Timestamps in policies: ISO 8601, or Unix seconds.
//!
//! Source: IAM user guide, date condition operators.

use anabranch_types::Timestamp;
use time::{Date, Month, UtcDateTime};

/// `2026-12-18T01:07:00Z`, with the fraction of the second left out.
pub(crate) fn print(instant: Timestamp) -> String {
    let at = UtcDateTime::from_unix_timestamp(instant.as_secs().cast_signed()).unwrap_or(UtcDateTime::MAX);
    let (year, month, day) = at.to_calendar_date();
    let (hour, minute, second) = at.as_hms();
    format!("{year:04}-{:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z", u8::from(month))
}

/// Parses `2026-12-18`, `2026-12-18T01:07Z`, `2026-12-18T01:07:00.5+01:00` or `1797556020` into Unix seconds. Fractions
/// are truncated.
pub(crate) fn parse(text: &str) -> Option<i64> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }
    let (date, time) = text.split_once('T').map_or((text, None), |(date, time)| (date, Some(time)));
    let [year, month, day] = numbers(date, '-', [4, 2, 2])?;
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = Date::from_calendar_date(year.try_into().ok()?, month, day.try_into().ok()?).ok()?;
    Some(date.midnight().as_utc().unix_timestamp() + time.map_or(Some(0), read_time)?)
}

/// Parses a time and its zone into seconds after midnight UTC.
fn read_time(text: &str) -> Option<i64> {
    let (time, ahead) = match text.strip_suffix('Z') {
        Some(time) => (time, 0),
        None => {
            let zone = text.rfind(['+', '-'])?;
            let [hours, minutes] = numbers(&text[zone + 1..], ':', [2, 2])?;
            let ahead = hours * 3600 + minutes * 60;
            (&text[..zone], if text[zone..].starts_with('+') { ahead } else { -ahead })
        }
    };
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let [hour, minute, second] = match numbers(time, ':', [2, 2, 2]) {
        Some(whole) => whole,
        None => numbers(time, ':', [2, 2]).map(|[hour, minute]| [hour, minute, 0])?,
    };
    let matches = hour < 24 && minute < 60 && second < 60 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    matches.then_some(hour * 3600 + minute * 60 + second - ahead)
}

/// Parses separated numbers with the given digit counts.
fn numbers<const N: usize>(text: &str, separator: char, digits: [usize; N]) -> Option<[i64; N]> {
    let mut parts = text.split(separator);
    let mut numbers = [0; N];
    for (number, digits) in numbers.iter_mut().zip(digits) {
        let part =
            parts.next().filter(|part| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_digit()))?;
        *number = part.parse().ok()?;
    }
    parts.next().is_none().then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn instants_are_read_in_every_form_that_policies_have() {
        let at = 1_797_556_020;
        for text in [
            "2026-12-18T01:07:00Z",
            "2026-12-18T01:07Z",
            "2026-12-18T01:07:00.999Z",
            "2026-12-18T02:37:00+01:30",
            "2026-12-17T23:07-02:00",
            "1797556020",
        ] {
            assert_eq!(parse(text), Some(at), "{text}");
        }
        assert_eq!(parse("2024-02-29"), Some(1_709_164_800));
        assert_eq!((parse("1970-01-01"), parse("1969-12-31")), (Some(0), Some(-86_400)));
    }

    #[test]
    fn invalid_timestamps_are_rejected() {
        for text in [
            "",
            "yesterday",
            "2023-02-29",
            "2026-13-01",
            "2026-1-01",
            "2026-12-18T",
            "2026-12-18T24:00Z",
            "2026-12-18T01:07",
            "2026-12-18T01:07:00.5xZ",
            "99999999999999999999",
            "2026-12-18T01:07+é",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_instant_reads_back_as_it_prints(seconds in 0u64..200_000_000_000) {
            prop_assert_eq!(parse(&print(Timestamp::from_millis(seconds * 1000 + 999))), Some(seconds as i64));
        }
    }
}
