//! Tests of the trash: when partitions are moved there, restored and deleted.

use super::Engine;
use super::simulated_env::{SimulatedEnv, query_span_count, spans_over_days, visible_days};
use crate::leaf::Leaf;
use crate::store::testing::*;
use common_cluster::{Extent, TrashState};
use common_model::date::Date;
use common_model::ids::RequestId;
use common_plan::contract::{QueryContext, SpanSource as _, collect};
use common_plan::query::{CatalogQuery, QueryPlan, QueryResult, QueryShape};
use futures::TryStreamExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const SECONDS_PER_DAY: u64 = 86_400;
const HOUR: Duration = Duration::from_secs(3_600);

/// Opens a store with six partitions of flushed blocks.
async fn open_populated(env: &SimulatedEnv, dir: &Path, flags: &[&str], spans_per_day: u64) -> Arc<Engine> {
    let engine = env.open(dir, flags);
    write(&engine, message("shop", spans_over_days(6, spans_per_day)))
        .await
        .unwrap();
    engine.force_flush().await.unwrap();
    engine
}

/// Runs maintenance, then returns the number of visible partitions and of partitions on disk.
async fn visible_and_stored(engine: &Engine) -> (usize, usize) {
    // The first round may leave work for the second. The third must find nothing to do.
    for _ in 0..3 {
        engine.maintain().await.unwrap();
    }
    (visible_days(engine).len(), engine.stats().partitions)
}

/// Returns the flag for a disk limit that fits the newest `days` partitions and half of another.
fn limit_for(engine: &Engine, days: usize) -> String {
    let sizes = engine.inner.partition_sizes().unwrap();
    let bytes: u64 = sizes.iter().rev().take(days).map(|size| size.bytes).sum();
    format!("--retention.maxDiskSpaceUsageBytes={}", bytes + sizes[0].bytes / 2)
}

async fn services(engine: &Engine) -> Vec<String> {
    let plan = QueryPlan {
        shape: QueryShape::Catalog(CatalogQuery::Services),
        ..all_spans_query()
    };
    let parts = engine.query(plan, QueryContext::unlimited()).await.unwrap();
    let parts: Vec<QueryResult> = parts.try_collect().await.unwrap();
    let names = parts.into_iter().flat_map(|part| match part {
        QueryResult::Services(names) => names,
        other => panic!("{other:?}"),
    });
    names.map(|name| name.to_string()).collect()
}

#[tokio::test]
async fn summary_counts_spans_before_and_after_their_flush() {
    let dir = tempfile::tempdir().unwrap();
    let engine = SimulatedEnv::new().open(dir.path(), &[]);
    write(&engine, message("shop", spans_over_days(2, 10))).await.unwrap();
    let in_memory = engine.summary();
    engine.force_flush().await.unwrap();
    for summary in [in_memory, engine.summary()] {
        assert_eq!((summary.spans, summary.days), (20, 2));
        assert!(summary.data_bytes > 0);
    }
}

#[tokio::test]
async fn longer_retention_restores_partitions_even_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), &[], 10).await;
    engine.set_retention(SECONDS_PER_DAY).await.unwrap();
    assert_contains_exactly(&engine.view(), spans_over_days(2, 10));
    let trash = engine.summary().bin.unwrap();
    assert_eq!(
        (trash.first_day, trash.last_day, trash.spans),
        (TODAY - 5, TODAY - 2, 40)
    );
    assert!(write(&engine, message("late", spans_over_days(3, 1))).await.is_err());
    drop(engine);
    let engine = env.open(dir.path(), &[]);
    assert_contains_exactly(&engine.view(), spans_over_days(2, 10));
    assert_eq!(visible_and_stored(&engine).await, (2, 6));
    engine.set_retention(7 * SECONDS_PER_DAY).await.unwrap();
    *env.uptime.lock() += 13 * HOUR;
    assert_eq!(
        (visible_and_stored(&engine).await, engine.summary().bin),
        ((6, 6), None)
    );
    assert_contains_exactly(&engine.view(), spans_over_days(6, 10));
    assert_consistent(&engine);
}

#[tokio::test]
async fn spans_in_heads_are_hidden_and_restored_like_flushed_spans() {
    let dir = tempfile::tempdir().unwrap();
    let engine = SimulatedEnv::new().open(dir.path(), &[]);
    write(&engine, message("shop", spans_over_days(4, 10))).await.unwrap();
    write(&engine, message("gone", spans_over_days(6, 10).skip(40)))
        .await
        .unwrap();
    engine.set_retention(SECONDS_PER_DAY).await.unwrap();
    for _ in ["in heads", "in blocks"] {
        assert_eq!(
            (query_span_count(&engine).await, services(&engine).await),
            (20, vec!["shop".to_owned()])
        );
        assert_eq!(engine.summary().bin.unwrap().spans, 40);
        engine.force_flush().await.unwrap();
    }
    engine.set_retention(7 * SECONDS_PER_DAY).await.unwrap();
    assert_eq!(
        (query_span_count(&engine).await, services(&engine).await.len()),
        (60, 2)
    );
}

