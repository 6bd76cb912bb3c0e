//! Finds the storage nodes that are slow for reads. The duration of a query says little about that, because it depends
//! on the query and on the node's share of the matching spans. Two measurements do not: the response time of a probe,
//! and a hedge in which other replicas read the same data faster.

use super::health::{NodeHealthTracker, probe};
use common_cluster::{ClusterState, ClusterView, NodeId, NodeOperation};
use common_plan::contract::QueryError;
use common_server::node_latency::NodeLatencyMonitor;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Time between the response to a probe and the next probe.
const PROBE_PAUSE: Duration = Duration::from_millis(750);
/// A node that takes longer is down rather than slow.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long probing continues after a late response, if no node appears to be slow.
const PROBING_PERIOD: Duration = Duration::from_secs(4);

/// Measures read latencies. Nodes are probed only after a late response, so a fast or idle cluster gets no probes.
pub(super) struct ReadLatencyTracker {
    view: Arc<dyn ClusterView>,
    monitor: Arc<NodeLatencyMonitor>,
    /// A response that takes longer is late. Zero turns off hedging and the avoidance of slow nodes.
    pub threshold: Duration,
    probing: Mutex<ProbingState>,
    /// Nodes that have lost against a hedge, until a probe shows whether they are down.
    overtaken: Mutex<BTreeSet<NodeId>>,
}

#[derive(Default)]
struct ProbingState {
    last_late_response: Option<Instant>,
    /// The nodes that have a probing task.
    nodes: BTreeSet<NodeId>,
}

impl ReadLatencyTracker {
    pub(super) fn new(view: Arc<dyn ClusterView>, threshold: Duration) -> Arc<Self> {
        Arc::new(Self {
            monitor: NodeLatencyMonitor::new(view.clone(), NodeOperation::Read, threshold),
            view,
            threshold,
            probing: Mutex::default(),
            overtaken: Mutex::default(),
        })
    }

    /// True if other replicas should be preferred, according to this or another select node.
    pub(super) fn is_slow(&self, state: &ClusterState, id: NodeId) -> bool {
        let is_reported = state
            .member(id)
            .is_some_and(|member| member.slowness.is_slow(NodeOperation::Read));
        is_reported || self.monitor.is_outlier(id) || self.overtaken.lock().contains(&id)
    }

    /// Starts or prolongs probing. It covers all nodes, because a node is slow only in comparison with the others.
    pub(super) fn start_probing(self: &Arc<Self>) {
        let Some(state) = self.view.state().filter(|_| !self.threshold.is_zero()) else {
            return;
        };
        let mut probing = self.probing.lock();
        probing.last_late_response = Some(Instant::now());
        for id in state.members.keys() {
            if probing.nodes.insert(*id) {
                tokio::spawn(probe_repeatedly(Arc::downgrade(self), *id));
            }
        }
    }

    /// Records that other replicas responded while this node had not for `waited`. Its attempt is canceled and cannot
    /// time out, so a probe has to find out whether the node is down.
    pub(super) fn record_overtaken(self: &Arc<Self>, id: NodeId, waited: Duration, health: Arc<NodeHealthTracker>) {
        if !self.overtaken.lock().insert(id) {
            return;
        }
        let tracker = self.clone();
        tokio::spawn(async move {
            if health.is_responsive(id).await || health.is_serving_queries(id) {
                // The real latency is unknown. Assume that the attempt was canceled halfway.
                tracker.monitor.record(id, waited * 2);
            } else {
                health.report_failure(id);
            }
            tracker.overtaken.lock().remove(&id);
        });
    }

    /// Returns false, and unregisters the node's probing task, if that task should end.
    fn continue_probing(&self, id: NodeId) -> bool {
        let is_member = self.view.state().is_some_and(|state| state.member(id).is_some());
        let has_suspects = self.monitor.has_suspects();
        let mut probing = self.probing.lock();
        let is_recent = probing
            .last_late_response
            .is_some_and(|time| time.elapsed() < PROBING_PERIOD);
        let is_needed = is_member && (has_suspects || is_recent);
        if !is_needed {
            probing.nodes.remove(&id);
        }
        is_needed
    }

    /// Measures the time until the response starts, which excludes the wait for a query thread.
    async fn measure(&self, id: NodeId) {
        let Some(node) = self.view.node(id) else { return };
        let started = Instant::now();
        match timeout(PROBE_TIMEOUT, probe(&*node, PROBE_TIMEOUT)).await {
            Ok(Ok(_)) => self.monitor.record(id, started.elapsed()),
            Ok(Err(QueryError::Overloaded(_))) => self.monitor.record_overload(id),
            _ => {}
        }
    }
}

async fn probe_repeatedly(tracker: Weak<ReadLatencyTracker>, id: NodeId) {
    while let Some(tracker) = tracker.upgrade().filter(|tracker| tracker.continue_probing(id)) {
        tracker.measure(id).await;
        drop(tracker);
        sleep(PROBE_PAUSE).await;
    }
}
