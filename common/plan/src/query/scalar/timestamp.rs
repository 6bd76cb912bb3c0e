//! RFC 3339 timestamps as they appear in stored values. Values are in Unix nanoseconds.

use super::SECOND;
use common_model::calendar::CalendarDate;
use common_model::invariant::DebugUnwrap;
use jiff::Timestamp;
use std::fmt::Write as _;

/// The range of Unix seconds that fits in an `i64` of nanoseconds with any fraction.
const REPRESENTABLE_SECONDS: std::ops::Range<i64> = i64::MIN / SECOND..i64::MAX / SECOND;
const DATE_TIME_LEN: usize = "2006-01-02T15:04:05".len();

/// Parses `2006-01-02T15:04:05`, an optional fraction of up to nine digits, and then `Z`, `±hh:mm`, `±hhmm` or nothing
/// (UTC). A space may replace the `T`. Only such values count as times in queries: `jiff` accepts more.
pub fn parse_rfc3339(s: &str) -> Option<i64> {
    let (local, rest) = s.split_at_checked(DATE_TIME_LEN)?;
    let (fraction, offset) = split_zone(rest)?;
    let seconds = parse_seconds(local)?;
    let fraction = if fraction.is_empty() {
        0
    } else {
        parse_fraction(fraction.strip_prefix('.')?)?
    };
    seconds.checked_mul(SECOND)?.checked_sub(offset)?.checked_add(fraction)
}

/// Parses the ISO 8601 time in a URL parameter. Without an offset, it is in UTC.
pub fn parse_rfc3339_url_param(s: &str) -> Option<i64> {
    let (date, time) = s.split_once(['T', ' '])?;
    // An unencoded `+` of the offset has become a space.
    let text = format!("{date}T{}", time.replace(' ', "+"));
    let time: Timestamp = text.parse().or_else(|_| format!("{text}Z").parse()).ok()?;
    i64::try_from(time.as_nanosecond()).ok()
}

/// Parses exactly the format `2006-01-02T15:04:05.000Z`, which round-trips unchanged.
pub fn parse_iso8601(s: &str) -> Option<i64> {
    let (local, rest) = s.split_at_checked(DATE_TIME_LEN)?;
    let millis = rest
        .strip_prefix('.')?
        .strip_suffix('Z')
        .filter(|millis| millis.len() == 3)?;
    parse_seconds(local)?
        .checked_mul(SECOND)?
        .checked_add(parse_fraction(millis)?)
}

/// Formats Unix nanoseconds in UTC, with as many fractional digits as needed and `Z`.
pub fn format_rfc3339(ns: i64) -> String {
    let mut out = String::with_capacity("2006-01-02T15:04:05.000000000Z".len());
    write_rfc3339(ns, &mut out);
    out
}

/// Like [`format_rfc3339`], but truncates to whole seconds.
pub fn format_rfc3339_seconds(ns: i64) -> String {
    format_rfc3339(ns.saturating_sub(ns.rem_euclid(SECOND)))
}

/// Appends the output of [`format_rfc3339`].
pub fn write_rfc3339(ns: i64, out: &mut String) {
    // Writing to a String does not fail.
    let _ = write!(out, "{}", to_timestamp(ns));
}

/// Formats Unix nanoseconds in UTC, with exactly three fractional digits and `Z`. Truncates to milliseconds.
pub fn format_iso8601(ns: i64) -> String {
    format!("{:.3}", to_timestamp(ns))
}

fn to_timestamp(ns: i64) -> Timestamp {
    Timestamp::from_nanosecond(ns.into()).ok().debug_unwrap_or_default()
}

/// Parses `2006-01-02T15:04:05` as UTC and returns Unix seconds.
fn parse_seconds(s: &str) -> Option<i64> {
    let (date, clock) = s.split_once(['T', ' '])?;
    let mut date = date.splitn(3, '-');
    let year = parse_digits(date.next()?, 4)?;
    let month = parse_digits(date.next()?, 2)?;
    let day = parse_digits(date.next()?, 2)?;
    let mut clock = clock.splitn(3, ':');
    let h = parse_digits(clock.next()?, 2)?;
    let m = parse_digits(clock.next()?, 2)?;
    let s = parse_digits(clock.next()?, 2)?;
    let is_valid_time = h < 24 && m < 60 && s < 60;
    let seconds = CalendarDate::new(year, month, day)?.days() * 86_400 + h * 3_600 + m * 60 + s;
    (is_valid_time && REPRESENTABLE_SECONDS.contains(&seconds)).then_some(seconds)
}

