//! Parses the times in queries and HTTP arguments: absolute times of any precision, Unix timestamps, and times relative
//! to now.

use super::{DAY, HOUR, MINUTE, SECOND, parse_digits, parse_duration, parse_float, parse_fraction, parse_zone};
use common_model::calendar::CalendarDate;
use common_plan::query::scalar::parse_unix_timestamp;

/// A point in time, with the end of the period that its text denotes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParsedTime {
    /// Unix nanoseconds.
    pub ns: i64,
    /// The last nanosecond of the unit that the text names: of the year for `2023`, of the day for `2023-04-25`. Equal
    /// to `ns` for exact times.
    pub last_ns: i64,
}

impl ParsedTime {
    fn exact(ns: i64) -> Self {
        Self { ns, last_ns: ns }
    }
}

/// Parses a time in one of these forms:
///
/// - `2023`, `2023-04`, ... `2023-04-25T22:45:59.123456789`, optionally with `Z`, `±hh:mm` or `±hhmm`. A space may
///   replace the `T`.
/// - Unix seconds, milliseconds, microseconds or nanoseconds, told apart by magnitude, optionally with a fraction or
///   exponent.
/// - `now`, `now-5m`, `-5m`, `5m`.
///
/// A time without a zone is interpreted as `zone_offset` nanoseconds east of UTC. Fractional seconds require an
/// explicit zone.
pub fn parse_time(s: &str, now: i64, zone_offset: i64) -> Option<ParsedTime> {
    if s == "now" {
        return Some(ParsedTime::exact(now));
    }
    let relative = s.starts_with('-') || s.starts_with("now") || s.ends_with(|c: char| c > '9' && c != 'Z');
    if relative {
        return parse_relative(s, now).map(ParsedTime::exact);
    }
    let (local, zone) = split_zone(s)?;
    if local.len() != 4 && !s.contains('-') {
        return i64::try_from(parse_unix_timestamp(s)?).ok().map(ParsedTime::exact);
    }
    if local.contains('.') && zone.is_none() {
        return None;
    }
    parse_absolute(local, zone.unwrap_or(zone_offset))
}

/// Parses `hh:mm`, up to `24:00`, as nanoseconds since midnight. `24:00` is the last nanosecond of the day.
pub fn parse_clock_time(s: &str) -> Option<i64> {
    let (h, m) = s.split_once(':')?;
    let h = parse_digits(h, 2)?;
    let m = parse_digits(m, 2)?;
    (h <= 24 && m < 60).then(|| (h * HOUR + m * MINUTE).min(DAY - 1))
}

/// Parses a duration and subtracts it from `now`. Its sign is ignored, and a number without a unit is in seconds.
fn parse_relative(s: &str, now: i64) -> Option<i64> {
    let ago = match s.strip_prefix("now") {
        Some(ago) => ago.strip_prefix('-')?,
        None => s.strip_prefix('-').unwrap_or(s),
    };
    let seconds = || parse_float(ago).map(|seconds| (seconds * SECOND as f64) as i64);
    let ago = parse_duration(ago).or_else(seconds)?;
    now.checked_sub(ago.checked_abs()?)
}

/// Splits a time into its local part and its zone offset, if it has one.
fn split_zone(s: &str) -> Option<(&str, Option<i64>)> {
    if let Some(local) = s.strip_suffix('Z') {
        return Some((local, Some(0)));
    }
    let last_sign = s.rfind(['+', '-']).and_then(|index| s.split_at_checked(index));
    match last_sign {
        // A month or day cannot match here: it has two digits, followed by a `T` or the end.
        Some((local, zone)) if matches!(zone.as_bytes(), [_, _, _, b':', _, _] | [_, _, _, b'0'..=b'9', _]) => {
            Some((local, Some(parse_zone(zone)?)))
        }
        _ => Some((s, None)),
    }
}

