//! How the tests of all crates report that they cannot run on this machine.

use std::fs::File;
use std::io::Write as _;

/// Reports that the running test is skipped; the caller then returns. `scripts/test.sh` lists the skipped tests at its end, and in CI
/// fails unless `tests/allowed-skips.txt` has the reason.
///
/// # Panics
/// When the report cannot be written: the test would pass unnoticed.
#[allow(clippy::expect_used, reason = "only tests call it")]
pub fn skip_test(reason: &str) {
    let thread = std::thread::current();
    let test = std::env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| thread.name().unwrap_or("a test").to_owned());
    let line = format!("{test}\t{reason}\n");
    let written = match std::env::var_os("TEST_SKIP_LOG") {
        // One write, as other tests append at the same time.
        Some(log) => {
            let log = File::options().create(true).append(true).open(log);
            log.and_then(|mut log| log.write_all(line.as_bytes()))
        }
        // Not `eprintln`, which the harness hides for a test that passes.
        None => write!(std::io::stderr(), "SKIPPED: {line}"),
    };
    written.expect("a report of the skipped test");
}
