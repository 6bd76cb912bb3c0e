//! What days in the bucket count for.

use super::*;
use common::value::Attribute;
use xxhash_rust::xxh3::xxh3_64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_does_not_count_the_large_spans_of_another_tenant() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::filled(root.path(), "0s").await;
    let large = |trace: u64| {
        let noise = (0..200).map(|at: u64| format!("{:x}", xxh3_64(&(trace << 8 | at).to_be_bytes())));
        let attributes = vec![Attribute::new("prompt", noise.collect::<String>().as_str())];
        Span {
            attributes,
            ..span(trace, 0)
        }
    };
    let otlp = protobuf(&(0..TRACES).map(large).collect::<Vec<_>>());
    store.write(TenantId(9), otlp).await;
    store.engine.force_flush().await.unwrap();
    let on_disk = store.engine.stocks_of(vec![TENANTS[0], TenantId(9)]).await.unwrap();
    store.until_moved().await;
    let in_bucket = store.engine.bucket_findings(|found| found.stocks.clone());
    for (tenant, days) in on_disk {
        let (before, after) = (days[&FIRST], in_bucket[&tenant][&FIRST]);
        assert_eq!(before.spans, after.spans);
        assert!(
            after.bytes < 2 * before.bytes && after.bytes > 0,
            "{before:?}, {after:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_day_that_waits_for_the_bucket_is_deleted_for_room() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::filled(root.path(), "0s").await;
    store.round().await.unwrap();
    let days = store.engine.bucket_days();
    assert!(days.home.is_some() && days.days.is_empty());
    store.close().await;

    let (path, limit) = (root.path().join("store"), "--retention.maxDiskSpaceUsageBytes=1KB");
    let engine = open_with(&path, &["--retentionPeriod=30d", limit], environment());
    let has_first_day = async || {
        engine.maintain().await.unwrap();
        engine.accept_limits().await.unwrap();
        engine.maintain().await.unwrap();
        engine.has_spans_of(FIRST) && engine.first_day_of(TENANTS[0]) <= FIRST
    };
    assert!(has_first_day().await);
    let without_flags = NamedBucket::open(&OldDaysConfig::default(), &path).unwrap();
    NodeBucket::alone(without_flags, engine.clone(), NodeKeeper::alone(engine.clone())).unwrap();
    assert!(!has_first_day().await);
}
