//! Answers aggregations and service graphs from rollups, and builds the rollups.
//!
//! A rollup covers a fixed set of blocks, and a query uses it only if exactly these blocks are in its view. So nothing
//! has to invalidate a rollup: merges, repeated spans, erasure, downsampling and rebalancing all change the blocks. The
//! query scans whatever no rollup covers. Only if new blocks have the same counted rows does the store carry a rollup
//! over to them. See `docs/internals/rollups.md`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `validity`, `slot_parts`, `surroundings` | Which rollups match a query's view |
//! | `late_spans`, `correction` | How spans that arrived after a build change a rollup of calls |
//! | `spans`, `calls`, `errors` | The series of each kind of rollup, and which plans it can answer |
//! | `plan`, `durations` | A plan in terms of cells and histogram buckets |
//! | `read`, `evaluate` | Choose the intervals that a query can use, and add their cells to its groups |
//! | `descent`, `coverage` | Pass the rows that a rollup leaves to lower tiers, and then to the scan |
//! | `pruning` | Rules out blocks for any query, by the series of their rollups |
//! | `search`, `schedule`, `budget` | Which rollups to build and to merge, and how large they may be |
//! | `maintenance`, `merge` | The background work that does it |

mod budget;
mod calls;
mod correction;
mod coverage;
mod descent;
mod durations;
mod errors;
mod evaluate;
mod late_spans;
mod maintenance;
mod merge;
mod plan;
mod pruning;
mod read;
mod representative;
mod schedule;
mod search;
mod slot_parts;
mod spans;
mod surroundings;
#[cfg(test)]
mod tests;
mod validity;

pub(super) use calls::{CallRollupBuilder, CallSeries, call_dimensions, call_durations, plan_for_calls};
pub(super) use coverage::RollupCoverage;
pub(super) use descent::add_rollups;
pub(super) use errors::plan_for_errors;
pub use maintenance::{ReaderRole, RollupMaintenance, RollupSources};
pub(in crate::leaf) use pruning::RollupPruning;
pub(super) use spans::plan_for_spans;