fn parse_absolute(local: &str, zone: i64) -> Option<ParsedTime> {
    let (whole, fraction) = match local.split_once('.') {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (local, None),
    };
    let (date, clock) = match whole.split_once(['T', ' ']) {
        Some((date, clock)) => (date, Some(clock)),
        None => (whole, None),
    };
    let (first, next) = parse_date(date, clock.is_some())?;
    let mut start = day_start_nanos(first, zone);
    let mut end = day_start_nanos(next, zone);
    if let Some(clock) = clock {
        let (offset, unit) = parse_clock(clock)?;
        start += i128::from(offset);
        end = start + i128::from(unit);
    }
    if let Some(fraction) = fraction {
        clock.filter(|clock| clock.len() == "15:04:05".len())?;
        start += i128::from(parse_fraction(fraction)?);
        end = start + if fraction.len() == 3 { 1_000_000 } else { 1 };
    }
    let last = i64::try_from(end - 1).unwrap_or(i64::MAX);
    Some(ParsedTime {
        ns: i64::try_from(start).ok()?,
        last_ns: last,
    })
}

/// Returns the first day of the period that `s` denotes, and the first day after it. A time of day requires a full
/// date.
fn parse_date(s: &str, needs_full_date: bool) -> Option<(CalendarDate, CalendarDate)> {
    let parts: Vec<&str> = s.split('-').collect();
    let (year, month, day) = match parts.as_slice() {
        [year] => (year, None, None),
        [year, month] => (year, Some(parse_digits(month, 2)?), None),
        [year, month, day] => (year, Some(parse_digits(month, 2)?), Some(parse_digits(day, 2)?)),
        _ => return None,
    };
    let year = parse_digits(year, 4)?;
    let first = CalendarDate::new(year, month.unwrap_or(1), day.unwrap_or(1))?;
    let next = match (month, day) {
        (_, Some(_)) => CalendarDate::from_days(first.days() + 1),
        _ if needs_full_date => return None,
        (Some(_), None) => first.next_month(),
        (None, None) if (1970..=2262).contains(&year) => CalendarDate::new(year + 1, 1, 1)?,
        (None, None) => return None,
    };
    Some((first, next))
}

/// Parses `15`, `15:04` or `15:04:05`. Returns the nanoseconds since midnight and the length of the smallest unit
/// given.
fn parse_clock(s: &str) -> Option<(i64, i64)> {
    let parts: Vec<&str> = s.split(':').collect();
    let (hour, minute, second, unit) = match parts.as_slice() {
        [hour] => (hour, 0, 0, HOUR),
        [hour, minute] => (hour, parse_digits(minute, 2)?, 0, MINUTE),
        [hour, minute, second] => (hour, parse_digits(minute, 2)?, parse_digits(second, 2)?, SECOND),
        _ => return None,
    };
    let hour = parse_digits(hour, 2)?;
    let is_valid = hour < 24 && minute < 60 && second < 60;
    is_valid.then_some((hour * HOUR + minute * MINUTE + second * SECOND, unit))
}

