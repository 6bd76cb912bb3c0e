//! Runs the seeds of a scenario with real processes.
//!
//! `VT_SIM_SEED=n` runs one seed, `VT_SIM_SEEDS=n` the seeds from 1 to n, and `VT_SIM_PARALLEL=n` that many at a time.

use crate::{SEED_VARIABLE, env_number};
use parking_lot::Mutex;
use std::thread;

/// Number of seeds that run in parallel. A seed mostly waits for timers.
const DEFAULT_PARALLEL: u64 = 3;

/// Calls `scenario` with each seed. It returns a summary, or panics.
pub fn run_seeds(default_seeds: u64, scenario: fn(u64) -> String) {
    let seeds = match env_number(SEED_VARIABLE) {
        Some(seed) => seed..=seed,
        None => 1..=env_number("VT_SIM_SEEDS").unwrap_or(default_seeds),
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
                    match runner.spawn(move || scenario(seed)).unwrap().join() {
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
