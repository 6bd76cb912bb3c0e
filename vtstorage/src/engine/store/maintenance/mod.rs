//! Periodic maintenance (`periodic`) and the store's gauges, which draw on most components. Partitions are dropped by
//! `retention` after they have been in the `trash`.

pub(super) mod gauges;
mod limits;
mod periodic;
mod reference_day;
mod retention;
mod retention_record;
mod tiering;
mod trash;
