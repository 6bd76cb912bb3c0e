//! Tests of partitions: writing to many at once, retention and disk limits.

use super::Engine;
use super::simulated_env::{SimulatedEnv, query_span_count, spans_over_days, visible_days};
use crate::store::disk::{families, keys};
use crate::store::testing::*;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_plan::contract::WriteError;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Disables the trash: partitions are deleted as soon as they are hidden.
const NO_TRASH: &str = "--retention.trashPeriod=0";

#[tokio::test]
async fn flush_can_write_to_many_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--retentionPeriod=100d", "--storage.maxOpenPartitions=3"];
    let engine = SimulatedEnv::new().open(dir.path(), &flags);
    let all = spans_over_days(20, 12).collect::<Vec<_>>();
    // One message that spans all days.
    write(&engine, message("shop", all.clone())).await.unwrap();
    engine.force_flush().await.unwrap();
    assert_eq!(visible_days(&engine).len(), 20);
    assert_contains_exactly(&engine.view(), all.clone());
    assert_indexed(&engine, [0, 5, 30]);
    assert_consistent(&engine);
    drop(engine);
    let engine = SimulatedEnv::new().open(dir.path(), &flags);
    assert_contains_exactly(&engine.view(), all);
    assert_consistent(&engine);
}

/// Each of these files costs time in proportion to the number of partitions.
fn options_files(engine: &Engine) -> BTreeSet<String> {
    let entries = std::fs::read_dir(&engine.inner.rocks.directory().data).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with("OPTIONS-")).collect()
}

#[tokio::test]
async fn creating_and_dropping_partitions_writes_no_options_file() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--retentionPeriod=100d", NO_TRASH];
    let engine = SimulatedEnv::new().open(&dir.path().join("store"), &flags);
    let at_start = options_files(&engine);
    let all: Vec<_> = spans_over_days(20, 1).collect();
    // Five flushes with one new day each, and one with all other days.
    for days in all[..5].chunks(1).chain([&all[5..]]) {
        write(&engine, message("shop", days.to_vec())).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    engine.inner.rocks.defer_index_compactions(TODAY);
    engine.set_retention(9 * 86_400).await.unwrap();
    engine.maintain().await.unwrap();
    wait_for_purge(&engine);
    assert_eq!(engine.inner.rocks.partition_families().len(), 2 * 10);
    assert_eq!(options_files(&engine), at_start);

    // The file of a checkpoint then lists none of its partitions.
    let copy = dir.path().join("copy");
    std::fs::create_dir(&copy).unwrap();
    engine.checkpoint(copy.join("data")).await.unwrap();
    let copy = SimulatedEnv::new().open(&copy, &flags);
    assert_contains_exactly(&copy.view(), spans_over_days(10, 1));
    assert_consistent(&copy);
}

