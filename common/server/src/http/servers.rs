//! All servers of one process.

use super::{ConnectionLimits, HttpApp, HttpListener, ServerLifecycle, serve};
use common_base::tls::ServerTls;
use std::io;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// A group of servers that drain together.
pub struct ServerGroup {
    lifecycle: ServerLifecycle,
    limits: ConnectionLimits,
    tasks: JoinSet<()>,
}

impl ServerGroup {
    /// Creates an empty group whose servers run until `lifecycle` drains.
    pub fn new(lifecycle: ServerLifecycle, limits: ConnectionLimits) -> Self {
        Self {
            lifecycle,
            limits,
            tasks: JoinSet::new(),
        }
    }

    /// Applies `change` to the limits of the servers that are started after this call.
    pub fn change_limits(&mut self, change: impl FnOnce(&mut ConnectionLimits)) {
        change(&mut self.limits);
    }

    /// Serves `app` on `listener`, as returned by [`bind`](super::bind). Does nothing if the listener is disabled.
    /// `name` identifies the listener in metrics and logs. With `tls`, only TLS connections are accepted.
    ///
    /// # Errors
    /// Fails if the socket has no local address.
    pub fn start(
        &mut self,
        name: &'static str,
        listener: Option<TcpListener>,
        tls: Option<ServerTls>,
        app: HttpApp,
    ) -> io::Result<()> {
        if let Some(listener) = listener {
            tracing::info!(listener = name, addr = %listener.local_addr()?, tls = tls.is_some(), "listening");
            let listener = HttpListener { tcp: listener, tls };
            self.tasks
                .spawn(serve(name, listener, app, self.lifecycle.clone(), self.limits));
        }
        Ok(())
    }

    /// Runs `task` as a member of the group. It must finish on its own when the lifecycle drains.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    /// Waits until all servers have drained.
    pub async fn join(self) {
        self.tasks.join_all().await;
    }
}
