//! Errors in the parameters of a request, for the APIs that need not copy the messages of another product.

use common_server::tenancy::ScopeError;
use std::fmt::Display;

/// A request parameter is invalid. Every API responds to this with status 400.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ParamError {
    #[error("unknown parameter {name:?}; valid parameters: {}", .known.join(", "))]
    Unknown { name: String, known: Vec<&'static str> },
    #[error("{0} is given more than once")]
    Repeated(&'static str),
    #[error("{name} {reason}")]
    Invalid { name: &'static str, reason: String },
    #[error("{name} must be {expected}; got {value:?}")]
    UnexpectedValue {
        name: &'static str,
        expected: String,
        value: String,
    },
    #[error("{name}: {reason}")]
    Unparsable { name: &'static str, reason: String },
    /// The parameters are valid on their own, but not together.
    #[error("{0}")]
    InvalidCombination(&'static str),
    #[error(
        "{steps} steps are too many: the limits are {max_steps} steps, and {max_points} points across all rows. Use a \
         larger step"
    )]
    TooManySteps {
        steps: u64,
        max_steps: u64,
        max_points: usize,
    },
    #[error("{0:?} is not an attribute name")]
    InvalidAttributeName(String),
    #[error("write an attribute of this name as .{0}")]
    ReservedAttributeName(String),
    #[error(transparent)]
    Scope(#[from] ScopeError),
}

impl ParamError {
    /// `reason` continues a sentence that begins with `name`.
    pub fn invalid(name: &'static str, reason: impl Into<String>) -> Self {
        Self::Invalid {
            name,
            reason: reason.into(),
        }
    }

    pub fn unexpected(name: &'static str, expected: impl Into<String>, value: &str) -> Self {
        Self::UnexpectedValue {
            name,
            expected: expected.into(),
            value: value.to_owned(),
        }
    }

    pub fn unparsable(name: &'static str, reason: impl Display) -> Self {
        Self::Unparsable {
            name,
            reason: reason.to_string(),
        }
    }
}
