//! Tracks what the enclosing operators test a subexpression for. This decides how far its selections look back for
//! series whose traffic has stopped.

use crate::prometheus::program::{OperatorKind, PromqlCompareOp};
use crate::prometheus::quiet_series::QuietSeriesLookback;
use std::time::Duration;

/// The way in which a query depends on a subexpression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OperandRole {
    Value,
    /// A comparison holds if the value is low, as in `rate(…) < 1`.
    TestedForLow,
    /// A comparison holds if the value is high, as in `rate(…) > 1`.
    TestedForHigh,
    /// The query returns what is missing here, as in `… unless rate(…)`. Like `absent()`, that detects silence.
    TestedForAbsence,
}

impl OperandRole {
    /// Returns the roles of the left and right operand of an operation that has this role.
    pub(super) fn operand_roles(self, op: OperatorKind) -> (Self, Self) {
        match op {
            OperatorKind::Compare { op, .. } => match op {
                PromqlCompareOp::Less | PromqlCompareOp::LessOrEqual => (Self::TestedForLow, Self::TestedForHigh),
                PromqlCompareOp::Greater | PromqlCompareOp::GreaterOrEqual => (Self::TestedForHigh, Self::TestedForLow),
                PromqlCompareOp::Equal | PromqlCompareOp::NotEqual => (Self::TestedForLow, Self::TestedForLow),
            },
            OperatorKind::Subtract => (self, self.negated()),
            OperatorKind::Unless => (self, Self::TestedForAbsence),
            _ => (self, self),
        }
    }

    /// Returns the role of `x` if `-x` has this role.
    pub(super) fn negated(self) -> Self {
        match self {
            Self::TestedForLow => Self::TestedForHigh,
            Self::TestedForHigh => Self::TestedForLow,
            Self::Value | Self::TestedForAbsence => self,
        }
    }

    pub(super) fn quiet_series_lookback(self, lookback: Duration) -> QuietSeriesLookback {
        match self {
            Self::Value | Self::TestedForHigh => QuietSeriesLookback::Recent(lookback),
            Self::TestedForLow => QuietSeriesLookback::Outage(lookback),
            Self::TestedForAbsence => QuietSeriesLookback::None,
        }
    }
}
