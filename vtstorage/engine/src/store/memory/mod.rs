//! The in-memory state that queries read: the newest spans (heads), and the list of blocks. Nothing here writes to
//! disk.
//!
//! # Locks
//! [`HeadManager`](heads::HeadManager) has a seal lock. An append holds it in shared mode while it takes a WAL sequence
//! number, writes the WAL and adds its spans to the open head. Sealing a head holds it exclusively, and so waits for
//! running appends. Batches are inserted into the head one at a time, because each is checked for duplicates of earlier
//! spans (`recent`). A second lock guards the state that queries take their view from, and is held only briefly.

pub(super) mod adjacency;
pub(super) mod arrival_log;
pub(super) mod block_list;
pub(super) mod heads;
pub(super) mod readers;
pub(super) mod recent;
pub(super) mod view;
