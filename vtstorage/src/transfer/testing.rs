//! A node with a mock peer, for the tests of transfers and repairs.

use super::context::TransferContext;
use super::metrics::TransferMetrics;
use super::throttle::TransferThrottle;
use crate::hints::ByteRateLimiter;
use common_cluster::{
    ClusterCommand, ClusterState, FeatureLevel, HintCount, NodeId, NodeQuery, NodeResponseStream, PeerNode,
    PullItemStream, ReplicaWrite, SpanPullRequest, StorageNode,
};
use common_macros::boxed_async;
use common_model::ids::Epoch;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use std::sync::Arc;
use vtstorage_engine::store::Engine;
use vtstorage_engine::store::testing::TODAY;
use vtstorage_raft::testing::{new_member, single_node_cluster};

pub(super) const OTHER: NodeId = NodeId(2);

/// A peer that only responds to pulls.
struct MockPeer(Box<dyn Fn(SpanPullRequest) -> PullItemStream + Send + Sync>);

fn unexpected_call() -> WriteError {
    WriteError::Unavailable("not called in this test".into())
}

#[boxed_async]
impl StorageNode for MockPeer {
    async fn write(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unexpected_call())
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unexpected_call())
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        Err(unexpected_call())
    }

    async fn query(&self, _: NodeQuery, _: QueryContext) -> Result<NodeResponseStream, QueryError> {
        Err(QueryError::Unavailable("not called in this test".into()))
    }
}

#[boxed_async]
impl PeerNode for MockPeer {
    async fn deliver_hint(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unexpected_call())
    }

    async fn hints_for(&self, _: NodeId) -> Result<HintCount, WriteError> {
        Ok(HintCount::default())
    }

    async fn confirm_no_hints(&self, _: NodeId, _: u64, _: u64) -> Result<bool, WriteError> {
        Err(unexpected_call())
    }

    async fn pull(&self, pull: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        Ok((self.0)(pull))
    }
}

/// Creates a node that shares the second epoch with a peer, whose pulls `serve` responds to. That epoch is sealed.
pub(super) async fn transfer_context(
    serve: impl Fn(SpanPullRequest) -> PullItemStream + Send + Sync + 'static,
    engine: Arc<Engine>,
) -> Arc<TransferContext> {
    let other = Arc::new(MockPeer(Box::new(serve)));
    let cluster = single_node_cluster().await;
    let slots = cluster.state().unwrap().settings.slots;
    let mut states = cluster.states();
    let is_upgraded = |state: &ClusterState| state.level == FeatureLevel::NEWEST;
    states
        .wait_for(|state| state.as_deref().is_some_and(is_upgraded))
        .await
        .unwrap();
    for command in [
        ClusterCommand::AddMember(new_member(OTHER.0)),
        ClusterCommand::Place {
            epoch: Epoch(1),
            owners: vec![vec![cluster.id(), OTHER]; usize::from(slots)],
            last_day: TODAY,
        },
        ClusterCommand::NextEpoch { epoch: Epoch(2) },
        ClusterCommand::Seal { epoch: Epoch(2) },
    ] {
        cluster.propose(command).await.unwrap();
    }
    Arc::new(TransferContext {
        cluster: Arc::new(cluster),
        replicas: engine,
        find_peer: Arc::new(move |_| Some(other.clone() as Arc<dyn PeerNode>)),
        bytes_per_second: 0,
        rate_limiter: ByteRateLimiter::new(0),
        rebalance_throttle: TransferThrottle::new(0.0, Arc::default()),
        restore_throttle: TransferThrottle::new(0.0, Arc::default()),
        metrics: TransferMetrics::new(),
        progress: Default::default(),
        slot_locks: Default::default(),
        extents_lock: Default::default(),
    })
}
