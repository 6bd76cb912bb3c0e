//! Lets the tests of all crates report that they cannot run on this machine.

use std::fs::File;
use std::io::Write as _;

/// Reports that the current test is skipped; the caller must then return. `scripts/test.sh` lists the skipped tests at
/// the end, and fails in CI unless `tests/allowed-skips.txt` contains the reason.
///
/// # Panics
/// Panics if the report cannot be written, because the skip would otherwise go unnoticed.
pub fn skip_test(reason: &str) {
    let thread = std::thread::current();
    let test = std::env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| thread.name().unwrap_or("a test").to_owned());
    let line = format!("{test}\t{reason}\n");
    let written = match std::env::var_os("TEST_SKIP_LOG") {
        // Use a single write, because other tests append concurrently.
        Some(log) => {
            let log = File::options().create(true).append(true).open(log);
            log.and_then(|mut log| log.write_all(line.as_bytes()))
        }
        // Avoid `eprintln`, whose output the test harness hides for passing tests.
        None => write!(std::io::stderr(), "SKIPPED: {line}"),
    };
    written.expect("a report of the skipped test");
}
