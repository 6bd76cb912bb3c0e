//! The kinds of errors that pass between roles. Each public API maps a kind to its own status in one place.

use std::borrow::Cow;
use std::time::Duration;

/// The reason why a batch was not written. No part of such a batch is visible.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WriteError {
    /// Too much work is in progress; retry after the delay. HTTP 429, gRPC RESOURCE_EXHAUSTED.
    #[error("overloaded: {reason}")]
    Overloaded { reason: String, retry_after: Duration },
    /// The disk is nearly full and the node rejects writes. HTTP 429, gRPC RESOURCE_EXHAUSTED.
    #[error("read-only: {reason}")]
    ReadOnly { reason: String, retry_after: Duration },
    /// The node is shutting down or unreachable; retry. HTTP 503, gRPC UNAVAILABLE.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// A part of a replicated write uses a placement epoch that no longer accepts writes, and must be routed again.
    /// Occurs only between nodes.
    #[error("stale epoch {0}")]
    StaleEpoch(u32),
    /// The message is not OTLP, or the message as a whole exceeds a limit. HTTP 400, gRPC INVALID_ARGUMENT.
    #[error("invalid message: {0}")]
    Invalid(String),
    /// Storage failed; the client should retry. HTTP 503, gRPC UNAVAILABLE.
    #[error("storage: {0}")]
    Storage(String),
}

/// The end of every error about the memory limit of one query.
pub const RAISE_QUERY_MEMORY: &str = "narrow it, raise --memory.allowedBytes, or set --search.maxMemory and \
    --search.maxMemoryPerQuery (on storage nodes, --storage.maxQueryMemory and --storage.maxMemoryPerQuery)";

/// The reason why a query failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum QueryError {
    /// The plan is invalid. HTTP 400.
    #[error("{0}")]
    Invalid(String),
    /// The plan is valid, but the release of another node is too old or too new for it. HTTP 400.
    #[error("{0}")]
    Unsupported(String),
    /// The plan needs more requests to object storage than one query may make. HTTP 400.
    #[error("{0}")]
    OverBucketLimit(String),
    /// The query did not finish before its deadline. HTTP 503.
    #[error("the query did not finish within its time limit of {0:?}")]
    DeadlineExceeded(Duration),
    /// The client disconnected.
    #[error("the query was cancelled")]
    Cancelled,
    /// The query exceeded its memory budget; `what` names the activity that needed the memory. HTTP 422.
    #[error("the query needs more than its memory budget of {limit_bytes} bytes while {what}; {RAISE_QUERY_MEMORY}")]
    OverBudget {
        limit_bytes: usize,
        what: Cow<'static, str>,
    },
    /// Too many concurrent queries. HTTP 429.
    #[error("too many concurrent queries: {0}")]
    Overloaded(String),
    /// Some of the data cannot be reached. HTTP 502.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// Storage failed. HTTP 500.
    #[error("storage: {0}")]
    Storage(String),
}

impl QueryError {
    /// The error for a result whose kind does not match the shape of its plan.
    #[must_use]
    pub fn unexpected() -> Self {
        Self::Storage("the response does not match the query".to_owned())
    }
}
