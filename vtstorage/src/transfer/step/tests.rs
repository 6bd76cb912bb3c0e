//! Tests the steps of a transfer between two stores.

use super::*;
use crate::transfer::batch::copy_batch;
use crate::transfer::cursor::TransferCursor;
use crate::transfer::serve_pull;
use crate::transfer::test_store::{DISK_BYTES, EPOCH, SLOTS, TestStore, sample_spans};
use crate::transfer::testing::{OTHER, transfer_context};
use common_cluster::{DownsamplingRecord, DownsamplingStage, DownsamplingState, ExtentRange};
use common_model::erasure::{AttributeOwner, ErasureTarget};
use common_model::ids::{Epoch, TenantId};
use common_model::span::Span;
use common_model::time::NANOS_PER_DAY;
use futures::{FutureExt as _, StreamExt as _, future, stream};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;
use vtstorage_engine::replicas::ReplicaStore;
use vtstorage_engine::store::testing::*;

/// Returns the first `slots` slots under the first two epochs.
fn extent(slots: u16) -> Extent {
    let range = ExtentRange {
        epochs: (EPOCH, Epoch(2)),
        slots: SlotSet::all(slots),
    };
    Extent {
        slots: SLOTS,
        ranges: vec![range],
    }
}

fn copier(context: &TransferContext, extent: Extent) -> StepCopier<'_> {
    StepCopier {
        context,
        source: OTHER,
        extent,
        version: 0,
        step_id: [1, 1, 1],
        has_leftovers: false,
        throttle: &context.rebalance_throttle,
        interruption: future::pending().boxed(),
    }
}

/// Runs a new transfer in small steps. The connection breaks after the first block of fetch number `broken_fetch`.
/// Returns the outcome and the ranges that were fetched.
async fn transfer(
    source: &TestStore,
    target: &TestStore,
    extent: Extent,
    broken_fetch: Option<usize>,
) -> (Result<(), TransferError>, Vec<TimeRange>) {
    transfer_in_batches(source, target, extent, broken_fetch, 1).await
}

async fn transfer_in_batches(
    source: &TestStore,
    target: &TestStore,
    extent: Extent,
    broken_fetch: Option<usize>,
    batch_steps: usize,
) -> (Result<(), TransferError>, Vec<TimeRange>) {
    let fetched = Arc::new(Mutex::new(Vec::new()));
    let log = fetched.clone();
    let source = source.engine.clone();
    let serve = move |mut pull: SpanPullRequest| {
        let mut max_items = usize::MAX;
        if let PullScope::NextStep { max_bytes, .. } = &mut pull.scope {
            *max_bytes = (*max_bytes).min(4 << 10);
        }
        if let PullScope::Step(starts) = pull.scope {
            log.lock().push(starts);
            if broken_fetch == Some(log.lock().len()) {
                max_items = 1;
            }
        }
        serve_pull(source.clone(), pull).unwrap().take(max_items).boxed()
    };
    let context = transfer_context(serve, target.engine.clone()).await;
    let has_leftovers = target.engine.has_leftovers(extent.clone()).await.unwrap();
    let new_copier = |_| StepCopier {
        has_leftovers,
        ..copier(&context, extent.clone())
    };
    let mut cursor = TransferCursor::default();
    let mut outcome = Ok(());
    while outcome.is_ok() && !cursor.is_complete(0) {
        outcome = copy_batch(&mut cursor, batch_steps, &new_copier).await;
    }
    if outcome.is_ok() {
        let digests = target.engine.step_digest(extent, TimeRange::ALL).await.unwrap();
        let spans = digests.into_iter().map(|(slot, digest)| (slot, digest.spans));
        assert_eq!(cursor.spans, spans.collect(), "each span is counted once");
    }
    let fetched = fetched.lock().clone();
    (outcome, fetched)
}

async fn transfer_all(source: &TestStore, target: &TestStore) {
    transfer(source, target, extent(SLOTS), None).await.0.unwrap();
}

#[tokio::test]
async fn the_requested_slots_arrive_as_indexed_blocks() {
    let mut all = sample_spans(300);
    for span in &mut all[..100] {
        span.start.0 -= NANOS_PER_DAY;
    }
    let source = TestStore::with_block(&all[..200]).await;
    source.write(Epoch(2), &all[200..280]).await;
    source.write(Epoch(3), &all.split_off(280)).await;
    let target = TestStore::new();
    transfer(&source, &target, extent(8), None).await.0.unwrap();
    all.retain(|span| Slot::for_trace(span.trace_id, SLOTS).0 < 8);
    assert_eq!(target.spans(), all);
    assert_eq!(target.engine.stats().head_rows, 0);

    target.write(EPOCH, &all[..1]).await;
    assert_eq!(target.spans(), all, "a span that is sent again counts once");
    let target = target.restart();
    assert_eq!(target.spans(), all);
    target.engine.force_merge().await.unwrap();
    assert_indexed(&target.engine, 0..100);
    for partition in target.engine.view().partitions() {
        assert_eq!(partition.catalog.services(TenantId(0)), [Arc::<str>::from("shop")]);
    }
}

