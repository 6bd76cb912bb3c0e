//! Errors in the values of command-line arguments.

use super::tenant::InvalidTenant;
use common_base::config::PeriodError;
use common_model::date::{Date, DateError};

/// The reason why the value of an argument is invalid. `clap` prints it after the name of the argument.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArgumentError {
    #[error("expected {0}")]
    UnknownForm(&'static str),
    #[error("{name} {requirement}")]
    InvalidValue { name: String, requirement: &'static str },
    #[error("{0}, or all")]
    NotDayOrAll(DateError),
    #[error("{day} is after {limit}")]
    DayTooLate { day: Date, limit: Date },
    #[error(transparent)]
    Date(#[from] DateError),
    #[error(transparent)]
    Period(#[from] PeriodError),
    #[error(transparent)]
    Tenant(#[from] InvalidTenant),
}

impl ArgumentError {
    pub(crate) fn invalid(name: &str, requirement: &'static str) -> Self {
        Self::InvalidValue {
            name: name.to_owned(),
            requirement,
        }
    }
}