/// Splits off the time zone. Returns the text before it and the zone's offset in nanoseconds.
fn split_zone(s: &str) -> Option<(&str, i64)> {
    if let Some(rest) = s.strip_suffix('Z') {
        return Some((rest, 0));
    }
    match s.rfind(['+', '-']) {
        None => Some((s, 0)),
        Some(sign_index) => {
            let (rest, zone) = s.split_at_checked(sign_index)?;
            Some((rest, parse_zone(zone)?))
        }
    }
}

/// Parses `±hh:mm`, or `±hhmm` as printed by `date +%z`, into nanoseconds.
pub fn parse_zone(s: &str) -> Option<i64> {
    let sign = if s.starts_with('-') { -1 } else { 1 };
    let digits = s.strip_prefix(['+', '-'])?;
    let (h, m) = digits.split_once(':').or_else(|| digits.split_at_checked(2))?;
    let h = parse_digits(h, 2)?;
    let m = parse_digits(m, 2)?;
    (h <= 24 && m < 60).then_some(sign * (h * 3_600 + m * 60) * SECOND)
}

/// Parses the digits after the dot into nanoseconds.
pub fn parse_fraction(s: &str) -> Option<i64> {
    let missing = u32::try_from(9usize.checked_sub(s.len())?).ok()?;
    Some(parse_digits(s, s.len())? * 10i64.pow(missing))
}

/// Parses exactly `length` decimal digits. At least one is required.
pub fn parse_digits(s: &str, length: usize) -> Option<i64> {
    let ok = s.len() == length && !s.is_empty() && s.bytes().all(|b| b.is_ascii_digit());
    ok.then(|| s.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_zones_and_fractions() {
        for (text, printed) in [
            ("2023-01-15T23:45:51Z", "2023-01-15T23:45:51Z"),
            ("2023-01-16T00:45:51.123-01:00", "2023-01-16T01:45:51.123Z"),
            ("2023-01-16 00:45:51.100+01:00", "2023-01-15T23:45:51.1Z"),
            ("2023-01-16T05:45:51.1+0530", "2023-01-16T00:15:51.1Z"),
            ("2023-01-16T00:45:51-0700", "2023-01-16T07:45:51Z"),
            ("1969-12-31T23:59:59.25", "1969-12-31T23:59:59.25Z"),
            ("1677-09-21T00:12:44Z", "1677-09-21T00:12:44Z"),
            ("2262-04-11T23:47:15.999999999Z", "2262-04-11T23:47:15.999999999Z"),
        ] {
            assert_eq!(parse_rfc3339(text).map(format_rfc3339).as_deref(), Some(printed));
            assert_eq!(parse_rfc3339_url_param(&text.replace('+', " ")), parse_rfc3339(text));
        }
    }

    #[test]
    fn rejects_invalid_timestamps() {
        for wrong in [
            "",
            "foobar",
            "2262-04-11T23:47:16Z",
            "2023-02-30T00:00:00Z",
            "2023-01-01T24:00:00Z",
            "2023-01-01T00:00:00+1:00",
            "2023-01-01T00:00:00+100",
            "2023-01-01T00:00:00+0160",
            "2023-01-01T00:00:00.Z",
            "2023-01-01T00:00:00.1234567890Z",
            "2023-01-01T00:00:00123Z",
            "й023-01-01T00:00:00Z",
        ] {
            assert_eq!(parse_rfc3339(wrong), None, "{wrong}");
        }
        assert_eq!(parse_iso8601("2023-01-16T00:45:51.123+01:00"), None);
        assert!(parse_iso8601("2023-01-16T00:45:51.123Z").is_some());
    }
}
