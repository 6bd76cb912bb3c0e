//! Acknowledged spans are visible immediately and exactly once, regardless of background work and of when the process
//! is killed or the power fails.

mod crash_failpoints;
mod crash_kill;
mod power_cut;
mod read_your_writes;

use tests::process::Server;

/// Asserts that the server has logged no warning, error or panic.
fn assert_log_is_clean(server: &Server) {
    let log = server.log();
    let bad = ["ERROR", "WARN", "panicked"];
    let line = log.lines().find(|line| bad.iter().any(|text| line.contains(text)));
    assert_eq!(line, None, "unexpected log line");
}

/// Returns the number of crashes: `VT_CRASH_ROUNDS`, or `default`.
fn rounds(default: u16) -> u16 {
    std::env::var("VT_CRASH_ROUNDS").map_or(default, |text| text.parse().expect("a number"))
}

/// Returns and prints the seed: `VT_CRASH_SEED`, or a new one.
fn seed() -> u64 {
    let seed =
        std::env::var("VT_CRASH_SEED").map_or_else(|_| tests::load::now(), |text| text.parse().expect("a number"));
    println!("VT_CRASH_SEED={seed}");
    seed
}
