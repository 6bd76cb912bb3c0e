//! Errors of backup operations.

use crate::lifecycle::MetadataError;
use crate::snapshots::SnapshotError;
use common_base::error_code::ErrorCode;
use common_server::api::backups::{BACKUP_SNAPSHOT_PREFIX, LATEST_BACKUP};
use std::io;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_object_storage::BucketError;

/// The reason why a backup operation failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum BackupError {
    #[error("this node has no --backup.url: set it on all storage nodes (see docs/operate/backup.md)")]
    NotConfigured,
    #[error("a backup name must have 1 to 64 letters, digits, '-' and '_', got {0:?}")]
    InvalidName(String),
    #[error("the name {LATEST_BACKUP} is reserved for the newest complete backup: use the backup's own name")]
    ReservedName,
    #[error("the snapshot's name must start with {BACKUP_SNAPSHOT_PREFIX}, because the upload deletes it")]
    ForeignSnapshot,
    #[error("give either the name of a backup or a policy")]
    NameAndPolicy,
    #[error("too many backup operations are running on this node")]
    TooManyTasks,
    #[error("backup {0} already exists")]
    Exists(String),
    #[error("there is no backup {name} in {url}")]
    NotFound { name: String, url: String },
    #[error("there is no complete backup in {0}")]
    NoCompleteBackup(String),
    #[error("`latest` is ambiguous, because {reason}. Use one of these names instead: {}", .candidates.join("; "))]
    AmbiguousLatest { reason: String, candidates: Vec<String> },
    #[error("backup {0} is incomplete: it is still running, has failed or was interrupted")]
    Incomplete(String),
    #[error(
        "backup {name} is not in progress in {url}. Either it was deleted or superseded meanwhile, or the storage \
         nodes do not share one backup location"
    )]
    NotInProgress { name: String, url: String },
    #[error(
        "cannot tell which backup is the newest, because {0} is dated in the future: check this node's clock, or give \
         the name of a backup"
    )]
    FromTheFuture(String),
    #[error("another process has changed backup {0} at the same time")]
    Conflict(String),
    #[error("the snapshots of the nodes are not from one moment of this deployment: create the backup again")]
    MixedSnapshots,
    #[error("the backup lacks storage node {0}, which may have joined meanwhile: create the backup again")]
    MissingNode(String),
    #[error(
        "the backups belong to deployment {deployment}, which is running on {host}. Manage them there, or stop it \
         permanently first. Nothing was changed"
    )]
    LiveOwner { deployment: String, host: String },
    #[error(
        "found no backups of a predecessor. The other deployments here ({0}) may be restore tests, which must not be \
         taken over. Only if this deployment replaces one that is lost, give that id as an argument"
    )]
    UnknownPredecessor(String),
    #[error("another process has changed the marker of deployment {0} at the same time: try again")]
    MarkerChanged(String),
    #[error("the marker {0} is corrupt: delete that object, and repeat `vtctl backup take-over` if you have run it")]
    CorruptMarker(String),
    #[error("no response within {0:?}")]
    NoResponse(Duration),
    #[error("object {0} is missing")]
    MissingObject(String),
    #[error("object {0} is corrupt")]
    CorruptObject(String),
    #[error("object {name} has format version {version}, which needs a newer release")]
    NewerFormat { name: String, version: u32 },
    /// The client is shared with tiered storage, and names that feature's flags. Ours have the same suffixes.
    #[error("{}", .0.to_string().replace("--bucket.", "--backup."))]
    Bucket(BucketError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl BackupError {
    /// Returns the code of an error that clients handle.
    pub(super) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::NotConfigured => Some(ErrorCode::BackupNotConfigured),
            Self::Exists(_) | Self::Conflict(_) => Some(ErrorCode::BackupConflict),
            Self::UnknownPredecessor(_) => Some(ErrorCode::UnknownPredecessor),
            _ => None,
        }
    }

    /// True if the location does not allow a request, for example because it is a write-once bucket.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self, Self::Bucket(error) if error.is_denied())
    }

    /// True if the location responded, and an object is missing or corrupt.
    pub(super) fn is_damage(&self) -> bool {
        matches!(self, Self::MissingObject(_) | Self::CorruptObject(_))
    }
}

impl From<BucketError> for BackupError {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::Missing(name) => Self::MissingObject(name),
            error => Self::Bucket(error),
        }
    }
}
