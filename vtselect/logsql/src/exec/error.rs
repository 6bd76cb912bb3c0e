//! Query execution errors. The query APIs map each variant to a status code in one place.

use common_plan::contract::{QueryError, RAISE_QUERY_MEMORY};

/// An error that occurs while executing a query.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ExecError {
    /// A language feature that is parsed but cannot be executed, such as "pipe `x`". HTTP 400.
    #[error("{0} is not supported")]
    Unsupported(String),
    /// A part of the query exceeds the query's memory budget. HTTP 422.
    #[error("{part} needs more than the query's memory budget of {limit_bytes} bytes; {RAISE_QUERY_MEMORY}")]
    OverBudget {
        /// The part of the query, such as "pipe `sort`".
        part: String,
        /// Memory budget of the whole query.
        limit_bytes: usize,
    },
    /// The query is invalid and cannot be executed. HTTP 400.
    #[error("{0}")]
    Invalid(String),
    /// The client disconnected.
    #[error("the query was cancelled")]
    Cancelled,
    /// Reading the input rows failed.
    #[error(transparent)]
    Source(QueryError),
}

impl ExecError {
    /// Creates the error for a pipe that depends on the storage of VictoriaTraces.
    pub fn unsupported_pipe(name: &str) -> Self {
        Self::Unsupported(format!(
            "vt's storage differs from that of VictoriaTraces, so the pipe `{name}`"
        ))
    }
}

impl From<QueryError> for ExecError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Cancelled => Self::Cancelled,
            QueryError::OverBudget { limit_bytes, what } => Self::OverBudget {
                part: what.into_owned(),
                limit_bytes,
            },
            other => Self::Source(other),
        }
    }
}
