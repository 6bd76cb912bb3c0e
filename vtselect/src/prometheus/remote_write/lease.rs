//! The lease that decides which select node does remote write. The storage nodes store its holder and the time up to
//! which everything is written, so that the next holder continues where the previous one stopped.

use common_cluster::{ClusterView, RemoteWriteLease};
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The unit of the durations below.
const TICK: Duration = Duration::from_secs(1);
/// How often the holder renews the lease.
const RENEWAL_INTERVAL_TICKS: u32 = 15;
/// A holder that could not renew for this long stops writing. Requests in flight then end within
/// [`super::sender::REQUEST_TIMEOUT`].
const LEASE_DURATION_TICKS: u32 = 45;
/// A node that has seen no renewal for this long takes over. This exceeds the lease duration plus the request timeout,
/// because clocks run at different speeds.
const TAKEOVER_TIMEOUT_TICKS: u32 = 90;
/// Timeout of a lease request to a storage node.
const RPC_TIMEOUT_TICKS: u32 = 8;

/// Acquires the remote write lease for this node.
pub(super) struct RemoteWriteLeaseClient {
    pub(super) view: Arc<dyn ClusterView>,
    /// A random id that identifies this process as the holder.
    pub(super) holder_id: u64,
    pub(super) tick: Duration,
}

/// The lease while this node holds it.
pub(super) struct HeldRemoteWriteLease<'t> {
    client: &'t RemoteWriteLeaseClient,
    state: Mutex<HeldLeaseState>,
    /// Serializes lease requests, because each one builds on the previous response.
    request_lock: tokio::sync::Mutex<()>,
}

/// The holder's local view of its lease.
struct HeldLeaseState {
    lease: RemoteWriteLease,
    /// The time at which the last confirmed request was sent.
    confirmed_at: Instant,
    /// The time of the first request that has had no response. That request may have been applied.
    pending_since: Option<Instant>,
}

/// The reason why no storage node responded to a request for the lease.
#[derive(Debug, thiserror::Error)]
enum LeaseRequestError {
    #[error("no storage node has been discovered")]
    NoStorageNode,
    #[error("a storage node is not responding")]
    Timeout,
    #[error(transparent)]
    Failed(#[from] WriteError),
}

impl RemoteWriteLeaseClient {
    pub(super) fn new(view: Arc<dyn ClusterView>) -> Self {
        let holder_id = rand::random::<u64>().max(1);
        Self {
            view,
            holder_id,
            tick: TICK,
        }
    }

    /// Waits until no other node holds the lease, and acquires it.
    pub(super) async fn acquire(&self) -> HeldRemoteWriteLease<'_> {
        let mut last_seen = None;
        let mut unchanged_since = Instant::now();
        let mut pending_since = None;
        let mut has_warned = false;
        loop {
            let seen = self.view.state().map(|state| state.remote_write_lease);
            if seen != last_seen {
                (last_seen, unchanged_since) = (seen, Instant::now());
            }
            let is_free = |lease: &RemoteWriteLease| {
                // An earlier request from this node may have been applied although its response was lost.
                [0, self.holder_id].contains(&lease.holder)
                    || unchanged_since.elapsed() >= self.tick * TAKEOVER_TIMEOUT_TICKS
            };
            if let Some(lease) = seen.filter(is_free) {
                let confirmed_at = *pending_since.get_or_insert_with(Instant::now);
                match self.request_lease(lease).await {
                    Ok(lease) if lease.holder == self.holder_id => {
                        let state = HeldLeaseState {
                            lease,
                            confirmed_at,
                            pending_since: None,
                        };
                        return HeldRemoteWriteLease {
                            client: self,
                            state: Mutex::new(state),
                            request_lock: Default::default(),
                        };
                    }
                    // Another node was faster, or this node's view was stale.
                    Ok(_) => (pending_since, unchanged_since) = (None, Instant::now()),
                    Err(error) if !has_warned => {
                        tracing::warn!(%error, "cannot determine which node holds the remote write lease; retrying");
                        has_warned = true;
                    }
                    Err(_) => {}
                }
            }
            sleep(self.tick).await;
        }
    }

    /// Requests the lease, on the condition that it has not changed since `lease`. Returns the resulting lease, or the
    /// last error if no storage node responds successfully.
    async fn request_lease(&self, lease: RemoteWriteLease) -> Result<RemoteWriteLease, LeaseRequestError> {
        let requested = RemoteWriteLease {
            holder: self.holder_id,
            ..lease
        };
        let mut last_error = LeaseRequestError::NoStorageNode;
        let state = self.view.state();
        let members = state.iter().flat_map(|state| state.members.keys());
        for node in members.filter_map(|id| self.view.node(*id)) {
            match timeout(
                self.tick * RPC_TIMEOUT_TICKS,
                node.acquire_remote_write_lease(requested),
            )
            .await
            {
                Ok(Ok(lease)) => return Ok(lease),
                Ok(Err(error)) => last_error = error.into(),
                Err(_) => last_error = LeaseRequestError::Timeout,
            }
        }
        Err(last_error)
    }
}

impl HeldRemoteWriteLease<'_> {
    /// Returns the time up to which everything is written, in milliseconds, or `None` if nothing was ever written.
    pub(super) fn written_until(&self) -> Option<i64> {
        let until = self.state.lock().lease.until;
        i64::try_from(until).ok().filter(|until| *until > 0)
    }

    fn is_held(&self) -> bool {
        let state = self.state.lock();
        state.lease.holder == self.client.holder_id
            && state.confirmed_at.elapsed() < self.client.tick * LEASE_DURATION_TICKS
    }

    /// Records on the storage nodes that everything before `until` is written. Never returns if the lease is lost.
    pub(super) async fn commit_progress(&self, until: i64) {
        while !self.renew(Some(until)).await {
            sleep(self.client.tick).await;
        }
        if !self.is_held() {
            std::future::pending().await
        }
    }

    /// Keeps renewing the lease, and returns once it is lost.
    pub(super) async fn renew_until_lost(&self) {
        while self.is_held() {
            let confirmed_at = self.state.lock().confirmed_at;
            if confirmed_at.elapsed() >= self.client.tick * RENEWAL_INTERVAL_TICKS {
                // The loop condition checks the outcome.
                let _ = timeout_at(confirmed_at + self.client.tick * LEASE_DURATION_TICKS, self.renew(None)).await;
            }
            sleep(self.client.tick).await;
        }
    }

    /// Renews the lease and records the progress `until`. Returns true if the storage nodes stored it or the lease is
    /// lost, and false if it should be retried.
    async fn renew(&self, until: Option<i64>) -> bool {
        let _guard = self.request_lock.lock().await;
        if !self.is_held() {
            return true;
        }
        let (lease, pending_since) = {
            let mut state = self.state.lock();
            (state.lease, *state.pending_since.get_or_insert_with(Instant::now))
        };
        let until = until.and_then(|until| u64::try_from(until).ok());
        let until = until.unwrap_or(lease.until);
        let Ok(lease) = self.client.request_lease(RemoteWriteLease { until, ..lease }).await else {
            return false;
        };
        *self.state.lock() = HeldLeaseState {
            lease,
            confirmed_at: pending_since,
            pending_since: None,
        };
        lease.until >= until
    }
}
