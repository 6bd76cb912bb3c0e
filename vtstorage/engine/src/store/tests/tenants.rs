//! Tests of per-tenant retention: what each tenant sees, when data is deleted, and what nodes replicate and compare in
//! the meantime.

use super::Engine;
use super::simulated_env::{SimulatedEnv, spans_over_days};
use crate::leaf::Leaf;
use crate::store::StepFilter;
use crate::store::disk::compaction::CompactionReason;
use crate::store::expiry::is_waiting_for_release;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::setup::failpoint::{Failpoint, FailpointConfig};
use crate::store::testing::*;
use common_cluster::{Extent, TenantChange, TenantPolicy};
use common_model::date::Date;
use common_model::ids::{RequestId, TenantId};
use common_plan::contract::{BatchWrite, QueryContext, SpanSink as _, SpanSource as _};
use common_plan::query::{QueryPlan, QueryResult};
use futures::TryStreamExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const HOUR: Duration = Duration::from_secs(3_600);
/// A tenant with the default retention of one week.
const DEFAULT_TENANT: TenantId = TenantId(0);
const SHORT_TENANT: TenantId = TenantId(1);
const LONG_TENANT: TenantId = TenantId(2);

async fn set_retention_days(engine: &Engine, tenant: TenantId, days: u32) {
    let policy = TenantPolicy {
        retention_days: Some(days),
        ..TenantPolicy::default()
    };
    let change = TenantChange::Set { tenant, policy };
    engine.change_tenant(change).await.unwrap();
}

async fn send(engine: &Engine, tenant: TenantId, spans: impl Iterator<Item = TestSpan>) {
    let otlp = message("shop", spans);
    let request_id = RequestId::from_body(tenant, &otlp);
    let batch = BatchWrite {
        tenant,
        request_id,
        otlp,
    };
    engine.write(batch).await.unwrap();
}

/// Opens a store in which all three tenants have `spans_per_day` spans on each of four days, in shared blocks. Then
/// sets the retention of `SHORT_TENANT` to one day.
async fn open_populated(env: &SimulatedEnv, dir: &Path, spans_per_day: u64) -> Arc<Engine> {
    let engine = env.open(dir, &[]);
    set_retention_days(&engine, LONG_TENANT, 90).await;
    for tenant in [DEFAULT_TENANT, SHORT_TENANT, LONG_TENANT] {
        send(&engine, tenant, spans_over_days(4, spans_per_day)).await;
    }
    engine.force_flush().await.unwrap();
    set_retention_days(&engine, SHORT_TENANT, 1).await;
    engine
}

/// Returns the number of spans visible to each of the three tenants.
async fn visible_counts(engine: &Engine) -> Vec<usize> {
    let mut span_counts = Vec::new();
    for tenant in [DEFAULT_TENANT, SHORT_TENANT, LONG_TENANT] {
        let parts = engine.query(
            QueryPlan {
                tenant,
                ..all_spans_query()
            },
            QueryContext::unlimited(),
        );
        let parts: Vec<QueryResult> = parts.await.unwrap().try_collect().await.unwrap();
        let rows = parts.iter().map(|part| match part {
            QueryResult::Rows { parts, .. } => parts.iter().map(|part| part.len()).sum::<usize>(),
            other => panic!("{other:?}"),
        });
        span_counts.push(rows.sum());
    }
    span_counts
}

/// Completes all due maintenance, then returns the number of spans in blocks.
async fn stored_rows(engine: &Engine) -> u64 {
    let deadline = Instant::now() + Duration::from_secs(60);
    // Another thread may briefly hold a view of replaced blocks.
    loop {
        engine.maintain().await.unwrap();
        engine.expire().await.unwrap();
        if engine
            .inner
            .rocks
            .days_to_compact(CompactionReason::Expiry)
            .unwrap()
            .is_empty()
        {
            return engine.stats().rows;
        }
        assert!(
            Instant::now() < deadline,
            "timed out waiting for the files to be rewritten"
        );
    }
}

