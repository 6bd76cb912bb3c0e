//! The store: spans in RocksDB from their arrival until their day is dropped.
//!
//! Rooms, from the lowest. A room uses only those above it in this table:
//!
//! | Room | What is in it |
//! |---|---|
//! | `setup` | Flags, clock and disk of the host, steps for tests to stop at |
//! | `policy` | Decisions that touch nothing: what to merge, what to keep, how large caches are |
//! | `disk` | What stands on the disk: directory, RocksDB, keys, blocks, partitions |
//! | `log` | Records of the write-ahead log, its marks, the requests that were taken |
//! | `memory` | What queries see: heads and the list of blocks |
//! | `control` | Small pieces of shared state by which threads talk to each other |
//! | `inner` | [`StoreInner`](inner::StoreInner), which holds all of these, and the order of its locks |
//! | `damage` | Finds blocks that cannot be read and takes them out of sight |
//! | `trace_index` | Finds the blocks of a trace |
//! | `usage` | Who fills the disk |
//! | `repeats` | Keeps one record of each span in sight |
//! | `write` | Takes spans of clients and of other nodes, and events that come apart from their spans |
//! | `upkeep` | Flush, merge, retention and what else happens later |
//! | `recovery` | Puts in order what a stop has left behind |
//! | `hints` | Writes kept for nodes that are away |
//! | `erasure` | Takes what is erased out of all of these |
//! | `expiry` | Deletes spans that their tenant no longer keeps, of days that others keep |
//! | `editions` | Deletes the edition of a thinned day that nobody will see again |
//! | `engine` | [`Engine`], the door: opens the store, runs its threads, hands calls on |

mod control;
mod damage;
mod disk;
mod editions;
mod engine;
mod erasure;
mod expiry;
mod hints;
mod inner;
mod log;
mod memory;
mod policy;
mod recovery;
mod repeats;
mod setup;
mod trace_index;
mod upkeep;
mod usage;
mod write;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub(crate) use control::background;
pub use control::query_cpu::{CpuAccount, NamedValues};
pub use control::retention::KEEPS_ALL;
pub use disk::catalogue::{Catalogue, Seen, SpanName};
pub use disk::damage_record::Damaged;
pub use engine::{Engine, Surplus};
pub use hints::{Hint, HintPin, HintStore};
pub use memory::view::{HeadBatch, PartitionView, View};
pub use policy::editions::Sight;
pub use policy::limits::WaitingLimit;
pub use setup::cache_size::CacheSize;
pub use setup::config::{StorageConfig, WalSync};
pub use setup::disk_space::DiskSpace;
pub use setup::disk_watch::SilentDisk;
pub use setup::environment::Environment;
pub use setup::failpoint::{Failpoint, Failpoints};
pub use trace_index::BlockFinder;
pub use upkeep::gauges::EngineStats;
pub use usage::{Meter, StoredBytes};
pub(crate) use write::{Sifted, part_of};
