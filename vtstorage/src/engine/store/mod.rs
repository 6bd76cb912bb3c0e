//! The store: keeps spans in RocksDB from their arrival until their partition is dropped.
//!
//! The submodules are layered, lowest first. Each may use only those listed before it:
//!
//! | Module | Contents |
//! |---|---|
//! | `setup` | Flags, the host's clock and disk, failpoints for tests |
//! | `policy` | Pure decisions: what to merge, what to retain, cache sizes |
//! | `disk` | On-disk layout: data directory, RocksDB, keys, blocks, partitions |
//! | `wal` | Write-ahead log (WAL) records, sync markers, request deduplication |
//! | `memory` | The in-memory state that queries read: heads and the list of blocks |
//! | `control` | Small pieces of shared state through which threads coordinate |
//! | `inner` | [`StoreInner`](inner::StoreInner), which holds all of the above, and its lock order |
//! | `corruption` | Detects unreadable blocks and quarantines them |
//! | `trace_index` | Finds the blocks of a trace |
//! | `usage` | Storage usage by tenant and partition |
//! | `dedup` | Keeps exactly one record of each span visible |
//! | `write` | Accepts spans from clients and other nodes, and detached events |
//! | `maintenance` | Flushes, merges, retention and other background work |
//! | `recovery` | Restores a consistent state after a crash or shutdown |
//! | `hints` | Writes stored for nodes that are down |
//! | `erasure` | Removes erased data from all of the above |
//! | `expiry` | Deletes spans past their tenant's retention from partitions that other tenants still retain |
//! | `variants` | Deletes the obsolete variant (full or downsampled) of a partition |
//! | `engine` | [`Engine`], the facade: opens the store, runs its threads, delegates calls |

mod control;
mod corruption;
mod dedup;
mod disk;
mod engine;
mod erasure;
mod expiry;
mod hints;
mod inner;
mod maintenance;
mod memory;
mod policy;
mod recovery;
mod setup;
mod trace_index;
mod usage;
mod variants;
mod wal;
mod write;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub(crate) use control::background;
pub use control::query_cpu::{CpuAccount, FilterValueHashes};
pub use control::retention::UNLIMITED_RETENTION;
pub use disk::catalog::{PartitionCatalog, SeenInterval, SpanName};
pub use disk::corruption_record::CorruptPart;
pub use engine::{Engine, ObsoleteBlocks};
pub use hints::{Hint, HintPin, HintStore};
pub use maintenance::gauges::EngineStats;
pub use memory::view::{HeadBatch, PartitionView, StoreView};
pub use policy::limits::PendingLimitDetails;
pub use policy::variants::VariantSelector;
pub use setup::cache_size::CacheSize;
pub use setup::config::{StorageConfig, WalSync};
pub use setup::disk_space::DiskSpace;
pub use setup::disk_watchdog::UnresponsiveDisk;
pub use setup::environment::StoreEnvironment;
pub use setup::failpoint::{Failpoint, FailpointConfig};
pub use trace_index::BlockFinder;
pub use usage::{StoredBytes, UsageMeter};
pub(crate) use write::{RowEdits, restrict_to_slots};
