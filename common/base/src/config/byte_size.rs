//! A human-readable size in bytes: `64MiB`, `10MB`, `1.5GiB`, `4096`.

use byte_unit::{Byte, Unit, UnitType};
use std::fmt;
use std::str::FromStr;

/// A size in bytes. Parsed from a number (decimals allowed) with an optional, case-insensitive unit, such as `KB`, `MB`
/// (powers of 1000), `KiB` or `MiB` (powers of 1024). A number without a unit means bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, serde::Serialize, serde::Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ByteSize(u64);

/// The string is not a valid size in bytes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a size: a whole number of bytes, or a number with one of the units KB, MB, GB, TB, KiB, MiB, GiB or TiB, got {0:?}"
)]
pub struct ByteSizeError(String);

impl ByteSize {
    pub const fn new(bytes: u64) -> Self {
        Self(bytes)
    }

    pub const fn kib(n: u64) -> Self {
        Self(n << 10)
    }

    pub const fn mib(n: u64) -> Self {
        Self(n << 20)
    }

    pub const fn gib(n: u64) -> Self {
        Self(n << 30)
    }

    /// The size in bytes.
    pub const fn bytes(self) -> u64 {
        self.0
    }

    /// The size in bytes as a `usize`, saturating at `usize::MAX`.
    pub fn as_usize(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }

    /// Formats a measured size with one decimal place, in powers of 1024.
    pub fn rounded(bytes: u64) -> String {
        format!("{:-.1}", Byte::from_u64(bytes).get_appropriate_unit(UnitType::Binary))
    }
}

impl FromStr for ByteSize {
    type Err = ByteSizeError;

    fn from_str(text: &str) -> Result<Self, ByteSizeError> {
        parse(text.trim())
            .map(Self)
            .ok_or_else(|| ByteSizeError(text.chars().take(80).collect()))
    }
}

fn parse(text: &str) -> Option<u64> {
    let digits = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    // The library also accepts bits, and prefixes such as `m`, whose meaning differs between Docker and Kubernetes.
    if !unit.is_empty() && !unit.ends_with(['B', 'b']) {
        return None;
    }
    let factor = Byte::from_u64_with_unit(1, Unit::parse_str(unit, true, true).ok()?)?.as_u64();
    // `Byte::parse_str` rounds up instead, so a flag such as 1.2TiB would differ from the setting that it has stored.
    match number.split_once('.') {
        None => number.parse::<u64>().ok()?.checked_mul(factor),
        // The unit was forgotten, or a share was meant.
        Some(_) if factor == 1 => None,
        Some(_) => {
            let bytes = number.parse::<f64>().ok()? * factor as f64;
            // Zero often disables a limit, so no other value is rounded to it.
            (bytes == 0.0 || (1.0..u64::MAX as f64).contains(&bytes)).then_some(bytes.round() as u64)
        }
    }
}

impl fmt::Display for ByteSize {
    /// Uses the largest unit that divides the size, so that the output parses back to the same value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Byte::from_u64(self.0).get_exact_unit(false) {
            (bytes, Unit::B) => write!(f, "{bytes}"),
            (number, unit) => write!(f, "{number}{unit}"),
        }
    }
}

impl From<ByteSize> for String {
    fn from(size: ByteSize) -> Self {
        size.to_string()
    }
}

impl TryFrom<String> for ByteSize {
    type Error = ByteSizeError;

    fn try_from(text: String) -> Result<Self, ByteSizeError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn units_are_decimal_or_binary() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("7B", 7),
            ("64MiB", 64 << 20),
            ("10MB", 10_000_000),
            ("1 GB", 1_000_000_000),
            ("1gib", 1 << 30),
            ("1.5KiB", 1536),
            ("1.1KiB", 1126),
            ("2TB", 2_000_000_000_000),
        ] {
            assert_eq!(text.parse::<ByteSize>().unwrap().bytes(), bytes, "{text}");
        }
    }

    #[test]
    fn invalid_sizes_are_rejected() {
        for text in [
            "",
            "MiB",
            "-1",
            "1XB",
            "512m",
            "10Gi",
            "8bit",
            "100Mbit",
            "1.2.3MB",
            "99999999TiB",
            "1e30",
            ".",
            "12 34",
            "0.4",
            "1.5",
            "0.0001KB",
        ] {
            assert!(text.parse::<ByteSize>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn sizes_print_with_their_largest_unit() {
        assert_eq!(ByteSize::mib(64).to_string(), "64MiB");
        assert_eq!(ByteSize::new(10_000_000).to_string(), "10MB");
        assert_eq!(ByteSize::new(1001).to_string(), "1001");
        assert_eq!(ByteSize::default().to_string(), "0");
        assert_eq!([7, 3 << 29].map(ByteSize::rounded), ["7B", "1.5GiB"]);
    }

    proptest! {
        #[test]
        fn sizes_round_trip_through_display(bytes: u64) {
            let size = ByteSize::new(bytes);
            prop_assert_eq!(size.to_string().parse::<ByteSize>(), Ok(size));
        }
    }
}
