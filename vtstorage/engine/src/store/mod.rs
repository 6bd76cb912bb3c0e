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
//! | `span_codec` | Converts between messages, batches and WAL records |
//! | `step_filter` | Selects the rows of one step of a transfer |
//! | `wal_sync` | Syncs the WAL |
//! | `disk_monitor` | Free space, read-only mode and fatal RocksDB errors |
//! | `blocks` | The set of blocks and partitions, its commit lock, and the trace index |
//! | `reclaim` | Grants disk space to rewrites, and returns that of replaced blocks to the file system |
//! | `corruption` | Detects unreadable blocks |
//! | `usage` | Storage usage by tenant and partition |
//! | `digest_records` | The stored digests with which replicas are compared |
//! | `filter_builder` | Builds the group filters through which queries skip blocks |
//! | `adjacency_builder` | Finds out which blocks share traces |
//! | `dedup` | Keeps exactly one record of each span visible |
//! | `flush` | Turns heads into blocks |
//! | `rewrite` | Rewrites blocks without the rows that a filter selects |
//! | `merge` | Combines small blocks |
//! | `write` | Accepts spans from clients and other nodes, and detached events |
//! | `hints` | Writes stored for nodes that are down |
//! | `erasure` | Removes erased data from all of the above |
//! | `expiry` | Deletes spans past their tenant's retention, and obsolete (full or downsampled) partition variants |
//! | `inner` | `StoreInner`, which creates and connects all of the above, and the lock order |
//! | `receive` | Stores the blocks of transfers |
//! | `reinstate` | Serves damaged data again once it is readable |
//! | `standalone` | The local metadata store, which takes the place of Raft in a standalone store |
//! | `maintenance` | Retention, gauges and other periodic work |
//! | `recovery` | Restores a consistent state after a crash or shutdown |
//! | `engine` | [`Engine`], the facade: opens the store, runs its threads, delegates calls |

mod adjacency_builder;
mod blocks;
mod control;
mod corruption;
mod dedup;
mod digest_records;
mod disk;
mod disk_monitor;
mod engine;
mod erasure;
mod expiry;
mod filter_builder;
mod flush;
mod hints;
mod inner;
mod maintenance;
mod memory;
mod merge;
mod policy;
mod receive;
mod reclaim;
mod recovery;
mod reinstate;
mod rewrite;
mod rollups;
mod setup;
mod span_codec;
mod standalone;
mod step_filter;
mod usage;
mod wal;
mod wal_sync;
mod write;

#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "only tests use it"
)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use blocks::BlockFinder;
pub(crate) use control::arrivals::ArrivalIndex;
pub use control::background;
pub use control::pending_events::PendingEventEntry;
pub use control::query_cpu::{CpuAccount, FilterValueHashes};
pub(crate) use dedup::DuplicateCandidate;
pub(crate) use digest_records::{DigestGroup, DigestRecord, DigestRecords};
pub use disk::catalog::{PartitionCatalog, SeenInterval, SpanName, add_unlisted_names_caveat};
pub use disk::corruption_record::CorruptPart;
pub use disk::directory::lock_directory;
pub(crate) use disk::group_filters::{GroupFilterStore, PartitionFilters};
pub use disk::salvage::{SalvageError, salvage_metadata, salvage_store};
pub use engine::{CheckpointContents, Engine, ObsoleteBlocks};
pub use hints::{Hint, HintPin, HintStore};
pub use maintenance::gauges::EngineStats;
pub use maintenance::settings::mark_restored;
pub(crate) use memory::adjacency::BlockAdjacency;
pub(crate) use memory::arrival_log::{ArrivalKey, ArrivalLog};
pub use memory::block_list::BlockList;
pub(crate) use memory::block_list::TenantBlocks;
pub(crate) use memory::readers::HeadReaderGuard;
pub use memory::view::{HeadBatch, PartitionView, StoreView};
pub use policy::limits::PendingLimitDetails;
pub(crate) use policy::merge_plan::BLOCK_ROWS;
pub use policy::variants::VariantSelector;
pub use rewrite::{DiscardCursor, DiscardProgress, DiscardStep, ForeignRowSearch};
pub(crate) use rollups::{
    BuildTicket, Rollup, RollupForest, RollupIndex, RollupNode, RollupStore, RollupTree, RollupTreeKey, SeenDays,
};
pub use setup::cache_size::{CacheSize, CacheSizeError};
pub use setup::config::{StorageConfig, WalSync};
pub use setup::disk_space::DiskSpace;
pub use setup::disk_watchdog::UnresponsiveDisk;
pub use setup::environment::StoreEnvironment;
pub use setup::failpoint::{Failpoint, FailpointConfig};
pub use setup::rollup_config::RollupConfig;
pub use span_codec::RowEdits;
pub use standalone::{UNLIMITED_RETENTION, UnusedStore};
pub use step_filter::StepFilter;
pub use usage::{StoredBytes, UsageMeter};
pub use write::{WriteExemptions, restrict_to_slots};
