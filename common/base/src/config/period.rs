//! A human-readable duration: `7d`, `12h`, `1h30m`, `250ms`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// A month has 31 days, as in VictoriaMetrics, so that a retention of one month covers every calendar month.
const MONTH: u64 = 31 * DAY;

/// Longer than any process runs, but short enough to add to the current time without overflow.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Units in milliseconds. `m` is a minute, `M` a month of 31 days, `y` a year of 365 days.
const UNITS: [(&str, u64); 8] = [
    ("ms", 1),
    ("s", SECOND),
    ("m", MINUTE),
    ("h", HOUR),
    ("d", DAY),
    ("w", 7 * DAY),
    ("M", MONTH),
    ("y", 365 * DAY),
];

/// A duration in whole milliseconds. Parsed from numbers (decimals allowed), each followed by one of `ms`, `s`, `m`
/// (minute), `h`, `d`, `w` or `y` (365 days), without spaces. A number without a unit is rejected, except for `0`. So is
/// `M` (31 days), which is easily typed for minutes. A setting that gives either a meaning uses its own parser
/// ([`Period::parse_retention`], [`Period::parse_months`], [`Period::parse_seconds`]).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, serde::Serialize, serde::Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Period {
    millis: u64,
}

/// The reason why a string is not a valid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeriodError {
    #[error("expected a duration: a number with one of the units ms, s, m (minutes), h, d, w or y, got {0:?}")]
    Malformed(String),
    #[error("M means months, which are only for retention: write {minutes} for minutes, or {months} for months")]
    Months { minutes: String, months: Period },
}

impl Period {
    pub const fn from_millis(millis: u64) -> Self {
        Self { millis }
    }

    pub const fn from_secs(seconds: u64) -> Self {
        Self {
            millis: seconds * SECOND,
        }
    }

    pub const fn from_days(days: u64) -> Self {
        Self { millis: days * DAY }
    }

    pub const fn as_duration(self) -> Duration {
        Duration::from_millis(self.millis)
    }

    pub const fn is_zero(self) -> bool {
        self.millis == 0
    }

    /// Converts the period to a time limit, where 0 means unlimited.
    pub const fn as_limit(self) -> Duration {
        match self.millis {
            0 => FOREVER,
            millis => Duration::from_millis(millis),
        }
    }

    /// Parses a retention, which may have the unit `M` for months.
    pub fn parse_retention(text: &str) -> Result<Self, PeriodError> {
        parse(text, None)
    }

    /// Parses a retention in which a number without a unit means months, like `-retentionPeriod` in VictoriaMetrics.
    pub fn parse_months(text: &str) -> Result<Self, PeriodError> {
        parse(text, Some(MONTH))
    }

    /// Parses a period in which a number without a unit means seconds.
    pub fn parse_seconds(text: &str) -> Result<Self, PeriodError> {
        parse_without_months(text, Some(SECOND))
    }
}

impl From<Period> for Duration {
    fn from(period: Period) -> Self {
        period.as_duration()
    }
}

impl FromStr for Period {
    type Err = PeriodError;

    fn from_str(text: &str) -> Result<Self, PeriodError> {
        parse_without_months(text, None)
    }
}

fn parse_without_months(text: &str, bare_unit: Option<u64>) -> Result<Period, PeriodError> {
    let period = parse(text, bare_unit)?;
    if text.contains('M') {
        return Err(PeriodError::Months {
            minutes: text.trim().replace('M', "m"),
            months: period,
        });
    }
    Ok(period)
}

fn parse(text: &str, bare_unit: Option<u64>) -> Result<Period, PeriodError> {
    let trimmed = text.trim();
    let millis = match parse_number(trimmed) {
        Some(number) => bare_unit
            .or((number == 0.0).then_some(1))
            .and_then(|unit| to_millis(number, unit)),
        None => parse_units(trimmed),
    };
    millis
        .map(Period::from_millis)
        .ok_or_else(|| PeriodError::Malformed(text.chars().take(80).collect()))
}

/// Parses one or more numbers, each with its unit.
fn parse_units(mut text: &str) -> Option<u64> {
    let mut total = 0u64;
    loop {
        let number_end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, rest) = text.split_at(number_end);
        let unit_end = rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len());
        let (unit, rest) = rest.split_at(unit_end);
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit)?;
        total = total.checked_add(to_millis(parse_number(number)?, *factor)?)?;
        if rest.is_empty() {
            return Some(total);
        }
        text = rest;
    }
}

