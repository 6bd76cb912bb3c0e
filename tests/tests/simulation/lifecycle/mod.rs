//! The data lifecycle under faults: downsampling, tiered storage, erasure, retention, backup and restore. The simulated
//! network of the other scenarios has no storage engine, so this one runs real processes on the loopback interface,
//! with a folder as the bucket.
//!
//! Each seed loads several tenants and days, mixes lifecycle operations with faults, takes a backup, continues, loses
//! all nodes, restores the backup, takes over the bucket folder and continues again. After every step, the [`oracle`]
//! checks the query results trace by trace.
//!
//! A seed fixes the traces, the steps and their order ([`plan`]). It does not fix the timing: which node leads, the ids
//! and placement of nodes, and how far background work has come when a fault hits. A seed that failed may therefore
//! pass the next time. A failure prints the steps and the logs of all processes.
//!
//! `VT_SIM_TRACE=1` prints each step when it begins.

mod api;
mod bucket;
mod faults;
mod oracle;
mod plan;
mod recovery;
mod scenario;
mod traces;

use crate::seeds::run_seeds;

/// Each seed has every operation, a backup and a restore. `make test-long` runs more.
const DEFAULT_SEEDS: u64 = 1;

#[test]
fn every_trace_is_where_the_oracle_expects_it() {
    run_seeds(DEFAULT_SEEDS, scenario::run);
}
