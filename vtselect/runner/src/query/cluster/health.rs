//! Tracks which storage nodes are worth querying and waiting for. A node that fails is excluded from further queries
//! until it responds to a probe, so that no query waits for a node that is known to be down. A node that cannot confirm
//! that it is in sync is probed too, so that only the first queries wait for it to catch up.

use common_cluster::{ClusterView, Extent, NodeId, NodeQuery, NodeResponsePart, NodeResponseStream, StorageNode};
use common_model::ids::TenantId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{CatalogQuery, QueryPlan};
use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _, Shared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Interval between probes, which is also the timeout of each probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A tenant that should have no spans and no queries. For a busy tenant, a probe would scan its recent spans and wait
/// for its queries, so that a loaded node would appear to be down.
const PROBE_TENANT: TenantId = TenantId(u64::MAX);

/// This process's view of whether a node is up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NodeLiveness {
    Alive,
    /// The node failed, and its next probe decides whether it is down.
    Suspect,
    /// The node did not respond to a probe.
    Dead,
}

/// A running or finished probe, whose result several queries use.
struct SharedProbe {
    started: Instant,
    has_responded: Shared<BoxFuture<'static, bool>>,
}

/// Tracks the nodes that have failed or may be missing data. All other nodes are assumed to be alive and in sync.
pub(super) struct NodeHealthTracker {
    view: Arc<dyn ClusterView>,
    failed: Mutex<BTreeMap<NodeId, NodeLiveness>>,
    /// Since when each node has been reporting that it may be missing data.
    out_of_sync: Mutex<BTreeMap<NodeId, Instant>>,
    recent_probes: Mutex<BTreeMap<NodeId, SharedProbe>>,
    /// When a query last received a part of a response from each node.
    last_responses: Mutex<BTreeMap<NodeId, Instant>>,
}

impl NodeHealthTracker {
    pub(super) fn new(view: Arc<dyn ClusterView>) -> Arc<Self> {
        Arc::new(Self {
            view,
            failed: Mutex::default(),
            out_of_sync: Mutex::default(),
            recent_probes: Mutex::default(),
            last_responses: Mutex::default(),
        })
    }

    pub(super) fn liveness(&self, id: NodeId) -> NodeLiveness {
        self.failed.lock().get(&id).copied().unwrap_or(NodeLiveness::Alive)
    }

    pub(super) fn is_alive(&self, id: NodeId) -> bool {
        self.liveness(id) == NodeLiveness::Alive
    }

    /// Records that a node failed. It is probed in the background until it responds or leaves the cluster.
    pub(super) fn report_failure(self: &Arc<Self>, id: NodeId) {
        let mut failed = self.failed.lock();
        if failed.contains_key(&id) {
            return;
        }
        // In a rolling restart, this node has stopped because the previous one is back. So a query that needs one of
        // them must wait for the next probe instead of relying on the last one.
        for liveness in failed.values_mut() {
            *liveness = NodeLiveness::Suspect;
        }
        failed.insert(id, NodeLiveness::Suspect);
        tokio::spawn(watch_failed(Arc::downgrade(self), id));
    }

