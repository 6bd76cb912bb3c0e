//! Errors of transfers, repairs and garbage collection.

use common_plan::contract::WriteError;
use vtstorage_disk::error::StorageError;
use vtstorage_raft::ProposeError;

/// Why an attempt failed. The *source* is the replica from which spans are pulled.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransferError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("cannot store the spans: {0}")]
    Store(WriteError),
    #[error("source node: {0}")]
    Source(WriteError),
    #[error("the source node is unknown")]
    UnknownSource,
    #[error("the source node is not responding")]
    SourceTimeout,
    #[error("the source node ended the stream early")]
    TruncatedStream,
    #[error("the source node sent data that was not requested")]
    OutsideExtent,
    #[error("the stored spans differ from those on the source node")]
    DigestMismatch,
    #[error("the next step needs {needed} bytes, but only {available} can be used without rejecting or deleting spans")]
    NoSpace { needed: u64, available: u64 },
    #[error("the attempt was not started")]
    NotStarted,
    #[error("the attempt was aborted")]
    Aborted,
    #[error("this node has not caught up with the cluster state")]
    StateBehind,
    #[error("the partition or its placement has changed meanwhile")]
    StateChanged,
    #[error("transfers are paused")]
    Paused,
}
