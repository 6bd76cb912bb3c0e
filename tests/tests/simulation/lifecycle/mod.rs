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
//! `VT_SIM_SEED=n` runs one seed, `VT_SIM_SEEDS=n` the seeds from 1 to n, and `VT_SIM_PARALLEL=n` that many at a time.
//! `VT_SIM_TRACE=1` prints each step when it begins.

mod api;
mod bucket;
mod deployment;
mod oracle;
mod plan;
mod recovery;
mod scenario;
mod traces;

use crate::{SEED_VARIABLE, env_number};
use parking_lot::Mutex;
use std::thread;

/// Number of seeds by default. `make test-long` runs more.
const DEFAULT_SEEDS: u64 = 3;
/// Number of seeds that run in parallel. A seed mostly waits for timers.
const DEFAULT_PARALLEL: u64 = 3;

#[test]
fn every_trace_is_where_the_oracle_expects_it() {
    let seeds = match env_number(SEED_VARIABLE) {
        Some(seed) => seed..=seed,
        None => 1..=env_number("VT_SIM_SEEDS").unwrap_or(DEFAULT_SEEDS),
    };
    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().next();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..env_number("VT_SIM_PARALLEL").unwrap_or(DEFAULT_PARALLEL) {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    // On its own thread, so that the panic of one seed does not stop the others.
                    let runner = thread::Builder::new().name(format!("{SEED_VARIABLE}={seed}"));
                    match runner.spawn(move || scenario::run(seed)).unwrap().join() {
                        Ok(summary) => println!("seed {seed} passed: {summary}"),
                        Err(_) => failed.lock().push(seed),
                    }
                }
            });
        }
    });
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}
