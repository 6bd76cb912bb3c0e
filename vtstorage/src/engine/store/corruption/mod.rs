//! Handling of corrupt blocks. Such a block is hidden immediately and stays hidden across restarts. Its files are left
//! untouched until its spans have been fetched from a replica or its partition is dropped.
//!
//! `quarantine` hides blocks and deletes them after repair. `scrub` searches for corruption before a query hits it.
//! Known corruption is tracked in `control::corruption`. Fetching the missing spans is the job of higher layers.
//!
//! # Locks
//! `commit` is held while a block is hidden or deleted. Scrubbing reads without holding a lock.

mod quarantine;
mod scrub;

#[cfg(test)]
mod tests;
