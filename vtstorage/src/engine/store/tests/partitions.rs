//! Days: many at once, and their end.

use super::Engine;
use super::world::{World, count, days, on_days};
use crate::engine::store::disk::{families, keys};
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::setup::failpoint::{Failpoint, Failpoints};
use crate::engine::store::testing::*;
use common::contract::WriteError;
use common::ids::TenantId;
use common::time::{NANOS_PER_DAY, UnixNanos};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Days are deleted as soon as they are out of sight.
const NO_BIN: &str = "--retention.binPeriod=0";

#[tokio::test]
async fn a_flush_may_touch_many_days() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--retentionPeriod=100d", "--storage.maxOpenPartitions=3"];
    let engine = World::new().open(dir.path(), &flags);
    let all = on_days(20, 12).collect::<Vec<_>>();
    // One message that spans all days.
    write(&engine, message("shop", all.clone())).await.unwrap();
    engine.force_flush().await.unwrap();
    assert_eq!(days(&engine).len(), 20);
    assert_holds(&engine.view(), all.clone());
    assert_indexed(&engine, [0, 5, 30]);
    assert_sound(&engine);
    drop(engine);
    let engine = World::new().open(dir.path(), &flags);
    assert_holds(&engine.view(), all);
    assert_sound(&engine);
}

