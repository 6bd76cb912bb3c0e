//! Handles the signals that shut down the process.

use crate::http::{ServerLifecycle, ServerPhase};
use std::io;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Listens for SIGTERM (service managers, Kubernetes) and SIGINT (Ctrl-C). Once it is created, neither signal kills the
/// process.
pub struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl ShutdownSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Waits for a signal, and then fails health checks for `delay` before the servers drain, so that load balancers stop
/// sending traffic. A second signal ends the delay early.
pub async fn drain_on_signal(signals: &mut ShutdownSignals, lifecycle: &ServerLifecycle, delay: Duration) {
    let signal = signals.next().await;
    tracing::info!(signal, ?delay, "shutting down");
    lifecycle.enter(ServerPhase::Leaving);
    tokio::select! {
        () = tokio::time::sleep(delay) => {}
        _ = signals.next() => {}
    }
    lifecycle.enter(ServerPhase::Draining);
}