fn day_start_nanos(date: CalendarDate, zone: i64) -> i128 {
    i128::from(date.days()) * i128::from(DAY) - i128::from(zone)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::format_rfc3339;

    fn range(s: &str) -> (String, String) {
        let time = parse_time(s, 1_000_000_000_000_000_000, HOUR).expect(s);
        (format_rfc3339(time.ns), format_rfc3339(time.last_ns))
    }

    #[test]
    fn absolute_times_cover_their_unit() {
        for (text, first, last) in [
            ("2023Z", "2023-01-01T00:00:00Z", "2023-12-31T23:59:59.999999999Z"),
            ("2023-02:00", "2023-01-01T02:00:00Z", "2024-01-01T01:59:59.999999999Z"),
            (
                "2024-02+02:25",
                "2024-01-31T21:35:00Z",
                "2024-02-29T21:34:59.999999999Z",
            ),
            ("2023-04-25Z", "2023-04-25T00:00:00Z", "2023-04-25T23:59:59.999999999Z"),
            (
                "2023-04-25T22",
                "2023-04-25T21:00:00Z",
                "2023-04-25T21:59:59.999999999Z",
            ),
            (
                "2023-04-25T22:45Z",
                "2023-04-25T22:45:00Z",
                "2023-04-25T22:45:59.999999999Z",
            ),
            (
                "2023-04-25T22:45:59Z",
                "2023-04-25T22:45:59Z",
                "2023-04-25T22:45:59.999999999Z",
            ),
            (
                "2023-04-25T22:45:59.123Z",
                "2023-04-25T22:45:59.123Z",
                "2023-04-25T22:45:59.123999999Z",
            ),
            (
                "2023-04-25T22:45:59.1234-01:00",
                "2023-04-25T23:45:59.1234Z",
                "2023-04-25T23:45:59.1234Z",
            ),
            ("2262Z", "2262-01-01T00:00:00Z", "2262-04-11T23:47:16.854775807Z"),
        ] {
            assert_eq!(range(text), (first.to_owned(), last.to_owned()), "{text}");
        }
    }

    #[test]
    fn a_space_may_separate_date_and_time() {
        for text in ["2023-04-25 22:45Z", "2023-04-25 22", "2023-04-25 22:45:59.123-01:00"] {
            assert_eq!(range(text), range(&text.replace(' ', "T")), "{text}");
        }
    }

    #[test]
    fn zones_need_no_colon() {
        for local in [
            "2023",
            "2023-04",
            "2023-04-25",
            "2023-04-25T22",
            "2023-04-25 22:45:59.123",
        ] {
            for (zone, short) in [("+05:30", "+0530"), ("-07:00", "-0700"), ("Z", "+0000")] {
                assert_eq!(range(&format!("{local}{short}")), range(&format!("{local}{zone}")));
            }
        }
    }

    #[test]
    fn unix_times_of_any_unit() {
        for (text, ns) in [
            ("1562529662", 1_562_529_662_000_000_000),
            ("1562529662.678", 1_562_529_662_678_000_000),
            ("1562529662678", 1_562_529_662_678_000_000),
            ("1562529662678.5", 1_562_529_662_678_500_000),
            ("1562529662678901", 1_562_529_662_678_901_000),
            ("1562529662678901234", 1_562_529_662_678_901_234),
            ("1.562529662678e9", 1_562_529_662_678_000_000),
            ("1.5", 1_500_000_000),
        ] {
            assert_eq!(parse_time(text, 0, 0), Some(ParsedTime::exact(ns)), "{text}");
        }
    }

    #[test]
    fn relative_times() {
        let now = 1_000_000_000_000;
        for (text, ns) in [
            ("now", now),
            ("now-5m", now - 5 * MINUTE),
            ("-5m", now - 5 * MINUTE),
            ("5m", now - 5 * MINUTE),
            ("now-10", now - 10 * SECOND),
        ] {
            assert_eq!(parse_time(text, now, HOUR), Some(ParsedTime::exact(ns)), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for wrong in [
            "",
            "foo",
            "nowadays",
            "now+5m",
            "Z",
            "1969",
            "2263",
            "2023-13",
            "2023-02-30Z",
            "2023-04T10",
            "2023-01-02T04:05:06.789",
            "2023-01-02T04:05:06+12",
            "2023-01-02T24:00",
            "2023-ab",
            "234foo",
            "1e30",
            "1.",
            "12345Z",
            "0001-01-01Z",
            "2023-01-02T04:05.5Z",
            "2023-01-02  04:05",
            "2023-01 04:05",
        ] {
            assert_eq!(parse_time(wrong, 0, 0), None, "{wrong}");
        }
    }

    #[test]
    fn clock_times_end_with_the_day() {
        assert_eq!(parse_clock_time("24:00"), Some(DAY - 1));
        assert_eq!(parse_clock_time("10:20"), Some(10 * HOUR + 20 * MINUTE));
        assert_eq!(parse_clock_time("25:00").or(parse_clock_time("1:00")), None);
    }
}
