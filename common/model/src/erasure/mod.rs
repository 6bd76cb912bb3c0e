//! Defines which data an erasure removes. The filter of an erasure request often contains the very string that must be
//! erased, so it is evaluated once and never stored. The request is instead a list of identities ([`ErasureList`]). A
//! [`TombstoneSet`] applies all active lists to both stored and incoming spans. This is deterministic: every node
//! reaches the same verdict, whatever language the filter was written in.

mod list;
mod listed_span;
mod target;
#[cfg(test)]
mod tests;
mod tombstones;

pub use list::{ErasureList, ErasureVerdict, InvalidErasureList, sha256};
pub use listed_span::ListedSpan;
pub use target::{AttributeOwner, ErasureTarget};
pub use tombstones::TombstoneSet;
