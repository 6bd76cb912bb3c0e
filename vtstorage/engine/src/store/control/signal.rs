//! A signal that wakes and stops background threads.

use parking_lot::{Condvar, Mutex};
use std::time::Duration;

/// Wakes a thread that is waiting for work, or stops it.
#[derive(Debug, Default)]
pub(crate) struct WorkerSignal {
    state: Mutex<SignalState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct SignalState {
    raised: bool,
    stopped: bool,
}

impl WorkerSignal {
    /// Wakes the thread because there is work to do.
    pub(crate) fn raise(&self) {
        self.state.lock().raised = true;
        self.changed.notify_all();
    }

    /// Tells the thread to exit.
    pub(crate) fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    /// Waits until the signal is raised, for at most `timeout`. Returns false if the thread must exit.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.raised && !state.stopped {
            self.changed.wait_for(&mut state, timeout);
        }
        state.raised = false;
        !state.stopped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raised_signal_is_not_lost() {
        let signal = WorkerSignal::default();
        signal.raise();
        assert!(signal.wait(Duration::from_secs(3600)));
        assert!(
            signal.wait(Duration::ZERO),
            "the signal was neither raised again nor stopped"
        );
        signal.stop();
        assert!(!signal.wait(Duration::from_secs(3600)));
    }
}
