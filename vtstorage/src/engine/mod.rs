//! The storage engine. Spans move from the WAL to the in-memory head and then to columnar blocks in RocksDB. There is
//! one partition per UTC day of span start time.
//!
//! `batch` holds spans row by row (a decoded request, or rows read back from a block), `codec` encodes columns as
//! pages, `block` is the columnar format built from those pages, and `store` keeps the blocks, WAL, trace index and
//! catalog in RocksDB.

pub mod batch;
pub mod block;
pub mod codec;
pub mod compact_ints;
pub mod error;
pub mod rows;
pub mod store;
#[cfg(test)]
pub(crate) mod testing;
