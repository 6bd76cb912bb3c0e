//! Queries while an object is missing or damaged.

use super::*;
use common::contract::collect;

/// The traces that a search finds, and why its result is partial.
async fn search(store: &Store) -> (BTreeSet<TraceId>, Option<String>) {
    let context = QueryContext::unlimited();
    context.allow_partial(true);
    let plan = Plan {
        shape: Shape::Search {
            limit: 1_000,
            order: Order::Newest,
        },
        ..all_spans()
    };
    let Answer::Traces { found, .. } = collect(&*store.node, plan, context.clone()).await.unwrap() else {
        panic!("a search returns traces")
    };
    let ids = found.iter().map(|found| found.trace.trace_id);
    (ids.collect(), context.partial().cause())
}

/// A store with moved days and empty caches.
async fn restarted(root: &Path) -> Store {
    Store::moved(root).await.close().await;
    Store::open(root, "store", "0s", Failpoints::default()).await
}

async fn recheck(store: &Store) -> Option<String> {
    let bucket = store.node.bucket.as_ref().unwrap();
    let runs = || crate::node::bucket::runs_within(&store.engine.bucket_days(), |_| true, None);
    bucket.recheck_failed_reads(runs).await;
    bucket.failure()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_object_leaves_out_only_its_own_run_and_is_reported_until_it_is_back() {
    let root = tempfile::tempdir().unwrap();
    let store = restarted(root.path()).await;
    let object = store.objects(FIRST).remove(0);
    let away = root.path().join("away");
    std::fs::rename(&object, &away).unwrap();

    let (found, cause) = search(&store).await;
    let readable = (0..TRACES).filter(|trace| day_of(*trace) != FIRST || is_over_midnight(*trace));
    assert_eq!(found, readable.map(trace_id).collect());
    assert!(cause.unwrap().starts_with("the bucket has no object"));
    let failure = store.node.bucket.as_ref().unwrap().failure().unwrap();
    assert!(
        failure.contains(object.file_name().unwrap().to_str().unwrap()),
        "{failure}"
    );

    std::fs::rename(&away, &object).unwrap();
    assert_eq!(recheck(&store).await, None);
    assert_eq!(search(&store).await, ((0..TRACES).map(trace_id).collect(), None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_object_is_reported_until_its_run_is_gone() {
    let root = tempfile::tempdir().unwrap();
    let store = restarted(root.path()).await;
    let object = store.objects(FIRST).remove(0);
    let length = std::fs::read(&object).unwrap().len();
    std::fs::write(&object, vec![0; length]).unwrap();

    assert!(store.seen().await.is_err());
    assert!(recheck(&store).await.unwrap().contains("is damaged"));
    let bucket = store.node.bucket.as_ref().unwrap();
    bucket.recheck_failed_reads(Vec::new).await;
    assert_eq!(bucket.failure(), None);
}
