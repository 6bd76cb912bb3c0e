//! Tests that spans can be put back into partitions that are cold or permanently downsampled.

use super::*;
use common_cluster::PartitionReopening;
use common_model::span::StatusCode;
use common_plan::contract::PlanOptions;
use vtstorage_engine::store::Failpoint;

async fn open_store(root: &Path) -> TieringFixture {
    TieringFixture::open(root, "store", "0s", FailpointConfig::default()).await
}

async fn reopen(store: &TieringFixture, from: Date, pause_until: Date) {
    let snapshot = store.service.metadata.snapshot().unwrap();
    let reopening = PartitionReopening { from, pause_until };
    store.service.reopen(reopening, &snapshot).await.unwrap();
}

async fn end_pause(store: &TieringFixture) {
    reopen(store, TODAY, TODAY).await;
}

async fn is_merged(store: &TieringFixture) -> bool {
    let tiering = store.engine.cold_partitions();
    tiering.reopened_before.is_none() && tiering.first_day_on_disk == NEWEST_MOVED && store.has_no_garbage()
}

fn all_spans() -> Vec<Span> {
    (0..TRACE_COUNT)
        .flat_map(|trace| (0..3).map(move |number| span(trace, number)))
        .collect()
}

/// Writes the spans for both tenants. Each `run` sends them in another order, so that it does not count as a retry.
async fn import(store: &TieringFixture, mut spans: Vec<Span>, run: usize) {
    spans.rotate_left(run);
    for tenant in TENANTS {
        store.write(tenant, protobuf(&spans)).await;
    }
}

/// Returns the spans of an export of downsampled partitions.
fn sampled_spans() -> Vec<Span> {
    let mut spans = all_spans();
    spans.retain(|span| is_in_sample(&span.trace_id, ONE_IN));
    spans.iter_mut().for_each(|span| span.set_weight(ONE_IN));
    spans
}

async fn assert_complete(store: &TieringFixture) {
    assert!(store.visible_spans().await.unwrap() == expected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cold_partitions_get_their_missing_spans_once_despite_a_crash_and_erased_spans_stay_erased() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open_store(root.path()).await;
    // One day, one tenant and some spans of the other tenant are missing.
    let mut remaining: Vec<Span> = all_spans().into_iter().step_by(2).collect();
    remaining.retain(|span| span.start.day() != FIRST_DAY + 1);
    store.write(TENANTS[0], protobuf(&remaining)).await;
    store.engine.force_flush().await.unwrap();
    store.recover_until(is_merged).await;
    store.erase(&[0]).await;
    store.recover_until(TieringFixture::is_erased).await;

    reopen(&store, FIRST_DAY, TODAY + 1).await;
    import(&store, all_spans(), 1).await;
    let for_erasure = || {
        QueryContext::unlimited().with_options(PlanOptions {
            for_erasure: true,
            ..PlanOptions::default()
        })
    };
    assert!(store.visible_spans_with(for_erasure).await.is_err());
    assert!(store.caveats().await.contains("were reopened"));
    end_pause(&store).await;
    let removed_spans = store.removed_spans.clone();
    store.close().await;

    let failpoints = FailpointConfig::failing(Failpoint::TieringRewritten, 1);
    let mut store = TieringFixture::open(root.path(), "store", "0s", failpoints).await;
    let deadline = Instant::now() + TIMEOUT;
    while store.run_round().await.is_ok() {
        assert!(Instant::now() < deadline, "the merge has not started");
        sleep(Duration::from_millis(20)).await;
    }
    assert!(store.engine.cold_partitions().has_unmerged_runs());
    store.close().await;

    let mut store = open_store(root.path()).await;
    store.removed_spans = removed_spans;
    store.recover_until(is_merged).await;
    store.assert_visible_spans().await;
    assert!(store.visible_spans_with(for_erasure).await.is_ok());
    assert_eq!(store.caveats().await, "");

    reopen(&store, FIRST_DAY, TODAY + 1).await;
    import(&store, all_spans(), 2).await;
    end_pause(&store).await;
    store.run_until(is_merged).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_records_replace_the_spans_of_a_cold_partition() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    let mut failed: Vec<Span> = all_spans().into_iter().step_by(2).collect();
    failed.iter_mut().for_each(|span| span.status_code = StatusCode::ERROR);
    reopen(&store, FIRST_DAY, TODAY + 1).await;
    import(&store, failed, 1).await;
    end_pause(&store).await;
    store.recover_until(is_merged).await;
    assert_complete(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_spans_replace_the_sample_of_a_cold_partition() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    store.submit(rules(5)).await;
    store.run_until_downsampled(&[FIRST_DAY]).await;
    store.finalize_downsampling(FIRST_DAY).await;
    for spans in [all_spans(), sampled_spans()] {
        reopen(&store, FIRST_DAY, TODAY + 1).await;
        import(&store, spans, 1).await;
        end_pause(&store).await;
        store.recover_until(is_merged).await;
        assert_complete(&store).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_spans_replace_the_sample_of_a_local_partition_and_move_with_it() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_spans(root.path(), "0s").await;
    store.submit(rules(5)).await;
    let deadline = Instant::now() + TIMEOUT;
    while store.downsampled_days().is_empty() {
        assert!(Instant::now() < deadline, "the partition is not downsampled");
        sleep(Duration::from_millis(20)).await;
    }
    store.finalize_downsampling(FIRST_DAY).await;
    reopen(&store, FIRST_DAY, TODAY + 1).await;
    store.assert_visible_spans().await;
    import(&store, all_spans(), 1).await;
    assert_complete(&store).await;
    store.close().await;

    let mut store = open_store(root.path()).await;
    for spans in [all_spans(), sampled_spans()] {
        import(&store, spans, 2).await;
        assert_complete(&store).await;
    }
    store.engine.force_flush().await.unwrap();
    end_pause(&store).await;
    store.recover_until(is_merged).await;
    assert_complete(&store).await;
}
