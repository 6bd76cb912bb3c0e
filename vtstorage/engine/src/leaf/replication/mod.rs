//! Keeps the replicas of a slot consistent: digests compare them, exports send spans to other nodes, and repairs store
//! the spans that are missing locally. Also builds the downsampled variant of a partition, which each replica does
//! independently.

mod comparison;
mod digest;
mod downsample;
mod duplicates;
mod export;
mod identity;
mod repair;
mod scan;
mod step_digest;
mod step_export;
#[cfg(test)]
mod tests;
mod wal_repair;

pub use digest::DigestBuilder;
pub use downsample::{DownsampleRequest, TenantTraceSet, downsample_block, traces_in_block};
pub use duplicates::DuplicateSearch;
pub use export::ExportStream;
pub use identity::identity_hashes;
pub use repair::KnownSpans;
pub use wal_repair::WalRepairState;