#[tokio::test]
async fn trash_period_counts_uptime_across_restarts_not_wall_clock_time() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), &[], 10).await;
    engine.set_retention(SECONDS_PER_DAY).await.unwrap();
    *env.uptime.lock() += 7 * HOUR;
    env.set_day(TODAY + 400);
    assert_eq!(visible_and_stored(&engine).await.1, 6);
    env.set_day(TODAY);
    assert_eq!(visible_and_stored(&engine).await, (2, 6));
    drop(engine);
    *env.uptime.lock() += 100 * HOUR;
    // A flag does not shorten the period of data that is already in the trash.
    let engine = env.open(dir.path(), &["--retention.trashPeriod=1h"]);
    *env.uptime.lock() += 4 * HOUR;
    assert_eq!(visible_and_stored(&engine).await, (2, 6));
    *env.uptime.lock() += HOUR;
    // One partition was visible again while the clock was wrong, so its trash period has restarted.
    assert_eq!(visible_and_stored(&engine).await, (2, 3));
    *env.uptime.lock() += 7 * HOUR;
    assert_eq!(visible_and_stored(&engine).await, (2, 2));
    assert_consistent(&engine);
}

#[tokio::test]
async fn partitions_are_restored_when_an_accepted_clock_jump_is_corrected() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), &[], 10).await;
    env.set_day(TODAY + 30);
    let ahead = spans(900, 4, 4).map(|span| TestSpan {
        start: span.start.saturating_add(30 * 24 * HOUR),
        ..span
    });
    write(&engine, message("shop", ahead)).await.unwrap();
    env.wait_out_clock_jump(&engine).await;
    assert_eq!(visible_and_stored(&engine).await, (0, 6));
    env.set_day(TODAY);
    assert_eq!(visible_and_stored(&engine).await, (6, 6));
}

#[tokio::test]
async fn trash_is_emptied_before_the_disk_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), &[], 500).await;
    let initial_capacity = engine.disk_capacity(0);
    engine.set_retention(SECONDS_PER_DAY).await.unwrap();
    assert!(
        engine.disk_capacity(0).data_bytes < initial_capacity.data_bytes / 2,
        "the trash must not cause rebalancing"
    );
    let snapshot = dir.path().join("snapshot");
    engine.checkpoint(snapshot.clone()).await.unwrap();
    env.disk.lock().free = 1 << 30;
    assert_eq!(visible_and_stored(&engine).await, (2, 6), "eviction would free nothing");
    std::fs::remove_dir_all(snapshot).unwrap();
    assert_eq!(visible_and_stored(&engine).await, (2, 2));
}

#[tokio::test]
async fn disk_limit_evicts_only_what_it_needs_from_trash_and_no_visible_partition() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), &[], 500).await;
    engine.set_retention(2 * SECONDS_PER_DAY).await.unwrap();
    let limit = limit_for(&engine, 4);
    drop(engine);
    let engine = env.open(dir.path(), &[&limit]);
    assert_eq!(
        visible_and_stored(&engine).await,
        (3, 6),
        "a new limit evicts nothing yet"
    );
    engine.confirm_limits().await.unwrap();
    assert_eq!(visible_and_stored(&engine).await, (3, 4));
}

/// Opens a store with six partitions and a confirmed disk limit that fits three. Also returns the flag for that limit.
async fn open_with_confirmed_limit(env: &SimulatedEnv, dir: &Path) -> (Arc<Engine>, String) {
    let limit = limit_for(&*open_populated(env, dir, &[], 500).await, 3);
    let engine = env.open(dir, &[&limit]);
    assert_eq!(visible_and_stored(&engine).await, (6, 6));
    engine.confirm_limits().await.unwrap();
    assert_eq!(visible_and_stored(&engine).await, (3, 6));
    (engine, limit)
}

#[tokio::test]
async fn limit_confirmed_by_mistake_can_be_undone() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    drop(open_with_confirmed_limit(&env, dir.path()).await);
    let engine = env.open(dir.path(), &[]);
    assert_eq!(visible_and_stored(&engine).await, (3, 6));
    engine.restore_evicted_from(TODAY - 5).await.unwrap();
    assert_contains_exactly(&engine.view(), spans_over_days(6, 500));
    assert_eq!(caveats_from(&engine, Date::MIN).await, [""; 0]);
}

