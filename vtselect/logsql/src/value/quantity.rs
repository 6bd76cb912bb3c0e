//! Lenient parsing of quantities, which allows a space before the unit, full unit names and any letter case.

use super::parse_number;

/// Lower-case unit spellings, each with the canonical unit that [`parse_number`] accepts.
const UNITS: [(&[&str], &str); 19] = [
    (&["ns", "nsec", "nanos", "nanosecond", "nanoseconds"], "ns"),
    (
        &["us", "µs", "μs", "usec", "micros", "microsecond", "microseconds"],
        "µs",
    ),
    (&["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"], "ms"),
    (&["s", "sec", "secs", "second", "seconds"], "s"),
    (&["m", "min", "mins", "minute", "minutes"], "m"),
    (&["h", "hr", "hrs", "hour", "hours"], "h"),
    (&["d", "day", "days"], "d"),
    (&["w", "week", "weeks"], "w"),
    (&["b", "byte", "bytes"], "B"),
    (&["k"], "K"),
    (&["g"], "G"),
    (&["kb"], "KB"),
    (&["mb"], "MB"),
    (&["gb"], "GB"),
    (&["tb"], "TB"),
    (&["kib"], "KiB"),
    (&["mib"], "MiB"),
    (&["gib"], "GiB"),
    (&["tib"], "TiB"),
];

/// Parses a quantity such as `100 ms`, `5MS` or `2 hours`. Returns its value and its spelling as [`parse_number`]
/// accepts it.
pub fn parse_quantity(s: &str) -> Option<(f64, String)> {
    let s = s.trim();
    let unit_start = s.find(char::is_alphabetic)?;
    let (number, unit) = s.split_at_checked(unit_start)?;
    let unit = match unit {
        "M" => "M",
        unit => {
            let unit = unit.to_lowercase();
            let found = UNITS.iter().find(|(names, _)| names.contains(&unit.as_str()));
            found.map(|(_, canonical)| *canonical)?
        }
    };
    let text = format!("{}{unit}", number.trim_end());
    Some((parse_number(&text)?, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_have_many_spellings() {
        for (input, number, text) in [
            ("100 ms", 1e8, "100ms"),
            ("100MS", 1e8, "100ms"),
            (" 1.5\u{a0}Sec ", 1.5e9, "1.5s"),
            ("2 hours", 7.2e12, "2h"),
            ("5 μs", 5e3, "5µs"),
            ("5 m", 3e11, "5m"),
            ("5 M", 5e6, "5M"),
            ("10 mb", 1e7, "10MB"),
            ("-3 days", -2.592e14, "-3d"),
        ] {
            assert_eq!(parse_quantity(input), Some((number, text.to_owned())), "{input}");
        }
        for wrong in ["", "ms", "100", "1,5s", "100 apples", "1 2ms", "v1.2", "1.2.3-beta"] {
            assert_eq!(parse_quantity(wrong), None, "{wrong}");
        }
    }
}
