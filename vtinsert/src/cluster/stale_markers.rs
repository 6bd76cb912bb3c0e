//! Tracks the stale markers that writes depend on: the current generation for each node and when its read lease expires
//! at the latest. A new marker is requested only once, however many requests need it.

use super::peers::StoragePeers;
use common_cluster::{ClusterMember, ClusterState, ClusterView, NodeId, READ_LEASE_EXPIRY_WAIT, StaleMarker};
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for one node to get a stale marker committed, including a possible leader change.
const MARK_REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which the cluster state is polled for new stale markers.
const MARKER_POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Interval at which the cluster state is polled while an acknowledgment waits for a lease to expire.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A stale marker that has been committed through Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CommittedStaleMarker {
    pub generation: u64,
    /// Time by which the node's read lease has certainly expired, unless it was released earlier.
    pub lease_expires_at: Instant,
}

/// Requests stale markers for nodes that missed a write, and waits for their read leases to end.
pub(super) struct StaleMarkerTracker {
    view: Arc<dyn ClusterView>,
    peers: Arc<StoragePeers>,
    targets: Mutex<HashMap<NodeId, Arc<NodeMarkerState>>>,
    /// Time and reason of the last report from a storage node that no marker can be committed.
    last_rejection: Mutex<Option<(Instant, String)>>,
}

/// Stale marker state for one storage node.
#[derive(Default)]
struct NodeMarkerState {
    newest: Mutex<Option<CommittedStaleMarker>>,
    /// Held while a marker is being requested.
    request_lock: tokio::sync::Mutex<()>,
    /// Held while checking whether the node's process has exited.
    exit_check_lock: tokio::sync::Mutex<()>,
}

impl NodeMarkerState {
    fn generation(&self) -> u64 {
        self.newest.lock().map_or(0, |marker| marker.generation)
    }

    /// True if the node has lost any read lease it held when it was marked.
    fn lease_has_expired(&self, marker: CommittedStaleMarker) -> bool {
        let newest = self
            .newest
            .lock()
            .filter(|newest| newest.generation >= marker.generation);
        Instant::now() >= newest.unwrap_or(marker).lease_expires_at.min(marker.lease_expires_at)
    }

    /// Records that the node holds no lease. The marker of this generation must have been committed before that was
    /// determined.
    fn expire_lease(&self, generation: u64) {
        let mut newest = self.newest.lock();
        if let Some(marker) = newest.as_mut().filter(|marker| marker.generation == generation) {
            marker.lease_expires_at = Instant::now();
        }
    }
}

/// Where to get a usable stale marker.
#[derive(Debug, PartialEq)]
enum MarkerSource {
    /// Reuse the marker that was used before.
    Known(CommittedStaleMarker),
    /// The cluster state has a marker that this process has not used yet.
    Seen { generation: u64 },
    /// No marker accepts hints, so a new one must be requested.
    Request,
}

/// Chooses between the newest marker that this process has used and the one in the cluster state, which may be
/// outdated. Generations up to `rejected_generation` are known to no longer accept hints.
fn choose_source(
    known: Option<CommittedStaleMarker>,
    member: &ClusterMember,
    rejected_generation: u64,
) -> MarkerSource {
    let open = member
        .stale_marker
        .filter(|mark: &StaleMarker| !mark.closing && mark.generation > rejected_generation);
    let known = known.filter(|known| known.generation > rejected_generation);
    match (known, open) {
        // The state does not include this marker yet, so it cannot show that the marker was cleared.
        (Some(known), _) if known.generation > member.generation => MarkerSource::Known(known),
        (Some(known), Some(mark)) if known.generation == mark.generation => MarkerSource::Known(known),
        (_, Some(mark)) => MarkerSource::Seen {
            generation: mark.generation,
        },
        _ => MarkerSource::Request,
    }
}

impl StaleMarkerTracker {
    /// Starts a background task that watches for stale markers until the tracker is dropped. Must be called within a
    /// Tokio runtime.
    pub(super) fn start(view: Arc<dyn ClusterView>, peers: Arc<StoragePeers>) -> Arc<Self> {
        let tracker = Arc::new(Self {
            view,
            peers,
            targets: Mutex::default(),
            last_rejection: Mutex::default(),
        });
        tokio::spawn(watch_markers(Arc::downgrade(&tracker)));
        tracker
    }

