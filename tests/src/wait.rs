//! Waits for conditions that report why they are not met yet.

use crate::process::TEST_TIMEOUT;
use std::fmt::Display;
use std::time::{Duration, Instant};

/// The pause is longer after a slow attempt, so that polling leaves CPU time for the awaited work.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_millis(300);

/// Repeats an attempt until it succeeds.
///
/// # Panics
/// If that takes longer than [`TEST_TIMEOUT`]. The message includes the last error.
#[track_caller]
pub fn wait_until<T>(description: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let started = Instant::now();
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(
                Instant::now() < deadline,
                "timed out waiting until {description}: {error}"
            ),
        }
        std::thread::sleep(started.elapsed().clamp(MIN_PAUSE, MAX_PAUSE));
    }
}

/// Like [`wait_until`], for a check whose error needs no description.
#[track_caller]
pub fn eventually<T>(check: impl FnMut() -> Result<T, String>) -> T {
    wait_until("a check succeeds", check)
}

/// Returns `message` as an error unless `condition` holds.
pub fn ensure(condition: bool, message: impl Display) -> Result<(), String> {
    if condition { Ok(()) } else { Err(message.to_string()) }
}