#[tokio::test]
async fn a_restart_and_another_source_lose_at_most_one_step() {
    let all = sample_spans(400);
    let first_source = TestStore::new();
    let second_source = TestStore::new();
    // With two epochs, a step has two blocks, so it can be interrupted halfway.
    for (offset, epoch) in [(0, EPOCH), (1, Epoch(2))] {
        let half: Vec<Span> = all.iter().skip(offset).step_by(2).cloned().collect();
        first_source.write(epoch, &half).await;
        second_source.write(epoch, &half).await;
    }
    second_source.engine.force_flush().await.unwrap();
    let target = TestStore::new();
    let (outcome, before) = transfer(&first_source, &target, extent(SLOTS), Some(3)).await;
    assert!(matches!(outcome, Err(TransferError::TruncatedStream)));

    let target = target.restart();
    let (outcome, after) = transfer(&second_source, &target, extent(SLOTS), None).await;
    outcome.unwrap();
    assert!(after[0].end > before[1].end, "a finished step was fetched again");
    assert_eq!(target.spans(), all);
}

#[tokio::test]
async fn leftovers_of_former_ownership_are_replaced_although_their_digests_match() {
    let [first_part, _, whole] = parts_and_whole(1);
    let source = TestStore::with_block(&[whole]).await;
    let target = TestStore::with_block(&[first_part]).await;
    transfer_all(&source, &target).await;
    assert_eq!(target.spans(), source.spans());
}

#[tokio::test]
async fn leftovers_with_the_same_contents_are_not_copied_again() {
    let all = sample_spans(300);
    let source = TestStore::with_block(&all).await;
    let target = TestStore::with_block(&all[..100]).await;
    target.write(EPOCH, &all[100..]).await;
    let (outcome, fetched) = transfer(&source, &target, extent(SLOTS), None).await;
    outcome.unwrap();
    assert_eq!((fetched, target.spans()), (Vec::new(), all));
}

#[tokio::test]
async fn copied_spans_that_the_next_source_lacks_are_dropped() {
    let all = sample_spans(30);
    let target = TestStore::new();
    transfer_all(&TestStore::with_block(&all).await, &target).await;
    transfer_all(&TestStore::with_block(&all[5..20]).await, &target).await;
    assert_eq!(target.spans(), all[5..20]);
}

#[tokio::test]
async fn a_downsampled_variant_with_other_weights_is_copied_again() {
    let record = DownsamplingRecord {
        stage: DownsamplingStage::Final,
        one_in: 2,
        spans_before: 2,
        spans_after: 1,
        epoch: EPOCH,
    };
    let state = Arc::new(DownsamplingState {
        days: [(TODAY, record)].into(),
        attempts: 1,
        ..DownsamplingState::default()
    });
    let target = TestStore::new();
    target.engine.apply_downsampling_state(1, &state);
    for weight in [2, 3] {
        let mut spans = sample_spans(1);
        spans[0].set_weight(weight);
        let source = TestStore::new();
        source.engine.apply_downsampling_state(1, &state);
        source.write(EPOCH.downsampled(), &spans).await;
        transfer_all(&source, &target).await;
        assert_eq!(target.spans(), sorted_spans(spans));
    }
}

#[tokio::test]
async fn erased_data_is_not_installed_and_the_rest_of_its_trace_is() {
    let all = sample_spans(3);
    let source = TestStore::with_block(&all).await;
    let target = TestStore::new();
    let attribute = ErasureTarget::Attribute {
        level: AttributeOwner::Span,
        key: "noise".to_owned(),
    };
    target.erase(1, ErasureTarget::Spans, &all[0]).await;
    target.erase(2, attribute, &all[1]).await;
    let mut expected = all[1..].to_vec();
    expected[0].attributes.retain(|attribute| &*attribute.key != "noise");

    let (outcome, _) = transfer(&source, &target, extent(SLOTS), None).await;
    assert!(matches!(outcome, Err(TransferError::DigestMismatch)));
    assert_eq!(target.spans(), expected);
    source.erase(1, ErasureTarget::Spans, &all[0]).await;
    transfer_all(&source, &target).await;
    assert_eq!(target.spans(), expected);
}

