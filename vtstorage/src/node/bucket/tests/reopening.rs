//! Partitions without spans are not closed for the bucket, and can be reopened if they were.

use super::*;
use common::cluster::Reopening;

async fn empty(root: &Path) -> Store {
    Store::open(root, "store", "0s", Failpoints::default()).await
}

async fn write_all_spans(store: &Store) {
    let spans = (0..TRACES).flat_map(|trace| (0..3).map(move |number| span(trace, number)));
    let otlp = protobuf(&spans.collect::<Vec<_>>());
    for tenant in TENANTS {
        store.write(tenant, otlp.clone()).await;
    }
}

async fn some_rounds(store: &mut Store) {
    for _ in 0..3 {
        store.round().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_store_closes_no_partition() {
    let root = tempfile::tempdir().unwrap();
    let mut store = empty(root.path()).await;
    some_rounds(&mut store).await;
    assert!(store.engine.bucket_days().home.is_some());
    assert_eq!(store.engine.keeping().closed_before(), 0);
    write_all_spans(&store).await;
    store.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_that_were_passed_over_as_empty_are_reopened_and_moved_later() {
    let root = tempfile::tempdir().unwrap();
    let mut store = empty(root.path()).await;
    // As earlier releases did on their first start with a bucket.
    store.keeper.close(NEWEST_MOVED + 1).await.unwrap();
    while store.engine.bucket_days().on_disks_from < NEWEST_MOVED {
        store.round().await.unwrap();
    }
    let reopening = |pause_until| Reopening { from: 0, pause_until };
    store.node.ledger.reopen(reopening(TODAY + 1)).await.unwrap();
    write_all_spans(&store).await;
    store.close().await;

    let mut store = empty(root.path()).await;
    some_rounds(&mut store).await;
    assert_eq!(
        store.engine.keeping().closed_before(),
        0,
        "the pause survives a restart"
    );
    store.check().await;

    store.node.ledger.reopen(reopening(TODAY)).await.unwrap();
    store.until_moved().await;
    let refusal = store.node.ledger.reopen(reopening(TODAY + 1)).await.unwrap_err();
    assert!(refusal.to_string().contains("is in the bucket"), "{refusal}");
    store.check().await;
}
