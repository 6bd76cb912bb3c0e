//! Carries out erasure requests. Higher layers decide which requests exist.
//!
//! The store keeps the erasure list of each request (`lists`), and runs an *erasure pass* for unfinished requests
//! (`pass`):
//!
//! 1. Tombstones are installed, so listed data is no longer accepted.
//! 2. Heads are flushed, blocks are replaced, and unused names leave the catalog (`names`). Queries now find nothing.
//! 3. Hints are rewritten, and RocksDB compacts the files that contain deleted data.
//!
//! Each step is persisted when it completes. The steps are idempotent: after a crash, the store restarts the current
//! step.

mod lists;
mod names;
mod pass;
