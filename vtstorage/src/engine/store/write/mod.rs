//! The write path. It accepts a client's request (`append`) or one replica's share of several requests (`replica`).
//! Both may contain detached events (`events`).
//!
//! The order of the steps makes a write safe:
//!
//! 1. The request ids are claimed, so that a concurrent retry waits.
//! 2. The message is decoded, so that nothing unreadable enters the WAL.
//! 3. One commit writes the record and the request ids to the WAL.
//! 4. The spans enter the open head, where they supersede earlier records.
//! 5. The write is acknowledged.
//!
//! A client disconnect does not interrupt these steps. Small client requests go through them in groups
//! (`group_commit`).
//!
//! # Locks
//! The write path never takes `commit`, which may be held for seconds. The gate of the heads is held in shared mode
//! while the WAL is written.

mod append;
mod events;
mod filter;
mod group_commit;
mod replica;
mod slot_filter;

pub(crate) use filter::RowEdits;
pub(crate) use slot_filter::restrict_to_slots;
