//! Parses the durations and sizes of all commands. Each option checks its own range.

use anabranch_types::limits::RETENTION_MAX;
use std::time::Duration;

/// The length of `1y`: 365.25 days.
const YEAR: Duration = Duration::from_hours(8_766);

/// Parses a duration such as `90s`, `1.5h` or `7D`. `M` means months. Among other capitals, as in `1H30M`, it could also
/// mean minutes, and is rejected.
pub fn duration(text: &str) -> Option<Duration> {
    let text = if has_capital_m(text) { text.to_owned() } else { text.to_ascii_lowercase() };
    humantime::parse_duration(text.trim()).ok()
}

pub(crate) fn has_capital_m(text: &str) -> bool {
    text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M")
}

/// Parses how long records or objects are kept. A year is the longest such period, 365 days.
///
/// # Errors
/// The rule that the text breaks.
pub fn retention(text: &str) -> Result<Duration, &'static str> {
    let span = duration(text).filter(|span| span.subsec_nanos() == 0);
    let span = span.ok_or("use a number with a unit, such as 48h or 7d, and no fraction of a second")?;
    Ok(if span == YEAR { RETENTION_MAX } else { span })
}

/// Parses whole seconds. A bare number is seconds, as in AWS's API.
pub(crate) fn any_seconds(text: &str) -> Result<u64, &'static str> {
    let with_unit = duration(text).filter(|span| span.subsec_nanos() == 0).map(|span| span.as_secs());
    text.trim().parse().ok().or(with_unit).ok_or("use whole seconds, such as 30, 30s or 5m")
}

/// Like [`any_seconds`], from `MIN` to `MAX`.
pub(crate) fn seconds<const MIN: u32, const MAX: u32>(text: &str) -> Result<u32, String> {
    let seconds = any_seconds(text).ok().and_then(|seconds| u32::try_from(seconds).ok());
    seconds
        .filter(|seconds| (MIN..=MAX).contains(seconds))
        .ok_or_else(|| format!("use whole seconds from {MIN} to {MAX}, such as 15s"))
}

/// Parses a number of bytes, rounded down. `GiB` and `Gi` are binary, and `GB` is decimal. `G` is rejected, because
/// tools disagree on its meaning.
pub fn size(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let power = |prefix: &u8| b"kmgtpe".iter().position(|known| known == prefix).map(|index| index as u32 + 1);
    let unit: u128 = match unit.as_bytes() {
        [] | [b'b'] => 1,
        [prefix, b'b'] => 1000_u128.pow(power(prefix)?),
        [prefix, b'i'] | [prefix, b'i', b'b'] => 1024_u128.pow(power(prefix)?),
        _ => return None,
    };

    let number = number.trim_end();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}").parse::<u128>().ok().filter(|_| !whole.is_empty())?;
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    u64::try_from(digits.checked_mul(unit)? / scale).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn a_size_has_a_binary_or_a_decimal_unit() {
        for text in ["53687091200", "53687091200B", "50GiB", "50 GiB", "50.0GiB", "50Gi", "50gib"] {
            assert_eq!(size(text), Some(50 << 30), "{text}");
        }
        assert_eq!((size("50GB"), size("1.5TiB")), (Some(50_000_000_000), Some(3 << 39)));
        for text in ["", "GiB", "50G", "-1GiB", "1,5GiB", "1.2.3GiB", ".+5GiB", "1e9", "16EiB"] {
            assert_eq!(size(text), None, "{text}");
        }
    }

    #[test]
    fn only_the_unit_m_depends_on_its_case() {
        for (text, seconds) in [("30", 30), ("30s", 30), ("7D", 604_800), ("1m", 60), ("1M", 2_630_016)] {
            assert_eq!(any_seconds(text), Ok(seconds), "{text}");
        }
        assert_eq!((duration("1H30M"), duration("30")), (None, None));
    }

    #[test]
    fn a_year_has_365_days_only_as_a_retention() {
        assert_eq!((retention("1y"), duration("1y")), (Ok(Duration::from_hours(365 * 24)), Some(YEAR)));
    }

    #[test]
    fn printed_values_are_read_back() {
        let random = SeededRandom::new(1);
        for shift in (1..64).cycle().take(3_000) {
            let number = random.u64() >> shift;
            let read = size(&crate::admin::text::size(number)).expect("a size");
            assert!(read.abs_diff(number) <= number / 20 + 1, "{number} is read as {read}");

            let span = Duration::from_millis(number);
            assert_eq!(duration(&humantime::format_duration(span).to_string()), Some(span));
        }
    }

    #[test]
    fn no_text_is_both_a_size_and_a_duration_or_panics() {
        let parts = ["1", "999999999999", ".", " ", "+", "é", "E", "M", "i", "B", "y"];
        for seed in 0..3_000 {
            let random = SeededRandom::new(seed);
            let text: String = (0..=seed % 6).map(|_| parts[random.u64() as usize % parts.len()]).collect();
            assert_eq!(size(&text).zip(duration(&text)), None, "{text}");
        }
    }
}