async fn expire_trash(env: &SimulatedEnv, engine: &Engine) {
    *env.uptime.lock() += 12 * HOUR;
    engine.maintain().await.unwrap();
}

#[tokio::test]
async fn each_tenant_sees_its_retention_and_rows_are_deleted_when_trash_expires() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), 10).await;
    assert_eq!(
        (visible_counts(&engine).await, stored_rows(&engine).await),
        (vec![40, 20, 40], 120)
    );
    drop(engine);
    let engine = env.open(dir.path(), &[]);
    set_retention_days(&engine, SHORT_TENANT, 2).await;
    assert_eq!(
        (visible_counts(&engine).await, stored_rows(&engine).await),
        (vec![40, 30, 40], 120)
    );
    expire_trash(&env, &engine).await;
    assert_eq!(stored_rows(&engine).await, 110);

    env.advance_days(&engine, 10).await;
    assert_eq!(visible_counts(&engine).await, [0, 0, 40]);
    expire_trash(&env, &engine).await;
    assert_eq!(stored_rows(&engine).await, 40);
    let view = engine.stored_view();
    assert!(view.partitions().all(|day| day.catalog.tenants() == [LONG_TENANT]));
    drop(view);
    assert_consistent(&engine);
    set_retention_days(&engine, SHORT_TENANT, 90).await;
    drop(engine);
    assert_eq!(visible_counts(&env.open(dir.path(), &[])).await, [0, 0, 40]);
}

#[tokio::test]
async fn files_shrink_to_the_reported_usage_of_the_remaining_tenant() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), 2_000).await;
    set_retention_days(&engine, DEFAULT_TENANT, 1).await;
    let file_bytes = || engine.inner.partition_sizes().unwrap()[0].bytes as f64;
    let kept = engine.tenant_usage(vec![LONG_TENANT]).await.unwrap()[&LONG_TENANT][&(TODAY - 3)];
    let before = file_bytes();
    expire_trash(&env, &engine).await;
    assert_eq!((stored_rows(&engine).await, kept.spans), (16_000, 2_000));
    let kept = engine.tenant_usage(vec![LONG_TENANT]).await.unwrap()[&LONG_TENANT][&(TODAY - 3)].bytes as f64;
    assert!(
        file_bytes() < before && (file_bytes() / kept - 1.0).abs() < 0.05,
        "{before} to {} for {kept}",
        file_bytes()
    );
}

#[tokio::test]
async fn expiry_completes_after_a_crash_at_any_step() {
    for point in [
        Failpoint::MergeChunks,
        Failpoint::MergeCommitted,
        Failpoint::MergeDelete,
    ] {
        let dir = tempfile::tempdir().unwrap();
        let env = SimulatedEnv::new();
        drop(open_populated(&env, dir.path(), 10).await);
        let failing = StoreEnvironment {
            failpoints: FailpointConfig::failing(point, 1),
            ..environment()
        };
        let engine = Engine::open_with_environment(config(dir.path(), &[]), failing).unwrap();
        // Only one pass may hit the failpoint: a second one would continue where a real process would have exited.
        engine.inner.expiry.stop();
        drop(engine.empty_trash(Date::MAX).await);
        drop(engine.expire().await);
        drop(engine);
        let engine = env.open(dir.path(), &[]);
        assert_eq!(
            (stored_rows(&engine).await, visible_counts(&engine).await),
            (100, vec![40, 20, 40]),
            "{point:?}"
        );
        assert_consistent(&engine);
    }
}