#[tokio::test]
async fn confirmed_limit_applies_to_trash_once_its_first_evictions_have_expired() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let (engine, limit) = open_with_confirmed_limit(&env, dir.path()).await;
    drop(engine);
    let engine = env.open(dir.path(), &[&limit]);
    assert_eq!(visible_and_stored(&engine).await, (3, 6));
    *env.uptime.lock() += 12 * HOUR;
    assert_eq!(visible_and_stored(&engine).await, (3, 3));
    write(&engine, message("shop", spans(9_000, 500, 4))).await.unwrap();
    engine.force_flush().await.unwrap();
    assert_eq!(visible_and_stored(&engine).await, (2, 2));
}

/// Returns the caveats of a query that starts on `day`.
async fn caveats_from(engine: &Engine, day: Date) -> Vec<String> {
    let mut plan = all_spans_query();
    plan.range.start = day.start();
    let context = QueryContext::unlimited();
    collect(engine, plan, context.clone()).await.unwrap();
    assert_eq!(context.caveats().missing_data_cause(), None, "counts must not fail");
    context.caveats().messages()
}

#[tokio::test]
async fn evicted_days_are_reported_until_their_retention_ends() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let assert_kept_from = async |engine: &Engine, day: Date| {
        assert_eq!(engine.standalone_state().kept_from(), day);
        assert_eq!(caveats_from(engine, day).await, [""; 0]);
        let caveats = caveats_from(engine, day - 1).await;
        assert!(caveats[0].contains(&format!("only from {day} on")), "{caveats:?}");
    };
    let (engine, _) = open_with_confirmed_limit(&env, dir.path()).await;
    assert_kept_from(&engine, TODAY - 2).await;
    *env.uptime.lock() += 12 * HOUR;
    assert_eq!(visible_and_stored(&engine).await, (3, 3));
    assert_kept_from(&engine, TODAY - 2).await;

    // This eviction bypasses the trash.
    write(&engine, message("shop", spans(9_000, 500, 4))).await.unwrap();
    engine.force_flush().await.unwrap();
    assert_eq!(visible_and_stored(&engine).await, (2, 2));
    drop(engine);
    let engine = env.open(dir.path(), &["--retentionPeriod=7d"]);
    engine.restore_evicted_from(TODAY - 5).await.unwrap();
    assert_kept_from(&engine, TODAY - 1).await;

    env.advance_days(&engine, 5).await;
    assert_kept_from(&engine, TODAY - 1).await;
    env.advance_days(&engine, 1).await;
    assert_eq!(caveats_from(&engine, Date::MIN).await, [""; 0]);
}

#[tokio::test]
async fn forecast_follows_the_rate_of_the_last_two_days() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = open_populated(&env, dir.path(), &["--retentionPeriod=30d"], 500).await;
    // The spans of each day start at about noon, which is now.
    let bytes_per_day = engine.inner.partition_bytes(&(TODAY - 1..TODAY + 1));
    env.disk.lock().free = engine.inner.disk.min_free_bytes() + 3 * bytes_per_day;
    engine.maintain().await.unwrap();
    let days = engine.inner.time_until_full().unwrap().as_secs_f64() / SECONDS_PER_DAY as f64;
    assert!((2.8..3.2).contains(&days), "{days}");
}

#[tokio::test]
async fn cluster_node_replicates_its_trash_and_does_not_empty_it_on_its_own() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let env = SimulatedEnv::new();
    let source = open_populated(&env, dirs[0].path(), &[], 10).await;
    let target = env.open(dirs[1].path(), &[]);
    let mut trash = TrashState::default();
    trash.update_first_day(TODAY - 8, TODAY - 1, false);
    for engine in [&source, &target] {
        engine.follow_retention(TODAY - 1, trash.clone(), std::sync::Arc::default(), Some(TODAY));
    }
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
    let digests = async |engine: &Engine| Leaf(engine).digest(Extent::all(16)).await.unwrap();
    let digests_with_trash = digests(&target).await;
    env.disk.lock().free = 1 << 30;
    *env.uptime.lock() += 13 * HOUR;
    assert_eq!(
        (visible_and_stored(&target).await, query_span_count(&target).await),
        ((2, 6), 20)
    );
    assert_eq!(target.trash_needed_before(), TODAY - 1);
    target.retain_from(TODAY - 8, Some(TODAY));
    assert_contains_exactly(&target.view(), spans_over_days(6, 10));
    assert_eq!(digests(&target).await, digests_with_trash);
}