#[tokio::test]
async fn a_step_leaves_the_last_free_space_to_ingestion() {
    let all = sample_spans(10);
    let source = TestStore::with_block(&all[1..]).await;
    let target = TestStore::new();
    target.free_bytes.store(DISK_BYTES / 200, Ordering::Relaxed);
    let (outcome, fetched) = transfer(&source, &target, extent(SLOTS), None).await;
    assert!(matches!(outcome, Err(TransferError::NoSpace { .. })) && fetched.is_empty());
    target.write(Epoch(3), &all[..1]).await;
    target.free_bytes.store(DISK_BYTES, Ordering::Relaxed);
    transfer_all(&source, &target).await;
    assert_eq!(target.spans(), all);
}

#[tokio::test]
async fn damaged_and_unrequested_blocks_are_rejected() {
    let source = TestStore::with_block(&sample_spans(60)).await;
    let mut items = source.engine.export_step(extent(SLOTS), TimeRange::ALL).unwrap();
    let Some(Ok(PullItem::Block(block))) = items.next().await else {
        panic!("the source sent no block");
    };
    let mut flipped = block.to_vec();
    flipped[block.len() / 2] ^= 1;
    let target = TestStore::new();
    for (block, extent, starts) in [
        (block.slice(..5), extent(SLOTS), TimeRange::ALL),
        (flipped.into(), extent(SLOTS), TimeRange::ALL),
        (block.clone(), extent(1), TimeRange::ALL),
        (block, extent(SLOTS), TimeRange::new(noon(), noon())),
    ] {
        assert!(target.engine.install_block(block, extent, starts).await.is_err());
    }
    assert!(target.spans().is_empty());
}

#[tokio::test]
async fn a_pause_ends_a_step_that_waits_for_its_source() {
    let pulled = Arc::new(Notify::new());
    let notifier = pulled.clone();
    let serve = move |_: SpanPullRequest| {
        notifier.notify_one();
        stream::pending().boxed()
    };
    let target = TestStore::new();
    let context = transfer_context(serve, target.engine.clone()).await;
    let mut copier = copier(&context, extent(SLOTS));
    copier.interruption = pulled.notified().map(|()| TransferError::Paused).boxed();
    let outcome = async {
        let step = copier.request_step(UnixNanos(0), 1).await?;
        copier.copy_step(UnixNanos(0), &step).await
    };
    let outcome = outcome.await;
    assert!(matches!(outcome, Err(TransferError::Paused)));
}

#[tokio::test]
async fn parallel_steps_copy_the_newest_day_first_and_resume_after_a_failure() {
    let mut all = sample_spans(900);
    for (index, span) in (0..).zip(&mut all) {
        span.start.0 -= index % 3 * NANOS_PER_DAY;
    }
    // The source does not end a step with a day that is only in its heads.
    let (oldest, newer): (Vec<Span>, Vec<Span>) = all
        .iter()
        .cloned()
        .partition(|span| span.start.day() < TODAY.saturating_sub(1));
    let source = TestStore::with_block(&newer).await;
    source.write(EPOCH, &oldest).await;
    let target = TestStore::new();
    let (outcome, fetched) = transfer_in_batches(&source, &target, extent(SLOTS), Some(2), 3).await;
    assert!(outcome.is_err());
    assert!(fetched.iter().all(|starts| starts.start.day() == TODAY), "{fetched:?}");
    transfer_in_batches(&source, &target, extent(SLOTS), None, 3)
        .await
        .0
        .unwrap();
    assert_eq!(target.spans(), sorted_spans(all));
}

#[tokio::test]
async fn a_failed_step_that_reaches_into_a_complete_day_leaves_no_gap() {
    let mut all = sample_spans(60);
    for span in &mut all[..30] {
        span.start.0 -= NANOS_PER_DAY;
    }
    let source = TestStore::with_block(&all[..30]).await;
    source.write(EPOCH, &all[30..]).await;
    let target = TestStore::new();
    let engine = source.engine.clone();
    let is_broken = Arc::new(AtomicBool::new(true));
    let breaks = is_broken.clone();
    let serve = move |pull: SpanPullRequest| match pull.scope {
        PullScope::Step(starts) if starts.start.day() < TODAY && breaks.load(Ordering::Relaxed) => {
            stream::empty().boxed()
        }
        _ => serve_pull(engine.clone(), pull).unwrap(),
    };
    let context = transfer_context(serve, target.engine.clone()).await;
    let new_copier = |_| copier(&context, extent(SLOTS));
    let mut cursor = TransferCursor::default();
    while copy_batch(&mut cursor, 1, &new_copier).await.is_ok() {}
    assert!(
        target.spans().len() < 30,
        "the failed step has dropped spans of the newer day"
    );

    // From now on, the source ends the step with the older day.
    source.engine.force_flush().await.unwrap();
    is_broken.store(false, Ordering::Relaxed);
    while !cursor.is_complete(0) {
        copy_batch(&mut cursor, 1, &new_copier).await.unwrap();
    }
    assert_eq!(target.spans(), source.spans());
    assert_eq!(cursor.spans.values().sum::<u64>(), 60);
}
