//! Runs the seeds of a scenario with real processes.
//!
//! `VT_SIM_SEED=n` runs one seed, `VT_SIM_SEEDS=n` the seeds from 1 to n, and `VT_SIM_PARALLEL=n` that many at a time.
//! `VT_SIM_SHARD=2/3` runs only the second third of the seeds from 1 to n.

use crate::{SEED_VARIABLE, env_number};
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::thread;

/// Number of seeds that run in parallel. A seed mostly waits for timers.
const DEFAULT_PARALLEL: u64 = 3;

/// Returns the seeds of a shard such as `2/3`, or `None` if it is invalid. They are consecutive, because scenarios
/// alternate between cheap and expensive topologies.
fn shard_seeds(seed_count: u64, shard: &str) -> Option<RangeInclusive<u64>> {
    let (number, shard_count) = shard.split_once('/')?;
    let number: u64 = number.parse().ok()?;
    let shard_count: u64 = shard_count.parse().ok()?;
    if !(1..=shard_count).contains(&number) {
        return None;
    }
    let last_seed = |number: u64| seed_count * number / shard_count;
    Some(last_seed(number - 1) + 1..=last_seed(number))
}

/// Calls `scenario` with each seed. It returns a summary, or panics.
pub fn run_seeds(default_seeds: u64, scenario: fn(u64) -> String) {
    let seeds = match env_number(SEED_VARIABLE) {
        Some(seed) => seed..=seed,
        None => {
            let seed_count = env_number("VT_SIM_SEEDS").unwrap_or(default_seeds);
            let shard = std::env::var("VT_SIM_SHARD").unwrap_or_else(|_| "1/1".to_owned());
            shard_seeds(seed_count, &shard).unwrap_or_else(|| panic!("VT_SIM_SHARD={shard} is not a shard such as 2/3"))
        }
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

#[test]
fn each_seed_is_in_exactly_one_shard() {
    for (seed_count, shard_count) in [(24, 1), (24, 2), (25, 3), (1, 2)] {
        let shards = (1..=shard_count).map(|number| format!("{number}/{shard_count}"));
        let seeds = shards.flat_map(|shard| shard_seeds(seed_count, &shard).unwrap());
        assert!(seeds.eq(1..=seed_count), "{seed_count} seeds, {shard_count} shards");
    }
    for invalid in ["0/2", "3/2", "1/0", "2"] {
        assert_eq!(shard_seeds(24, invalid), None);
    }
}
