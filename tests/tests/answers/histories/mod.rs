//! Results depend only on the visible spans, not on how they got into the store. A seed generates a [`history`] of
//! arrivals and of background work, on one node or in a cluster. After each step, service graphs, span metrics and
//! trace conditions must equal those of the reference implementation.
//!
//! The engines, the cluster's state machine, its planners and the source of a select node are the production code. The
//! steps take the place of timers, Raft and the network, and each ends before the next begins.
//!
//! `VT_HISTORY_SEEDS=n` runs the seeds from 1 to n, `VT_HISTORY_SEEDS=m-n` those from m to n, and `VT_HISTORY_SEED=n` runs
//! one. Each core runs one seed at a time. A failure prints the seed and its steps.

mod comparison;
mod deployment;
mod history;
mod node;
mod plans;
mod rebalancing;
mod run;
mod source;
mod traffic;

use common_model::threshold::shrink_thresholds;
use history::History;
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::{env, thread};

/// One in a cluster and one on a single node.
const DEFAULT_SEEDS: RangeInclusive<u64> = 1..=2;

fn selected_seeds() -> RangeInclusive<u64> {
    let number = |text: &str| text.parse::<u64>().unwrap_or_else(|_| panic!("{text:?} is not a seed"));
    if let Ok(seed) = env::var("VT_HISTORY_SEED") {
        return number(&seed)..=number(&seed);
    }
    let Ok(range) = env::var("VT_HISTORY_SEEDS") else {
        return DEFAULT_SEEDS;
    };
    let (first, last) = range.split_once('-').unwrap_or(("1", range.as_str()));
    assert!(number(first) <= number(last), "VT_HISTORY_SEEDS={range} has no seeds");
    number(first)..=number(last)
}

#[test]
fn no_history_changes_a_result() {
    shrink_thresholds();
    let seeds = Mutex::new(selected_seeds());
    let next_seed = || seeds.lock().next();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    // On its own thread, so that the panic of one seed does not stop the others.
                    let runner = thread::Builder::new().name(format!("VT_HISTORY_SEED={seed}"));
                    let outcome = runner.spawn(move || run::run(&History::random(seed))).unwrap().join();
                    failed.lock().extend(outcome.is_err().then_some(seed));
                }
            });
        }
    });
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "replay these with VT_HISTORY_SEED: {failed:?}");
}

#[test]
fn a_join_keeps_the_calls_of_queued_messages() {
    run::run(&History::scripted(history::join_while_messages_wait(1_800)));
}

#[test]
fn a_reclaim_counts_the_calls_of_updated_spans_once() {
    run::run(&History::scripted(history::reclaim_after_updates()));
}

#[test]
fn records_long_before_the_range_are_merged() {
    run::run(&History::scripted(history::update_distant_producers(93_600, 0)));
}

#[test]
fn records_long_after_the_range_are_merged() {
    run::run(&History::scripted(history::update_distant_producers(3_600, 10_800)));
}
