//! Captures the log of a process under test line by line, so that a test can wait for a line.

use super::TEST_TIMEOUT;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

/// The captured stderr of a process.
#[derive(Clone, Debug, Default)]
pub(super) struct CapturedLog(Arc<(Mutex<LogState>, Condvar)>);

#[derive(Debug, Default)]
struct LogState {
    lines: Vec<String>,
    ended: bool,
}

impl CapturedLog {
    pub(super) fn add(&self, line: &str) {
        self.0.0.lock().expect("log").lines.push(line.to_owned());
        self.0.1.notify_all();
    }

    pub(super) fn end(&self) {
        self.0.0.lock().expect("log").ended = true;
        self.0.1.notify_all();
    }

    pub(super) fn text(&self) -> String {
        self.0.0.lock().expect("log").lines.join("\n")
    }

    /// Returns the first line that contains `text`. If the process exits or the wait times out first, returns the whole
    /// log as the error.
    pub(super) fn wait_for(&self, text: &str) -> Result<String, String> {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut state = self.0.0.lock().expect("log");
        loop {
            if let Some(line) = state.lines.iter().find(|line| line.contains(text)) {
                return Ok(line.clone());
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if state.ended || left.is_zero() {
                return Err(state.lines.join("\n"));
            }
            state = self.0.1.wait_timeout(state, left).expect("log").0;
        }
    }
}
