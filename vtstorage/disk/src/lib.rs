//! Local disk support for the span store and the Raft log: the storage error type, durable directories, the space that
//! is reserved for the next start, retries of a start, and the file that records the last synced position of a
//! write-ahead log (WAL).

pub mod directory;
pub mod error;
pub mod reserve;
pub mod retry;
pub mod sync_marker_file;
