//! Parses numeric Unix timestamps, inferring the unit from the magnitude.

/// Parses a number of seconds, milliseconds, microseconds or nanoseconds, with an optional fraction, and returns
/// nanoseconds. Values that fall between the years 1902 and 2038 are seconds. Larger values use the next smaller unit
/// that brings them into that range.
pub(super) fn parse_unix_time(text: &str) -> Option<i64> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text),
    };
    let (integer_part, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all_digits = |s: &str| s.bytes().all(|b| b.is_ascii_digit());
    if integer_part.is_empty() || digits.ends_with('.') || !all_digits(integer_part) || !all_digits(fraction) {
        return None;
    }
    let integer_part: i64 = integer_part.parse().ok()?;
    let unit = [1_000_000_000, 1_000_000, 1_000]
        .into_iter()
        .find(|unit| integer_part < (1i64 << 31).saturating_mul(1_000_000_000 / unit))
        .unwrap_or(1);
    let nanos = format!("{fraction:0<9}").get(..9)?.parse::<i64>().ok()?;
    let magnitude = integer_part
        .checked_mul(unit)?
        .checked_add(nanos / (1_000_000_000 / unit))?;
    Some(if negative { -magnitude } else { magnitude })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_is_inferred_from_magnitude() {
        for (text, ns) in [
            ("0", 0),
            ("1717328141", 1_717_328_141_000_000_000),
            ("1717328141.123456789", 1_717_328_141_123_456_789),
            ("1717328141123", 1_717_328_141_123_000_000),
            ("1717328141123.5", 1_717_328_141_123_500_000),
            ("1717328141123456", 1_717_328_141_123_456_000),
            ("1717328141123456789", 1_717_328_141_123_456_789),
            ("-1717328141.123", -1_717_328_141_123_000_000),
        ] {
            assert_eq!(parse_unix_time(text), Some(ns), "{text}");
        }
        for invalid in ["", "-", "x", "1.", ".5", "1.2.3", "99999999999999999999", "1e9"] {
            assert_eq!(parse_unix_time(invalid), None, "{invalid}");
        }
    }
}
