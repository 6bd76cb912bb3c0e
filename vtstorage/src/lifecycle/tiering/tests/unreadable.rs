//! Tests of queries while an object is missing or corrupt.

use super::*;
use common_plan::contract::{PlanOptions, collect};

/// Returns the traces that a search finds, and the reason if its result is partial.
pub(super) async fn search(store: &TieringFixture) -> (BTreeSet<TraceId>, Option<String>) {
    let context = QueryContext::unlimited().with_options(PlanOptions {
        partial_allowed: true,
        ..PlanOptions::default()
    });
    let plan = QueryPlan {
        shape: QueryShape::Search {
            limit: 1_000,
            order: TraceOrder::Newest,
        },
        ..all_spans_query()
    };
    let QueryResult::Traces { found, .. } = collect(&*store.service, plan, context.clone()).await.unwrap() else {
        panic!("a search returns traces")
    };
    let ids = found.iter().map(|found| found.trace.trace_id);
    (ids.collect(), context.caveats().partial_cause())
}

/// Returns a store with cold partitions and empty caches.
async fn restarted(root: &Path) -> TieringFixture {
    TieringFixture::with_cold_partitions(root).await.close().await;
    TieringFixture::open(root, "store", "0s", FailpointConfig::default()).await
}

async fn recheck(store: &TieringFixture) -> Option<String> {
    let bucket = store.service.bucket.as_ref().unwrap();
    let runs = || crate::lifecycle::tiering::runs_of_all_variants(&store.engine.cold_partitions(), |_| true, None);
    bucket.recheck_failed_reads(runs).await;
    bucket.failure()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_object_excludes_only_its_run_and_is_reported_until_restored() {
    let root = tempfile::tempdir().unwrap();
    let store = restarted(root.path()).await;
    let object = store.objects(FIRST_DAY).remove(0);
    let hidden_path = root.path().join("away");
    std::fs::rename(&object, &hidden_path).unwrap();

    let (found, cause) = search(&store).await;
    let readable = (0..TRACE_COUNT).filter(|trace| start_day(*trace) != FIRST_DAY || crosses_midnight(*trace));
    assert_eq!(found, readable.map(trace_id).collect());
    assert!(cause.unwrap().starts_with("the bucket has no object"));
    let failure = store.service.bucket.as_ref().unwrap().failure().unwrap();
    assert!(
        failure.contains(object.file_name().unwrap().to_str().unwrap()),
        "{failure}"
    );

    std::fs::rename(&hidden_path, &object).unwrap();
    assert_eq!(recheck(&store).await, None);
    assert_eq!(search(&store).await, ((0..TRACE_COUNT).map(trace_id).collect(), None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_object_is_reported_until_its_run_is_removed() {
    let root = tempfile::tempdir().unwrap();
    let store = restarted(root.path()).await;
    let object = store.objects(FIRST_DAY).remove(0);
    let length = std::fs::read(&object).unwrap().len();
    std::fs::write(&object, vec![0; length]).unwrap();

    assert!(store.visible_spans().await.is_err());
    assert!(recheck(&store).await.unwrap().contains("is damaged"));
    let bucket = store.service.bucket.as_ref().unwrap();
    bucket.recheck_failed_reads(Vec::new).await;
    assert_eq!(bucket.failure(), None);
}
