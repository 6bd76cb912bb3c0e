//! Rate-limited logging of requests that could not be stored. One line covers many requests, since they usually fail
//! for the same reason.

use crate::error::InsertError;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// Minimum interval between two log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Logs write failures, at most one line per `LOG_INTERVAL`.
#[derive(Debug, Default)]
pub(crate) struct WriteFailureLog(Mutex<FailureLogState>);

#[derive(Debug, Default)]
struct FailureLogState {
    /// Time at which the last line was logged.
    last_logged: Option<Instant>,
    /// Number of failures since then that were not logged.
    suppressed: u64,
}

impl WriteFailureLog {
    /// Logs a request that was not stored and that the client was asked to retry.
    pub(crate) fn log_failure(&self, path: &str, error: &InsertError) {
        if let Some(others) = self.0.lock().count(Instant::now()) {
            tracing::warn!(path, %error, others, "request not stored");
        }
    }
}

impl FailureLogState {
    /// Counts a failure. If a log line is due, returns the number of failures suppressed since the last one.
    fn count(&mut self, now: Instant) -> Option<u64> {
        if self
            .last_logged
            .is_some_and(|last_logged| now.duration_since(last_logged) < LOG_INTERVAL)
        {
            self.suppressed += 1;
            return None;
        }
        self.last_logged = Some(now);
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_failures_share_a_line() {
        let mut state = FailureLogState::default();
        let now = Instant::now();
        assert_eq!(state.count(now), Some(0));
        assert_eq!([state.count(now), state.count(now + LOG_INTERVAL / 2)], [None, None]);
        assert_eq!(state.count(now + LOG_INTERVAL), Some(2));
        assert_eq!(state.count(now + LOG_INTERVAL * 2), Some(0));
    }
}
