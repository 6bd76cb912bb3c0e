//! Reads the times that users pass to any API or command.
//!
//! The APIs that vt serves disagree on the unit of a Unix timestamp, and users mix them up. The magnitude of a number
//! identifies its unit, so every API accepts all units. A number that is a plausible time in none of them is rejected,
//! because the query would silently cover the wrong range.

use super::{DAY, SECOND, format_rfc3339_seconds, parse_duration, parse_rfc3339_url_param};
use common_model::date::Date;
use common_model::pasted::trim_pasted;
use common_model::time::UnixNanos;

/// 1980-01-01. A timestamp with a digit too few or too many is earlier, as is a duration or a date without dashes.
const EARLIEST_PLAUSIBLE: i64 = 315_532_800 * SECOND;
/// The last second that fits in 32 bits, in 2106.
const LATEST_PLAUSIBLE: i64 = u32::MAX as i64 * SECOND;
/// Clients send 0 or 1 for "since the beginning", and Grafana's health check evaluates a query at second 4.
const PLACEHOLDERS: std::ops::Range<i64> = 0..10 * SECOND;
/// A client that mistakes seconds for milliseconds, or for a smaller unit, formats today as a time in this part of 1970.
const FORMATTED_IN_WRONG_UNIT: std::ops::Range<i64> = SECOND..365 * DAY;
const MAX_QUOTED_CHARS: usize = 80;

const FORMS: &str = "a time such as 2026-12-20T08:00:00Z, a date such as 2026-12-20, a Unix timestamp such as \
                     1797753600, or a relative time such as now-1h";

/// A parsed `start` or `end`. It keeps its form, so that a caller can resolve both against the same clock reading, or
/// reject relative times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeArgument {
    /// The first moment of a UTC day.
    Date(Date),
    /// RFC 3339 or a Unix timestamp.
    Timestamp(UnixNanos),
    /// An offset from now in nanoseconds: `now`, `now-1h` or `now+1h`. `1h`, `-1h` and `1h ago` are in the past.
    Relative(i64),
}

/// The purpose of a time, which decides whether an extreme value can be meant as "no bound".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeRole {
    /// The start of a range, or the evaluation time of a query. It may stand for "since the beginning".
    Start,
    /// The end of a range. It may stand for "forever".
    End,
    /// A time that cannot stand for a missing bound.
    Exact,
}

/// The reason why a string is not a usable time.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TimeError {
    #[error("expected {FORMS}, got {0:?}")]
    UnknownForm(String),
    #[error("{text:?} means {}, which is not a plausible time here; expected {FORMS}", format_rfc3339_seconds(*.nanos))]
    Implausible { text: String, nanos: i64 },
    #[error("the time range is empty, because a date as end excludes that day: to include it, specify the next day")]
    EndDateExcludesStart,
}

impl TimeArgument {
    /// Ignores surrounding whitespace and quotes.
    pub fn parse(text: &str, role: TimeRole) -> Result<Self, TimeError> {
        let text = trim_pasted(text);
        let excerpt = || text.chars().take(MAX_QUOTED_CHARS).collect();
        if let Ok(date) = text.parse::<Date>()
            && i64::try_from(date.start().0).is_ok()
        {
            return Ok(Self::Date(date));
        }
        let (nanos, is_plausible) = if let Some(nanos) = parse_signed_timestamp(text) {
            (nanos, role.accepts_number(nanos))
        } else if let Some(nanos) = parse_rfc3339_url_param(text) {
            (nanos, role.accepts_formatted(nanos))
        } else {
            let offset = parse_relative(text).ok_or_else(|| TimeError::UnknownForm(excerpt()))?;
            return Ok(Self::Relative(offset));
        };
        if !is_plausible {
            return Err(TimeError::Implausible { text: excerpt(), nanos });
        }
        Ok(Self::Timestamp(UnixNanos(nanos.max(0).cast_unsigned())))
    }

    /// Returns the absolute time, limited to the range that storage can represent.
    pub fn resolve(self, now: UnixNanos) -> UnixNanos {
        match self {
            Self::Date(date) => date.start(),
            Self::Timestamp(time) => time,
            Self::Relative(offset) => UnixNanos(now.0.saturating_add_signed(offset).min(i64::MAX.cast_unsigned())),
        }
    }
}

