//! What can go wrong with a bucket.

use crate::engine::error::StorageError;
use common::contract::QueryError;

/// An error of the bucket, or of the store whose day goes there.
#[derive(Debug, Clone, thiserror::Error)]
pub enum BucketError {
    /// Flags, credentials or names that are of no use.
    #[error("{0}")]
    Config(String),
    /// The bucket refused a request, or did not answer it in time.
    #[error("cannot {verb} {name:?} in the bucket: {why}")]
    Request {
        verb: &'static str,
        name: String,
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

impl BucketError {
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
            // What a bucket answers may name keys and hosts, which are not for everybody who may query.
            BucketError::Request { verb, name, .. } => Self::Storage(format!(
                "cannot {verb} {name:?} in the bucket; the log of the storage node says why"
            )),
            error => Self::Storage(error.to_string()),
        }
    }
}
