//! The storage engine. Spans move from the write-ahead log (WAL) and the in-memory head to columnar blocks in RocksDB.
//! There is one partition per UTC day of span start time. The engine knows no query language and uses no network.
//!
//! | Module | Contents |
//! |---|---|
//! | [`store`] | Keeps the blocks, the WAL, the trace index and the catalog in RocksDB |
//! | [`leaf`] | Runs query plans on the heads and blocks of one store |
//! | [`replicas`] | The operations that replication requires of a store |

pub mod leaf;
pub mod replicas;
pub mod store;