/// Parses decimal digits with at most one point. Rejects the exponents, signs and special values that `f64` would
/// accept.
fn parse_number(text: &str) -> Option<f64> {
    text.bytes()
        .all(|b| b.is_ascii_digit() || b == b'.')
        .then(|| text.parse().ok())
        .flatten()
}

fn to_millis(number: f64, unit: u64) -> Option<u64> {
    let millis = (number * unit as f64).round();
    // Zero often disables a limit, so no other value is rounded to it.
    let is_too_small = millis == 0.0 && number > 0.0;
    // All times in the product fit in i64 nanoseconds, so apply the same bound here.
    (!is_too_small && millis < (i64::MAX / 1_000_000) as f64).then_some(millis as u64)
}

impl fmt::Display for Period {
    /// Uses descending units from days to milliseconds, such as `7d`, `1h30m` or `0s`. The output parses back to the
    /// same value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.millis == 0 {
            return f.write_str("0s");
        }
        let mut rest = self.millis;
        for (unit, factor) in [("d", DAY), ("h", HOUR), ("m", MINUTE), ("s", SECOND), ("ms", 1)] {
            if rest >= factor {
                write!(f, "{}{unit}", rest / factor)?;
                rest %= factor;
            }
        }
        Ok(())
    }
}

impl From<Period> for String {
    fn from(period: Period) -> Self {
        period.to_string()
    }
}

impl TryFrom<String> for Period {
    type Error = PeriodError;

    fn try_from(text: String) -> Result<Self, PeriodError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn units_add_up() {
        for (text, seconds) in [
            ("7d", 7 * 86_400),
            ("30d", 30 * 86_400),
            ("12h", 12 * 3_600),
            ("1w", 7 * 86_400),
            ("1y", 365 * 86_400),
            ("30m", 1_800),
            ("15s", 15),
            ("1h30m", 5_400),
            ("1.5h", 5_400),
            ("0", 0),
        ] {
            assert_eq!(text.parse::<Period>().unwrap(), Period::from_secs(seconds), "{text}");
        }
        assert_eq!(
            "250ms".parse::<Period>().unwrap().as_duration(),
            Duration::from_millis(250)
        );
    }

    #[test]
    fn bare_number_requires_a_default_unit() {
        assert!("3".parse::<Period>().is_err());
        assert_eq!(Period::parse_months("3").unwrap(), Period::from_days(93));
        assert_eq!(Period::parse_seconds("3").unwrap(), Period::from_secs(3));
        assert_eq!(Period::parse_months("36h").unwrap(), Period::from_secs(36 * 3_600));
    }

    #[test]
    fn months_are_only_for_retention() {
        assert_eq!(Period::parse_retention("2M"), Ok(Period::from_days(62)));
        assert_eq!(Period::parse_months("2M"), Ok(Period::from_days(62)));
        assert!(Period::parse_retention("2").is_err());
        for parsed in ["15M".parse(), Period::parse_seconds("15M"), "15M".to_owned().try_into()] {
            let message = parsed.unwrap_err().to_string();
            assert!(
                message.ends_with("write 15m for minutes, or 465d for months"),
                "{message}"
            );
        }
    }

    #[test]
    fn invalid_periods_are_rejected() {
        for text in [
            "",
            "d",
            "-1d",
            "1 d",
            "1x",
            "1d2",
            "1e3s",
            "inf",
            "NaN",
            "99999999999y",
            ".",
            "1D",
            "0.1ms",
            "é1d",
        ] {
            assert!(text.parse::<Period>().is_err(), "{text:?}");
            assert!(Period::parse_seconds(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn periods_print_in_descending_units() {
        assert_eq!(Period::from_days(14).to_string(), "14d");
        assert_eq!(Period::from_secs(5_400).to_string(), "1h30m");
        assert_eq!(Period::from_millis(1_250).to_string(), "1s250ms");
        assert_eq!(Period::default().to_string(), "0s");
    }

    proptest! {
        #[test]
        fn periods_round_trip_through_display(millis in 0u64..100 * 365 * DAY) {
            let period = Period::from_millis(millis);
            prop_assert_eq!(period.to_string().parse::<Period>(), Ok(period));
        }
    }
}
