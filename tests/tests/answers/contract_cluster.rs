//! Runs the contract suite on an in-process cluster: three engines, two replicas, the insert node's sink and the select
//! node's source. It runs once with all nodes healthy, and once with a node that fails all queries.

use crate::open_engine;
use common_base::config::Period;
use common_cluster::{
    ClusterId, ClusterSettings, ClusterState, ClusterView, Incarnation, NewMember, NodeId, NodeQuery,
    NodeResponseStream, Placement, ReplicaWrite, StorageNode, compute_placement,
};
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::contract_suite::{self, FlushMode, StoreUnderTest};
use tests::short_or_long;
use vtinsert::cluster::{ReplicatedSink, ReplicationConfig};
use vtselect_runner::query::cluster::ClusterSource;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::store::Engine;

const SLOT_COUNT: u16 = 64;
const WRITE_TIMEOUT: Period = Period::from_secs(180);

/// A storage node in this process.
struct InProcessNode {
    engine: Arc<Engine>,
    serves_queries: bool,
}

#[boxed_async]
impl StorageNode for InProcessNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.engine
            .write_replica(write, SLOT_COUNT, &Placement::default())
            .await
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("no write fails here")
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        unreachable!("no write fails here")
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        if self.serves_queries {
            Leaf(&self.engine).query_within(query.plan, query.extent, context)
        } else {
            Err(QueryError::Unavailable("down".into()))
        }
    }
}

struct StaticClusterView {
    state: Arc<ClusterState>,
    nodes: BTreeMap<NodeId, Arc<InProcessNode>>,
}

impl ClusterView for StaticClusterView {
    fn state(&self) -> Option<Arc<ClusterState>> {
        Some(self.state.clone())
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        Some(self.nodes.get(&id)?.clone())
    }

    fn refresh(&self, _: u64) {}
}

/// Returns the state of a new cluster with nodes 1 to `nodes` and a replication factor of two.
fn new_state(nodes: u64) -> ClusterState {
    let settings = ClusterSettings {
        replication_factor: 2,
        slots: SLOT_COUNT,
        retention_seconds: 7 * 24 * 3600,
    };
    let member = |id| NewMember {
        id: NodeId(id),
        addr: String::new(),
        zone: String::new(),
        incarnation: Incarnation(1),
    };
    let mut state = ClusterState::new(ClusterId(1), settings);
    state.members = (1..=nodes).map(|id| (NodeId(id), member(id).into())).collect();
    state.placement = Placement::new(compute_placement(&Vec::new(), state.members.values(), &state.settings));
    state
}

async fn cluster(failing_node: Option<u64>) -> StoreUnderTest {
    let directory = tempfile::tempdir().expect("a directory");
    let node = |id: u64| {
        let node = InProcessNode {
            engine: open_engine(&directory.path().join(id.to_string()), &[]),
            serves_queries: failing_node != Some(id),
        };
        (NodeId(id), Arc::new(node))
    };
    let view = Arc::new(StaticClusterView {
        state: Arc::new(new_state(3)),
        nodes: (1..=3).map(node).collect(),
    });
    let engines: Vec<Arc<Engine>> = view.nodes.values().map(|node| node.engine.clone()).collect();
    let settle = move || {
        let engines = engines.clone();
        async move {
            let flushes = engines.iter().map(|engine| engine.force_flush());
            try_join_all(flushes).await.expect("flushes");
        }
    };
    // Use long timeouts, so that a slow node is not treated as down.
    let replication_config = ReplicationConfig {
        write_timeout: WRITE_TIMEOUT,
        write_replica_timeout: WRITE_TIMEOUT,
        ..ReplicationConfig::default()
    };
    let sink = ReplicatedSink::new(view.clone(), &replication_config);
    let source = ClusterSource::new(view);
    StoreUnderTest::new(Arc::new(sink), Arc::new(source))
        .with_flush(settle)
        .keep_alive(directory)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_the_contract() {
    contract_suite::run(|| cluster(None)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_the_contract_while_a_node_fails_all_queries() {
    // Replica selection does not depend on where a node stores its spans, so one mode with both heads and blocks is
    // enough.
    contract_suite::run_in(&[FlushMode::Mixed], || cluster(Some(2))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_agrees_with_the_memory_store() {
    contract_suite::differential(|| cluster(None), 3_001, short_or_long(1, 4)).await;
}