impl TimeRole {
    fn accepts_number(self, nanos: i64) -> bool {
        let is_unbounded = match self {
            // Prometheus clients send their minimum time. A small negative number is a duration without its unit.
            Self::Start => PLACEHOLDERS.contains(&nanos) || nanos <= -EARLIEST_PLAUSIBLE,
            Self::End => nanos > LATEST_PLAUSIBLE,
            Self::Exact => false,
        };
        is_unbounded || (EARLIEST_PLAUSIBLE..=LATEST_PLAUSIBLE).contains(&nanos)
    }

    fn accepts_formatted(self, nanos: i64) -> bool {
        match self {
            Self::Start => true,
            // The period before a very long range ends at its start, which may be the first moment of 1970.
            Self::End => nanos >= 0 && !FORMATTED_IN_WRONG_UNIT.contains(&nanos),
            Self::Exact => nanos >= EARLIEST_PLAUSIBLE,
        }
    }
}

/// Rejects a date as `end` if the range starts on that day. The user means the whole day, but would get none of it.
pub fn check_end_date(start: UnixNanos, end: Option<&str>) -> Result<(), TimeError> {
    match end.map(|text| TimeArgument::parse(text, TimeRole::End)) {
        Some(Ok(TimeArgument::Date(date))) if date == start.day() => Err(TimeError::EndDateExcludesStart),
        _ => Ok(()),
    }
}

/// Saturates at the limits of `i64`.
fn parse_signed_timestamp(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let nanos = i64::try_from(parse_unix_timestamp(digits)?).unwrap_or(i64::MAX);
    // A long run of nines means "forever", whatever unit its length suggests.
    let is_forever = digits.len() >= 10 && digits.bytes().all(|digit| digit == b'9');
    let nanos = if is_forever { i64::MAX } else { nanos };
    Some(if text.starts_with('-') { -nanos } else { nanos })
}

/// Parses a Unix timestamp with an optional fraction and exponent into nanoseconds. A number with up to 10 digits is in
/// seconds, with up to 13 in milliseconds, with up to 16 in microseconds, and otherwise in nanoseconds.
pub fn parse_unix_timestamp(text: &str) -> Option<u128> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    // An unencoded `+` has become a space.
    let exponent = usize::from(exponent.trim_start().parse::<u8>().ok()?);
    let (integer, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(integer) || !is_digits(fraction) {
        return None;
    }
    // Floats cannot hold nanoseconds, so the decimal point is moved in the text.
    let times_power_of_ten = |power: usize| format!("{integer}{fraction:0<power$.power$}").parse::<u128>().ok();
    let unit_digits = match times_power_of_ten(exponent)?.checked_ilog10().unwrap_or(0) {
        0..10 => 9,
        10..13 => 6,
        13..16 => 3,
        _ => 0,
    };
    times_power_of_ten(exponent + unit_digits)
}

fn parse_relative(text: &str) -> Option<i64> {
    let duration = |text: &str| parse_duration(&text.replace(' ', "")).filter(|nanos| *nanos >= 0);
    let Some(offset) = text.strip_prefix("now") else {
        let age = text.strip_suffix("ago").or(text.strip_prefix('-')).unwrap_or(text);
        return duration(age).map(|nanos| -nanos);
    };
    match offset.trim_start().strip_prefix('-') {
        Some(age) => duration(age).map(|nanos| -nanos),
        None if offset.is_empty() => Some(0),
        // An unencoded `+` has become a space.
        None => duration(offset.trim_start().strip_prefix('+').or(offset.strip_prefix(' '))?),
    }
}

#[cfg(test)]
mod tests {
    use super::TimeRole::{End, Exact, Start};
    use super::*;
    use proptest::prelude::*;

    /// 2027-01-15T08:00:00Z.
    const NOW: u64 = 1_800_000_000;

    fn read(text: &str, role: TimeRole) -> Result<UnixNanos, TimeError> {
        TimeArgument::parse(text, role).map(|time| time.resolve(UnixNanos::from_secs(NOW)))
    }