    /// Returns a stale marker for `target` that accepts hints. `rejected_generation` is the last generation that
    /// rejected hints, or 0 for none. That generation is used again only if a new request returns it. Retries until it
    /// succeeds, so the caller must apply a timeout.
    ///
    /// # Errors
    /// Fails if `target` is not a member, or is the only member.
    pub(super) async fn ensure_marked(
        &self,
        target: NodeId,
        rejected_generation: u64,
    ) -> Result<CommittedStaleMarker, WriteError> {
        let entry = self.targets.lock().entry(target).or_default().clone();
        loop {
            if let Some(marker) = self.usable_marker(&entry, target, rejected_generation)? {
                return Ok(marker);
            }
            // Send one Raft request on behalf of all writes that missed this node. When a node fails under load, there
            // are thousands.
            let _guard = entry.request_lock.lock().await;
            // Another request may have obtained a marker in the meantime.
            if let Some(marker) = self.usable_marker(&entry, target, rejected_generation)? {
                return Ok(marker);
            }
            if let Some(generation) = self.request_marker(target).await? {
                return Ok(record_marker(&entry, generation));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Waits until the stale node has certainly lost its read lease: the lease has expired, the node has released it,
    /// or its process has exited. A restarted process learns of the marker before it acquires a lease.
    pub(super) async fn wait_for_lease_end(&self, target: NodeId, marker: CommittedStaleMarker) {
        let entry = self.targets.lock().entry(target).or_default().clone();
        while !entry.lease_has_expired(marker) {
            if self.has_stopped(target, marker.generation) {
                return;
            }
            self.check_process_exit(&entry, target).await;
            tokio::time::sleep(LEASE_POLL_INTERVAL).await;
        }
    }

    /// True if the node has certainly lost its read lease. The marker of this generation must be committed.
    pub(super) fn has_lost_lease(&self, target: NodeId, generation: u64) -> bool {
        let entry = self.targets.lock().entry(target).or_default().clone();
        entry.lease_has_expired(record_marker(&entry, generation))
    }

    /// Checks whether the node's process has exited, unless another request is already checking. The state that
    /// provides the node's address must be at least as new as the marker. A process at another address that may hold a
    /// lease is then either listed in the state or aware of the marker.
    async fn check_process_exit(&self, entry: &NodeMarkerState, target: NodeId) {
        let generation = entry.generation();
        let (Ok(_guard), true) = (
            entry.exit_check_lock.try_lock(),
            self.state_has_generation(target, generation),
        ) else {
            return;
        };
        let Some(node) = self.view.node(target) else { return };
        if node.has_exited().await {
            entry.expire_lease(generation)
        } else {
            tokio::time::sleep(RETRY_DELAY).await
        }
    }

    /// True if the cluster state includes the marker of this generation or a later one.
    fn state_has_generation(&self, target: NodeId, generation: u64) -> bool {
        self.member_matches(target, |member| member.generation >= generation)
    }

    /// Like [`Self::state_has_generation`], and the state also shows that the node has stopped and holds no lease.
    fn has_stopped(&self, target: NodeId, generation: u64) -> bool {
        self.member_matches(target, |member| member.stopped && member.generation >= generation)
    }

    fn member_matches(&self, target: NodeId, predicate: impl FnOnce(&ClusterMember) -> bool) -> bool {
        let state = self.view.state();
        state
            .as_ref()
            .and_then(|state| state.member(target))
            .is_some_and(predicate)
    }

    /// Records when markers requested by other processes first appear, so that later writes need not wait a full lease
    /// period.
    fn observe_state(&self, state: &ClusterState) {
        for member in state.members.values() {
            if let Some(mark) = member.stale_marker.filter(|mark| !mark.closing) {
                let entry = self.targets.lock().entry(member.id).or_default().clone();
                record_marker(&entry, mark.generation);
            }
        }
    }

    /// Returns the reason why no node can be marked, if a storage node reported one within the given time.
    pub(super) fn recent_rejection(&self, within: Duration) -> Option<String> {
        let rejection = self.last_rejection.lock();
        let recent = rejection.as_ref().filter(|(time, _)| time.elapsed() < within);
        recent.map(|(_, reason)| reason.clone())
    }

    /// True if the node is stale according to the cluster state or to a marker that this process got committed.
    pub(super) fn is_marked(&self, member: &ClusterMember) -> bool {
        let entry = self.targets.lock().get(&member.id).cloned();
        let newest = entry.and_then(|entry| *entry.newest.lock());
        member.stale_marker.is_some() || newest.is_some_and(|marker| marker.generation > member.generation)
    }

    fn usable_marker(
        &self,
        entry: &NodeMarkerState,
        target: NodeId,
        rejected_generation: u64,
    ) -> Result<Option<CommittedStaleMarker>, WriteError> {
        let state = self.state()?;
        let member = state.member(target).ok_or_else(|| not_a_member_error(target))?;
        let known = *entry.newest.lock();
        Ok(match choose_source(known, member, rejected_generation) {
            MarkerSource::Known(marker) => Some(marker),
            MarkerSource::Seen { generation } => Some(record_marker(entry, generation)),
            MarkerSource::Request => None,
        })
    }

    /// Asks each of the other nodes once to commit a marker, most promising node first. Returns `None` if none of them
    /// succeeded.
    async fn request_marker(&self, target: NodeId) -> Result<Option<u64>, WriteError> {
        let state = self.state()?;
        // Skip the target itself: it has just failed a write, so asking it would most likely cost a full timeout.
        let mut others: Vec<&ClusterMember> = state.members.values().filter(|member| member.id != target).collect();
        if others.is_empty() {
            let addr = state
                .member(target)
                .map_or_else(|| target.to_string(), |member| member.addr.clone());
            return Err(WriteError::Unavailable(format!(
                "the only storage node is not responding: {addr}"
            )));
        }
        others.sort_by_key(|member| (!self.peers.is_up(member.id), !member.in_sync()));
        for member in others {
            let Some(node) = self.view.node(member.id) else {
                continue;
            };
            match tokio::time::timeout(MARK_REQUEST_TIMEOUT, node.mark_stale(target)).await {
                Ok(Ok(generation)) => {
                    self.peers.count_stale_marker();
                    tracing::warn!(node = %target, generation, "marked a storage node as stale: it missed a write");
                    self.view.refresh(state.version);
                    return Ok(Some(generation));
                }
                Ok(Err(error)) => {
                    tracing::debug!(node = %member.id, %target, %error, "cannot mark a storage node as stale");
                    // A connection error from a node that is down is not a rejection by the cluster.
                    if let WriteError::Unavailable(reason) = error
                        && !node.has_exited().await
                    {
                        *self.last_rejection.lock() = Some((Instant::now(), reason));
                    }
                }
                Err(_) => {
                    tracing::debug!(node = %member.id, %target, "timed out marking a storage node as stale")
                }
            }
        }
        Ok(None)
    }

    fn state(&self) -> Result<Arc<ClusterState>, WriteError> {
        self.view.state().ok_or_else(no_state_error)
    }
}

async fn watch_markers(tracker: Weak<StaleMarkerTracker>) {
    let mut seen_version = 0;
    while let Some(tracker) = tracker.upgrade() {
        if let Some(state) = tracker.view.state()
            && state.version != seen_version
        {
            seen_version = state.version;
            tracker.observe_state(&state);
        }
        // Holding the reference while sleeping would keep this task and the tracker alive after the sink is dropped.
        drop(tracker);
        tokio::time::sleep(MARKER_POLL_INTERVAL).await;
    }
}

/// Records a marker. For a generation that is new to this process, the lease period counts from now: the marker may be
/// older, but not newer.
fn record_marker(entry: &NodeMarkerState, generation: u64) -> CommittedStaleMarker {
    let mut newest = entry.newest.lock();
    match *newest {
        Some(marker) if marker.generation >= generation => marker,
        _ => {
            let marker = CommittedStaleMarker {
                generation,
                lease_expires_at: Instant::now() + READ_LEASE_EXPIRY_WAIT,
            };
            *newest = Some(marker);
            marker
        }
    }
}

pub(super) fn no_state_error() -> WriteError {
    WriteError::Unavailable("the cluster state has not been received from any storage node yet".into())
}

fn not_a_member_error(node: NodeId) -> WriteError {
    WriteError::Unavailable(format!("node {node} is no longer a member of the cluster"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{Incarnation, NewMember};

    fn member(generation: u64, mark: Option<(u64, bool)>) -> ClusterMember {
        let member = NewMember {
            id: NodeId(1),
            addr: "a:1".into(),
            zone: String::new(),
            incarnation: Incarnation(0),
        };
        ClusterMember {
            stale_marker: mark.map(|(generation, closing)| StaleMarker { generation, closing }),
            generation,
            ..member.into()
        }
    }

    fn committed(generation: u64) -> CommittedStaleMarker {
        CommittedStaleMarker {
            generation,
            lease_expires_at: Instant::now(),
        }
    }

    #[test]
    fn marker_is_reused_while_it_accepts_hints() {
        let three = committed(3);
        let seen = MarkerSource::Seen { generation: 3 };
        assert_eq!(choose_source(None, &member(0, None), 0), MarkerSource::Request);
        assert_eq!(choose_source(None, &member(3, Some((3, false))), 0), seen);
        assert_eq!(
            choose_source(Some(three), &member(3, Some((3, false))), 0),
            MarkerSource::Known(three)
        );
        assert_eq!(choose_source(Some(committed(2)), &member(3, Some((3, false))), 0), seen);
        // A marker that is closing, is cleared or has rejected hints must be replaced.
        assert_eq!(
            choose_source(Some(three), &member(3, Some((3, true))), 0),
            MarkerSource::Request
        );
        assert_eq!(choose_source(Some(three), &member(3, None), 0), MarkerSource::Request);
        assert_eq!(
            choose_source(Some(three), &member(3, Some((3, false))), 3),
            MarkerSource::Request
        );
    }

    #[test]
    fn outdated_state_does_not_hide_a_marker() {
        let three = committed(3);
        assert_eq!(
            choose_source(Some(three), &member(2, None), 0),
            MarkerSource::Known(three)
        );
        assert_eq!(
            choose_source(Some(three), &member(2, Some((2, true))), 0),
            MarkerSource::Known(three)
        );
        assert_eq!(choose_source(Some(three), &member(2, None), 3), MarkerSource::Request);
    }
}
