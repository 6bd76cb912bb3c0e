//! Deterministic simulation of a cluster on a simulated network and clock, with three storage nodes and several insert
//! and select hosts. A seed determines the faults: crashes that lose unsynced data, network partitions (also one-way),
//! lost, delayed and reordered messages, clocks that are off by days, disks that fill up or reject writes, slow nodes,
//! zone outages, corrupt blocks, and machines that are rolled back to a snapshot. Clients abandon some failed requests,
//! and repeat some acknowledged ones much later. Some requests reach only one replica ([`interrupted`]), and some of
//! those are erased ([`erasure`]). [`slow_queries`] outlast transfers.
//!
//! The seed also determines the [`scenario`]: joins, drains, repairs, zones and the sizes of the disks. Nodes are
//! restarted during the transfers that these cause. Every run ends with a long outage on small disks.
//!
//! The simulation runs the production code for Raft, leases, stale markers, hints and their delivery, the sink and the
//! source. In-memory fakes replace the engine, the Raft disk and the RPC transport over simulated TCP ([`rpc`]), so
//! wire formats and gRPC reconnection are not tested here.
//!
//! The invariants are:
//!
//! - A span that was acknowledged before a query started is in its result, unless it is erased or the result is
//!   marked as partial.
//! - No result contains a span that was never sent. None contains a span twice, except one that was repeated under
//!   another placement, until the replicas are verified.
//! - An erasure by filter covers every span that a replica had stored, or its search has a caveat. Once it is done,
//!   only a partial result may contain these spans.
//! - A repair causes neither a rejected write nor a deleted partition.
//! - No term has two leaders.
//! - After the last fault, all nodes get in sync, all writes succeed, results are complete, and the owners of each slot
//!   hold the same spans, each once. No other node holds them, and no zone has a quorum or all replicas of a slot.
//!
//! The seed determines the faults and their times, the load and all random numbers ([`entropy`]), and therefore the
//! order of all events, so a failure is reproducible. Each seed runs in its own process, because some random values
//! depend on those that the process has drawn before.
//!
//! [`scaling`] runs larger clusters without faults. [`lifecycle`] runs downsampling, tiered storage, erasure,
//! retention, backup and restore under faults, on real processes. [`copies`] runs restored and cloned deployments
//! beside their original.
//!
//! `VT_SIM_SEED=n` runs one seed and `VT_SIM_SEEDS=n` runs seeds 1 to n. `VT_SIM_TRACE=1` prints the faults.
//! `VT_SIM_EVENTS=1` prints the events that clients observe, which helps to find where two runs diverge.

mod clients;
mod copies;
mod entropy;
mod erasure;
mod faults;
mod history;
mod interrupted;
mod lifecycle;
mod operator;
mod rng;
mod rpc;
mod scaling;
mod scenario;
mod seeds;
mod slow_queries;
mod space;
mod spans;
mod storage;
mod store;
mod view;
mod world;

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The fewest seeds that cover every part of [`scenario`], the costliest first. `make test-long` runs more.
const DEFAULT_SEEDS: [u64; 4] = [5, 1, 3, 2];

/// The environment variable that selects the seed for this process.
const SEED_VARIABLE: &str = "VT_SIM_SEED";

/// The seed that the replay test runs twice. It includes a joining node.
const REPLAY_SEED: u64 = 1;

/// Prefix of the output line with the outcome of a run.
const OUTCOME_PREFIX: &str = "outcome of seed ";

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Runs a seed in this process.
fn run_in_process(seed: u64) {
    // Use a new thread, which has not drawn any random numbers yet.
    let run = move || {
        entropy::set_seed(seed);
        world::run(seed)
    };
    let outcome = std::thread::spawn(run).join();
    let outcome = outcome.expect("the simulation panicked");
    println!("{OUTCOME_PREFIX}{seed}: {outcome:?}");
    if let Err(reason) = outcome {
        panic!("{SEED_VARIABLE}={seed}: {reason}");
    }
}

/// Runs a seed in a child process. Returns its outcome line, or all its output if it fails.
fn run_in_child_process(seed: u64) -> Result<String, String> {
    let mut command = Command::new(std::env::current_exe().expect("the path of this binary"));
    command.args(["no_fault_breaks_a_promise", "--exact", "--nocapture"]);
    let output = command
        .env(SEED_VARIABLE, seed.to_string())
        .output()
        .expect("a process");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let outcome = stdout.lines().find(|line| line.starts_with(OUTCOME_PREFIX));
    match (output.status.success(), outcome) {
        (true, Some(outcome)) => Ok(outcome.to_owned()),
        _ => Err(format!(
            "{SEED_VARIABLE}={seed}: {stdout}{}",
            String::from_utf8_lossy(&output.stderr)
        )),
    }
}

#[test]
fn no_fault_breaks_a_promise() {
    if let Some(seed) = env_number(SEED_VARIABLE) {
        return run_in_process(seed);
    }
    let seeds = match env_number("VT_SIM_SEEDS") {
        Some(count) => Vec::from_iter(1..=count),
        None => DEFAULT_SEEDS.to_vec(),
    };
    let next = AtomicUsize::new(0);
    let threads = std::thread::available_parallelism().map_or(1, |threads| threads.get());
    let failures: Vec<String> = std::thread::scope(|scope| {
        let work = || {
            let mut failures = Vec::new();
            loop {
                let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) else {
                    return failures;
                };
                match run_in_child_process(seed) {
                    Ok(outcome) => println!("{outcome}"),
                    Err(reason) => failures.push(reason),
                }
            }
        };
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("a thread panicked"))
            .collect()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_seed_replays_event_by_event() {
    let once = run_in_child_process(REPLAY_SEED);
    assert_eq!(once, run_in_child_process(REPLAY_SEED));
    assert!(once.is_ok_and(|outcome| outcome.contains("trace")));
}
