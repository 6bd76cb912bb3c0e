//! Conversion between dates of the proleptic Gregorian calendar and days since 1970-01-01.
//!
//! `jiff` does not replace this module, because its years end at 9999. Day numbers, and the arguments of PromQL's date
//! functions, can be far beyond that.

/// A calendar date: year, month and day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CalendarDate {
    pub year: i64,
    /// 1 to 12.
    pub month: i64,
    /// 1 to the length of the month.
    pub day: i64,
}

impl CalendarDate {
    /// Returns `None` if the date does not exist.
    pub fn new(year: i64, month: i64, day: i64) -> Option<Self> {
        let is_valid = (1..=12).contains(&month) && (1..=month_length(year, month)).contains(&day);
        is_valid.then_some(Self { year, month, day })
    }

    /// Returns the number of days since 1970-01-01. Internally years start in March, so that the leap day is the last
    /// day of its year.
    pub fn days(self) -> i64 {
        let year = self.year - i64::from(self.month <= 2);
        let era = year.div_euclid(400);
        let year_of_era = year.rem_euclid(400);
        let month_from_march = (self.month + 9) % 12;
        let day_of_year = (153 * month_from_march + 2) / 5 + self.day - 1;
        let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
        era * 146_097 + day_of_era - 719_468
    }

    /// The inverse of [`CalendarDate::days`].
    pub fn from_days(days: i64) -> Self {
        let days = days + 719_468;
        let era = days.div_euclid(146_097);
        let day_of_era = days.rem_euclid(146_097);
        let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let month_from_march = (5 * day_of_year + 2) / 153;
        let month = if month_from_march < 10 {
            month_from_march + 3
        } else {
            month_from_march - 9
        };
        let year = year_of_era + era * 400 + i64::from(month <= 2);
        Self {
            year,
            month,
            day: day_of_year - (153 * month_from_march + 2) / 5 + 1,
        }
    }

    /// The first day of the next month.
    pub fn next_month(self) -> Self {
        if self.month == 12 {
            Self {
                year: self.year + 1,
                month: 1,
                day: 1,
            }
        } else {
            Self {
                month: self.month + 1,
                day: 1,
                ..self
            }
        }
    }
}

fn month_length(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_and_dates_are_inverse() {
        for days in (-200_000..200_000).step_by(7) {
            assert_eq!(CalendarDate::from_days(days).days(), days);
        }
        assert_eq!(
            CalendarDate {
                year: 1970,
                month: 1,
                day: 1
            }
            .days(),
            0
        );
        assert_eq!(
            CalendarDate {
                year: 2024,
                month: 2,
                day: 29
            }
            .days(),
            19_782
        );
    }

    #[test]
    fn only_valid_dates_are_accepted() {
        assert!(CalendarDate::new(2024, 2, 29).is_some());
        assert!(CalendarDate::new(2023, 2, 29).is_none() && CalendarDate::new(2100, 2, 29).is_none());
        assert!(CalendarDate::new(2023, 13, 1).is_none() && CalendarDate::new(2023, 1, 0).is_none());
    }
}