#[tokio::test]
async fn partitions_expire_after_the_retention_period() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = env.open(dir.path(), &[NO_TRASH]);
    write(&engine, message("shop", spans_over_days(5, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!(visible_days(&engine), (TODAY - 4).through(TODAY).collect::<Vec<_>>());

    let old_view = engine.view();
    env.advance_days(&engine, 5).await;
    assert_eq!(visible_days(&engine), (TODAY - 2).through(TODAY).collect::<Vec<_>>());
    assert_contains_exactly(&engine.view(), spans_over_days(3, 10));
    assert_eq!(engine.inner.context.counters.dropped_partitions.get(), 2);
    // An existing view can still read the dropped partitions.
    assert_contains_exactly(&old_view, spans_over_days(5, 10));
    assert_eq!(engine.inner.rocks.partition_families().len(), 10);
    drop(old_view);
    engine.maintain().await.unwrap();
    wait_for_purge(&engine);
    assert_eq!(engine.inner.rocks.partition_families().len(), 6);
    assert_consistent(&engine);
    drop(engine);
    let engine = env.open(dir.path(), &[]);
    assert_contains_exactly(&engine.view(), spans_over_days(3, 10));
    assert!(
        engine
            .view()
            .partitions()
            .all(|p| p.catalog.services(TenantId(0)).len() == 1)
    );
}

#[tokio::test]
async fn shorter_retention_flag_deletes_nothing_until_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let open_and_maintain = async |flags: &[&str]| {
        let engine = env.open(dir.path(), flags);
        engine.force_flush().await.unwrap();
        engine.maintain().await.unwrap();
        engine
    };
    let engine = open_and_maintain(&["--retentionPeriod=5d"]).await;
    write(&engine, message("shop", spans_over_days(5, 10))).await.unwrap();
    drop(engine);
    for flags in [
        &["--retentionPeriod=2d"][..],
        &["--retentionPeriod=2d"],
        &["--retentionPeriod=1d"],
    ] {
        let engine = open_and_maintain(flags).await;
        assert_eq!(visible_days(&engine).len(), 5);
    }
    let engine = open_and_maintain(&["--retentionPeriod=2d"]).await;
    assert_eq!(engine.retention().pending, Some(2 * 86_400));
    engine.set_retention(2 * 86_400).await.unwrap();
    assert_eq!(visible_days(&engine).len(), 3);
    drop(engine);
    let engine = open_and_maintain(&["--retentionPeriod=2d"]).await;
    assert_eq!(
        (engine.retention().current, engine.retention().pending),
        (2 * 86_400, None)
    );
}

#[tokio::test]
async fn retention_is_preserved_when_the_flag_is_omitted() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    drop(env.open(dir.path(), &["--retentionPeriod=30d"]));
    let without_flag = crate::store::StorageConfig {
        retention_is_given: false,
        ..config(dir.path(), &[])
    };
    let engine = Engine::open_with_environment(without_flag, environment()).unwrap();
    write(&engine, message("shop", spans_over_days(20, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!(
        (visible_days(&engine).len(), engine.retention().current),
        (20, 30 * 86_400)
    );
}

#[tokio::test]
async fn spans_that_expire_in_the_wal_are_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = env.open(dir.path(), &[]);
    write(&engine, message("shop", spans_over_days(2, 10))).await.unwrap();
    env.advance_days(&engine, 6).await;
    drop(engine);
    env.set_day(TODAY + 7);
    let engine = env.open(dir.path(), &[NO_TRASH]);
    engine.force_flush().await.unwrap();
    assert_eq!((visible_days(&engine), engine.stats().partitions), (vec![TODAY], 1));
    assert_consistent(&engine);
}

#[tokio::test]
async fn partition_being_dropped_can_be_recreated() {
    let dir = tempfile::tempdir().unwrap();
    let engine = SimulatedEnv::new().open(dir.path(), &[]);
    write(&engine, message("shop", spans_over_days(3, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    let old_view = engine.view();
    {
        let _commit = engine.inner.blocks.lock_commit();
        engine.inner.blocks.retire_partitions(&[TODAY - 2]).unwrap();
    }
    let late = spans(1_000, 10, 4).map(|s| TestSpan {
        start: UnixNanos(s.start.0 - 2 * NANOS_PER_DAY),
        ..s
    });
    write(&engine, message("shop", late.clone())).await.unwrap();
    engine.force_flush().await.unwrap();
    drop(old_view);
    engine.maintain().await.unwrap();
    assert_contains_exactly(&engine.view(), spans_over_days(2, 10).chain(late));
    assert_consistent(&engine);
}

#[tokio::test]
async fn wrong_clock_deletes_nothing() {
    for days in [30, 40_000] {
        let standalone = tempfile::tempdir().unwrap();
        let member = tempfile::tempdir().unwrap();
        let env = SimulatedEnv::new();
        let standalone = env.open(standalone.path(), &[]);
        let member = env.open(member.path(), &[]);
        member.retain_from(Date(1), Some(TODAY));
        for engine in [&standalone, &member] {
            write(engine, message("shop", spans_over_days(5, 10))).await.unwrap();
            engine.force_flush().await.unwrap();
            env.set_day(TODAY + days);
            env.wait_out_clock_jump(engine).await;
            // Current spans are still accepted, too.
            write(engine, message("shop", spans(100, 10, 4))).await.unwrap();
            engine.force_flush().await.unwrap();
            env.set_day(TODAY);
            engine.maintain().await.unwrap();
            assert_contains_exactly(&engine.view(), spans_over_days(5, 10).chain(spans(100, 10, 4)));
        }
    }
}

#[tokio::test]
async fn retention_resumes_after_long_downtime_only_when_new_spans_arrive() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = env.open(dir.path(), &[]);
    write(&engine, message("shop", spans_over_days(5, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    drop(engine);
    env.set_day(TODAY + 14);
    let engine = env.open(dir.path(), &[]);
    env.wait_out_clock_jump(&engine).await;
    assert_eq!(visible_days(&engine).len(), 5, "downtime alone expires nothing");
    let new = spans(100, 10, 4).map(|s| TestSpan {
        start: UnixNanos(s.start.0 + 14 * NANOS_PER_DAY),
        ..s
    });
    write(&engine, message("shop", new.clone())).await.unwrap();
    env.wait_out_clock_jump(&engine).await;
    engine.force_flush().await.unwrap();
    assert_eq!(visible_days(&engine), [TODAY + 14]);
    assert_contains_exactly(&engine.view(), new);
}

#[tokio::test]
async fn store_from_the_first_release_derives_its_reference_day_from_its_spans() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = env.open(dir.path(), &[]);
    write(&engine, message("shop", spans_over_days(5, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    let mut batch = rocksdb::WriteBatch::default();
    for key in [keys::LIFECYCLE, keys::TENANTS] {
        batch.delete_cf(&engine.inner.rocks.family(families::META).unwrap(), key);
    }
    engine.inner.rocks.write(batch).unwrap();
    drop(engine);
    env.set_day(TODAY + 30);
    let engine = env.open(dir.path(), &[]);
    env.wait_out_clock_jump(&engine).await;
    assert_eq!(visible_days(&engine).len(), 5);
}

/// Opens a store with six partitions on a simulated disk whose usage is the size of the store's files.
async fn open_with_tracked_disk_usage(dir: &Path, flags: &[&str]) -> (SimulatedEnv, Arc<Engine>) {
    let env = SimulatedEnv::new();
    env.counts_files.store(true, Ordering::Relaxed);
    let engine = env.open(dir, flags);
    write(&engine, message("shop", spans_over_days(6, 5_000)))
        .await
        .unwrap();
    engine.force_flush().await.unwrap();
    (env, engine)
}

#[tokio::test]
async fn oldest_partitions_are_evicted_above_the_disk_usage_percentage() {
    let dir = tempfile::tempdir().unwrap();
    let (env, engine) = open_with_tracked_disk_usage(dir.path(), &["--retention.maxDiskUsagePercent=50"]).await;
    engine.maintain().await.unwrap();
    assert_eq!(visible_days(&engine).len(), 6);
    // Usage is a few bytes over the limit, so evicting the oldest partition is enough.
    let used = env.used_bytes(&engine);
    env.disk.lock().total = 2 * used - 20;
    for _ in 0..3 {
        engine.maintain().await.unwrap();
        assert_eq!(visible_days(&engine), (TODAY - 4).through(TODAY).collect::<Vec<_>>());
    }
    assert_consistent(&engine);
}

#[tokio::test]
async fn new_exceeded_limit_deletes_nothing_until_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let (env, engine) = open_with_tracked_disk_usage(dir.path(), &[]).await;
    drop(engine);
    let limit = "--retention.maxDiskUsagePercent=50";
    for _ in 0..2 {
        drop(open_over_limit(&env, dir.path(), limit, 6, Some(1)).await);
    }
    let engine = open_over_limit(&env, dir.path(), limit, 6, Some(1)).await;
    engine.confirm_limits().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!((visible_days(&engine).len(), engine.pending_limit()), (5, None));
    drop(engine);
    // From now on, the limit is enforced without confirmation.
    drop(open_over_limit(&env, dir.path(), limit, 4, None).await);
}

/// Opens a store that exceeds half of its disk by less than one partition. Asserts that it keeps `kept` partitions, and
/// that the pending limit, if any, would delete `pending_days`.
async fn open_over_limit(
    env: &SimulatedEnv,
    dir: &Path,
    limit: &str,
    kept: usize,
    pending_days: Option<usize>,
) -> Arc<Engine> {
    let engine = env.open(dir, &[limit, NO_TRASH]);
    engine.force_flush().await.unwrap();
    // Exceed the limit by half a partition, because RocksDB may delete small files at any time.
    let sizes = engine.inner.partition_sizes().unwrap();
    let partition_bytes = sizes.iter().map(|size| size.bytes).min().unwrap();
    env.disk.lock().total = 2 * (env.used_bytes(&engine) - partition_bytes / 2);
    engine.maintain().await.unwrap();
    assert_eq!(visible_days(&engine).len(), kept);
    let pending = engine.pending_limit();
    assert_eq!(pending.as_ref().map(|limit| limit.days), pending_days);
    assert!(pending.is_none_or(|pending| pending.flag == limit));
    engine
}

#[tokio::test]
async fn new_limit_that_is_not_exceeded_applies_immediately() {
    let dir = tempfile::tempdir().unwrap();
    let (env, engine) = open_with_tracked_disk_usage(dir.path(), &[]).await;
    drop(engine);
    let engine = env.open(dir.path(), &["--retention.maxDiskUsagePercent=50"]);
    engine.maintain().await.unwrap();
    assert_eq!(engine.pending_limit(), None);
    env.disk.lock().total = 2 * env.used_bytes(&engine) - 20;
    engine.maintain().await.unwrap();
    assert_eq!(visible_days(&engine).len(), 5);
}

#[tokio::test]
async fn partitions_in_a_snapshot_are_not_evicted_because_that_frees_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (env, engine) = open_with_tracked_disk_usage(dir.path(), &["--retention.maxDiskUsagePercent=50"]).await;
    engine.checkpoint(dir.path().join("snapshot")).await.unwrap();
    let used = env.used_bytes(&engine);
    env.disk.lock().total = 2 * used - 20;
    for _ in 0..5 {
        engine.maintain().await.unwrap();
    }
    assert_eq!(visible_days(&engine).len(), 6);
    std::fs::remove_dir_all(dir.path().join("snapshot")).unwrap();
    env.disk.lock().total = 2 * env.used_bytes(&engine) - 20;
    engine.maintain().await.unwrap();
    assert_eq!(visible_days(&engine).len(), 5);
}

#[tokio::test]
async fn disk_filled_by_unrelated_files_evicts_no_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = env.open(dir.path(), &["--retention.maxDiskUsagePercent=60"]);
    write(&engine, message("shop", spans_over_days(6, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    // Unrelated files use the space.
    env.disk.lock().free = 20 << 30;
    for _ in 0..6 {
        engine.maintain().await.unwrap();
    }
    assert_eq!(visible_days(&engine).len(), 6);
}

#[tokio::test]
async fn oldest_partitions_are_evicted_above_the_size_limit() {
    let dir = tempfile::tempdir().unwrap();
    let engine = SimulatedEnv::new().open(dir.path(), &["--retention.maxDiskSpaceUsageBytes=1KB"]);
    write(&engine, message("shop", spans_over_days(4, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!(visible_days(&engine), [TODAY - 1, TODAY]);
}

#[tokio::test]
async fn cluster_nodes_evict_partitions_only_by_agreement() {
    let dir = tempfile::tempdir().unwrap();
    let other_dir = tempfile::tempdir().unwrap();
    let node = SimulatedEnv::new().open(dir.path(), &["--retention.maxDiskSpaceUsageBytes=1KB"]);
    let other = SimulatedEnv::new().open(other_dir.path(), &[]);
    for engine in [&node, &other] {
        engine.retain_from(TODAY - 20, Some(TODAY));
        write(engine, message("shop", spans_over_days(5, 10))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    node.maintain().await.unwrap();
    assert_eq!(node.first_day_with_space(), Date::MIN, "the excess may be foreign rows");
    for engine in [&node, &other] {
        engine.inner.blocks.foreign_rows().finish(&[]);
        engine.maintain().await.unwrap();
        assert_eq!(
            (visible_days(engine).len(), query_span_count(engine).await),
            (5, 50),
            "a cluster node must not drop partitions on its own"
        );
    }
    assert_eq!(
        (node.first_day_with_space(), other.first_day_with_space()),
        (TODAY - 1, Date::MIN)
    );
    // Apply the decision that the cluster would then make.
    for engine in [&node, &other] {
        engine.retain_from(TODAY - 1, Some(TODAY));
        assert_eq!(
            (visible_days(engine), query_span_count(engine).await),
            (vec![TODAY - 1, TODAY], 20)
        );
        let old = write(engine, message("shop", spans_over_days(4, 10))).await;
        assert!(matches!(old, Err(WriteError::Invalid(_))), "{old:?}");
        engine.maintain().await.unwrap();
        assert_eq!(engine.stats().partitions, 2, "the other partitions are deleted");
        // An operator reverts it: deleted data stays deleted, but spans for those days are accepted again.
        engine.retain_from(TODAY - 9, Some(TODAY));
        assert_eq!(query_span_count(engine).await, 20);
        let late = spans(900, 10, 4).map(|s| TestSpan {
            start: UnixNanos(s.start.0 - 4 * NANOS_PER_DAY),
            ..s
        });
        write(engine, message("shop", late)).await.unwrap();
        assert_eq!(query_span_count(engine).await, 30);
        assert_consistent(engine);
    }
}

#[tokio::test]
async fn store_becomes_read_only_on_low_disk_space_and_recovers_automatically() {
    let dir = tempfile::tempdir().unwrap();
    let env = SimulatedEnv::new();
    let engine = env.open(dir.path(), &["--storage.minFreeDiskSpaceBytes=1GiB"]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    env.disk.lock().free = 1 << 29;
    engine.maintain().await.unwrap();
    let rejected = write(&engine, message("shop", spans(10, 10, 2))).await;
    assert!(
        matches!(&rejected, Err(WriteError::ReadOnly { reason, .. }) if reason.contains("1GiB")),
        "{rejected:?}"
    );
    let reason = rejected.unwrap_err().to_string();
    assert!(reason.contains("plus the space for unflushed spans"), "{reason}");
    assert!(reason.contains("there are 536870912"), "{reason}");
    assert!(engine.stats().read_only);
    assert_contains_exactly(&engine.view(), spans(0, 10, 2));
    engine.force_flush().await.unwrap();
    env.disk.lock().free = 2 << 30;
    // The maintenance thread checks every second.
    while engine.stats().read_only {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    write(&engine, message("shop", spans(10, 10, 2))).await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 20, 2));
    drop(engine);
    env.disk.lock().free = 0;
    let engine = env.open(dir.path(), &[]);
    assert!(engine.stats().read_only, "read-only right after startup");
}

#[tokio::test]
async fn day_that_was_downsampled_and_has_expired_shows_new_spans() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    engine
        .inner
        .variants
        .set_permanently_downsampled([TODAY, TODAY + 1].into());
    engine.retain_from(TODAY + 1, Some(TODAY + 1));
    engine.maintain().await.unwrap();
    assert_eq!(engine.inner.variants.get().permanently_downsampled, [TODAY + 1].into());
    engine.retain_from(TODAY, Some(TODAY + 1));
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 10, 2));
}
