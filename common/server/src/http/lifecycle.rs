//! The lifecycle phases of a server, broadcast to all tasks that react to them.

use tokio::sync::watch;

/// A lifecycle phase. Phases advance in the order of declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerPhase {
    /// Serves requests on a best-effort basis, but is not ready yet.
    Starting,
    Serving,
    /// Still serving, but failing health checks so that load balancers stop sending traffic.
    Leaving,
    /// Accepts no new connections, and finishes the requests in flight.
    Draining,
}

/// The current phase of one process. Cheap to clone; all clones share it.
#[derive(Clone, Debug)]
pub struct ServerLifecycle {
    phase: watch::Sender<ServerPhase>,
    /// The reason why the process is not ready although it is serving.
    not_ready_reason: watch::Sender<Option<String>>,
}

impl ServerLifecycle {
    /// Starts in [`ServerPhase::Serving`].
    pub fn new() -> Self {
        Self::in_phase(ServerPhase::Serving)
    }

    /// Starts in [`ServerPhase::Starting`].
    pub fn starting() -> Self {
        Self::in_phase(ServerPhase::Starting)
    }

    fn in_phase(phase: ServerPhase) -> Self {
        Self {
            phase: watch::Sender::new(phase),
            not_ready_reason: watch::Sender::new(None),
        }
    }

    pub fn phase(&self) -> ServerPhase {
        *self.phase.borrow()
    }

    /// Marks the process as not ready although it is serving, so that a rolling restart waits for it. `None` clears the
    /// mark.
    pub fn set_not_ready_reason(&self, reason: Option<String>) {
        self.not_ready_reason.send_if_modified(|current| {
            let changed = *current != reason;
            *current = reason;
            changed
        });
    }

    /// Returns the reason why a serving process is not ready, or `None` if it is ready.
    pub fn not_ready_reason(&self) -> Option<String> {
        self.not_ready_reason.borrow().clone()
    }

    /// Advances to `phase`. Never moves backward.
    pub fn enter(&self, phase: ServerPhase) {
        self.phase.send_if_modified(|current| {
            let later = phase > *current;
            if later {
                *current = phase;
            }
            later
        });
    }

    /// Waits until `phase` or a later phase has started.
    pub async fn reached(&self, phase: ServerPhase) {
        // This fails only if all senders are dropped, and `self` holds one.
        let _ = self.phase.subscribe().wait_for(|current| *current >= phase).await;
    }
}

impl Default for ServerLifecycle {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn phases_only_advance() {
        let lifecycle = ServerLifecycle::new();
        let waiting = tokio::spawn({
            let lifecycle = lifecycle.clone();
            async move { lifecycle.reached(ServerPhase::Leaving).await }
        });
        lifecycle.enter(ServerPhase::Draining);
        lifecycle.enter(ServerPhase::Leaving);
        assert_eq!(lifecycle.phase(), ServerPhase::Draining);
        waiting.await.unwrap();
    }
}
