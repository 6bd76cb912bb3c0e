//! Periodic maintenance (`periodic`) and the store's gauges, which draw on most components. Partitions are dropped by
//! `retention` after they have been in the `trash`.

mod capacity;
mod clock;
pub(super) mod gauges;
mod limits;
mod periodic;
mod retention;
pub(super) mod settings;
mod trash;
