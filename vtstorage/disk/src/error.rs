//! The error types that the storage crates share.

use common_model::otlp::wire::ProtobufError;
use common_plan::contract::{QueryError, WriteError};
use rocksdb::ErrorKind;
use rustix::io::Errno;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// An error of the storage engine.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StorageError {
    /// RocksDB failed for a reason that says nothing about the stored data, such as too many open files.
    #[error("rocksdb: {0}")]
    RocksDb(String),
    /// The disk is full or a quota is exceeded. RocksDB resumes writes by itself once there is free space. After a
    /// quota error, it must be reopened.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// The disk failed with `EIO`. That may be a bad sector, or a network volume that has lost its connection and whose
    /// data is intact. So nothing may be deleted because of it.
    #[error("{0}")]
    Io(String),
    /// RocksDB found a checksum mismatch, or one of its files is missing.
    #[error("rocksdb: {0}")]
    RocksDbCorruption(String),
    /// Stored bytes cannot be decoded.
    #[error("corrupt {subject}: {reason}")]
    Corrupt { subject: &'static str, reason: String },
    /// A chunk that the block header refers to does not exist.
    #[error("missing chunk {chunk} of block {block}")]
    MissingChunk { block: u64, chunk: String },
    /// The data was written by a newer release.
    #[error(
        "{subject} has format version {found}, but this binary supports only versions up to {supported}: run a newer release"
    )]
    NewerFormat {
        subject: &'static str,
        found: u32,
        supported: u32,
    },
    /// The data directory cannot be used.
    #[error("data directory: {0}")]
    Directory(String),
    #[error("configuration: {0}")]
    Config(#[from] ConfigError),
    /// A record or message cannot be serialized or compressed.
    #[error("cannot encode {subject}: {reason}")]
    Encode { subject: &'static str, reason: String },
    #[error("cannot start a thread: {0}")]
    ThreadSpawn(Arc<io::Error>),
    /// A merge temporarily needs extra disk space.
    #[error("no merges while the disk is nearly full")]
    NoSpaceToMerge,
    /// A rewrite or a compaction was not started. It can be retried when there is more free space.
    #[error("waiting for free disk space: {0}")]
    NoSpaceToRewrite(#[from] SpaceShortage),
    #[error("RocksDB detected corruption, and rewrites no files until the damaged data has been located")]
    CompactionSuspended,
    #[error("waiting for spans in memory to be flushed to blocks")]
    FlushBehind,
    /// A repair was about to replace data that is no longer damaged.
    #[error("the data is readable again")]
    ReadableAgain,
    /// Replaced blocks were not released in time, so their chunks cannot be deleted yet.
    #[error("a query or a transfer is still reading replaced blocks")]
    BlocksStillRead,
    #[error("RocksDB has not deleted the files that it has rewritten")]
    FilesNotDeleted,
    /// The usage record is derived data, so this does not count as corruption of the block.
    #[error("the recorded size breakdown does not match the block")]
    UsageRecordMismatch,
    /// A test stopped the store at this failpoint.
    #[error("failpoint {0}")]
    Failpoint(&'static str),
    /// The store is shutting down.
    #[error("shutting down")]
    Closed,
    /// The partition became read-only while the request was in flight. A retry stores the request's other spans.
    #[error("partition {0} has just become read-only and accepts no more spans")]
    PartitionReadOnly(common_model::date::Date),
    /// An OTLP message cannot be decoded.
    #[error("otlp: {0}")]
    Otlp(#[from] ProtobufError),
    /// The query was stopped by its deadline, its memory limit or cancellation.
    #[error(transparent)]
    Query(#[from] QueryError),
}

/// Why a rewrite or a compaction cannot get the space that it needs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SpaceShortage {
    #[error("the next step needs {needed} bytes, and {available} are available")]
    StepTooLarge { needed: u64, available: u64 },
    #[error("the disk is full")]
    DiskFull,
    #[error("a snapshot holds the old files, so rewriting them would free nothing")]
    HeldBySnapshot,
    #[error("partition {0} has damaged files, which cannot be compacted")]
    DamagedPartition(common_model::date::Date),
}

/// An invalid flag or setting of the store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("--retentionPeriod={period} is less than the minimum of one day")]
    RetentionTooShort { period: String },
    #[error("--retention.maxDiskSpaceUsageBytes and --retention.maxDiskUsagePercent are mutually exclusive")]
    ConflictingDiskLimits,
    #[error("--storage.maxRecentSpans must be at most {max}, which uses 7 GB of memory")]
    TooManyRecentSpans { max: usize },
    #[error("expected a number, got {0:?}")]
    NotANumber(String),
    #[error("expected 1 to {max}, got {found}")]
    OutOfRange { found: usize, max: usize },
    #[error("expected a number of hits, got {0:?}")]
    InvalidFailpointHits(String),
    #[error("unknown failpoint {name:?}; expected one of: {}", .known.join(", "))]
    UnknownFailpoint { name: String, known: Box<[&'static str]> },
}

impl StorageError {
    pub fn corrupt(subject: &'static str, reason: impl Into<String>) -> Self {
        Self::Corrupt {
            subject,
            reason: reason.into(),
        }
    }

    pub fn encode(subject: &'static str, reason: impl std::fmt::Display) -> Self {
        Self::Encode {
            subject,
            reason: reason.to_string(),
        }
    }

    /// Creates the error for data with format version `found`, when this binary supports versions up to `supported`.
    pub fn newer_format(subject: &'static str, found: impl Into<u32>, supported: impl Into<u32>) -> Self {
        Self::NewerFormat {
            subject,
            found: found.into(),
            supported: supported.into(),
        }
    }

    /// True if stored data is corrupt or currently unreadable.
    pub fn is_unreadable_data(&self) -> bool {
        self.is_damage() || matches!(self, Self::RocksDb(_))
    }

    /// True if the error may be permanent, so that the data should be hidden and repaired until it can be read again.
    pub fn is_damage(&self) -> bool {
        self.is_corruption() || self.is_io()
    }

    /// True for [`Self::Io`].
    pub fn is_io(&self) -> bool {
        matches!(self, Self::Io(_))
    }

    /// True if stored data is missing, or was read and is invalid.
    pub fn is_corruption(&self) -> bool {
        matches!(
            self,
            Self::RocksDbCorruption(_) | Self::Corrupt { .. } | Self::MissingChunk { .. } | Self::Otlp(_)
        )
    }
}

impl From<rocksdb::Error> for StorageError {
    fn from(e: rocksdb::Error) -> Self {
        from_rocksdb(&e.kind(), e.to_string())
    }
}

fn from_rocksdb(kind: &ErrorKind, message: String) -> StorageError {
    let contains = |text: &str| message.contains(text);
    // RocksDB reports some failed system calls as corruption, with the original error in the message.
    let is_system_error = *kind == ErrorKind::IOError || (*kind == ErrorKind::Corruption && contains("IO error"));
    if !is_system_error {
        return match kind {
            ErrorKind::Corruption => StorageError::RocksDbCorruption(message),
            _ => StorageError::RocksDb(message),
        };
    }
    // The texts of `EIO` in glibc and in musl.
    if contains("Input/output error") || contains("I/O error") {
        StorageError::Io(format!("rocksdb: {message}"))
    } else if contains("No such file") {
        StorageError::RocksDbCorruption(message)
    } else if contains("No space left on device") || contains("Disk quota exceeded") {
        StorageError::DiskFull(message)
    } else {
        StorageError::RocksDb(message)
    }
}

/// True if a system call failed with `EIO`, or the error wraps a [`StorageError::Io`].
pub fn is_io_error(error: &io::Error) -> bool {
    let wrapped = error.get_ref().and_then(|inner| inner.downcast_ref::<StorageError>());
    Errno::from_io_error(error) == Some(Errno::IO) || wrapped.is_some_and(StorageError::is_io)
}

impl From<StorageError> for QueryError {
    fn from(e: StorageError) -> Self {
        match e {
            StorageError::Query(e) => e,
            e => Self::Storage(e.to_string()),
        }
    }
}

/// Retry delay for a writer that was rejected for lack of disk space, which takes longer to free than memory.
pub const RETRY_AFTER_READ_ONLY: Duration = Duration::from_secs(30);

impl From<StorageError> for WriteError {
    fn from(e: StorageError) -> Self {
        match e {
            StorageError::Closed | StorageError::PartitionReadOnly(_) => Self::Unavailable(e.to_string()),
            StorageError::DiskFull(reason) => Self::ReadOnly {
                reason,
                retry_after: RETRY_AFTER_READ_ONLY,
            },
            e => Self::Storage(e.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_read_is_never_corruption() {
        for (kind, prefix) in [(ErrorKind::IOError, ""), (ErrorKind::Corruption, "Corruption: ")] {
            let error = |cause: &str| from_rocksdb(&kind, format!("{prefix}IO error: While pread: 9.sst: {cause}"));
            let failed_read = error("Input/output error");
            assert!(failed_read.is_io() && failed_read.is_damage() && !failed_read.is_corruption());
            assert!(!error("Stale file handle").is_damage());
            assert!(error("No such file or directory").is_corruption());
        }
        assert!(from_rocksdb(&ErrorKind::Corruption, "Corruption: block checksum mismatch".into()).is_corruption());
    }
}
