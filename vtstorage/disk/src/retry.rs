//! Retries the opening of a store after I/O errors.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// After this time the start fails, so that the error is noticed. A supervisor then starts the process again.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// What to tell the operator if the errors outlast the retries.
pub const IO_ERROR_ADVICE: &str = "The data may be intact, so keep it. Check the disk and its connection, and start \
    again. See docs/operate/disaster-recovery.md#read-errors";

/// Calls `open` until it returns anything but an I/O error, for a limited time. Blocks.
///
/// # Errors
/// Returns the last error of `open`.
pub fn retry_after_io_errors<T, E: Display>(
    is_io_error: impl Fn(&E) -> bool,
    mut open: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let deadline = Instant::now() + RETRY_PERIOD;
    loop {
        match open() {
            Err(error) if is_io_error(&error) && Instant::now() < deadline => {
                tracing::warn!(%error, "the disk returned an I/O error; trying again");
                std::thread::sleep(RETRY_INTERVAL);
            }
            opened => return opened,
        }
    }
}
