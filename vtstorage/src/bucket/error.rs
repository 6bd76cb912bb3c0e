//! What can go wrong with a bucket.

use crate::engine::error::StorageError;
use axum::http::StatusCode;
use common::contract::QueryError;

/// An error of the bucket, or of the store whose day goes there.
#[derive(Debug, Clone, thiserror::Error)]
pub enum BucketError {
    /// Flags, credentials or names that are of no use.
    #[error("{0}")]
    Config(String),
    /// The bucket refused a request, or did not answer it in time.
    #[error("cannot {verb} {name:?} in the bucket: {cause}: {why}")]
    Request {
        verb: &'static str,
        name: String,
        cause: RequestFailure,
        /// The details, for operators only
        why: String,
    },
    #[error("the bucket has no object {0:?}")]
    Missing(String),
    /// An object is not what was written.
    #[error("{name:?} in the bucket is damaged: {why}")]
    Damaged { name: String, why: String },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// How a request failed. It holds no text from the bucket's server, so any client may see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RequestFailure {
    #[error("status {0}")]
    Status(StatusCode),
    #[error("the request timed out")]
    Timeout,
    #[error("the connection failed")]
    Connection,
    #[error("the request failed")]
    Other,
}

impl RequestFailure {
    /// Classifies an error of `object_store` by its message, because the error type that has the status is private.
    pub(super) fn from_message(message: &str) -> Self {
        let status = message
            .split_once("status code: ")
            .and_then(|(_, rest)| rest.get(..3)?.parse().ok());
        match status {
            Some(status) => Self::Status(status),
            None if message.contains("HTTP error: ") => Self::Connection,
            None => Self::Other,
        }
    }

    fn is_transient(self) -> bool {
        match self {
            Self::Status(StatusCode::NOT_IMPLEMENTED) | Self::Other => false,
            Self::Status(StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS) => true,
            Self::Status(status) => status.is_server_error(),
            Self::Timeout | Self::Connection => true,
        }
    }
}

impl BucketError {
    /// Whether the same request may succeed when it is retried.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self, Self::Request { cause, .. } if cause.is_transient())
    }

    /// The object that the error is about, if any.
    pub(super) fn object(&self) -> Option<&str> {
        match self {
            Self::Request { name, .. } | Self::Missing(name) | Self::Damaged { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The message for any client. A response of the bucket may name keys and hosts, which are for operators only.
    pub fn public_message(&self) -> String {
        match self {
            Self::Request { verb, name, cause, .. } => {
                format!("cannot {verb} {name:?} in the bucket: {cause} (details are in the server's log)")
            }
            error => error.to_string(),
        }
    }

    /// Whether the bucket has answered, and an object is missing or damaged.
    pub fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged { .. })
    }

    pub(super) fn damaged(name: &str, why: impl Into<String>) -> Self {
        Self::Damaged {
            name: name.to_owned(),
            why: why.into(),
        }
    }
}

impl From<QueryError> for BucketError {
    fn from(error: QueryError) -> Self {
        Self::Storage(error.into())
    }
}

impl From<BucketError> for QueryError {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::Storage(error) => error.into(),
            error => Self::Storage(error.public_message()),
        }
    }
}
