//! The write-ahead log (WAL) of accepted batches: its records, the sync markers that reveal a truncation, and the
//! deduplication of requests that were already accepted.

pub(super) mod decompress;
pub(super) mod dedup;
pub(super) mod record;
pub(super) mod slots;
pub(super) mod sync_markers;
