//! Object storage errors.

use axum::http::StatusCode;
use common_plan::contract::QueryError;
use vtstorage_disk::error::StorageError;

/// Error codes and messages with which stores refuse to replace or delete a protected object, in lower case. The status
/// does not identify these responses: it is 400, 403 or 409.
const WRITE_ONCE_RESPONSES: [&str; 9] = [
    // GCS
    "retentionpolicynotmet",
    "objectunderactivehold",
    "cannot be deleted, overwritten",
    // Azure. The error for a deletion has only the message.
    "blobimmutabledueto",
    "blob is immutable",
    // S3 and compatible stores
    "protected by object lock",
    "worm protected",
    "objectlocked",
    "objectunderretention",
];

/// Parts of the messages, in lower case, of transient failures that have no status.
const INTERRUPTION_MESSAGES: [&str; 9] = [
    "http error: ",
    // A response that a gateway has cut short or replaced
    "invalid list response",
    "invalid bulk delete response",
    "header missing from response",
    "incomplete response",
    // A directory on a network file system
    "input/output error",
    "stale file handle",
    "connection timed out",
    "transport endpoint is not connected",
];

/// The error codes with which S3, GCS and Azure say that an object does not exist.
const MISSING_OBJECT_CODES: [&str; 2] = [">NoSuchKey<", ">BlobNotFound<"];
/// Likewise for the bucket.
const MISSING_BUCKET_CODES: [&str; 2] = [">NoSuchBucket<", ">ContainerNotFound<"];

/// True if the message of an error has the store's own statement that the object does not exist.
pub(super) fn names_missing_object(message: &str) -> bool {
    MISSING_OBJECT_CODES.iter().any(|code| message.contains(code))
}

const TEMPORARY_ERROR_PREFIX: &str = "temporary error with ";

/// A response whose body reports a temporary error, although its status does not.
#[derive(Debug, thiserror::Error)]
#[error("{TEMPORARY_ERROR_PREFIX}status code: {status}: {body}")]
pub(super) struct TemporaryErrorResponse {
    pub(super) status: StatusCode,
    pub(super) body: String,
}

/// An error of the bucket, or of the local store whose partition is being uploaded.
#[derive(Debug, Clone, thiserror::Error)]
pub enum BucketError {
    /// Invalid flags, credentials or names.
    #[error("{0}")]
    Config(String),
    /// The bucket rejected a request, or did not respond in time.
    #[error("cannot {verb} {name:?} in the bucket: {cause}: {detail}")]
    Request {
        verb: &'static str,
        name: String,
        cause: BucketRequestFailure,
        /// Details, for operators only.
        detail: String,
    },
    /// A write or deletion was attempted through [`crate::BucketStore::read_only`].
    #[error("this deployment does not write to the bucket until you run `vtctl bucket take-over`")]
    ReadOnly,
    #[error("the bucket has no object {0:?}")]
    Missing(String),
    /// An object's content differs from what was written.
    #[error("{name:?} in the bucket is damaged: {detail}")]
    Corrupt { name: String, detail: String },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// How a request failed. It holds no text from the bucket's server, so it is safe to show to any client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BucketRequestFailure {
    #[error("status {0}")]
    Status(StatusCode),
    #[error("a temporary error with status {0}")]
    Temporary(StatusCode),
    #[error("the object is write-once (retention policy, object lock or legal hold)")]
    WriteOnce,
    #[error("the request timed out")]
    Timeout,
    #[error("the connection failed")]
    Connection,
    #[error("the request failed")]
    Other,
}

impl BucketRequestFailure {
    /// Classifies an error of `object_store` by its message, because the error type that has the status is private.
    pub(super) fn from_message(message: &str) -> Self {
        let response = message.split_once("status code: ").map(|(_, response)| response);
        // Azure deletes in batches, in which each object has its own status.
        let batch_status = message.rsplit_once("(code: ").map(|(_, status)| status);
        let status = response.or(batch_status).and_then(|text| text.get(..3)?.parse().ok());
        let text = response.unwrap_or(message).to_ascii_lowercase();
        let is_write_once = WRITE_ONCE_RESPONSES.iter().any(|known| text.contains(known));
        match status {
            Some(StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN | StatusCode::CONFLICT) if is_write_once => {
                Self::WriteOnce
            }
            Some(status) if message.contains(TEMPORARY_ERROR_PREFIX) => Self::Temporary(status),
            // A gateway sends this while it has no route to the store.
            Some(status @ StatusCode::NOT_FOUND) if !MISSING_BUCKET_CODES.iter().any(|code| message.contains(code)) => {
                Self::Temporary(status)
            }
            Some(status) => Self::Status(status),
            None if INTERRUPTION_MESSAGES.iter().any(|known| text.contains(known)) => Self::Connection,
            None if is_write_once => Self::WriteOnce,
            None => Self::Other,
        }
    }

    fn is_transient(self) -> bool {
        match self {
            Self::Status(StatusCode::NOT_IMPLEMENTED) | Self::WriteOnce | Self::Other => false,
            Self::Status(StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS) => true,
            // Azure's metadata service sends 410 during its updates, and gateways send 499 for a broken upload.
            Self::Status(status) => status.is_server_error() || matches!(status.as_u16(), 410 | 499),
            Self::Temporary(_) | Self::Timeout | Self::Connection => true,
        }
    }
}

impl BucketError {
    /// True if the same request may succeed when it is retried.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self, Self::Request { cause, .. } if cause.is_transient())
    }

    /// True if the store refused to replace or delete an object, and named a retention policy, lock or hold as the reason.
    pub fn is_write_once(&self) -> bool {
        matches!(self, Self::Request { cause, .. } if *cause == BucketRequestFailure::WriteOnce)
    }

    /// True if the object is write-once, or the credentials lack a permission. A bucket can also be made write-once by
    /// permissions alone, and its response then gives no reason.
    pub fn is_denied(&self) -> bool {
        let forbidden = BucketRequestFailure::Status(StatusCode::FORBIDDEN);
        self.is_write_once() || matches!(self, Self::Request { cause, .. } if *cause == forbidden)
    }

    /// Returns the name of the affected object, if any.
    pub(super) fn object(&self) -> Option<&str> {
        match self {
            Self::Request { name, .. } | Self::Missing(name) | Self::Corrupt { name, .. } => Some(name),
            _ => None,
        }
    }

    /// Returns a message that is safe to show to any client. A response from the bucket may contain keys and host
    /// names, which are for operators only.
    pub fn public_message(&self) -> String {
        match self {
            Self::Request { verb, name, cause, .. } => {
                format!("cannot {verb} {name:?} in the bucket: {cause} (details are in the server's log)")
            }
            error => error.to_string(),
        }
    }

    /// True if the bucket responded, and an object is missing or corrupt.
    pub fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Corrupt { .. })
    }

    pub(super) fn corrupt(name: &str, detail: impl Into<String>) -> Self {
        Self::Corrupt {
            name: name.to_owned(),
            detail: detail.into(),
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
