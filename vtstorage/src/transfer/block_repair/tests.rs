//! Tests block repair against a mock replica, which may be unable to supply the data.

use super::*;
use crate::transfer::test_store::{TestStore, sample_spans};
use crate::transfer::{serve_pull, testing};
use common_cluster::{
    ClusterCommand, PullItem, PullItemStream, ReplicaWrite, RequestPart, Slot, SlotDigest, TransferStep,
};
use common_model::ids::{RequestId, TenantId};
use futures::StreamExt as _;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::Engine;
use vtstorage_engine::store::testing::faults::mark_index_corrupt;
use vtstorage_engine::store::testing::{TODAY, assert_contains_exactly, message, open, spans, trace_id, write};

/// Another replica of all spans written under the second epoch.
#[derive(Default)]
struct MockSourceReplica {
    /// If set, pulls fail with this error.
    pull_error: Mutex<Option<WriteError>>,
    writes: Vec<ReplicaWrite>,
}

impl MockSourceReplica {
    fn pull(&self, scope: PullScope) -> PullItemStream {
        if let Some(error) = self.pull_error.lock().clone() {
            return futures::stream::iter([Err(error)]).boxed();
        }
        if let PullScope::Digests(_, starts) = scope {
            // No store has these digests, so all slots are fetched.
            let digests = (0..16).map(|slot| (Slot(slot), SlotDigest::default())).collect();
            let step = TransferStep {
                end: starts.end,
                digests,
                ..TransferStep::default()
            };
            return futures::stream::iter([Ok(PullItem::Step(step))]).boxed();
        }
        let writes = self.writes.clone().into_iter().map(PullItem::Write);
        let items = writes.chain([PullItem::End]);
        futures::stream::iter(items.map(Ok)).boxed()
    }
}

async fn transfer_context(other: Arc<MockSourceReplica>, engine: Arc<Engine>) -> Arc<TransferContext> {
    testing::transfer_context(move |pull| other.pull(pull.scope), engine).await
}

/// Takes the first step of a repair, which starts a new epoch, and seals the previous one.
async fn begin(context: Arc<TransferContext>, parts: Vec<CorruptPart>) -> BlockRepair {
    let mut repair = BlockRepair::new(context.clone(), UnrepairablePartitions::default());
    let outcome = repair.repair_partition(TODAY, parts).await;
    assert!(matches!(outcome, Ok(BlockRepairOutcome::Waiting)));
    let epoch = repair.last_epochs[&TODAY].1;
    context.cluster.propose(ClusterCommand::Seal { epoch }).await.unwrap();
    repair
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partition_is_emptied_only_if_replicas_can_supply_all_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write(&engine, message("shop", spans(0, 10, 3))).await.unwrap();
    engine.force_flush().await.unwrap();
    let other = Arc::new(MockSourceReplica::default());
    let context = transfer_context(other.clone(), engine.clone()).await;

    mark_index_corrupt(&engine, TODAY);
    let index = CorruptPart {
        epoch: Some(2),
        ..CorruptPart::index(TODAY, &StorageError::Closed)
    };
    let mut repair = begin(context, vec![index.clone()]).await;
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
    let mut repair = begin(context, vec![corrupt_block(2)]).await;
    let outcome = repair.repair_partition(TODAY, vec![corrupt_block(2)]).await;
    assert!(matches!(outcome, Err(TransferError::OutsideExtent)));
    assert_eq!(engine.stats().head_rows, 0);
}