    /// Returns how long the node has been reporting that it may be missing data, as observed by queries.
    pub(super) fn out_of_sync_for(&self, id: NodeId) -> Duration {
        self.out_of_sync
            .lock()
            .get(&id)
            .map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Records that a node may be missing data. It is probed in the background until it is in sync or leaves the
    /// cluster.
    pub(super) fn report_out_of_sync(self: &Arc<Self>, id: NodeId) {
        if let Entry::Vacant(entry) = self.out_of_sync.lock().entry(id) {
            entry.insert(Instant::now());
            tokio::spawn(watch_out_of_sync(Arc::downgrade(self), id));
        }
    }

    pub(super) fn record_response(&self, id: NodeId, part: &NodeResponsePart) {
        // A node can decline queries even if its store hangs.
        if !matches!(part, NodeResponsePart::End { in_sync: false }) {
            self.last_responses.lock().insert(id, Instant::now());
        }
    }

    /// True if a query has just received data from the node. If other responses are late, it is then busy rather than
    /// down, and a failover would add its load to replicas that are probably just as busy.
    pub(super) fn is_serving_queries(&self, id: NodeId) -> bool {
        let last_response = self.last_responses.lock().get(&id).copied();
        last_response.is_some_and(|time| time.elapsed() < PROBE_INTERVAL)
    }

    /// True if the node sends any response within the probe timeout.
    pub(super) async fn is_responsive(&self, id: NodeId) -> bool {
        responds_to_probe(self.view.node(id)).await
    }

    /// Like [`Self::is_responsive`], but sends at most one probe per interval. A probe for each waiting query would add
    /// the most load when the cluster is busiest.
    pub(super) fn was_recently_responsive(&self, id: NodeId) -> Shared<BoxFuture<'static, bool>> {
        let node = self.view.node(id);
        let mut probes = self.recent_probes.lock();
        probes.retain(|_, probe| probe.started.elapsed() < PROBE_INTERVAL);
        let probe = probes.entry(id).or_insert_with(|| {
            // In its own task, so that it continues if the query that started it ends.
            let task = tokio::spawn(responds_to_probe(node));
            SharedProbe {
                started: Instant::now(),
                has_responded: task.map(|outcome| outcome.unwrap_or(false)).boxed().shared(),
            }
        });
        probe.has_responded.clone()
    }

    /// Returns whether the node reports that it is in sync, or `None` if it does not respond.
    async fn is_in_sync(&self, id: NodeId) -> Option<bool> {
        let node = self.view.node(id)?;
        let last = async {
            probe(&*node, PROBE_INTERVAL)
                .await
                .ok()?
                .collect::<Vec<_>>()
                .await
                .pop()?
                .ok()
        };
        match timeout(PROBE_INTERVAL, last).await.ok()?? {
            NodeResponsePart::End { in_sync } => Some(in_sync),
            _ => None,
        }
    }

    fn has_left_cluster(&self, id: NodeId) -> bool {
        self.view.state().is_some_and(|state| state.member(id).is_none())
    }
}

async fn responds_to_probe(node: Option<Arc<dyn StorageNode>>) -> bool {
    let Some(node) = node else { return false };
    let first = async {
        let first = probe(&*node, PROBE_INTERVAL).await?.next().await;
        first.unwrap_or_else(|| Err(QueryError::Unavailable("the response is truncated".into())))
    };
    match timeout(PROBE_INTERVAL, first).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => !matches!(error, QueryError::Unavailable(_)),
        Err(_) => false,
    }
}

/// Sends the cheapest possible query, one with an empty extent.
pub(super) async fn probe(node: &dyn StorageNode, time_limit: Duration) -> Result<NodeResponseStream, QueryError> {
    let query = NodeQuery {
        plan: QueryPlan::catalog(PROBE_TENANT, CatalogQuery::Services),
        version: 0,
        extent: Extent::default(),
        last_resort: false,
    };
    node.query(query, QueryContext::new(time_limit, 1 << 20)).await
}

async fn watch_failed(health: Weak<NodeHealthTracker>, id: NodeId) {
    loop {
        let Some(health) = health.upgrade() else { return };
        if health.has_left_cluster(id) || health.is_responsive(id).await {
            health.failed.lock().remove(&id);
            return;
        }
        health.failed.lock().insert(id, NodeLiveness::Dead);
        drop(health);
        sleep(PROBE_INTERVAL).await;
    }
}

async fn watch_out_of_sync(health: Weak<NodeHealthTracker>, id: NodeId) {
    loop {
        sleep(PROBE_INTERVAL).await;
        let Some(health) = health.upgrade() else { return };
        let is_in_sync = health.is_in_sync(id).await;
        if health.has_left_cluster(id) || is_in_sync == Some(true) {
            health.out_of_sync.lock().remove(&id);
            return;
        }
        if is_in_sync.is_none() {
            // The node is down. Restart the timer, because it may get in sync soon after it returns.
            health.out_of_sync.lock().insert(id, Instant::now());
        }
    }
}
