//! Bucketing of values as `floor((value - offset) / size) * size + offset`, and calendar bucketing of timestamps.

use common_model::calendar::CalendarDate;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

use super::number::parse_measure;
use super::{DAY, WEEK, format_duration, format_float, format_ipv4, format_rfc3339};
use super::{parse_duration, parse_float, parse_int, parse_ipv4, parse_ipv4_mask, parse_rfc3339};

/// The width of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum BucketSize {
    /// A fixed width: a plain number, nanoseconds or bytes.
    Number(f64),
    /// A week that starts on Monday.
    Week,
    /// A calendar month in UTC.
    Month,
    /// A calendar year in UTC.
    Year,
    /// Power-of-two buckets, each labeled with its upper bound. Only supported in group keys. Values other than
    /// positive numbers are left unchanged.
    Doubling,
    /// Buckets trace states by their sampling threshold ([`super::sampling_threshold`]). There is no value if all spans
    /// were kept. Only supported in group keys.
    Sampling,
}

impl BucketSize {
    /// Parses a number, a duration, a size, a netmask such as `/24`, or a time unit from `nanosecond` to `year`.
    pub fn parse(s: &str) -> Option<Self> {
        let unit = match s {
            "nanosecond" => 1,
            "microsecond" => 1_000,
            "millisecond" => 1_000_000,
            "second" => super::SECOND,
            "minute" => super::MINUTE,
            "hour" => super::HOUR,
            "day" => DAY,
            "week" => return Some(Self::Week),
            "month" => return Some(Self::Month),
            "year" => return Some(Self::Year),
            _ => 0,
        };
        if unit != 0 {
            return Some(Self::Number(unit as f64));
        }
        let number = parse_measure(s).or_else(|| parse_ipv4_mask(s).map(|n| n as f64))?;
        Some(Self::Number(number))
    }

    /// Returns the width as an integer, at least 1.
    fn integer_width(self) -> i64 {
        match self {
            Self::Number(size) => (size as i64).max(1),
            Self::Week => WEEK,
            Self::Month | Self::Year | Self::Doubling | Self::Sampling => 1,
        }
    }
}

/// The width and offset of the buckets that values are rounded down to.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct BucketSpec {
    pub size: BucketSize,
    /// The offset of the bucket boundaries, in the same unit as `size`.
    pub offset: f64,
}

impl BucketSpec {
    /// Parses an offset: a number, a duration or a size.
    pub fn parse_offset(s: &str) -> Option<f64> {
        parse_measure(s)
    }

    /// True if the size or the offset has a fraction, so that a bucket of integers may start between two of them.
    pub fn is_fractional(&self) -> bool {
        let has_fraction = |number: f64| number.fract().abs() > 0.0;
        has_fraction(self.offset) || matches!(self.size, BucketSize::Number(size) if has_fraction(size))
    }

    /// The start of the bucket of a time.
    pub fn truncate_time(&self, ns: i64) -> i64 {
        truncate_timestamp(ns, self.size, self.offset as i64)
    }

    /// The start of the bucket of a number.
    pub fn truncate_number(&self, f: f64) -> f64 {
        let size = match self.size {
            BucketSize::Number(size) if size > 0.0 => size,
            size => size.integer_width() as f64,
        };
        truncate_f64(f, size, self.offset)
    }

    /// Buckets a string value. Integers, decimals, timestamps, IPv4 addresses and durations are rounded down and
    /// formatted as the same type. Any other string is returned unchanged.
    pub fn apply<'v>(&self, value: &'v str) -> Cow<'v, str> {
        if !value.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
            return Cow::Borrowed(value);
        }
        let size = self.size.integer_width();
        let offset = self.offset as i64;
        let text = if let Some(n) = parse_int(value).filter(|_| !self.is_fractional()) {
            truncate_i64(n, size, offset).to_string()
        } else if let Some(f) = parse_float(value) {
            format_float(self.truncate_number(f))
        } else if let Some(ns) = parse_rfc3339(value) {
            format_rfc3339(self.truncate_time(ns))
        } else if let Some(address) = parse_ipv4(value) {
            format_ipv4(truncate_ipv4(address, size, offset))
        } else if let Some(ns) = parse_duration(value) {
            format_duration(truncate_i64(ns, size, offset))
        } else {
            return Cow::Borrowed(value);
        };
        Cow::Owned(text)
    }
}

/// Rounds down to `offset` plus a multiple of `size`, which is treated as at least 1. Saturates at `i64::MIN`.
pub fn truncate_i64(n: i64, size: i64, offset: i64) -> i64 {
    let n = i128::from(n);
    let size = i128::from(size.max(1));
    let offset = i128::from(offset);
    let start = n - (n - offset).rem_euclid(size);
    i64::try_from(start).unwrap_or(i64::MIN)
}

/// Like [`truncate_i64`]. Values below the offset go to bucket 0.
pub fn truncate_u64(n: u64, size: u64, offset: u64) -> u64 {
    match n.checked_sub(offset) {
        Some(from_offset) => from_offset - from_offset % size.max(1) + offset,
        None => 0,
    }
}

