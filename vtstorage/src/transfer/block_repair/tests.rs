//! Tests block repair against a mock replica, which may be unable to supply the data.

use super::*;
use crate::hints::ByteRateLimiter;
use crate::transfer::metrics::TransferMetrics;
use crate::transfer::throttle::TransferThrottle;
use async_trait::async_trait;
use common_cluster::{
    ClusterCommand, HintCount, NodeQuery, NodeResponseStream, PeerNode, PullItem, PullItemStream, ReplicaWrite,
    RequestPart, Slot, StorageNode,
};
use common_model::ids::{RequestId, TenantId};
use common_plan::contract::{QueryContext, QueryError};
use futures::StreamExt as _;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::testing::{TODAY, assert_contains_exactly, message, open, spans, trace_id, write};
use vtstorage_raft::testing::{new_member, single_node_cluster};

const OTHER: NodeId = NodeId(2);

/// Another replica of all spans written under the second epoch.
#[derive(Default)]
struct MockSourceReplica {
    /// If set, pulls fail with this error.
    pull_error: Mutex<Option<WriteError>>,
    writes: Vec<ReplicaWrite>,
}

fn unexpected_call() -> WriteError {
    WriteError::Unavailable("not called in this test".into())
}

#[async_trait]
impl StorageNode for MockSourceReplica {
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

#[async_trait]
impl PeerNode for MockSourceReplica {
    async fn deliver_hint(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unexpected_call())
    }

    async fn hints_for(&self, _: NodeId) -> Result<HintCount, WriteError> {
        Ok(HintCount::default())
    }

    async fn confirm_no_hints(&self, _: NodeId, _: u64, _: u64) -> Result<bool, WriteError> {
        Err(unexpected_call())
    }

    async fn pull(&self, _: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        if let Some(error) = self.pull_error.lock().clone() {
            return Ok(futures::stream::iter([Err(error)]).boxed());
        }
        let writes = self.writes.clone().into_iter().map(PullItem::Write);
        let items = writes.chain([PullItem::End(BTreeMap::new())]);
        Ok(futures::stream::iter(items.map(Ok)).boxed())
    }
}

/// Creates a node that shares the second epoch with `other`. That epoch is sealed.
async fn transfer_context(other: Arc<MockSourceReplica>, engine: Arc<Engine>) -> Arc<TransferContext> {
    let cluster = single_node_cluster().await;
    let slots = cluster.state().unwrap().settings.slots;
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
        rate_limiter: ByteRateLimiter::new(0),
        rebalance_throttle: TransferThrottle::new(0.0, Arc::default()),
        restore_throttle: TransferThrottle::new(0.0, Arc::default()),
        metrics: TransferMetrics::new(),
        extents_lock: Default::default(),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partition_is_emptied_only_if_replicas_can_supply_all_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write(&engine, message("shop", spans(0, 10, 3))).await.unwrap();
    engine.force_flush().await.unwrap();
    let other = Arc::new(MockSourceReplica::default());
    let context = transfer_context(other.clone(), engine.clone()).await;
    let mut repair = BlockRepair::new(context, engine.clone(), UnrepairablePartitions::default());
    let index = CorruptPart {
        epoch: Some(2),
        ..CorruptPart::index(TODAY, &StorageError::Closed)
    };
    let has_blocks = || engine.view().blocks().next().is_some();

    // The repair waits for a replica that is down, but not for one that is corrupt itself.
    for (error, waits) in [
        (WriteError::Unavailable("down".into()), true),
        (WriteError::Storage("corrupt".into()), false),
    ] {
        *other.pull_error.lock() = Some(error);
        let failed = repair.repair_partition(TODAY, vec![index.clone()]).await;
        assert!(matches!(failed, Err(TransferError::Source(_))) && has_blocks());
        let outcome = repair.repair_partition(TODAY, vec![index.clone()]).await;
        assert_eq!(matches!(outcome, Ok(BlockRepairOutcome::Waiting)), waits);
        assert_eq!(matches!(outcome, Ok(BlockRepairOutcome::NoReplica)), !waits);
    }
    repair.warn_unrepairable(TODAY);
    *other.pull_error.lock() = None;
    let emptied = repair.repair_partition(TODAY, vec![index]).await;
    assert!(matches!(emptied, Ok(BlockRepairOutcome::Waiting)) && !has_blocks());
}

/// Returns a replica that responds to each pull with one write of ten spans under `epoch`.
fn replica_with_spans(epoch: Epoch) -> MockSourceReplica {
    let payload = message("shop", spans(0, 10, 1));
    let length = payload.len() as u32;
    let part = RequestPart {
        id: RequestId(0),
        slots: (0..10).map(|trace| Slot::for_trace(trace_id(trace), 16)).collect(),
        bytes: length,
    };
    MockSourceReplica {
        writes: vec![ReplicaWrite {
            tenant: TenantId(0),
            epoch,
            parts: vec![part],
            length,
            payload,
            compressed: false,
        }],
        ..MockSourceReplica::default()
    }
}

fn corrupt_block(epoch: u32) -> CorruptPart {
    CorruptPart {
        block: Some(u64::from(epoch)),
        epoch: Some(epoch),
        ..CorruptPart::index(TODAY, &StorageError::Closed)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_outside_the_requested_extent_are_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let context = transfer_context(Arc::new(replica_with_spans(Epoch(1))), engine.clone()).await;
    let mut repair = BlockRepair::new(context, engine.clone(), UnrepairablePartitions::default());
    let outcome = repair.repair_partition(TODAY, vec![corrupt_block(2)]).await;
    assert!(matches!(outcome, Err(TransferError::OutsideExtent)));
    assert_eq!(engine.stats().head_rows, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn available_spans_are_fetched_even_if_others_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let other = replica_with_spans(Epoch(2));
    let context = transfer_context(Arc::new(other), engine.clone()).await;
    assert_eq!(context.cluster.state().unwrap().settings.slots, 16);
    let mut repair = BlockRepair::new(context, engine.clone(), UnrepairablePartitions::default());
    // Under the first epoch, this node was the only replica.
    let outcome = repair
        .repair_partition(TODAY, vec![corrupt_block(1), corrupt_block(2)])
        .await;
    assert!(matches!(outcome, Ok(BlockRepairOutcome::NoReplica)));
    assert_contains_exactly(&engine.view(), spans(0, 10, 1));
    assert_eq!(repair.partly_repaired[&TODAY], [corrupt_block(1)]);
}
