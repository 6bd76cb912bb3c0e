//! The weight of a storage node, which determines its share of the slots.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// A weight of 1, in thousandths.
const UNIT: u32 = 1_000;
/// The valid weights, in thousandths.
const VALID_RANGE: RangeInclusive<u32> = 10..=100_000 * UNIT;

/// A node's capacity relative to the other nodes. It is stored in thousandths, so that states compare exactly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct NodeWeight(u32);

/// A string is not a valid weight.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "expected a number from 0.01 to 100000 without a unit, such as 2 or 1.5. To move all spans off a node, use \
     `vtctl drain`"
)]
pub struct InvalidNodeWeight;

impl NodeWeight {
    /// Returns `None` if the weight is out of range.
    pub fn from_thousandths(thousandths: u32) -> Option<Self> {
        VALID_RANGE.contains(&thousandths).then_some(Self(thousandths))
    }

    pub fn thousandths(self) -> u32 {
        self.0
    }

    pub fn as_f64(self) -> f64 {
        f64::from(self.0) / f64::from(UNIT)
    }

    pub fn is_default(self) -> bool {
        self == Self::default()
    }
}

impl Default for NodeWeight {
    fn default() -> Self {
        Self(UNIT)
    }
}

impl FromStr for NodeWeight {
    type Err = InvalidNodeWeight;

    fn from_str(input: &str) -> Result<Self, Self::Err> {
        let weight: f64 = input.parse().map_err(|_| InvalidNodeWeight)?;
        // The cast saturates and turns NaN into 0, so all of these are out of range.
        let thousandths = (weight * f64::from(UNIT)).round() as u32;
        Self::from_thousandths(thousandths).ok_or(InvalidNodeWeight)
    }
}

impl fmt::Display for NodeWeight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.as_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_is_a_positive_number_within_limits() {
        for valid in ["0.01", "1", "1.5", "3.84", "100000"] {
            assert_eq!(valid.parse::<NodeWeight>().unwrap().to_string(), valid);
        }
        for invalid in ["", "0", "-1", "0.001", "100001", "1e99", "inf", "NaN", "4TB", "1,5"] {
            assert_eq!(invalid.parse::<NodeWeight>(), Err(InvalidNodeWeight), "{invalid}");
        }
    }
}
