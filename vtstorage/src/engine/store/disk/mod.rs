//! What stands on the disk, and how it is reached: the data directory, RocksDB with its column families and keys, blocks and
//! partitions in it. It knows nothing of when anything is written.

pub(super) mod blocks;
pub(super) mod catalogue;
mod checkpoint;
pub(super) mod chunks;
pub(super) mod damage_record;
pub(super) mod directory;
pub(super) mod families;
mod file_sizes;
pub(super) mod keys;
pub(super) mod log_mark;
pub(super) mod log_open;
mod misplaced;
pub(super) mod partition;
pub(super) mod partitions;
pub(super) mod rocks;
mod scan;
mod scour;
