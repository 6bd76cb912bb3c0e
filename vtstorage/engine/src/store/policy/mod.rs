//! The store's policies: which blocks to merge, which partitions to retain, how large caches may be. All are pure
//! functions without I/O.

pub(super) mod cache_budget;
pub(super) mod capacity;
pub(super) mod compaction_plan;
pub(super) mod disk_floor;
pub(super) mod epoch_groups;
pub(super) mod eviction;
pub(super) mod first_days;
pub(super) mod forecast;
pub(super) mod limits;
pub(super) mod merge_plan;
pub(super) mod retention;
pub(super) mod rewrite_space;
pub(super) mod variants;
