//! Handling of corrupt blocks. Such a block is hidden immediately and stays hidden across restarts. Its files are left
//! untouched until its spans have been fetched from a replica or its partition is dropped. If it becomes readable
//! before that, `reinstate` puts it back.
//!
//! `scrub` searches for corruption before a query hits it. `blocks::quarantine` hides blocks and deletes them after
//! repair. Known corruption is tracked in `control::corruption`. Fetching the missing spans is the job of higher
//! layers.
//!
//! # Locks
//! The commit lock is held while a block is hidden or deleted. Scrubbing reads without holding a lock.

mod scrub;

pub(crate) use scrub::Scrubber;

#[cfg(test)]
mod tests;
