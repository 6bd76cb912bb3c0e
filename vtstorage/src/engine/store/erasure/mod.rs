//! Carrying out orders to erase. Which orders there are is decided elsewhere.
//!
//! The store keeps the list of each (`lists`), and makes a *pass* for those that it has not done (`pass`):
//!
//! 1. The doors close: nothing that the list names comes in any more.
//! 2. Heads become blocks, blocks are replaced, and `names` that no span has any more leave the catalogue. No query finds it now.
//! 3. Hints are written anew, and RocksDB rewrites the files that hold what was deleted.
//!
//! Each of the three is noted on the disk once it is done. Done twice is done once: after a stop, the store begins the step again.

mod lists;
mod names;
mod pass;
