//! What the span store and the Raft log share on the local disk: their error type, the space that is reserved for the
//! next start, and the file that records the last synced WAL position.

pub mod error;
pub mod reserve;
pub mod sync_marker_file;
