//! What queries see, in memory: the newest spans (heads), and which blocks there are. Nothing here writes to the disk.
//!
//! # Locks
//! An append shares the gate of [`Heads`](heads::Heads) from the moment it takes a number in the log until its spans are in
//! the open head, and writes the log meanwhile. Sealing a head has the gate alone, so it waits for such writes. Batches enter the head
//! one at a time, as each is compared with those before it (`recent`). The lock of the state is held for a few steps only: queries take it to get their view.

pub(super) mod heads;
pub(super) mod recent;
pub(super) mod view;
