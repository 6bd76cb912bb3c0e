//! Parsing and formatting of day numbers as ISO 8601 dates.

use crate::calendar;
use std::fmt;
use std::str::FromStr;

/// A UTC day, stored as days since 1970-01-01 and formatted like `2026-12-20`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Date(pub u32);

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = calendar::CalendarDate::from_days(self.0.into());
        write!(f, "{:04}-{:02}-{:02}", date.year, date.month, date.day)
    }
}

/// The string is not a valid date.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected a date in 1970 or later, such as 2026-12-20, got {0:?}")]
pub struct DateError(String);

impl FromStr for Date {
    type Err = DateError;

    fn from_str(text: &str) -> Result<Self, DateError> {
        let parts: Option<Vec<i64>> = text.split('-').map(|part| part.parse().ok()).collect();
        let date = match parts.as_deref() {
            Some(&[year @ 0..=9999, month, day]) => calendar::CalendarDate::new(year, month, day),
            _ => None,
        };
        let date = date.and_then(|date| u32::try_from(date.days()).ok()).map(Self);
        // Accept only the canonical form: other spellings are usually mistakes.
        let date = date.filter(|date| date.to_string() == text);
        date.ok_or_else(|| DateError(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_round_trip() {
        for (day, text) in [
            (0, "1970-01-01"),
            (11_016, "2000-02-29"),
            (19_782, "2024-02-29"),
            (19_783, "2024-03-01"),
            (20_807, "2026-12-20"),
        ] {
            assert_eq!((Date(day).to_string(), text.parse()), (text.to_owned(), Ok(Date(day))));
        }
        for day in (0..80_000).step_by(7) {
            assert_eq!(Date(day).to_string().parse(), Ok(Date(day)));
        }
        for invalid in [
            "",
            "2026-02-30",
            "2025-02-29",
            "20261220",
            "2026-1-1",
            "1969-12-31",
            "2026-12-20T00",
        ] {
            assert!(invalid.parse::<Date>().is_err(), "{invalid}");
        }
    }
}
