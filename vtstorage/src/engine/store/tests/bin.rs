//! The bin: what goes in, what comes back, and when it is emptied.

use super::Engine;
use super::world::{World, count, days, on_days};
use crate::engine::store::testing::*;
use crate::leaf::Leaf;
use common::cluster::{Bin, Extent};
use common::contract::{QueryContext, SpanSource as _};
use common::ids::RequestId;
use common::query::{Answer, CatalogueQuery, Plan, Shape};
use futures::TryStreamExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const DAY: u64 = 86_400;
const HOUR: Duration = Duration::from_secs(3_600);

/// A store with six days in blocks.
async fn filled(world: &World, dir: &Path, flags: &[&str], each: u64) -> Arc<Engine> {
    let engine = world.open(dir, flags);
    write(&engine, message("shop", on_days(6, each))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine
}

/// How many days are shown, and how many are on the disk.
async fn shown_and_stored(engine: &Engine) -> (usize, usize) {
    // The first round may leave the second something to do, and the third has to find nothing.
    for _ in 0..3 {
        engine.maintain().await.unwrap();
    }
    (days(engine).len(), engine.stats().partitions)
}

/// A limit with room for so many of the newest days, and half of another.
fn limit_for(engine: &Engine, days: usize) -> String {
    let sizes = engine.inner.day_sizes().unwrap();
    let bytes: u64 = sizes.iter().rev().take(days).map(|size| size.bytes).sum();
    format!("--retention.maxDiskSpaceUsageBytes={}", bytes + sizes[0].bytes / 2)
}

async fn services(engine: &Engine) -> Vec<String> {
    let plan = Plan {
        shape: Shape::Catalogue(CatalogueQuery::Services),
        ..all_spans()
    };
    let parts = engine.query(plan, QueryContext::unlimited()).await.unwrap();
    let parts: Vec<Answer> = parts.try_collect().await.unwrap();
    let names = parts.into_iter().flat_map(|part| match part {
        Answer::Services(names) => names,
        other => panic!("{other:?}"),
    });
    names.map(|name| name.to_string()).collect()
}

#[tokio::test]
async fn a_longer_retention_brings_days_back_also_after_a_restart() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), &[], 10).await;
    engine.decide_retention(DAY).await.unwrap();
    assert_holds(&engine.view(), on_days(2, 10));
    let bin = engine.figures().bin.unwrap();
    assert_eq!((bin.first_day, bin.last_day, bin.spans), (TODAY - 5, TODAY - 2, 40));
    assert!(write(&engine, message("late", on_days(3, 1))).await.is_err());
    drop(engine);
    let engine = world.open(dir.path(), &[]);
    assert_holds(&engine.view(), on_days(2, 10));
    assert_eq!(shown_and_stored(&engine).await, (2, 6));
    engine.decide_retention(7 * DAY).await.unwrap();
    *world.uptime.lock() += 13 * HOUR;
    assert_eq!((shown_and_stored(&engine).await, engine.figures().bin), ((6, 6), None));
    assert_holds(&engine.view(), on_days(6, 10));
    assert_sound(&engine);
}

#[tokio::test]
async fn spans_in_heads_go_out_of_sight_and_come_back_like_others() {
    let dir = tempfile::tempdir().unwrap();
    let engine = World::new().open(dir.path(), &[]);
    write(&engine, message("shop", on_days(4, 10))).await.unwrap();
    write(&engine, message("gone", on_days(6, 10).skip(40))).await.unwrap();
    engine.decide_retention(DAY).await.unwrap();
    for _ in ["in heads", "in blocks"] {
        assert_eq!(
            (count(&engine).await, services(&engine).await),
            (20, vec!["shop".to_owned()])
        );
        assert_eq!(engine.figures().bin.unwrap().spans, 40);
        engine.force_flush().await.unwrap();
    }
    engine.decide_retention(7 * DAY).await.unwrap();
    assert_eq!((count(&engine).await, services(&engine).await.len()), (60, 2));
}

#[tokio::test]
async fn the_time_of_processes_adds_up_and_no_clock_counts() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), &[], 10).await;
    engine.decide_retention(DAY).await.unwrap();
    *world.uptime.lock() += 7 * HOUR;
    world.on_day(TODAY + 400);
    assert_eq!(shown_and_stored(&engine).await.1, 6);
    world.on_day(TODAY);
    assert_eq!(shown_and_stored(&engine).await, (2, 6));
    drop(engine);
    *world.uptime.lock() += 100 * HOUR;
    // A flag does not shorten what was promised.
    let engine = world.open(dir.path(), &["--retention.binPeriod=1h"]);
    *world.uptime.lock() += 4 * HOUR;
    assert_eq!(shown_and_stored(&engine).await, (2, 6));
    *world.uptime.lock() += HOUR;
    // One day was shown again while the clock was wrong, and has begun anew.
    assert_eq!(shown_and_stored(&engine).await, (2, 3));
    *world.uptime.lock() += 7 * HOUR;
    assert_eq!(shown_and_stored(&engine).await, (2, 2));
    assert_sound(&engine);
}

