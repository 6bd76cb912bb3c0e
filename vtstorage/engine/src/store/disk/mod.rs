//! The on-disk layout and access to it: the data directory, RocksDB with its column families and keys, and the blocks
//! and partitions stored there. This layer does not decide when anything is written.

pub(super) mod blocks;
pub(super) mod catalog;
mod catalog_entries;
mod checkpoint;
pub(super) mod chunks;
pub(super) mod compaction;
pub(super) mod corruption_record;
pub(super) mod directory;
pub(super) mod families;
mod file_sizes;
pub(super) mod group_filters;
pub(super) mod keys;
mod manifest_edit;
pub(super) mod partition;
mod partition_files;
pub(super) mod partitions;
mod path_checks;
pub(super) mod read_only;
pub(super) mod rocks;
pub(super) mod salvage;
mod scan;
pub(super) mod summary_record;
pub(super) mod sync_marker;
pub(super) mod wal_open;
