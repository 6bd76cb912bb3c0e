//! Parses and formats durations in Go's syntax (`time.ParseDuration`, `Duration.String`): `1m30s`, `4.5us`, `300ms`.

/// The input is not a valid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a duration such as 1.2s, 300ms or 1m30s, got {0:?}")]
pub struct DurationError(String);

const UNITS: [(&str, i128); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("μs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Parses a duration into nanoseconds. The input is an optional sign followed by numbers that each have a unit.
/// Fractions of a nanosecond are dropped.
pub fn parse(text: &str) -> Result<i64, DurationError> {
    let nanos = parse_nanos(text).and_then(|nanos| i64::try_from(nanos).ok());
    nanos.ok_or_else(|| DurationError(text.chars().take(80).collect()))
}

fn parse_nanos(text: &str) -> Option<i128> {
    let (negative, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Some(0);
    }
    if rest.is_empty() {
        return None;
    }
    let mut total = 0i128;
    while !rest.is_empty() {
        let number_end = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(rest.len());
        let (number, tail) = rest.split_at_checked(number_end)?;
        let unit_end = tail
            .find(|c: char| c.is_ascii_digit() || c == '.')
            .unwrap_or(tail.len());
        let (unit, tail) = tail.split_at_checked(unit_end)?;
        let (_, scale) = UNITS.iter().find(|(name, _)| *name == unit)?;
        total = total.checked_add(parse_scaled(number, *scale)?)?;
        rest = tail;
    }
    Some(if negative { -total } else { total })
}

/// Parses a decimal number with at most 18 digits on either side of the point, and multiplies it by `scale`.
fn parse_scaled(number: &str, scale: i128) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    let digits = |text: &str| {
        if text.is_empty() {
            Some(0)
        } else {
            text.parse::<i64>().ok().map(i128::from)
        }
    };
    let fraction = fraction.get(..18).unwrap_or(fraction);
    let places = u32::try_from(fraction.len()).ok()?;
    Some(digits(whole)? * scale + digits(fraction)? * scale / 10i128.pow(places))
}

/// Formats a duration in its shortest form: `1.5s`, `2m0.25s`, `100µs`, `0s`.
pub fn format(nanos: i64) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let nanos = nanos.unsigned_abs();
    if nanos == 0 {
        return "0s".to_owned();
    }
    if nanos < 1_000_000_000 {
        let (unit, scale) = match nanos {
            0..1_000 => ("ns", 1),
            1_000..1_000_000 => ("µs", 1_000),
            _ => ("ms", 1_000_000),
        };
        return format!("{sign}{}{unit}", format_decimal(nanos, scale));
    }
    let minutes = nanos / 60_000_000_000;
    let rest = nanos % 60_000_000_000;
    let seconds = format_decimal(rest, 1_000_000_000);
    match (minutes / 60, minutes % 60) {
        (0, 0) => format!("{sign}{seconds}s"),
        (0, minutes) => format!("{sign}{minutes}m{seconds}s"),
        (hours, minutes) => format!("{sign}{hours}h{minutes}m{seconds}s"),
    }
}

/// Formats `nanos / scale` without trailing zeros.
fn format_decimal(nanos: u64, scale: u64) -> String {
    let whole = nanos / scale;
    let fraction = nanos % scale;
    if fraction == 0 {
        return whole.to_string();
    }
    let places = scale.ilog10() as usize;
    let fraction = format!("{fraction:0places$}");
    format!("{whole}.{}", fraction.trim_end_matches('0'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parsing_matches_go() {
        for (text, nanos) in [
            ("0", 0),
            ("4500ns", 4_500),
            ("4.5us", 4_500),
            ("1µs", 1_000),
            ("1μs", 1_000),
            ("1m30s", 90_000_000_000),
            ("1.2s", 1_200_000_000),
            (".5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("-2h", -7_200_000_000_000),
            ("+3ms", 3_000_000),
            ("2562047h", 9_223_369_200_000_000_000),
        ] {
            assert_eq!(parse(text), Ok(nanos), "{text}");
        }
        for bad in [
            "",
            "1",
            "s",
            "1x",
            "1 s",
            ".s",
            "1.2.3s",
            "9999999999h",
            "--1s",
            "1s-2s",
            "1d",
            "é",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn formatting_matches_go() {
        for (nanos, text) in [
            (0, "0s"),
            (1, "1ns"),
            (1_100, "1.1µs"),
            (2_200_000, "2.2ms"),
            (1_500_000_000, "1.5s"),
            (90_000_000_000, "1m30s"),
            (3_600_000_000_000, "1h0m0s"),
            (-7_000_000, "-7ms"),
        ] {
            assert_eq!(format(nanos), text);
        }
    }

    proptest! {
        #[test]
        fn formatted_durations_round_trip(nanos in any::<i64>()) {
            prop_assume!(nanos > i64::MIN);
            prop_assert_eq!(parse(&format(nanos)), Ok(nanos));
        }
    }
}
