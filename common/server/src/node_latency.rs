//! Measures the latency of storage nodes on an insert or select node, exports it, and reports outliers to the cluster.

use common_cluster::{
    ClusterMember, ClusterState, ClusterView, NodeId, NodeOperation, OutlierDetector, SLOW_REPORT_INTERVAL,
};
use metrics::{Unit, describe_gauge, gauge};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Once, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The latency that a rejection for overload counts as: about the time after which a client retries.
const OVERLOAD_LATENCY: Duration = Duration::from_secs(1);

/// Tracks the latency of one kind of call to all storage nodes.
pub struct NodeLatencyMonitor {
    view: Arc<dyn ClusterView>,
    operation: NodeOperation,
    detector: Mutex<OutlierDetector>,
    /// The outliers that were recently reported with success, and when.
    last_reports: Mutex<BTreeMap<NodeId, Instant>>,
    /// Starts the background task with the first sample.
    start: Once,
}

impl NodeLatencyMonitor {
    /// See [`OutlierDetector::new`] for `threshold`.
    pub fn new(view: Arc<dyn ClusterView>, operation: NodeOperation, threshold: Duration) -> Arc<Self> {
        describe_gauge!(
            "vt_storage_node_latency_seconds",
            Unit::Seconds,
            "recent latency of a storage node as seen by this process; NaN while it is not measured"
        );
        Arc::new(Self {
            view,
            operation,
            detector: Mutex::new(OutlierDetector::new(threshold)),
            last_reports: Mutex::default(),
            start: Once::new(),
        })
    }

    /// Records the latency of a response. Calls that fail or time out are not recorded: that node is down, not slow.
    pub fn record(self: &Arc<Self>, node: NodeId, latency: Duration) {
        self.detector.lock().record(node, latency);
        self.start.call_once(|| {
            tokio::spawn(run_rounds(Arc::downgrade(self)));
        });
    }

    /// Records that a node has rejected a call because it is overloaded.
    pub fn record_overload(self: &Arc<Self>, node: NodeId) {
        self.record(node, OVERLOAD_LATENCY);
    }

    pub fn is_outlier(&self, node: NodeId) -> bool {
        self.detector.lock().is_outlier(node)
    }

    /// See [`OutlierDetector::has_suspects`].
    pub fn has_suspects(&self) -> bool {
        self.detector.lock().has_suspects()
    }

    /// `exported` holds the addresses that have a value. A series cannot be removed, so the others are set to NaN.
    fn export_gauges(&self, state: &ClusterState, exported: &mut BTreeSet<String>) {
        let set_gauge = |addr: &str, seconds: f64| {
            let operation = self.operation.as_str();
            gauge!("vt_storage_node_latency_seconds", "addr" => addr.to_owned(), "operation" => operation).set(seconds);
        };
        let previous = std::mem::take(exported);
        for member in state.members.values() {
            let latency = self.detector.lock().latency(member.id);
            if let Some(latency) = latency {
                set_gauge(&member.addr, latency.as_secs_f64());
                exported.insert(member.addr.clone());
            }
        }
        previous.difference(exported).for_each(|addr| set_gauge(addr, f64::NAN));
    }

    /// Reports in the background. Each round uses another node, so a report that fails is soon repeated elsewhere.
    fn report(self: &Arc<Self>, state: &ClusterState, outlier: NodeId, round: usize) {
        let is_eligible = |member: &&ClusterMember| member.in_sync() && !self.is_outlier(member.id);
        let eligible: Vec<&ClusterMember> = state.members.values().filter(is_eligible).collect();
        let chosen = eligible.get(round % eligible.len().max(1));
        let Some(node) = chosen.and_then(|member| self.view.node(member.id)) else {
            return;
        };
        let monitor = self.clone();
        tokio::spawn(async move {
            let sent_at = Instant::now();
            match timeout(SLOW_REPORT_INTERVAL, node.report_slow(outlier, monitor.operation)).await {
                Ok(Ok(())) => {
                    monitor.last_reports.lock().insert(outlier, sent_at);
                }
                outcome => tracing::debug!(node = %outlier, ?outcome, "cannot report a slow storage node"),
            }
        });
    }
}

async fn run_rounds(monitor: Weak<NodeLatencyMonitor>) {
    let mut exported = BTreeSet::new();
    for round in 0usize.. {
        sleep(OutlierDetector::ROUND).await;
        let Some(monitor) = monitor.upgrade() else { return };
        monitor.detector.lock().end_round();
        let Some(state) = monitor.view.state() else { continue };
        monitor.export_gauges(&state, &mut exported);
        monitor
            .last_reports
            .lock()
            .retain(|_, time| time.elapsed() < SLOW_REPORT_INTERVAL);
        for id in state.members.keys() {
            if monitor.is_outlier(*id) && !monitor.last_reports.lock().contains_key(id) {
                monitor.report(&state, *id, round);
            }
        }
    }
}
