//! Acknowledged spans are visible immediately and exactly once, regardless of background work and of when the process
//! is killed.

mod crash_failpoints;
mod crash_kill;
mod read_your_writes;

use tests::process::Server;

/// Asserts that the server has logged no warning, error or panic.
fn assert_log_is_clean(server: &Server) {
    let log = server.log();
    let bad = ["ERROR", "WARN", "panicked"];
    let line = log.lines().find(|line| bad.iter().any(|text| line.contains(text)));
    assert_eq!(line, None, "unexpected log line");
}