#[tokio::test]
async fn spans_without_another_replica_are_fetched_from_former_owners_but_stay_damaged() {
    let all = sample_spans(20);
    let index = CorruptPart::index(TODAY, &StorageError::Closed);
    // According to the placement, this node is the only replica of the first epoch.
    for (parts, remaining) in [
        (vec![corrupt_block(1), corrupt_block(2)], corrupt_block(1)),
        (vec![index.clone()], index),
    ] {
        let local = TestStore::with_block(&all[..5]).await;
        let other = TestStore::with_block(&all[5..10]).await;
        other.write(Epoch(2), &all[10..]).await;
        let source = other.engine.clone();
        let serve = move |pull: SpanPullRequest| {
            assert_eq!(pull.accepts_partial, !pull.extent.slots_at(Epoch(1)).is_empty());
            serve_pull(source.clone(), pull).unwrap()
        };
        let context = testing::transfer_context(serve, local.engine.clone()).await;
        let mut repair = begin(context, parts.clone()).await;
        let outcome = repair.repair_partition(TODAY, parts).await;
        assert!(matches!(outcome, Ok(BlockRepairOutcome::NoReplica)));
        assert_eq!(local.spans(), all);
        assert_eq!(repair.partly_repaired[&TODAY], [remaining]);
    }
}

#[tokio::test]
async fn damage_is_not_unrepairable_while_a_possible_former_owner_is_unreachable() {
    let local = TestStore::new();
    let other = Arc::new(MockSourceReplica::default());
    let context = transfer_context(other.clone(), local.engine.clone()).await;
    let mut repair = begin(context, vec![corrupt_block(1)]).await;
    let down = WriteError::Unavailable("down".into());
    for error in [down.clone(), down, WriteError::Storage("corrupt".into())] {
        *other.pull_error.lock() = Some(error);
        let failed = repair.repair_partition(TODAY, vec![corrupt_block(1)]).await;
        assert!(matches!(failed, Err(TransferError::Source(_))));
    }
    let outcome = repair.repair_partition(TODAY, vec![corrupt_block(1)]).await;
    assert!(matches!(outcome, Ok(BlockRepairOutcome::NoReplica)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_under_another_epoch_of_the_same_history_entry_are_not_stored_again() {
    // The third epoch has the same owners as the second. The first has others, so its rows may move elsewhere.
    for (local_epoch, missing) in [(Epoch(3), 0), (Epoch(1), 10)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let context = transfer_context(Arc::new(replica_with_spans(Epoch(2))), engine.clone()).await;
        let state = context.cluster.state().unwrap();
        let request = replica_with_spans(local_epoch).writes.remove(0);
        engine.write_replica(request, 16, &state.placement).await.unwrap();

        let mut repair = begin(context, vec![corrupt_block(2)]).await;
        let outcome = repair.repair_partition(TODAY, vec![corrupt_block(2)]).await;
        assert!(matches!(outcome, Ok(BlockRepairOutcome::Repaired { spans }) if spans == missing));
        if missing == 0 {
            assert_contains_exactly(&engine.view(), spans(0, 10, 1));
        }
    }
}

#[tokio::test]
async fn spans_are_fetched_from_a_replica_that_received_only_the_retry_under_a_later_epoch() {
    let all = sample_spans(20);
    let [local, other] = [TestStore::new(), TestStore::new()];
    other.write(Epoch(2), &all[..10]).await;
    other.write(Epoch(3), &all[10..]).await;
    let source = other.engine.clone();
    let serve = move |pull| serve_pull(source.clone(), pull).unwrap();
    let context = testing::transfer_context(serve, local.engine.clone()).await;
    let mut repair = begin(context, vec![corrupt_block(2)]).await;
    repair.repair_partition(TODAY, vec![corrupt_block(2)]).await.unwrap();
    assert_eq!(local.spans(), all);
}

#[tokio::test]
async fn the_retry_of_a_lost_request_is_stored_again() {
    let all = sample_spans(5);
    let local = TestStore::new();
    local.write(Epoch(2), &all).await;
    local.engine.discard(common_cluster::Extent::all(16)).await.unwrap();
    let context = transfer_context(Arc::default(), local.engine.clone()).await;
    begin(context, vec![corrupt_block(2)]).await;
    let local = local.restart();
    local.write(Epoch(2), &all).await;
    assert_eq!(local.spans(), all);
}
