//! The times that users pass to vt's own APIs and commands. The APIs of other projects follow those projects' rules.

use super::{parse_duration, parse_rfc3339_url_param};
use common_model::date::Date;
use common_model::time::UnixNanos;
use std::time::Duration;

/// A parsed `start` or `end`. It keeps its form, so that a caller can resolve both against the same clock reading, or
/// reject relative times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeArgument {
    /// The first moment of a UTC day.
    Date(Date),
    /// RFC 3339 or Unix seconds.
    Timestamp(UnixNanos),
    /// `now` or `now-1h`.
    BeforeNow(Duration),
}

impl TimeArgument {
    /// The accepted forms, for error messages.
    pub const FORMS: &str = "a Unix timestamp in seconds, a date such as 2026-12-20, a time such as \
                             2026-12-20T08:00:00Z, or a relative time such as now-1h";

    /// Returns `None` for an unknown form, and for an absolute time that storage cannot represent.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "now" {
            return Some(Self::BeforeNow(Duration::ZERO));
        }
        if let Some(duration) = text.strip_prefix("now-") {
            let nanos = u64::try_from(parse_duration(duration)?).ok()?;
            return Some(Self::BeforeNow(Duration::from_nanos(nanos)));
        }
        // A timestamp in milliseconds overflows `u32`, so it is not mistaken for seconds.
        if let Ok(seconds) = text.parse::<u32>() {
            // A date without dashes would be a time in August 1970, and as a `start` it would select everything.
            if (20_000_101..=20_991_231).contains(&seconds) {
                return None;
            }
            return Some(Self::Timestamp(UnixNanos::from_secs(seconds.into())));
        }
        if let Ok(date) = text.parse::<Date>() {
            return i64::try_from(date.start().0).is_ok().then_some(Self::Date(date));
        }
        let nanos = u64::try_from(parse_rfc3339_url_param(text)?).ok()?;
        Some(Self::Timestamp(UnixNanos(nanos)))
    }

    /// Returns the absolute time. A relative time before 1970 becomes 0.
    pub fn resolve(self, now: UnixNanos) -> UnixNanos {
        match self {
            Self::Date(date) => date.start(),
            Self::Timestamp(time) => time,
            Self::BeforeNow(duration) => now.saturating_sub(duration),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-15T08:00:00Z.
    const NOW: u64 = 1_800_000_000;

    #[test]
    fn parses_all_forms() {
        for (text, seconds) in [
            ("2027-01-15", NOW - 8 * 3_600),
            ("2027-01-15T08:00:00Z", NOW),
            ("2027-01-15 08:00:00", NOW),
            ("2027-01-15T09:00:00+01:00", NOW),
            ("2027-01-15T09:00:00 01:00", NOW),
            ("1800000000", NOW),
            ("0", 0),
            ("now", NOW),
            ("now-1h30m", NOW - 5_400),
            ("now-7d", NOW - 7 * 86_400),
            ("now-100y", 0),
        ] {
            let time = TimeArgument::parse(text).expect(text);
            assert_eq!(
                time.resolve(UnixNanos::from_secs(NOW)),
                UnixNanos::from_secs(seconds),
                "{text}"
            );
        }
    }

    #[test]
    fn rejects_ambiguous_and_unrepresentable_times() {
        for text in [
            "",
            "1h",
            "-1",
            "now-",
            "now-5",
            "now--1h",
            "nowish",
            "2027-1-15",
            "2027-02-30",
            "20270115",
            "1800000000000",
            "1969-12-31",
            "1969-12-31T23:59:59Z",
            "2263-01-01",
            "9999-01-01",
        ] {
            assert_eq!(TimeArgument::parse(text), None, "{text}");
        }
    }
}