/// Rounds down to a multiple of `size` from `offset`, counting in units of the last decimal digit of `size`, so that
/// buckets of 0.1 print as `1.3`, not `1.3000000000000003`.
pub fn truncate_f64(f: f64, size: f64, offset: f64) -> f64 {
    let Some((mantissa, scale)) = decimal_parts(size).filter(|_| f.is_finite()) else {
        return f;
    };
    let from_offset = f - offset;
    let scaled = scale.to_units(from_offset);
    // The number is too large to have any digits at the precision of `size`.
    if !scaled.is_finite() {
        return f;
    }
    let nearest = scaled.round();
    let units = if scale.units_to_value(nearest) == from_offset {
        nearest
    } else {
        scaled.floor()
    };
    scale.units_to_value(units - units.rem_euclid(mantissa)) + offset
}

/// Returns the start of a timestamp's bucket. `offset` shifts the bucket boundaries. All values are in nanoseconds.
pub fn truncate_timestamp(ns: i64, size: BucketSize, offset: i64) -> i64 {
    match size {
        BucketSize::Number(_) | BucketSize::Doubling | BucketSize::Sampling => {
            truncate_i64(ns, size.integer_width(), offset)
        }
        // 1970-01-01 was a Thursday, four days before a Monday.
        BucketSize::Week => truncate_i64(ns, WEEK, offset.saturating_add(4 * DAY)),
        BucketSize::Month | BucketSize::Year => {
            let date = CalendarDate::from_days(ns.saturating_sub(offset).div_euclid(DAY));
            let month = if size == BucketSize::Month { date.month } else { 1 };
            CalendarDate { month, day: 1, ..date }
                .days()
                .saturating_mul(DAY)
                .saturating_add(offset)
        }
    }
}

/// `size` must be positive.
fn truncate_ipv4(address: u32, size: i64, offset: i64) -> u32 {
    let offset = offset.rem_euclid(size).unsigned_abs();
    let size = size.unsigned_abs();
    u32::try_from(truncate_u64(u64::from(address), size, offset)).unwrap_or(u32::MAX)
}

/// A power of ten that is applied by multiplication or division, whichever is exact.
#[derive(Clone, Copy)]
struct PowerOfTen {
    exponent: i32,
}

impl PowerOfTen {
    fn to_units(self, f: f64) -> f64 {
        if self.exponent < 0 {
            f * 10f64.powi(-self.exponent)
        } else {
            f / 10f64.powi(self.exponent)
        }
    }

    fn units_to_value(self, f: f64) -> f64 {
        if self.exponent < 0 {
            f / 10f64.powi(-self.exponent)
        } else {
            f * 10f64.powi(self.exponent)
        }
    }
}

/// Decomposes a positive number into `mantissa * 10^exponent` with an integer mantissa.
fn decimal_parts(size: f64) -> Option<(f64, PowerOfTen)> {
    if !(size.is_finite() && size > 0.0) {
        return None;
    }
    let text = format!("{size:e}");
    let (digits, exponent) = text.split_once('e')?;
    let decimals = digits.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    let exponent = exponent.parse::<i32>().ok()? - i32::try_from(decimals).ok()?;
    Some((digits.replace('.', "").parse().ok()?, PowerOfTen { exponent }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(size: &str, offset: &str) -> BucketSpec {
        let offset = if offset.is_empty() {
            0.0
        } else {
            BucketSpec::parse_offset(offset).expect(offset)
        };
        BucketSpec {
            size: BucketSize::parse(size).expect(size),
            offset,
        }
    }

    #[test]
    fn numbers_round_toward_negative_infinity() {
        for (n, expected) in [(99, 0), (-1, -100), (-100, -100), (-101, -200)] {
            assert_eq!(truncate_i64(n, 100, 0), expected);
        }
        assert_eq!(truncate_i64(1, 100, 10), -90);
        assert_eq!((truncate_u64(1, 100, 10), truncate_u64(120, 100, 30)), (0, 30));
        for (f, size, offset, expected) in [
            (1.25, 0.1, 0.0, 1.2),
            (-0.25, 0.1, 0.0, -0.3),
            (-0.01, 0.1, 0.05, -0.05),
            (-101.0, 250.0, 0.0, -250.0),
            (0.29, 0.01, 0.0, 0.29),
            (1e308, 0.1, 0.0, 1e308),
        ] {
            assert_eq!(truncate_f64(f, size, offset), expected, "{f} {size} {offset}");
        }
        assert_eq!(truncate_i64(i64::MIN, 7, 100), i64::MIN);
    }

    #[test]
    fn bucketed_values_keep_their_format() {
        for (size, offset, value, expected) in [
            ("100", "", "-1", "-100"),
            ("0.1", "", "1.312", "1.3"),
            ("0.1", "", "7", "7"),
            ("1.5", "", "2", "1.5"),
            ("1.5", "", "4", "3"),
            ("10", "0.5", "10", "0.5"),
            ("/24", "-5", "1.2.3.4", "1.2.2.251"),
            ("1m", "", "2024-05-06T07:08:09.5Z", "2024-05-06T07:08:00Z"),
            ("month", "4h", "2025-01-31T23:20:30Z", "2025-01-01T04:00:00Z"),
            ("week", "", "1970-01-01T00:00:00Z", "1969-12-29T00:00:00Z"),
            ("/24", "", "1.2.3.4", "1.2.3.0"),
            ("5s", "", "12.5s", "10s"),
            ("5s", "", "foo", "foo"),
            ("5s", "", "", ""),
        ] {
            assert_eq!(bucket(size, offset).apply(value), expected, "{value} by {size}");
        }
    }
}
