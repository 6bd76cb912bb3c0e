//! Tests of downsampling partitions that were moved to object storage in full.

use super::*;
use common_cluster::{TenantChange, TenantPolicy};
use common_plan::contract::{Estimate, PlanHints, PlanOptions};
use vtstorage_engine::store::Failpoint;

/// Returns two traces of the first day: one that is only in the full variant, and one that is in both.
fn traces_to_erase() -> [u64; 2] {
    let downsampled = expected(&[FIRST_DAY]);
    let is_kept = |trace: u64| {
        downsampled
            .iter()
            .any(|span| (span.0, span.1) == (TENANTS[0], trace_id(trace)))
    };
    let first_day_traces =
        || (0..TRACE_COUNT).filter(|trace| start_day(*trace) == FIRST_DAY && !crosses_midnight(*trace));
    [false, true].map(|kept| first_day_traces().find(|trace| is_kept(*trace) == kept).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_rules_downsample_cold_partitions_and_undo_restores_no_erased_spans() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    store.submit(rules(4)).await;
    store.run_until_downsampled(&DUE_DAYS).await;
    assert!(expected(&DUE_DAYS).len() < expected(&[]).len() * 9 / 10);
    let record = store.engine.downsampling().days[&FIRST_DAY];
    let tiering = store.engine.cold_partitions();
    let size = tiering.days[&FIRST_DAY].size(Some(&record), false);
    assert_eq!(record.spans_before, tiering.days[&FIRST_DAY].spans());
    assert!(size.spans == record.spans_after && size.spans < record.spans_before && size.hidden_bytes > 0);

    let counting = QueryContext::unlimited().with_hints(PlanHints {
        counts_rows: true,
        ..PlanHints::default()
    });
    store.visible_spans_with(|| counting.child()).await.unwrap();
    assert!(
        counting.caveats().has_estimate(Estimate::Downsampled),
        "counts must be flagged as estimates"
    );
    let for_erasure = || {
        QueryContext::unlimited().with_options(PlanOptions {
            for_erasure: true,
            ..PlanOptions::default()
        })
    };
    assert!(store.visible_spans_with(for_erasure).await.unwrap() == expected(&[]));
    store.erase(&traces_to_erase()).await;
    store.run_until(TieringFixture::is_erased).await;
    store.submit(DownsamplingRequest::Undo { day: FIRST_DAY }).await;
    store.assert_visible_spans().await;
    store.run_until_downsampled(&DUE_DAYS[1..]).await;
    assert!(!store.has_both_variants(FIRST_DAY));

    store.submit(DownsamplingRequest::Redo { day: FIRST_DAY }).await;
    store.run_until_downsampled(&DUE_DAYS).await;
    store.finalize_downsampling(FIRST_DAY).await;
    store.run_until_downsampled(&DUE_DAYS).await;
    assert_eq!(DUE_DAYS.map(|day| store.objects(day).len()), [1, 2]);
    assert!(
        store
            .downsampling
            .submit(DownsamplingRequest::Undo { day: FIRST_DAY })
            .await
            .is_err()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_not_yet_due_move_in_full_and_no_trace_is_split_between_tiers() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "0s").await;
    store.submit(rules(5)).await;
    store
        .run_until(async |store| store.downsampled_days() == [FIRST_DAY])
        .await;
    assert!(
        store.engine.cold_partitions().days.is_empty(),
        "downsampling can still be undone"
    );
    store.submit(DownsamplingRequest::Confirm { day: FIRST_DAY }).await;
    store.run_until_moved().await;
    assert_eq!(store.downsampled_days(), [FIRST_DAY]);

    // The newest cold partition is not downsampled until the next one has moved.
    store.submit(rules(2)).await;
    store.submit(DownsamplingRequest::Undo { day: FIRST_DAY + 2 }).await;
    store.run_until_downsampled(&DUE_DAYS).await;
    store.submit(DownsamplingRequest::Redo { day: FIRST_DAY + 2 }).await;
    store
        .run_until_downsampled(&[FIRST_DAY, FIRST_DAY + 1, FIRST_DAY + 2])
        .await;
    let downsampling = store.engine.downsampling();
    assert_eq!(
        store
            .engine
            .cold_partitions()
            .days_to_downsample(&downsampling, TODAY)
            .count(),
        0
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_that_are_set_during_a_move_do_not_make_it_skip_days_with_spans() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "0s").await;
    let bucket = store.service.bucket.clone().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    let moving = loop {
        assert!(
            Instant::now() < deadline,
            "timed out waiting for the first partition's move to start"
        );
        store
            .service
            .run_leader_round(&bucket, &mut store.loop_state)
            .await
            .unwrap();
        match store.engine.cold_partitions().current_upload() {
            Some(moving) if moving.day == FIRST_DAY => break moving.clone(),
            _ => sleep(Duration::from_millis(20)).await,
        }
        let TieringLoopState { closing_gate, gc, .. } = &mut store.loop_state;
        store.service.close_if_due(&bucket, closing_gate).await.unwrap();
        store.service.upload_if_assigned(&bucket, gc).await.unwrap();
    };
    assert!(moving.next_day > NEWEST_MOVED, "{moving:?}");

    store.submit(rules(4)).await;
    store
        .service
        .upload_if_assigned(&bucket, &mut store.loop_state.gc)
        .await
        .unwrap();
    assert_eq!(store.engine.cold_partitions().moved_before, FIRST_DAY + 1);
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_match_traces_of_a_tenant_whose_partition_is_in_the_trash() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    let set_retention = async |engine: &Engine, retention_days| {
        let policy = TenantPolicy {
            retention_days: Some(retention_days),
            ..TenantPolicy::default()
        };
        let tenant = TENANTS[0];
        engine.change_tenant(TenantChange::Set { tenant, policy }).await
    };
    set_retention(&store.engine, 2).await.unwrap();
    store.submit(rules(4)).await;
    for _ in DUE_DAYS {
        store.run_round().await.unwrap();
    }
    assert_eq!(store.downsampled_days(), DUE_DAYS);
    set_retention(&store.engine, 30).await.unwrap();
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_span_is_lost_or_duplicated_at_any_failpoint() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_cold_partitions(root.path()).await;
    store.submit(rules(5)).await;
    store.close().await;
    // For each failpoint: whether the partition then has two variants, and whether the downsampled one is visible.
    for (point, outcome) in [
        (Failpoint::ColdVariantWritten, (false, false)),
        (Failpoint::ColdVariantActivated, (true, false)),
        (Failpoint::ColdVariantActivated, (true, true)),
        (Failpoint::TieringRewritten, (true, true)),
        (Failpoint::TieringGarbageCollection, (false, true)),
    ] {
        let mut store = TieringFixture::open(root.path(), "store", "0s", FailpointConfig::failing(point, 1)).await;
        store.assert_visible_spans().await;
        if point == Failpoint::TieringRewritten {
            store.finalize_downsampling(FIRST_DAY).await;
        }
        // Without garbage collection, as after a crash.
        let bucket = store.service.bucket.clone().unwrap();
        let result = store.service.run_leader_round(&bucket, &mut store.loop_state).await;
        assert_eq!(result.is_err(), point == Failpoint::TieringRewritten, "{result:?}");
        if outcome == (true, false) {
            // Earlier releases recorded the runs and their activation separately, and could crash in between.
            let deactivate =
                |state: &mut common_cluster::ClusterState| Arc::make_mut(&mut state.downsampling).days.clear();
            store.engine.edit_standalone_state(deactivate).await.unwrap();
        }
        assert_eq!(
            (
                store.has_both_variants(FIRST_DAY),
                store.downsampled_days() == [FIRST_DAY]
            ),
            outcome
        );
        store.assert_visible_spans().await;
        store.close().await;
    }
    let mut store = TieringFixture::open(root.path(), "store", "0s", FailpointConfig::default()).await;
    assert_eq!(store.objects(FIRST_DAY).len(), 4);
    store.run_until_downsampled(&[FIRST_DAY]).await;
    assert_eq!(store.objects(FIRST_DAY).len(), 1);
}
