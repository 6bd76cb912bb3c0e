//! Which nodes are worth asking, and worth waiting for. A node that fails is left out of further queries until it has
//! answered a probe, so that no query waits for a node that others know to be dead. One that is not sure to have everything is
//! probed as well, so that only the first queries wait until it is.

use common::cluster::{ClusterView, Extent, NodeAnswers, NodeId, NodePart, NodeQuery, StorageNode};
use common::contract::{QueryContext, QueryError};
use common::ids::TenantId;
use common::query::{CatalogueQuery, Plan};
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a probe may take, and how often one is sent.
const PROBE: Duration = Duration::from_secs(1);

/// What is thought of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Belief {
    Alive,
    /// It failed, and a probe is on its way
    Suspect,
    /// It answered no probe
    Dead,
}

/// The nodes that failed, or may miss something; all others are thought to be alive and in sync.
pub(super) struct Health {
    view: Arc<dyn ClusterView>,
    failed: Mutex<BTreeMap<NodeId, Belief>>,
    /// Since when nodes have answered that they are not sure to have everything
    out_of_sync: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Health {
    pub(super) fn new(view: Arc<dyn ClusterView>) -> Arc<Self> {
        Arc::new(Self {
            view,
            failed: Mutex::default(),
            out_of_sync: Mutex::default(),
        })
    }

    pub(super) fn of(&self, id: NodeId) -> Belief {
        self.failed.lock().get(&id).copied().unwrap_or(Belief::Alive)
    }

    pub(super) fn is_alive(&self, id: NodeId) -> bool {
        self.of(id) == Belief::Alive
    }

    /// Notes that a node failed; it is probed in the background until it answers or is no member any more.
    pub(super) fn suspect(self: &Arc<Self>, id: NodeId) {
        if let Entry::Vacant(entry) = self.failed.lock().entry(id) {
            entry.insert(Belief::Suspect);
            tokio::spawn(watch_failed(Arc::downgrade(self), id));
        }
    }

    /// For how long the node has answered that it is not sure to have everything, as far as queries have noticed.
    pub(super) fn out_of_sync_for(&self, id: NodeId) -> Duration {
        self.out_of_sync
            .lock()
            .get(&id)
            .map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Notes that a node is not sure to have everything; it is probed in the background until it is or is no member any more.
    pub(super) fn note_out_of_sync(self: &Arc<Self>, id: NodeId) {
        if let Entry::Vacant(entry) = self.out_of_sync.lock().entry(id) {
            entry.insert(Instant::now());
            tokio::spawn(watch_out_of_sync(Arc::downgrade(self), id));
        }
    }

    /// Whether the node answers anything at all, soon.
    pub(super) async fn answers(&self, id: NodeId) -> bool {
        let Some(node) = self.view.node(id) else { return false };
        let first = async {
            let first = probe(&*node).await?.next().await;
            first.unwrap_or_else(|| Err(QueryError::Unavailable("the response is truncated".into())))
        };
        match timeout(PROBE, first).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => !matches!(error, QueryError::Unavailable(_)),
            Err(_) => false,
        }
    }

    /// Whether the node says that it has everything; `None` if it does not answer.
    async fn is_in_sync(&self, id: NodeId) -> Option<bool> {
        let node = self.view.node(id)?;
        let last = async { probe(&*node).await.ok()?.collect::<Vec<_>>().await.pop()?.ok() };
        match timeout(PROBE, last).await.ok()?? {
            NodePart::End { in_sync } => Some(in_sync),
            _ => None,
        }
    }

    fn is_gone(&self, id: NodeId) -> bool {
        self.view.state().is_some_and(|state| state.member(id).is_none())
    }
}

/// Asks for nothing, as cheaply as possible.
async fn probe(node: &dyn StorageNode) -> Result<NodeAnswers, QueryError> {
    let query = NodeQuery {
        plan: Plan::catalogue(TenantId::default(), CatalogueQuery::Services),
        version: 0,
        extent: Extent::default(),
        last_resort: false,
    };
    node.query(query, QueryContext::new(PROBE, 1 << 20)).await
}

async fn watch_failed(health: Weak<Health>, id: NodeId) {
    loop {
        let Some(health) = health.upgrade() else { return };
        if health.is_gone(id) || health.answers(id).await {
            health.failed.lock().remove(&id);
            return;
        }
        health.failed.lock().insert(id, Belief::Dead);
        drop(health);
        sleep(PROBE).await;
    }
}

async fn watch_out_of_sync(health: Weak<Health>, id: NodeId) {
    loop {
        sleep(PROBE).await;
        let Some(health) = health.upgrade() else { return };
        let is_in_sync = health.is_in_sync(id).await;
        if health.is_gone(id) || is_in_sync == Some(true) {
            health.out_of_sync.lock().remove(&id);
            return;
        }
        if is_in_sync.is_none() {
            // It is away. The time counts anew when it is back, as it may get in sync soon then.
            health.out_of_sync.lock().insert(id, Instant::now());
        }
    }
}
