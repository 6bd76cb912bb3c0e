//! The contract suite on a cluster in one process: three engines, two copies, the insert node's sink and the select node's
//! source; with all nodes, and with one that answers no query.

use crate::engine;
use async_trait::async_trait;
use common::cluster::{
    ClusterId, ClusterState, ClusterView, Incarnation, NewMember, NodeAnswers, NodeId, NodeQuery, Placement,
    ReplicaWrite, Settings, StorageNode, place,
};
use common::config::Period;
use common::contract::{QueryContext, QueryError, WriteError};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::contract_suite::{self, Mode, Store};
use tests::effort;
use vtinsert::cluster::{ReplicatedSink, ReplicationConfig};
use vtselect::query::cluster::ClusterSource;
use vtstorage::Engine;
use vtstorage::leaf::Leaf;

const SLOTS: u16 = 64;
const PATIENCE: Period = Period::from_secs(180);

/// A storage node in this process.
struct Node {
    engine: Arc<Engine>,
    answers: bool,
}

#[async_trait]
impl StorageNode for Node {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.engine.write_replica(write, SLOTS, &Placement::default()).await
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("no write fails here")
    }

    async fn mark(&self, _: NodeId) -> Result<u64, WriteError> {
        unreachable!("no write fails here")
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        match self.answers {
            true => Leaf(&self.engine).query_within(query.plan, query.extent, context),
            false => Err(QueryError::Unavailable("down".into())),
        }
    }
}

struct View {
    state: Arc<ClusterState>,
    nodes: BTreeMap<NodeId, Arc<Node>>,
}

impl ClusterView for View {
    fn state(&self) -> Option<Arc<ClusterState>> {
        Some(self.state.clone())
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        Some(self.nodes.get(&id)?.clone())
    }

    fn refresh(&self, _: u64) {}
}

/// The state of a new cluster of nodes 1 to `nodes` with two copies.
fn new_state(nodes: u64) -> ClusterState {
    let settings = Settings {
        replication_factor: 2,
        slots: SLOTS,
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
    state.placement = Placement::new(place(&Vec::new(), state.members.values(), &state.settings));
    state
}

async fn cluster(silent: Option<u64>) -> Store {
    let directory = tempfile::tempdir().expect("a directory");
    let node = |id: u64| {
        let node = Node {
            engine: engine(&directory.path().join(id.to_string()), &[]),
            answers: silent != Some(id),
        };
        (NodeId(id), Arc::new(node))
    };
    let view = Arc::new(View {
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
    // No node is away here: one that takes long is waited for.
    let patient = ReplicationConfig {
        write_timeout: PATIENCE,
        write_replica_timeout: PATIENCE,
        ..ReplicationConfig::default()
    };
    let sink = ReplicatedSink::new(view.clone(), &patient);
    let source = ClusterSource::new(view);
    Store::new(Arc::new(sink), Arc::new(source))
        .settle_with(settle)
        .keep(directory)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_the_contract() {
    contract_suite::run(|| cluster(None)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_the_contract_while_a_node_answers_nothing() {
    // Who is asked does not depend on where a node has its spans: heads and blocks at a time will do.
    contract_suite::run_in(&[Mode::Mixed], || cluster(Some(2))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_agrees_with_the_memory_store() {
    contract_suite::differential(|| cluster(None), 3_001, effort(1, 4)).await;
}
