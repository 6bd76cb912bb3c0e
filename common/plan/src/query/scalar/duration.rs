//! Durations such as `1h33m55s`, `1.5d` and `-12µs`. Values are in nanoseconds.

use std::fmt::Write;

use super::decimal::{parse_sum, strip_unit};
use super::{DAY, HOUR, MINUTE, SECOND, WEEK};

const UNITS: [(&str, u64); 9] = [
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("ns", 1),
    ("y", 365 * DAY as u64),
    ("w", WEEK as u64),
    ("d", DAY as u64),
    ("h", HOUR as u64),
    ("m", MINUTE as u64),
    ("s", SECOND as u64),
];

/// Parses an optional `-` followed by one or more `<decimal><unit>` terms, with the units `ns µs ms s m h d w y`.
/// Returns `None` for anything else, including a number without a unit. Saturates on overflow.
pub fn parse_duration(s: &str) -> Option<i64> {
    parse_sum(s, |_, rest| strip_unit(rest, &UNITS))
}

/// Formats nanoseconds, for example as `0`, `12µs345ns`, `123ms456µs789ns`, `12.345678901s` or `2w6h56m7.8s`.
pub fn format_duration(ns: i64) -> String {
    let mut out = String::new();
    if ns == 0 {
        out.push('0');
    } else if ns < 0 {
        out.push('-');
    }
    let mut remaining = ns.unsigned_abs();
    for (unit, name) in [(WEEK, 'w'), (DAY, 'd'), (HOUR, 'h'), (MINUTE, 'm')] {
        let unit = unit.unsigned_abs();
        if remaining >= unit {
            let _ = write!(out, "{}{name}", remaining / unit);
            remaining %= unit;
        }
    }
    write_below_minute(&mut out, remaining);
    out
}

/// Formats one second or more as fractional seconds, and less as ms, µs and ns.
fn write_below_minute(out: &mut String, remaining: u64) {
    let second = SECOND.unsigned_abs();
    if remaining >= second {
        let _ = write!(out, "{}", remaining / second);
        if !remaining.is_multiple_of(second) {
            let fraction = format!("{:09}", remaining % second);
            let _ = write!(out, ".{}", fraction.trim_end_matches('0'));
        }
        out.push('s');
        return;
    }
    for (part, name) in [
        (remaining / 1_000_000, "ms"),
        (remaining / 1_000 % 1_000, "µs"),
        (remaining % 1_000, "ns"),
    ] {
        if part > 0 {
            let _ = write!(out, "{part}{name}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sums_of_units() {
        assert_eq!(parse_duration("1.1h5m2.5s3_456ns"), Some(4_262_500_003_456));
        assert_eq!(parse_duration("-1h5m3s"), Some(-3_903_000_000_000));
        assert_eq!(parse_duration("1.001s"), Some(1_001_000_000));
        assert_eq!(parse_duration("15_223_372_036_854_775_808ns"), Some(i64::MAX));
        for wrong in ["", "-", "2", "2.5", "1foo", "2s ", "s", "1h-5m", "1..5s", ".5s"] {
            assert_eq!(parse_duration(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn formatted_durations_round_trip() {
        for (ns, text) in [
            (0, "0"),
            (-1, "-1ns"),
            (12_345, "12µs345ns"),
            (60_500_000_000, "1m500ms"),
            (1_234_567_890_123_457, "2w6h56m7.890123457s"),
            (i64::MIN, "-15250w1d23h47m16.854775808s"),
        ] {
            assert_eq!(format_duration(ns), text);
        }
        for ns in [1, 999, 1_000, 1_000_001, 61_000_000_000, -86_400_000_000_001] {
            assert_eq!(parse_duration(&format_duration(ns)), Some(ns));
        }
    }
}
