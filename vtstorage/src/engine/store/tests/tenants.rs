//! Tenants with days of their own: what each sees, what is deleted when, and what nodes copy and compare meanwhile.

use super::Engine;
use super::world::{World, on_days};
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::setup::failpoint::{Failpoint, Failpoints};
use crate::engine::store::testing::*;
use crate::leaf::Leaf;
use common::cluster::{Extent, TenantChange, TenantPolicy};
use common::contract::{BatchWrite, QueryContext, SpanSink as _, SpanSource as _};
use common::ids::{RequestId, TenantId};
use common::query::{Answer, Plan};
use futures::TryStreamExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const HOUR: Duration = Duration::from_secs(3_600);
/// Has the general retention of a week.
const USUAL: TenantId = TenantId(0);
const SHORT: TenantId = TenantId(1);
const LONG: TenantId = TenantId(2);

async fn keep(engine: &Engine, tenant: TenantId, days: u32) {
    let policy = TenantPolicy {
        retention_days: Some(days),
        ..TenantPolicy::default()
    };
    let change = TenantChange::Set { tenant, policy };
    engine.change_tenant(change).await.unwrap();
}

async fn send(engine: &Engine, tenant: TenantId, spans: impl Iterator<Item = TestSpan>) {
    let otlp = message("shop", spans);
    let request_id = RequestId::of(tenant, &otlp);
    let batch = BatchWrite {
        tenant,
        request_id,
        otlp,
    };
    engine.write(batch).await.unwrap();
}

/// All three have so many spans of each of four days, in the same blocks. Then one of them is given one day.
async fn filled(world: &World, dir: &Path, each: u64) -> Arc<Engine> {
    let engine = world.open(dir, &[]);
    keep(&engine, LONG, 90).await;
    for tenant in [USUAL, SHORT, LONG] {
        send(&engine, tenant, on_days(4, each)).await;
    }
    engine.force_flush().await.unwrap();
    keep(&engine, SHORT, 1).await;
    engine
}

/// How many spans each of the three sees.
async fn seen(engine: &Engine) -> Vec<usize> {
    let mut seen = Vec::new();
    for tenant in [USUAL, SHORT, LONG] {
        let parts = engine.query(Plan { tenant, ..all_spans() }, QueryContext::unlimited());
        let parts: Vec<Answer> = parts.await.unwrap().try_collect().await.unwrap();
        let rows = parts.iter().map(|part| match part {
            Answer::Rows { parts, .. } => parts.iter().map(|part| part.len()).sum::<usize>(),
            other => panic!("{other:?}"),
        });
        seen.push(rows.sum());
    }
    seen
}

/// How many spans are in blocks once all is done that is due.
async fn stored(engine: &Engine) -> u64 {
    let deadline = Instant::now() + Duration::from_secs(60);
    // Another thread may hold a view of replaced blocks for a moment.
    loop {
        engine.maintain().await.unwrap();
        engine.expire().await.unwrap();
        if engine.inner.rocks.unreclaimed().unwrap().is_empty() {
            return engine.stats().rows;
        }
        assert!(Instant::now() < deadline, "files are not rewritten");
    }
}

async fn empty_bins(world: &World, engine: &Engine) {
    *world.uptime.lock() += 12 * HOUR;
    engine.maintain().await.unwrap();
}

#[tokio::test]
async fn each_sees_its_days_and_the_disk_follows_when_the_bin_is_emptied() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), 10).await;
    assert_eq!((seen(&engine).await, stored(&engine).await), (vec![40, 20, 40], 120));
    drop(engine);
    let engine = world.open(dir.path(), &[]);
    keep(&engine, SHORT, 2).await;
    assert_eq!((seen(&engine).await, stored(&engine).await), (vec![40, 30, 40], 120));
    empty_bins(&world, &engine).await;
    assert_eq!(stored(&engine).await, 110);

    world.pass(&engine, 10).await;
    assert_eq!(seen(&engine).await, [0, 0, 40]);
    empty_bins(&world, &engine).await;
    assert_eq!(stored(&engine).await, 40);
    let view = engine.stored_view();
    assert!(view.partitions().all(|day| day.catalogue.tenants() == [LONG]));
    drop(view);
    assert_sound(&engine);
    keep(&engine, SHORT, 90).await;
    drop(engine);
    assert_eq!(seen(&world.open(dir.path(), &[])).await, [0, 0, 40]);
}

