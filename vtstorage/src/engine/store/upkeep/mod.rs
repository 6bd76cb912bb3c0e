//! What happens to spans after they are acknowledged: heads become blocks (`flush`), blocks are joined (`merge`), replaced
//! without some rows (`discard`) or dropped with their day (`retention`), which has been in the `bin` before.
//!
//! # Order of writes
//! The chunks of a block are written first, and nothing refers to them. One commit then writes headers and index entries,
//! and with them the end of what the blocks replace: of the log, or of other blocks. Queries see the change after that, in
//! one step. Chunks of replaced blocks are deleted last, when no query reads them any more. So a stop at any step loses and
//! doubles nothing; what it leaves behind stands in the head of `recovery`.
//!
//! # Locks
//! Whoever changes which blocks there are holds `commit` from the copy of the list of blocks until queries see the changed
//! copy. Reading and encoding go on without it, as they take most of the time.

mod bin;
mod blocks;
mod day;
pub(super) mod discard;
mod erase;
mod flush;
pub(super) mod gauges;
mod limits;
mod log_sync;
mod maintenance;
mod merge;
mod moved;
mod replace;
mod retention;
mod retention_record;
mod sources;
