//! Keeps erased data from returning with an older backup or snapshot.
//!
//! Every node copies the erasure requests to the backup location, under the name of its deployment. A restore applies
//! the requests of the backup's deployment and of its confirmed successors. No object is ever replaced, and deleting one
//! is only cleanup, so this also works in a write-once bucket.
//!
//! | Module | Purpose |
//! |---|---|
//! | `objects` | The stored objects, and the rule for which of them a restore applies |
//! | `export` | Writing them, and deleting the obsolete ones |
//! | `snapshots`, `directory` | Writing them into this node's snapshots |
//! | `report` | Naming the backups that may still contain erased data |
//! | `outage` | Time limits and error messages for an unreachable location |
//! | `collect`, `reapply`, `inherit` | Finding the requests for a restore; applying them after it, and at a takeover |

mod collect;
mod directory;
mod export;
mod inherit;
mod objects;
mod outage;
mod reapply;
mod report;
mod snapshots;
#[cfg(test)]
mod tests;

pub(super) use collect::RestoredCopy;
pub(super) use outage::ErasureArchiveStatus;
pub use reapply::hide_restored_erasures;