    #[test]
    fn parses_all_forms() {
        for (text, seconds) in [
            ("2027-01-15", NOW - 8 * 3_600),
            ("2027-01-15T08:00:00Z", NOW),
            ("2027-01-15 08:00:00", NOW),
            ("2027-01-15T09:00:00+01:00", NOW),
            ("2027-01-15T09:00:00 01:00", NOW),
            ("\"2027-01-15T08:00:00Z\"\r\n", NOW),
            (" '1800000000' ", NOW),
            ("+1800000000", NOW),
            ("1.8e+09", NOW),
            ("1.8e 09", NOW),
            ("1.8E12", NOW),
            ("now", NOW),
            ("now-1h30m", NOW - 5_400),
            ("now - 7d", NOW - 7 * 86_400),
            ("now+1m", NOW + 60),
            ("now 1m", NOW + 60),
            ("15m", NOW - 900),
            ("-15m", NOW - 900),
            ("15m ago", NOW - 900),
            ("now-100y", 0),
        ] {
            for role in [Start, End, Exact] {
                assert_eq!(read(text, role), Ok(UnixNanos::from_secs(seconds)), "{text}");
            }
        }
    }

    #[test]
    fn rejects_ambiguous_and_unrepresentable_times() {
        for text in [
            "",
            "-1",
            "-3600",
            "3600",
            "2027",
            "20270115",
            "202701150800",
            "20270115080000",
            "180000000",
            "18000000000",
            "1800000000.x",
            "1800000000.1234567890e",
            "1e255",
            "NaN",
            "now-",
            "now-5",
            "now--1h",
            "now-1M",
            "nowish",
            "2027-1-15",
            "2027-02-30",
            "1969-12-31",
            "2263-01-01",
            "9999-01-01",
        ] {
            for role in [Start, End, Exact] {
                assert!(read(text, role).is_err(), "{text} as {role:?}");
            }
        }
        let message = read("3600", End).unwrap_err().to_string();
        assert!(message.contains("means 1970-01-01T01:00:00Z"), "{message}");
    }

    #[test]
    fn extreme_values_are_only_valid_on_their_own_side_of_a_range() {
        let forever = i64::MAX.cast_unsigned();
        for (text, valid_role, nanos) in [
            ("0", Start, 0),
            ("4", Start, 4_000_000_000),
            ("-9223309901257974", Start, 0),
            ("1969-12-31T23:59:59Z", Start, 0),
            ("1970-01-21T20:00:00Z", Start, 1_800_000_000_000_000),
            ("9999999999", End, forever),
            ("99999999999", End, forever),
            ("18446744073709551615", End, forever),
        ] {
            for role in [Start, End, Exact] {
                let expected = (role == valid_role).then_some(UnixNanos(nanos));
                assert_eq!(read(text, role).ok(), expected, "{text} as {role:?}");
            }
        }
    }

    #[test]
    fn the_period_before_a_very_long_range_has_a_valid_end() {
        for (text, nanos) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1970-01-01T00:00:00.000000001Z", 1),
            ("1977-01-01T00:00:00Z", 220_924_800_000_000_000),
        ] {
            assert_eq!(read(text, End), Ok(UnixNanos(nanos)));
            assert!(read(text, Exact).is_err(), "{text}");
        }
        assert!(read("1970-01-01T00:00:01.8Z", End).is_err());
    }

    #[test]
    fn a_date_cannot_end_a_range_that_starts_on_that_day() {
        for (start, end, is_valid) in [
            ("2027-01-15", "2027-01-15", false),
            ("2027-01-15T08:00:00Z", "2027-01-15", false),
            ("2027-01-15", "2027-01-16", true),
            ("2027-01-15", "2027-01-15T00:00:00Z", true),
        ] {
            let result = check_end_date(read(start, Start).unwrap(), Some(end));
            assert_eq!(result.is_ok(), is_valid, "{start} to {end}");
        }
    }

    proptest! {
        #[test]
        fn a_timestamp_is_read_exactly_in_any_unit(nanos in EARLIEST_PLAUSIBLE..LATEST_PLAUSIBLE) {
            let mut forms = vec![(nanos.to_string(), nanos)];
            for digits in [3_usize, 6, 9] {
                let unit = 10_i64.pow(digits as u32);
                let (whole, fraction) = (nanos / unit, nanos % unit);
                forms.push((whole.to_string(), whole * unit));
                forms.push((format!("{whole}.{fraction:0digits$}"), nanos));
                forms.push((format!("{whole:e}"), whole * unit));
            }
            for (text, expected) in forms {
                prop_assert_eq!(read(&text, Exact), Ok(UnixNanos(expected.cast_unsigned())), "{}", text);
            }
        }
    }
}
