//! Tests of how tiering interacts with quotas and disk limits.

use super::*;
use common_model::value::Attribute;
use xxhash_rust::xxh3::xxh3_64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_does_not_count_the_large_spans_of_another_tenant() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "0s").await;
    let large = |trace: u64| {
        let noise = (0..200).map(|index: u64| format!("{:x}", xxh3_64(&(trace << 8 | index).to_be_bytes())));
        let attributes = vec![Attribute::new("prompt", noise.collect::<String>().as_str())];
        Span {
            attributes,
            ..span(trace, 0)
        }
    };
    let otlp = protobuf(&(0..TRACE_COUNT).map(large).collect::<Vec<_>>());
    store.write(TenantId(9), otlp).await;
    store.engine.force_flush().await.unwrap();
    let on_disk = store.engine.tenant_usage(vec![TENANTS[0], TenantId(9)]).await.unwrap();
    store.run_until_moved().await;
    let in_bucket = store
        .engine
        .with_tiering_status(|findings| findings.tenant_usage.clone());
    for (tenant, days) in on_disk {
        let before = days[&FIRST_DAY];
        let after = in_bucket[&tenant][&FIRST_DAY];
        assert_eq!(before.spans, after.spans);
        assert!(
            after.bytes < 2 * before.bytes && after.bytes > 0,
            "{before:?}, {after:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_limit_deletes_no_partition_that_is_waiting_to_move() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "0s").await;
    store.run_round().await.unwrap();
    let tiering = store.engine.cold_partitions();
    assert!(tiering.folder.is_some() && tiering.days.is_empty());
    store.close().await;

    let path = root.path().join("store");
    let limit = "--retention.maxDiskSpaceUsageBytes=1KB";
    let engine = open_with(&path, &["--retentionPeriod=30d", limit], environment());
    let has_first_day = async || {
        engine.maintain().await.unwrap();
        engine.confirm_limits().await.unwrap();
        engine.maintain().await.unwrap();
        engine.has_spans_on(FIRST_DAY) && engine.tenant_first_day(TENANTS[0]) <= FIRST_DAY
    };
    assert!(has_first_day().await);
    let without_flags = ConfiguredBucket::open(&TieringConfig::default(), &path).unwrap();
    TieringService::new(engine.clone(), LocalMetadataStore::new(engine.clone()), without_flags).unwrap();
    assert!(!has_first_day().await);
}
