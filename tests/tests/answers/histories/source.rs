//! Connects the source of a select node to engines in this process.

use common_cluster::{ClusterState, ClusterView, NodeId, NodeQuery, NodeResponseStream, ReplicaWrite, StorageNode};
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use vtselect_runner::query::cluster::ClusterSource;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::store::Engine;

/// Returns a source that never hedges, so that the state alone decides which nodes are read.
pub fn cluster_source(state: ClusterState, engines: BTreeMap<NodeId, Arc<Engine>>) -> ClusterSource {
    let state = Arc::new(state);
    ClusterSource::with_slow_node_threshold(Arc::new(FixedView { state, engines }), Duration::ZERO)
}

struct FixedView {
    state: Arc<ClusterState>,
    engines: BTreeMap<NodeId, Arc<Engine>>,
}

impl ClusterView for FixedView {
    fn state(&self) -> Option<Arc<ClusterState>> {
        Some(self.state.clone())
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        Some(Arc::new(QueriedNode(self.engines.get(&id)?.clone())))
    }

    fn refresh(&self, _: u64) {}
}

struct QueriedNode(Arc<Engine>);

#[boxed_async]
impl StorageNode for QueriedNode {
    async fn write(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("a source only reads")
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("a source only reads")
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        unreachable!("a source only reads")
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let response = Leaf(&self.0).query_within(query.plan, query.extent, context)?;
        // Without yielding, so that no timeout can declare the node down on a busy machine.
        let parts: Vec<_> = tokio::task::block_in_place(|| Handle::current().block_on(response.collect()));
        Ok(futures::stream::iter(parts).boxed())
    }
}
