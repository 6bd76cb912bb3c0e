//! The lookups of one host name, and their last result.

use crate::telemetry::LogThrottle;
use parking_lot::{Condvar, Mutex};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::timeout;

/// How long a lookup is awaited if there is an earlier result. Well below the deadlines of calls between nodes.
const REFRESH_WAIT: Duration = Duration::from_millis(200);
/// How long a lookup is awaited if there is none. The system's resolver may time out once for each search domain.
const FIRST_LOOKUP_WAIT: Duration = Duration::from_secs(60);
/// A lookup that takes longer is logged.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// Maximum age of the addresses of an open connection's host. The same as the default TTL in Kubernetes.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The messages of glibc, musl and macOS for a name that has no address. The standard library hides the error code.
const NO_SUCH_NAME_MESSAGES: [&str; 5] = [
    "Name or service not known",
    "No address associated with",
    "Name does not resolve",
    "Name has no usable address",
    "nodename nor servname provided",
];

type Lookup = Box<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

pub(super) struct ResolvedHost {
    name: String,
    lookup: Lookup,
    state: Mutex<LookupState>,
    /// Both are notified when a lookup ends.
    waiting_tasks: Notify,
    waiting_threads: Condvar,
    log_throttle: LogThrottle,
}

#[derive(Default)]
struct LookupState {
    last_result: Option<io::Result<Vec<SocketAddr>>>,
    /// The start of the running lookup. There is at most one, so a slow name server cannot pile up threads.
    running_since: Option<Instant>,
}

impl LookupState {
    fn addresses(&self) -> Option<&[SocketAddr]> {
        self.last_result.as_ref()?.as_deref().ok()
    }
}

impl ResolvedHost {
    pub(super) fn new(
        name: &str,
        lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            lookup: Box::new(lookup),
            state: Mutex::default(),
            waiting_tasks: Notify::new(),
            waiting_threads: Condvar::new(),
            log_throttle: LogThrottle::default(),
        })
    }

    pub(super) fn has_addresses(&self) -> bool {
        self.state.lock().addresses().is_some()
    }

    /// Returns the last result.
    pub(super) fn addresses(&self, port: u16) -> io::Result<Vec<SocketAddr>> {
        let error = |reason: String| io::Error::other(format!("cannot resolve {}: {reason}", self.name));
        let mut addrs = match &self.state.lock().last_result {
            Some(Ok(addrs)) => addrs.clone(),
            Some(Err(reason)) => return Err(error(reason.to_string())),
            None => return Err(error("the name server does not respond".to_owned())),
        };
        for addr in &mut addrs {
            addr.set_port(port);
        }
        Ok(addrs)
    }

    pub(super) fn start_refresh(self: &Arc<Self>) {
        self.start_lookup(&mut self.state.lock());
    }

    pub(super) async fn refresh(self: &Arc<Self>) {
        // Created first, so that it cannot miss the end of the lookup.
        let finished = self.waiting_tasks.notified();
        let wait = self.start_lookup(&mut self.state.lock());
        let _ = timeout(wait, finished).await;
    }

    pub(super) fn refresh_blocking(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let wait = self.start_lookup(&mut state);
        self.waiting_threads.wait_for(&mut state, wait);
    }

    pub(super) async fn wait_until_moved(self: &Arc<Self>, former: &[SocketAddr]) {
        let is_former = |addr: &SocketAddr| former.iter().any(|former| former.ip() == addr.ip());
        let has_moved = |addrs: &[SocketAddr]| !addrs.iter().any(is_former);
        loop {
            let finished = self.waiting_tasks.notified();
            if self.state.lock().addresses().is_some_and(has_moved) {
                return;
            }
            if timeout(RECHECK_INTERVAL, finished).await.is_err() {
                self.start_refresh();
            }
        }
    }

    /// Starts a lookup unless one is running. Returns how long to wait for it.
    fn start_lookup(self: &Arc<Self>, state: &mut LookupState) -> Duration {
        if state.running_since.is_none() {
            let host = self.clone();
            let thread = thread::Builder::new().name("vt-dns".to_owned());
            if let Err(error) = thread.spawn(move || host.run_lookup()) {
                state.last_result.get_or_insert(Err(error));
                return Duration::ZERO;
            }
        }
        let started = *state.running_since.get_or_insert_with(Instant::now);
        let wait = match state.last_result {
            Some(_) => REFRESH_WAIT,
            None => FIRST_LOOKUP_WAIT,
        };
        wait.saturating_sub(started.elapsed())
    }

    fn run_lookup(&self) {
        let started = Instant::now();
        let result = (self.lookup)(&self.name);
        self.log_problem(result.as_ref().err(), started.elapsed());
        let mut state = self.state.lock();
        // The addresses outlive a failure of the name server, but not the name: they may be given to another host.
        let keeps_addresses =
            state.addresses().is_some() && result.as_ref().is_err_and(|error| !is_no_such_name(error));
        if !keeps_addresses {
            state.last_result = Some(result);
        }
        state.running_since = None;
        self.waiting_tasks.notify_waiters();
        self.waiting_threads.notify_all();
    }

    fn log_problem(&self, error: Option<&io::Error>, duration: Duration) {
        let host = &self.name;
        match error {
            Some(error) if self.log_throttle.should_log("failed") => {
                tracing::warn!(host, %error, ?duration, "cannot resolve a host name");
            }
            None if duration >= SLOW_LOOKUP && self.log_throttle.should_log("slow") => {
                tracing::warn!(
                    host,
                    ?duration,
                    "a host name was resolved slowly: check the DNS servers"
                );
            }
            _ => {}
        }
    }
}

fn is_no_such_name(error: &io::Error) -> bool {
    let message = error.to_string();
    NO_SUCH_NAME_MESSAGES.iter().any(|known| message.contains(known))
}
