//! Background work on acknowledged spans. Heads become blocks (`flush`). Blocks are merged (`merge`), rewritten without
//! some rows (`discard`), or dropped with their partition (`retention`) after it has been in the `trash`.
//!
//! # Write order
//! The chunks of a block are written first, while nothing refers to them. One commit then writes the headers and index
//! entries, and deletes what the blocks replace: WAL records or other blocks. After that, queries see the change
//! atomically. The chunks of replaced blocks are deleted last, when no query reads them anymore. So a crash at any step
//! neither loses nor duplicates spans. The module documentation of `recovery` describes what it leaves behind.
//!
//! # Locks
//! A thread that changes the set of blocks holds `commit` from copying the block list until queries see the changed
//! copy. Reading and encoding, which take most of the time, run without it.

mod blocks;
pub(super) mod discard;
mod erase;
mod flush;
pub(super) mod gauges;
mod limits;
mod merge;
mod periodic;
mod reference_day;
mod replace;
mod retention;
mod retention_record;
mod sources;
mod tiering;
mod trash;
mod wal_sync;
