//! Taking spans: a client's request (`append`), or a node's part of several (`replica`). Either may have `events`.
//!
//! The order of the steps is what makes a write safe: its request ids are claimed, so that a repeat waits; it is decoded, so
//! that nothing unreadable enters the log; one commit writes the record and the ids to the log; its spans enter the open
//! head, where they supersede earlier records; then it is acknowledged. A client that is gone does not stop it half way.
//! Small requests of clients go through these steps in groups (`group_commit`).
//!
//! # Locks
//! Never `commit`, which may be held for seconds. The gate of the heads is shared while the log is written.

mod append;
mod cut;
mod events;
mod group_commit;
mod replica;
mod sift;

pub(crate) use cut::part_of;
pub(crate) use sift::Sifted;