#[tokio::test]
async fn exports_and_digests_match_before_and_after_expired_rows_are_deleted() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let env = SimulatedEnv::new();
    let source = open_populated(&env, dirs[0].path(), 10).await;
    let target = env.open(dirs[1].path(), &[]);
    let digests = async |engine: &Engine| Leaf(engine).digest(Extent::all(16)).await.unwrap();
    let spans = async |engine: &Engine| digests(engine).await.values().map(|slot| slot.spans).sum::<u64>();
    assert_eq!(spans(&source).await, 120, "spans in the trash are counted");
    let state = source.standalone_state();
    let general = state.default_retention();
    let mut tenants = common_cluster::TenantOverrides::clone(&state.tenants);
    tenants.update_trash(|trash| trash.empty_before(TODAY - 2));
    // Block the source from deleting anything. It also gets expired spans in its head.
    let inner = source.inner.clone();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (locked, is_locked) = tokio::sync::oneshot::channel();
    let holder = std::thread::spawn(move || {
        let _pass = inner.expiry.lock_pass();
        locked.send(()).unwrap();
        released.recv().unwrap_err()
    });
    is_locked.await.unwrap();
    for engine in [&source, &target] {
        engine.follow_retention(
            general.first_day,
            general.trash.clone(),
            tenants.clone().into(),
            Some(TODAY),
        );
    }
    send(
        &source,
        SHORT_TENANT,
        spans_over_days(4, 100).filter(|span| span.span % 100 == 99),
    )
    .await;
    let writes: Vec<_> = Leaf(&source)
        .export_day(Extent::all(16), None)
        .try_collect()
        .await
        .unwrap();
    for (number, mut write) in (1..).zip(writes) {
        write.parts[0].id = RequestId(number);
        target.write_transferred(write, 16).await.unwrap();
    }
    target.force_flush().await.unwrap();
    assert_eq!((source.stats().rows, target.stats().rows), (120, 113));
    assert_eq!(digests(&source).await, digests(&target).await);
    let known = Leaf(&source)
        .known_spans(StepFilter {
            extent: Extent::all(16),
            starts: (TODAY - 3).time_range(),
        })
        .await
        .unwrap();
    assert_eq!(known.hashes.len(), 20, "a repair covers only retained spans");
    drop(release);
    holder.join().unwrap();
    source.force_flush().await.unwrap();
    assert_eq!(stored_rows(&source).await, 113);
    assert_eq!(digests(&source).await, digests(&target).await);
}

#[tokio::test]
async fn tenant_trash_is_evicted_before_any_visible_partition() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let limit = {
        let dir = tempfile::tempdir().unwrap();
        let sizes = open_populated(&env, dir.path(), 500)
            .await
            .inner
            .partition_sizes()
            .unwrap();
        sizes.iter().map(|day| day.bytes).sum::<u64>() * 95 / 100
    };
    let engine = env.open(dir.path(), &[&format!("--retention.maxDiskSpaceUsageBytes={limit}")]);
    for tenant in [DEFAULT_TENANT, SHORT_TENANT, LONG_TENANT] {
        send(&engine, tenant, spans_over_days(4, 500)).await;
    }
    set_retention_days(&engine, SHORT_TENANT, 1).await;
    engine.force_flush().await.unwrap();
    for _ in 0..3 {
        stored_rows(&engine).await;
    }
    assert_eq!(
        (stored_rows(&engine).await, visible_counts(&engine).await),
        (5_000, vec![2_000, 1_000, 2_000])
    );
}

#[tokio::test]
async fn expiry_on_a_nearly_full_disk_waits_until_a_snapshot_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, &dir.path().join("store"), 10).await;
    let snapshot = dir.path().join("snapshot");
    engine.checkpoint(snapshot.clone()).await.unwrap();
    env.disk.lock().free = 200 << 20;
    engine.maintain().await.unwrap();
    expire_trash(&env, &engine).await;
    let error = engine.expire().await.unwrap_err();
    assert!(error.to_string().contains("snapshot"), "{error}");
    assert!(is_waiting_for_release(&error), "a failure would allow eviction");
    assert_eq!(engine.stats().rows, 120);

    std::fs::remove_dir_all(snapshot).unwrap();
    assert_eq!(stored_rows(&engine).await, 100);
    assert_eq!(visible_counts(&engine).await, [40, 20, 40]);
}