#[tokio::test]
async fn files_shrink_by_what_the_tenant_was_said_to_take() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let engine = filled(&world, dir.path(), 2_000).await;
    keep(&engine, USUAL, 1).await;
    let files = || engine.inner.day_sizes().unwrap()[0].bytes as f64;
    let kept = engine.stocks_of(vec![LONG]).await.unwrap()[&LONG][&(TODAY - 3)];
    let before = files();
    empty_bins(&world, &engine).await;
    assert_eq!((stored(&engine).await, kept.spans), (16_000, 2_000));
    let kept = engine.stocks_of(vec![LONG]).await.unwrap()[&LONG][&(TODAY - 3)].bytes as f64;
    assert!(
        files() < before && (files() / kept - 1.0).abs() < 0.05,
        "{before} to {} for {kept}",
        files()
    );
}

#[tokio::test]
async fn a_stop_at_any_step_leaves_nothing_behind() {
    for point in [
        Failpoint::MergeChunks,
        Failpoint::MergeCommitted,
        Failpoint::MergeDelete,
    ] {
        let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
        drop(filled(&world, dir.path(), 10).await);
        let failing = Environment {
            failpoints: Failpoints::failing(point, 1),
            ..environment()
        };
        let engine = Engine::open_in(config(dir.path(), &[]), failing).unwrap();
        // Only one pass may meet the step: a second one would go on where a real process has ended.
        engine.inner.expiry.signal.stop();
        drop(engine.empty_bin(u32::MAX).await);
        drop(engine.expire().await);
        drop(engine);
        let engine = world.open(dir.path(), &[]);
        assert_eq!(
            (stored(&engine).await, seen(&engine).await),
            (100, vec![40, 20, 40]),
            "{point:?}"
        );
        assert_sound(&engine);
    }
}

#[tokio::test]
async fn nodes_copy_and_compare_the_same_before_and_after_they_have_deleted() {
    let (dirs, world) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), World::new());
    let (source, target) = (
        filled(&world, dirs[0].path(), 10).await,
        world.open(dirs[1].path(), &[]),
    );
    let digests = async |engine: &Engine| Leaf(engine).digest(Extent::all(16)).await.unwrap();
    let spans = async |engine: &Engine| digests(engine).await.values().map(|slot| slot.spans).sum::<u64>();
    assert_eq!(spans(&source).await, 120, "the bin counts");
    let (mut tenants, general) = source.own_tenants();
    tenants.change_bins(|bin| bin.empty_before(TODAY - 2));
    // The source does not come to delete anything, and also has such spans in its head.
    let inner = source.inner.clone();
    let (hold, held) = std::sync::mpsc::channel::<()>();
    let (locked, is_locked) = tokio::sync::oneshot::channel();
    let holder = std::thread::spawn(move || {
        let _pass = inner.expiry.pass.lock();
        locked.send(()).unwrap();
        held.recv().unwrap_err()
    });
    is_locked.await.unwrap();
    for engine in [&source, &target] {
        engine.keep_days(
            general.first_day,
            general.bin.clone(),
            tenants.clone().into(),
            Some(TODAY),
        );
    }
    send(&source, SHORT, on_days(4, 100).filter(|span| span.span % 100 == 99)).await;
    let writes: Vec<_> = Leaf(&source).export(Extent::all(16)).try_collect().await.unwrap();
    for (number, mut write) in (1..).zip(writes) {
        write.parts[0].id = RequestId(number);
        target.write_copy(write, 16).await.unwrap();
    }
    target.force_flush().await.unwrap();
    assert_eq!((source.stats().rows, target.stats().rows), (120, 113));
    assert_eq!(digests(&source).await, digests(&target).await);
    let known = Leaf(&source).known(TODAY - 3, Extent::all(16)).await.unwrap();
    assert_eq!(known.len(), 20, "a repair asks for nothing else");
    drop(hold);
    holder.join().unwrap();
    source.force_flush().await.unwrap();
    assert_eq!(stored(&source).await, 113);
    assert_eq!(digests(&source).await, digests(&target).await);
}

#[tokio::test]
async fn a_tenants_bin_gives_way_before_any_day_that_is_shown() {
    let (dir, world) = (tempfile::tempdir().unwrap(), World::new());
    let limit = {
        let dir = tempfile::tempdir().unwrap();
        let sizes = filled(&world, dir.path(), 500).await.inner.day_sizes().unwrap();
        sizes.iter().map(|day| day.bytes).sum::<u64>() * 95 / 100
    };
    let engine = world.open(dir.path(), &[&format!("--retention.maxDiskSpaceUsageBytes={limit}")]);
    for tenant in [USUAL, SHORT, LONG] {
        send(&engine, tenant, on_days(4, 500)).await;
    }
    keep(&engine, SHORT, 1).await;
    engine.force_flush().await.unwrap();
    for _ in 0..3 {
        stored(&engine).await;
    }
    assert_eq!(
        (stored(&engine).await, seen(&engine).await),
        (5_000, vec![2_000, 1_000, 2_000])
    );
}
