//! Tests that empty partitions are not made read-only for tiering, and can be reopened if they were.

use super::*;
use common_cluster::PartitionReopening;

async fn open_store(root: &Path) -> TieringFixture {
    TieringFixture::open(root, "store", "0s", FailpointConfig::default()).await
}

async fn write_all_spans(store: &TieringFixture) {
    let spans = (0..TRACE_COUNT).flat_map(|trace| (0..3).map(move |number| span(trace, number)));
    let otlp = protobuf(&spans.collect::<Vec<_>>());
    for tenant in TENANTS {
        store.write(tenant, otlp.clone()).await;
    }
}

async fn run_rounds(store: &mut TieringFixture) {
    for _ in 0..3 {
        store.run_round().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_store_closes_no_partition() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open_store(root.path()).await;
    run_rounds(&mut store).await;
    assert!(store.engine.cold_partitions().folder.is_some());
    assert_eq!(store.engine.downsampling().closed_before(), Date::MIN);
    write_all_spans(&store).await;
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_skipped_as_empty_are_reopened_and_moved_later() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open_store(root.path()).await;
    // As earlier releases did on their first start with a bucket.
    store.downsampling.close(NEWEST_MOVED + 1).await.unwrap();
    while store.engine.cold_partitions().first_day_on_disk < NEWEST_MOVED {
        store.run_round().await.unwrap();
    }
    let reopening = |pause_until| PartitionReopening {
        from: Date::MIN,
        pause_until,
    };
    store.service.metadata.reopen(reopening(TODAY + 1)).await.unwrap();
    write_all_spans(&store).await;
    store.close().await;

    let mut store = open_store(root.path()).await;
    run_rounds(&mut store).await;
    assert_eq!(
        store.engine.downsampling().closed_before(),
        Date::MIN,
        "the pause survives a restart"
    );
    store.assert_visible_spans().await;

    store.service.metadata.reopen(reopening(TODAY)).await.unwrap();
    store.run_until_moved().await;
    let rejection = store.service.metadata.reopen(reopening(TODAY + 1)).await.unwrap_err();
    assert!(rejection.to_string().contains("is in the bucket"), "{rejection}");
    store.assert_visible_spans().await;
}