#[tokio::test]
async fn days_come_back_when_a_clock_that_was_believed_is_set_right() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), &[], 10).await;
    world.on_day(TODAY + 30);
    let ahead = spans(900, 4, 4).map(|span| TestSpan {
        start: span.start.saturating_add(30 * 24 * HOUR),
        ..span
    });
    write(&engine, message("shop", ahead)).await.unwrap();
    world.settle(&engine).await;
    assert_eq!(shown_and_stored(&engine).await, (0, 6));
    world.on_day(TODAY);
    assert_eq!(shown_and_stored(&engine).await, (6, 6));
}

#[tokio::test]
async fn the_bin_gives_way_before_the_disk_is_full() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), &[], 500).await;
    let all = engine.room(0);
    engine.decide_retention(DAY).await.unwrap();
    assert!(engine.room(0).data < all.data / 2, "no slot is moved for the bin");
    let snapshot = dir.path().join("snapshot");
    engine.checkpoint(snapshot.clone()).await.unwrap();
    world.disk.lock().free = 1 << 30;
    assert_eq!(shown_and_stored(&engine).await, (2, 6), "it would free nothing");
    std::fs::remove_dir_all(snapshot).unwrap();
    assert_eq!(shown_and_stored(&engine).await, (2, 2));
}

#[tokio::test]
async fn a_limit_takes_of_the_bin_what_it_needs_and_no_day_that_is_shown() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), &[], 500).await;
    engine.decide_retention(2 * DAY).await.unwrap();
    let limit = limit_for(&engine, 4);
    drop(engine);
    let engine = world.open(dir.path(), &[&limit]);
    assert_eq!(shown_and_stored(&engine).await, (3, 6), "it is new");
    engine.accept_limits().await.unwrap();
    assert_eq!(shown_and_stored(&engine).await, (3, 4));
}

/// A store of six days for which an operator has accepted a limit with room for three. The flag.
async fn limited(world: &World, dir: &Path) -> (Arc<Engine>, String) {
    let limit = limit_for(&*filled(world, dir, &[], 500).await, 3);
    let engine = world.open(dir, &[&limit]);
    assert_eq!(shown_and_stored(&engine).await, (6, 6));
    engine.accept_limits().await.unwrap();
    assert_eq!(shown_and_stored(&engine).await, (3, 6));
    (engine, limit)
}

#[tokio::test]
async fn a_limit_that_was_accepted_by_mistake_is_taken_back() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    drop(limited(&world, dir.path()).await);
    let engine = world.open(dir.path(), &[]);
    assert_eq!(shown_and_stored(&engine).await, (3, 6));
    engine.keep_again_from(TODAY - 5).await.unwrap();
    assert_holds(&engine.view(), on_days(6, 500));
}

#[tokio::test]
async fn a_limit_that_was_accepted_counts_the_bin_when_its_days_have_left_it() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let (engine, limit) = limited(&world, dir.path()).await;
    drop(engine);
    let engine = world.open(dir.path(), &[&limit]);
    assert_eq!(shown_and_stored(&engine).await, (3, 6));
    *world.uptime.lock() += 12 * HOUR;
    assert_eq!(shown_and_stored(&engine).await, (3, 3));
    write(&engine, message("shop", spans(9_000, 500, 4))).await.unwrap();
    engine.force_flush().await.unwrap();
    assert_eq!(shown_and_stored(&engine).await, (2, 2));
}

#[tokio::test]
async fn the_bin_of_a_node_is_copied_and_compared_and_not_emptied_alone() {
    let (dirs, world) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), World::new());
    let source = filled(&world, dirs[0].path(), &[], 10).await;
    let target = world.open(dirs[1].path(), &[]);
    let mut bin = Bin::default();
    bin.follow(TODAY - 8, TODAY - 1, false);
    for engine in [&source, &target] {
        engine.keep_days(TODAY - 1, bin.clone(), std::sync::Arc::default(), Some(TODAY));
    }
    let writes: Vec<_> = Leaf(&source).export(Extent::all(16)).try_collect().await.unwrap();
    for (number, mut write) in (1..).zip(writes) {
        write.parts[0].id = RequestId(number);
        target.write_copy(write, 16).await.unwrap();
    }
    target.force_flush().await.unwrap();
    let digests = async |engine: &Engine| Leaf(engine).digest(Extent::all(16)).await.unwrap();
    let with_bin = digests(&target).await;
    world.disk.lock().free = 1 << 30;
    *world.uptime.lock() += 13 * HOUR;
    assert_eq!((shown_and_stored(&target).await, count(&target).await), ((2, 6), 20));
    assert_eq!(target.bin_needed_before(), TODAY - 1);
    target.keep_from(TODAY - 8, Some(TODAY));
    assert_holds(&target.view(), on_days(6, 10));
    assert_eq!(digests(&target).await, with_bin);
}
