//! What decides, and touches nothing: which blocks to merge, which days to keep, how large caches may be. All of it is pure.

pub(super) mod cache_budget;
pub(super) mod disk_floor;
pub(super) mod editions;
pub(super) mod epoch_groups;
pub(super) mod first_days;
pub(super) mod limits;
pub(super) mod merge_plan;
pub(super) mod retention;
pub(super) mod room;
pub(super) mod space;
