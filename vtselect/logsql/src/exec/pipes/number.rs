//! The number type of `math`: an `f64`, or an exact integer where `f64` would lose precision, as for nanosecond
//! timestamps.

use std::cmp::Ordering;
use std::fmt;

use crate::ast::pipes::MathOp;
use crate::value::{format_float, parse_duration, parse_int, parse_number_or_unit, parse_rfc3339, truncate_f64};

/// Integers below this magnitude are exact in an `f64`.
const F64_EXACT_LIMIT: i128 = 1 << 53;

#[derive(Debug, Clone, Copy)]
pub(super) enum MathNumber {
    Float(f64),
    /// An integer with a magnitude of at least [`F64_EXACT_LIMIT`]. Smaller ones are stored as floats.
    Integer(i64),
}

impl MathNumber {
    pub(super) const NAN: Self = Self::Float(f64::NAN);

    /// Parses a value. Returns NaN if it is not a number.
    pub(super) fn parse(text: &str) -> Self {
        Self::from_parsed(parse_number_or_unit(text).unwrap_or(f64::NAN), text)
    }

    /// Creates the number for `text`, which has already been parsed to the `f64` value `nearest`.
    pub(super) fn from_parsed(nearest: f64, text: &str) -> Self {
        if nearest.is_nan() || nearest.abs() < F64_EXACT_LIMIT as f64 {
            return Self::Float(nearest);
        }
        let integer = parse_int(text)
            .or_else(|| parse_rfc3339(text))
            .or_else(|| parse_duration(text));
        match integer {
            Some(integer) if integer as f64 == nearest => Self::from_integer(integer.into()),
            _ => Self::Float(nearest),
        }
    }

    pub(super) fn from_integer(n: i128) -> Self {
        match i64::try_from(n) {
            Ok(integer) if n.abs() >= F64_EXACT_LIMIT => Self::Integer(integer),
            _ => Self::Float(n as f64),
        }
    }

    fn to_f64(self) -> f64 {
        match self {
            Self::Float(f) => f,
            Self::Integer(n) => n as f64,
        }
    }

    /// Returns both numbers as integers if at least one is an exact integer and the other has no fraction.
    fn as_integer_pair(self, other: Self) -> Option<(i128, i128)> {
        let integer = |number| match number {
            Self::Integer(n) => Some(i128::from(n)),
            Self::Float(f) => (f.fract() == 0.0 && f.abs() < i64::MAX as f64).then_some(f as i128),
        };
        match (self, other) {
            (Self::Float(_), Self::Float(_)) => None,
            _ => integer(self).zip(integer(other)),
        }
    }

    pub(super) fn map(self, function: fn(f64) -> f64) -> Self {
        Self::Float(function(self.to_f64()))
    }

    /// Like [`Self::map`], for a rounding function, which leaves integers unchanged.
    pub(super) fn round_by(self, function: fn(f64) -> f64) -> Self {
        match self {
            Self::Float(f) => Self::Float(function(f)),
            integer => integer,
        }
    }

    pub(super) fn negate(self) -> Self {
        match self {
            Self::Float(f) => Self::Float(-f),
            Self::Integer(n) => Self::from_integer(-i128::from(n)),
        }
    }

    pub(super) fn abs(self) -> Self {
        match self {
            Self::Float(f) => Self::Float(f.abs()),
            Self::Integer(n) => Self::from_integer(i128::from(n).abs()),
        }
    }

    pub(super) fn max(self, other: Self) -> Self {
        self.min_or_max(other, Ordering::Greater)
    }

    pub(super) fn min(self, other: Self) -> Self {
        self.min_or_max(other, Ordering::Less)
    }

    fn min_or_max(self, other: Self, preferred: Ordering) -> Self {
        let order = match self.as_integer_pair(other) {
            Some((a, b)) => Some(a.cmp(&b)),
            None => self.to_f64().partial_cmp(&other.to_f64()),
        };
        match order {
            Some(order) if order == preferred => self,
            None if other.to_f64().is_nan() => self,
            _ => other,
        }
    }

    pub(super) fn apply(self, op: MathOp, other: Self) -> Self {
        let exact = |function: fn(i128, i128) -> Option<i128>| {
            let (a, b) = self.as_integer_pair(other)?;
            function(a, b).map(Self::from_integer)
        };
        let exact_result = match op {
            MathOp::Multiply => exact(i128::checked_mul),
            MathOp::Divide => exact(|a, b| (a.checked_rem(b)? == 0).then(|| a / b)),
            MathOp::Modulo => exact(i128::checked_rem),
            MathOp::Add => exact(i128::checked_add),
            MathOp::Subtract => exact(i128::checked_sub),
            MathOp::Default if self.to_f64().is_nan() => Some(other),
            MathOp::Default => Some(self),
            MathOp::Power | MathOp::And | MathOp::Xor | MathOp::Or => None,
        };
        exact_result.unwrap_or_else(|| Self::Float(apply_f64(op, self.to_f64(), other.to_f64())))
    }