#[tokio::test]
async fn days_end_with_the_retention_period() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let engine = world.open(dir.path(), &[NO_BIN]);
    write(&engine, message("shop", on_days(5, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!(days(&engine), (TODAY - 4..=TODAY).collect::<Vec<_>>());

    let held = engine.view();
    world.pass(&engine, 5).await;
    assert_eq!(days(&engine), (TODAY - 2..=TODAY).collect::<Vec<_>>());
    assert_holds(&engine.view(), on_days(3, 10));
    assert_eq!(engine.inner.counters.dropped_partitions.get(), 2);
    // A view from before keeps reading.
    assert_holds(&held, on_days(5, 10));
    assert_eq!(engine.inner.rocks.partition_families().len(), 10);
    drop(held);
    engine.maintain().await.unwrap();
    assert_eq!(engine.inner.rocks.partition_families().len(), 6);
    assert_sound(&engine);
    drop(engine);
    let engine = world.open(dir.path(), &[]);
    assert_holds(&engine.view(), on_days(3, 10));
    assert!(
        engine
            .view()
            .partitions()
            .all(|p| p.catalogue.services(TenantId(0)).len() == 1)
    );
}

#[tokio::test]
async fn a_shorter_retention_by_flag_deletes_nothing_until_it_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let opened = async |flags: &[&str]| {
        let engine = world.open(dir.path(), flags);
        engine.force_flush().await.unwrap();
        engine.maintain().await.unwrap();
        engine
    };
    let engine = opened(&["--retentionPeriod=5d"]).await;
    write(&engine, message("shop", on_days(5, 10))).await.unwrap();
    drop(engine);
    for flags in [
        &["--retentionPeriod=2d"][..],
        &["--retentionPeriod=2d"],
        &["--retentionPeriod=1d"],
    ] {
        let engine = opened(flags).await;
        assert_eq!(days(&engine).len(), 5);
    }
    let engine = opened(&["--retentionPeriod=2d"]).await;
    assert_eq!(engine.retention().asked, Some(2 * 86_400));
    engine.decide_retention(2 * 86_400).await.unwrap();
    assert_eq!(days(&engine).len(), 3);
    drop(engine);
    let engine = opened(&["--retentionPeriod=2d"]).await;
    assert_eq!((engine.retention().now, engine.retention().asked), (2 * 86_400, None));
}

#[tokio::test]
async fn a_store_without_its_flag_keeps_what_it_kept() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    drop(world.open(dir.path(), &["--retentionPeriod=30d"]));
    let without = crate::StorageConfig {
        retention_is_given: false,
        ..config(dir.path(), &[])
    };
    let engine = Engine::open_in(without, environment()).unwrap();
    write(&engine, message("shop", on_days(20, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!((days(&engine).len(), engine.retention().now), (20, 30 * 86_400));
}

#[tokio::test]
async fn spans_that_grow_too_old_in_the_log_are_not_kept() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let engine = world.open(dir.path(), &[]);
    write(&engine, message("shop", on_days(2, 10))).await.unwrap();
    world.pass(&engine, 6).await;
    drop(engine);
    world.on_day(TODAY + 7);
    let engine = world.open(dir.path(), &[NO_BIN]);
    engine.force_flush().await.unwrap();
    assert_eq!((days(&engine), engine.stats().partitions), (vec![TODAY], 1));
    assert_sound(&engine);
}

#[tokio::test]
async fn spans_that_grow_too_old_count_when_they_are_gone() {
    let dir = tempfile::tempdir().unwrap();
    let failing = Environment {
        failpoints: Failpoints::failing(Failpoint::FlushChunks, 1),
        ..environment()
    };
    for (environment, is_written) in [(failing, false), (environment(), true)] {
        let engine = Engine::open_in(config(dir.path(), &[]), environment).unwrap();
        write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
        engine.keep_from(TODAY + 1, Some(TODAY + 1));
        assert_eq!(engine.force_flush().await.is_ok(), is_written);
        let expired = engine.inner.counters.expired_rows.get();
        assert_eq!(expired, if is_written { 10 } else { 0 });
    }
}

#[tokio::test]
async fn a_day_that_is_being_dropped_can_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let engine = World::new().open(dir.path(), &[]);
    write(&engine, message("shop", on_days(3, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    let held = engine.view();
    {
        let _commit = engine.inner.commit.lock();
        engine.inner.retire_partition(TODAY - 2).unwrap();
    }
    let late = spans(1_000, 10, 4).map(|s| TestSpan {
        start: UnixNanos(s.start.0 - 2 * NANOS_PER_DAY),
        ..s
    });
    write(&engine, message("shop", late.clone())).await.unwrap();
    engine.force_flush().await.unwrap();
    drop(held);
    engine.maintain().await.unwrap();
    assert_holds(&engine.view(), on_days(2, 10).chain(late));
    assert_sound(&engine);
}

#[tokio::test]
async fn a_clock_that_is_wrong_deletes_nothing() {
    for days in [30, 40_000] {
        let (alone, member) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let world = World::new();
        let alone = world.open(alone.path(), &[]);
        let member = world.open(member.path(), &[]);
        member.keep_from(1, Some(TODAY));
        for engine in [&alone, &member] {
            write(engine, message("shop", on_days(5, 10))).await.unwrap();
            engine.force_flush().await.unwrap();
            world.on_day(TODAY + days);
            world.settle(engine).await;
            // Nor does it refuse what comes now.
            write(engine, message("shop", spans(100, 10, 4))).await.unwrap();
            engine.force_flush().await.unwrap();
            world.on_day(TODAY);
            engine.maintain().await.unwrap();
            assert_holds(&engine.view(), on_days(5, 10).chain(spans(100, 10, 4)));
        }
    }
}

#[tokio::test]
async fn a_store_that_was_off_goes_on_when_spans_come() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let engine = world.open(dir.path(), &[]);
    write(&engine, message("shop", on_days(5, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    drop(engine);
    world.on_day(TODAY + 14);
    let engine = world.open(dir.path(), &[]);
    world.settle(&engine).await;
    assert_eq!(days(&engine).len(), 5, "as a restored backup stays");
    let new = spans(100, 10, 4).map(|s| TestSpan {
        start: UnixNanos(s.start.0 + 14 * NANOS_PER_DAY),
        ..s
    });
    write(&engine, message("shop", new.clone())).await.unwrap();
    world.settle(&engine).await;
    engine.force_flush().await.unwrap();
    assert_eq!(days(&engine), [TODAY + 14]);
    assert_holds(&engine.view(), new);
}

#[tokio::test]
async fn a_store_of_the_first_release_takes_its_day_from_its_spans() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let engine = world.open(dir.path(), &[]);
    write(&engine, message("shop", on_days(5, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    let mut batch = rocksdb::WriteBatch::default();
    batch.delete_cf(&engine.inner.rocks.family(families::META).unwrap(), keys::TODAY);
    engine.inner.rocks.write(batch).unwrap();
    drop(engine);
    world.on_day(TODAY + 30);
    let engine = world.open(dir.path(), &[]);
    world.settle(&engine).await;
    assert_eq!(days(&engine).len(), 5);
}

/// Of a disk on which the days of the store, and little else, take what may be used.
async fn nearly_full(dir: &Path, flags: &[&str]) -> (World, Arc<Engine>) {
    let world = World::new();
    world.counts_files.store(true, Ordering::Relaxed);
    let engine = world.open(dir, flags);
    write(&engine, message("shop", on_days(6, 5_000))).await.unwrap();
    engine.force_flush().await.unwrap();
    (world, engine)
}

#[tokio::test]
async fn the_oldest_days_give_way_when_the_disk_is_used_too_much() {
    let dir = tempfile::tempdir().unwrap();
    let (world, engine) = nearly_full(dir.path(), &["--retention.maxDiskUsagePercent=50"]).await;
    engine.maintain().await.unwrap();
    assert_eq!(days(&engine).len(), 6);
    // A few bytes over: the oldest day is enough.
    let used = world.used(&engine);
    world.disk.lock().total = 2 * used - 20;
    for _ in 0..3 {
        engine.maintain().await.unwrap();
        assert_eq!(days(&engine), (TODAY - 4..=TODAY).collect::<Vec<_>>());
    }
    assert_sound(&engine);
}

#[tokio::test]
async fn a_limit_that_is_new_and_exceeded_deletes_nothing_until_it_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let (world, engine) = nearly_full(dir.path(), &[]).await;
    drop(engine);
    let limit = "--retention.maxDiskUsagePercent=50";
    for _ in 0..2 {
        drop(engine_with(&world, dir.path(), limit, 6, Some(1)).await);
    }
    let engine = engine_with(&world, dir.path(), limit, 6, Some(1)).await;
    engine.accept_limits().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!((days(&engine).len(), engine.waiting_limit()), (5, None));
    drop(engine);
    // From now on the store lives with it.
    drop(engine_with(&world, dir.path(), limit, 4, None).await);
}

/// Opens a store that uses more than half of its disk, by less than a day takes, and looks how many days it keeps, and how many the
/// limit would delete that waits.
async fn engine_with(world: &World, dir: &Path, limit: &str, kept: usize, waiting: Option<usize>) -> Arc<Engine> {
    let engine = world.open(dir, &[limit, NO_BIN]);
    engine.force_flush().await.unwrap();
    // Half a day over the limit: RocksDB may delete small files at any time.
    let sizes = engine.inner.day_sizes().unwrap();
    let day = sizes.iter().map(|size| size.bytes).min().unwrap();
    world.disk.lock().total = 2 * (world.used(&engine) - day / 2);
    engine.maintain().await.unwrap();
    assert_eq!(days(&engine).len(), kept);
    let said = engine.waiting_limit();
    assert_eq!(said.as_ref().map(|limit| limit.days), waiting);
    assert!(said.is_none_or(|said| said.flag == limit));
    engine
}

#[tokio::test]
async fn a_new_limit_that_is_not_exceeded_holds_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let (world, engine) = nearly_full(dir.path(), &[]).await;
    drop(engine);
    let engine = world.open(dir.path(), &["--retention.maxDiskUsagePercent=50"]);
    engine.maintain().await.unwrap();
    assert_eq!(engine.waiting_limit(), None);
    world.disk.lock().total = 2 * world.used(&engine) - 20;
    engine.maintain().await.unwrap();
    assert_eq!(days(&engine).len(), 5);
}

#[tokio::test]
async fn days_in_a_snapshot_are_not_dropped_for_space_they_do_not_free() {
    let dir = tempfile::tempdir().unwrap();
    let (world, engine) = nearly_full(dir.path(), &["--retention.maxDiskUsagePercent=50"]).await;
    engine.checkpoint(dir.path().join("snapshot")).await.unwrap();
    let used = world.used(&engine);
    world.disk.lock().total = 2 * used - 20;
    for _ in 0..5 {
        engine.maintain().await.unwrap();
    }
    assert_eq!(days(&engine).len(), 6);
    std::fs::remove_dir_all(dir.path().join("snapshot")).unwrap();
    world.disk.lock().total = 2 * world.used(&engine) - 20;
    engine.maintain().await.unwrap();
    assert_eq!(days(&engine).len(), 5);
}

#[tokio::test]
async fn a_disk_that_stays_full_does_not_cost_all_days_but_two() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let engine = world.open(dir.path(), &["--retention.maxDiskUsagePercent=60"]);
    write(&engine, message("shop", on_days(6, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    // Others take it.
    world.disk.lock().free = 20 << 30;
    for _ in 0..6 {
        engine.maintain().await.unwrap();
    }
    assert_eq!(days(&engine).len(), 6);
}

#[tokio::test]
async fn the_oldest_days_give_way_when_the_data_is_too_large() {
    let dir = tempfile::tempdir().unwrap();
    let engine = World::new().open(dir.path(), &["--retention.maxDiskSpaceUsageBytes=1KB"]);
    write(&engine, message("shop", on_days(4, 10))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    assert_eq!(days(&engine), [TODAY - 1, TODAY]);
}

#[tokio::test]
async fn nodes_of_a_cluster_drop_days_for_space_together() {
    let (dir, other_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = World::new().open(dir.path(), &["--retention.maxDiskSpaceUsageBytes=1KB"]);
    let other = World::new().open(other_dir.path(), &[]);
    for engine in [&node, &other] {
        engine.keep_from(TODAY - 20, Some(TODAY));
        write(engine, message("shop", on_days(5, 10))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    for engine in [&node, &other] {
        engine.maintain().await.unwrap();
        assert_eq!(
            (days(engine).len(), count(engine).await),
            (5, 50),
            "nobody drops a day alone"
        );
    }
    assert_eq!(
        (node.first_day_with_room(), other.first_day_with_room()),
        (TODAY - 1, 0)
    );
    // As the cluster decides then.
    for engine in [&node, &other] {
        engine.keep_from(TODAY - 1, Some(TODAY));
        assert_eq!((days(engine), count(engine).await), (vec![TODAY - 1, TODAY], 20));
        let old = write(engine, message("shop", on_days(4, 10))).await;
        assert!(matches!(old, Err(WriteError::Invalid(_))), "{old:?}");
        engine.maintain().await.unwrap();
        assert_eq!(engine.stats().partitions, 2, "the others are deleted");
        // An operator undoes it: what is gone is gone, and spans of those days are taken again.
        engine.keep_from(TODAY - 9, Some(TODAY));
        assert_eq!(count(engine).await, 20);
        let late = spans(900, 10, 4).map(|s| TestSpan {
            start: UnixNanos(s.start.0 - 4 * NANOS_PER_DAY),
            ..s
        });
        write(engine, message("shop", late)).await.unwrap();
        assert_eq!(count(engine).await, 30);
        assert_sound(engine);
    }
}

#[tokio::test]
async fn a_full_disk_makes_it_read_only_and_it_comes_back_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::new();
    let engine = world.open(dir.path(), &["--storage.minFreeDiskSpaceBytes=1GiB"]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    world.disk.lock().free = 1 << 29;
    engine.maintain().await.unwrap();
    let refused = write(&engine, message("shop", spans(10, 10, 2))).await;
    assert!(
        matches!(&refused, Err(WriteError::ReadOnly { reason, .. }) if reason.contains("1GiB")),
        "{refused:?}"
    );
    assert!(engine.stats().read_only);
    assert_holds(&engine.view(), spans(0, 10, 2));
    engine.force_flush().await.unwrap();
    world.disk.lock().free = 2 << 30;
    // The maintenance thread looks each second.
    while engine.stats().read_only {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    write(&engine, message("shop", spans(10, 10, 2))).await.unwrap();
    assert_holds(&engine.view(), spans(0, 20, 2));
    drop(engine);
    world.disk.lock().free = 0;
    let engine = world.open(dir.path(), &[]);
    assert!(engine.stats().read_only, "known from the start");
}
