//! The in-memory state that queries read: the newest spans (heads), and the list of blocks. Nothing here writes to
//! disk.
//!
//! # Locks
//! An append holds the seal lock of [`HeadManager`](heads::HeadManager) shared from taking a WAL sequence number until
//! its spans are in the open head, and writes the WAL in between. Sealing a head holds that lock exclusively, so it
//! waits for such writes. Batches are inserted into the head one at a time, because each is compared with earlier ones
//! (`recent`). The state lock is held only briefly: queries acquire it to get their view.

pub(super) mod heads;
pub(super) mod recent;
pub(super) mod view;
