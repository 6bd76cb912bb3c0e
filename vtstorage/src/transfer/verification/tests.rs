//! Tests the comparison of two real stores.

use super::*;
use crate::transfer::serve_pull;
use crate::transfer::test_store::{SLOTS, TestStore, sample_spans};
use crate::transfer::testing::{OTHER, transfer_context};
use common_cluster::{DownsamplingRecord, DownsamplingStage, DownsamplingState};
use common_model::erasure::ErasureTarget;
use common_model::ids::Epoch;
use common_model::time::NANOS_PER_DAY;
use std::sync::atomic::Ordering;
use vtstorage_engine::replicas::{RepairableStore as _, ReplicaStore as _};
use vtstorage_engine::store::testing::{TODAY, parts_and_whole};

/// Both stores hold these epochs, which are in one history entry.
const EARLIER: Epoch = Epoch(2);
const LATER: Epoch = Epoch(3);

async fn job(local: &TestStore, other: &TestStore) -> (VerificationJob, Arc<ClusterState>) {
    let source = other.engine.clone();
    let context = transfer_context(
        move |pull| serve_pull(source.clone(), pull).unwrap(),
        local.engine.clone(),
    )
    .await;
    let state = context.cluster.state().unwrap();
    (VerificationJob::new(context), state)
}

async fn compare(local: &TestStore, other: &TestStore) -> Result<VerificationFindings, TransferError> {
    let (mut job, state) = job(local, other).await;
    let shared = plan_peer_sync(&state, job.context.cluster.id(), LATER);
    job.compare(&state, OTHER, &shared[&OTHER]).await?;
    Ok(job.findings)
}

#[tokio::test]
async fn replicas_converge_whatever_their_epochs_and_blocks() {
    let mut all = sample_spans(90);
    all[0].start.0 -= NANOS_PER_DAY;
    let [left, right] = [TestStore::new(), TestStore::new()];
    left.write(EARLIER, &all[..60]).await;
    left.engine.force_flush().await.unwrap();
    right.write(LATER, &all[40..]).await;

    assert_eq!(compare(&left, &right).await.unwrap().added_spans, 30);
    let findings = compare(&right, &left).await.unwrap();
    assert_eq!(
        (findings.added_spans, findings.differing_days),
        (40, [TODAY - 1, TODAY].into())
    );
    assert_eq!(compare(&left, &right).await.unwrap(), VerificationFindings::default());
    assert_eq!((left.spans().len(), left.spans()), (90, right.spans()));
}

#[tokio::test]
async fn the_missing_end_of_a_span_is_joined_with_its_beginning() {
    let [first_part, _, whole] = parts_and_whole(1);
    let [left, right] = [TestStore::new(), TestStore::new()];
    left.write(EARLIER, &[first_part]).await;
    left.engine.force_flush().await.unwrap();
    right.write(LATER, &[whole]).await;
    compare(&left, &right).await.unwrap();
    assert_eq!(left.spans(), right.spans());
    // The stored digest of the block must not count its superseded row.
    assert_eq!(compare(&left, &right).await.unwrap(), VerificationFindings::default());
}

#[tokio::test]
async fn duplicates_are_merged_within_a_history_entry_and_stay_merged() {
    let all = sample_spans(30);
    let store = TestStore::new();
    store.write(Epoch(1), &all[..1]).await;
    store.write(EARLIER, &all[..20]).await;
    store.write(LATER, &all[10..]).await;
    store.engine.force_flush().await.unwrap();
    assert_eq!(store.spans().len(), 41);

    let (_, state) = job(&store, &store).await;
    store.engine.apply_state(&state);
    let search = DuplicateSearch::FromEpoch(EARLIER);
    let found = store
        .engine
        .merge_duplicates(Extent::all(SLOTS), TimeRange::ALL, search)
        .await
        .unwrap();
    assert_eq!((found.merged_spans, found.split_duplicates.len()), (10, 1));
    // The first epoch has other replicas, so its row stays.
    assert_eq!(store.spans()[1..], all);
    assert_eq!(store.restart().spans()[1..], all);
}

#[tokio::test]
async fn erased_expired_and_downsampled_spans_do_not_return() {
    let mut all = sample_spans(4);
    all[1].start.0 -= NANOS_PER_DAY;
    all[2].start.0 -= 2 * NANOS_PER_DAY;
    let outdated = TestStore::new();
    outdated.write(EARLIER, &all).await;

    let local = TestStore::new();
    local.erase(1, ErasureTarget::Spans, &all[0]).await;
    local.engine.retain_from(TODAY - 1, Some(TODAY));
    let record = DownsamplingRecord {
        stage: DownsamplingStage::Final,
        one_in: 2,
        spans_before: 1,
        spans_after: 0,
        epoch: LATER,
    };
    let downsampling = DownsamplingState {
        days: [(TODAY - 1, record)].into(),
        attempts: 1,
        ..DownsamplingState::default()
    };
    local.engine.apply_downsampling_state(u64::MAX, &Arc::new(downsampling));
    compare(&local, &outdated).await.unwrap();
    assert_eq!(local.spans(), all[3..]);
}

#[tokio::test]
async fn missing_spans_wait_for_disk_space() {
    let [local, other] = [TestStore::new(), TestStore::new()];
    other.write(EARLIER, &sample_spans(5)).await;
    local.free_bytes.store(100 << 20, Ordering::Relaxed);
    assert!(matches!(
        compare(&local, &other).await,
        Err(TransferError::NoSpace { .. })
    ));
    assert!(local.spans().is_empty());
}
