//! Tracks which nodes do not respond to Raft messages. openraft retries until a node is reachable, so a failure is only
//! logged once it has lasted for a long time.

use common_cluster::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum outage that is logged. Starts, restarts and elections take less time.
const MIN_LOGGED_OUTAGE: Duration = Duration::from_secs(10);
/// Failures that are further apart than this belong to separate outages.
const MAX_FAILURE_GAP: Duration = Duration::from_secs(5);
/// Interval at which the warning for an ongoing outage is repeated.
const WARNING_REPEAT_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// A series of consecutive failures to reach one node.
#[derive(Clone, Copy)]
struct PeerOutage {
    since: Instant,
    last: Instant,
    /// When the outage was last logged.
    logged_at: Option<Instant>,
}

/// The ongoing outage of each unreachable node.
#[derive(Default)]
pub(super) struct ReachabilityTracker(Mutex<BTreeMap<NodeId, PeerOutage>>);

/// One message in flight. Dropping it without reporting a result counts as a timeout.
pub(super) struct RaftRpcAttempt<'c> {
    tracker: &'c ReachabilityTracker,
    node: NodeId,
    addr: &'c str,
    is_finished: bool,
}

impl ReachabilityTracker {
    pub(super) fn begin<'c>(&'c self, node: NodeId, addr: &'c str) -> RaftRpcAttempt<'c> {
        RaftRpcAttempt {
            tracker: self,
            node,
            addr,
            is_finished: false,
        }
    }

    /// Records a failure. Returns the duration of the outage if it should be logged now.
    fn record_failure(&self, node: NodeId, now: Instant) -> Option<Duration> {
        let mut outages = self.0.lock();
        let fresh = PeerOutage {
            since: now,
            last: now,
            logged_at: None,
        };
        let outage = outages.entry(node).or_insert(fresh);
        if now.duration_since(outage.last) > MAX_FAILURE_GAP {
            *outage = fresh;
        }
        outage.last = now;
        let duration = now.duration_since(outage.since);
        let is_log_due = outage
            .logged_at
            .is_none_or(|logged_at| now.duration_since(logged_at) >= WARNING_REPEAT_INTERVAL);
        if duration < MIN_LOGGED_OUTAGE || !is_log_due {
            return None;
        }
        outage.logged_at = Some(now);
        Some(duration)
    }

    /// Ends the node's outage. Returns true if the outage had been logged.
    fn record_success(&self, node: NodeId) -> bool {
        let outage = self.0.lock().remove(&node);
        outage.is_some_and(|outage| outage.logged_at.is_some())
    }
}

impl RaftRpcAttempt<'_> {
    pub(super) fn succeeded(mut self) {
        self.is_finished = true;
        if self.tracker.record_success(self.node) {
            tracing::info!(node = %self.node, addr = self.addr, "the storage node is reachable again");
        }
    }

    pub(super) fn failed(mut self, reason: &str) {
        self.is_finished = true;
        self.report_failure(reason);
    }

    fn report_failure(&self, reason: &str) {
        if let Some(duration) = self.tracker.record_failure(self.node, Instant::now()) {
            let node = self.node;
            let seconds = duration.as_secs();
            tracing::warn!(%node, addr = self.addr, why = reason, "the storage node has been unreachable for {seconds} s");
        }
    }
}

impl Drop for RaftRpcAttempt<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.report_failure("timed out");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_outages_are_logged() {
        let tracker = ReachabilityTracker::default();
        let node = NodeId(1);
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let is_logged = |seconds| tracker.record_failure(node, after(seconds)).is_some();
        assert!((0..10).all(|second| !is_logged(second)), "the node may be starting");
        assert!(is_logged(10) && !is_logged(11), "once");
        assert!(tracker.record_success(node) && !tracker.record_success(node));
        assert!(
            !is_logged(12) && !is_logged(600) && !is_logged(1_200),
            "occasional elections are not logged"
        );
    }
}