    /// Rounds to the nearest multiple of `nearest`, with ties away from zero. Returns NaN if the number is infinite or
    /// `nearest` is 0.
    pub(super) fn round_to(self, nearest: Self) -> Self {
        match self.as_integer_pair(nearest) {
            Some((n, size)) if size != 0 => {
                let size = size.abs();
                Self::from_integer((n.abs() + size / 2) / size * size * n.signum())
            }
            Some(_) => Self::NAN,
            None => Self::Float(round(self.to_f64(), nearest.to_f64())),
        }
    }
}

/// Formats the number without an exponent.
impl fmt::Display for MathNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Float(number) => f.write_str(&format_float(*number)),
            Self::Integer(number) => number.fmt(f),
        }
    }
}

fn apply_f64(op: MathOp, a: f64, b: f64) -> f64 {
    match op {
        MathOp::Power => a.powf(b),
        MathOp::Multiply => a * b,
        MathOp::Divide => a / b,
        // Adding zero turns -0 into 0.
        MathOp::Modulo => a % b + 0.0,
        MathOp::Add => a + b,
        MathOp::Subtract => a - b,
        MathOp::And => bitwise(a, b, |a, b| a & b),
        MathOp::Xor => bitwise(a, b, |a, b| a ^ b),
        MathOp::Or => bitwise(a, b, |a, b| a | b),
        MathOp::Default if a.is_nan() => b,
        MathOp::Default => a,
    }
}

/// Applies a bitwise operation to the integer parts. Negative numbers use 64-bit two's complement.
fn bitwise(a: f64, b: f64, function: fn(u64, u64) -> u64) -> f64 {
    if a.is_nan() || b.is_nan() {
        return f64::NAN;
    }
    let to_bits = |f: f64| if f < 0.0 { (f as i64).cast_unsigned() } else { f as u64 };
    function(to_bits(a), to_bits(b)) as f64
}

fn round(value: f64, nearest: f64) -> f64 {
    let nearest = nearest.abs();
    if nearest.is_nan() || nearest == 0.0 || !value.is_finite() {
        return f64::NAN;
    }
    let magnitude = truncate_f64(value.abs() + nearest / 2.0, nearest, 0.0);
    // Adding zero turns -0 into 0.
    magnitude.copysign(value) + 0.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn rounds_to_decimals() {
        for (value, nearest, expected) in [
            (7.38906, 0.01, 7.39),
            (1.66666, -0.001, 1.667),
            (-2.5, 1.0, -3.0),
            (1.005, 0.1, 1.0),
            (17.0, 5.0, 15.0),
        ] {
            assert_eq!(round(value, nearest), expected, "{value} {nearest}");
        }
        assert!(round(f64::NEG_INFINITY, 1.0).is_nan() && round(1.0, f64::NAN).is_nan());
        assert!(round(17.0, 0.0).is_nan());
    }

    #[test]
    fn bitwise_and_default_operators() {
        assert_eq!(
            apply_f64(MathOp::And, 2_066_564_929.0, f64::from(0xffff_ff00u32)),
            2_066_564_864.0
        );
        assert_eq!(apply_f64(MathOp::Xor, 5.9, 3.0), 6.0);
        assert!(apply_f64(MathOp::Or, f64::NAN, 1.0).is_nan());
        assert_eq!(apply_f64(MathOp::Default, f64::NAN, 1.0), 1.0);
    }

    #[test]
    fn nanoseconds_are_exact() {
        let [end, start] = ["1795132802004000007", "2026-11-20T00:00:02Z"].map(MathNumber::parse);
        let display = |number: MathNumber| number.to_string();
        assert_eq!(display(end.apply(MathOp::Subtract, start)), "4000007");
        let second = MathNumber::parse("1s");
        assert_eq!(display(end.apply(MathOp::Modulo, second)), "4000007");
        assert_eq!(display(end.round_to(second)), "1795132802000000000");
        assert_eq!(display(end.max(start)), display(end));
        assert_eq!(display(end.min(MathNumber::NAN)), display(end));
        assert_eq!(display(end.negate().abs()), display(end));
        assert_eq!(display(start.apply(MathOp::Divide, second)), "1795132802");
        assert_eq!(
            display(end.apply(MathOp::Divide, MathNumber::Float(0.0))),
            "+Inf",
            "as any other number"
        );
    }

    proptest! {
        #[test]
        fn integer_sums_and_differences_are_exact(a: i64, b: i64) {
            let [x, y] = [a, b].map(|n| MathNumber::parse(&n.to_string()));
            for (op, exact) in [(MathOp::Add, a.checked_add(b)), (MathOp::Subtract, a.checked_sub(b))] {
                if let Some(exact) = exact {
                    prop_assert_eq!(x.apply(op, y).to_string(), exact.to_string());
                }
            }
            prop_assert_eq!(x.max(y).to_string(), a.max(b).to_string());
        }

        #[test]
        fn small_numbers_are_floats(a in -1e6..1e6f64, b in -1e6..1e6f64) {
            let (x, y) = (MathNumber::Float(a), MathNumber::Float(b));
            for op in [MathOp::Multiply, MathOp::Divide, MathOp::Modulo, MathOp::Add, MathOp::Subtract] {
                prop_assert_eq!(x.apply(op, y).to_f64().to_bits(), apply_f64(op, a, b).to_bits());
            }
        }
    }
}
