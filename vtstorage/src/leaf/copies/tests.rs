//! What a damaged store has lost comes back from a copy, once.

use super::export;
use crate::engine::batch::{DecodeLimits, SpanBatch};
use crate::engine::store::testing::broken::*;
use crate::engine::store::testing::*;
use crate::engine::store::{Engine, Environment};
use crate::leaf::Leaf;
use common::cluster::Extent;
use common::ids::{Epoch, TenantId};
use common::otlp::encode::protobuf;
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::sync::Arc;

const SLOTS: u16 = 16;

/// Fetches what is missing from another engine, as a repair does.
async fn repair(engine: &Engine, from: &Engine, attempt: u64) {
    let damaged = engine.damaged();
    for day in damaged.iter().map(|part| part.day).collect::<BTreeSet<_>>() {
        let extent = Extent::all(SLOTS);
        let mut known = Leaf(engine).known(day, extent.clone()).await.unwrap();
        let mut exports = Leaf(from).export_of(extent.clone(), Some(day));
        while let Some(write) = exports.next().await {
            Leaf(engine)
                .refill(write.unwrap(), SLOTS, attempt, &mut known)
                .await
                .unwrap();
        }
        assert!(Leaf(engine).known(day, extent).await.unwrap().has_all_of(&known));
    }
    engine.repaired(damaged).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_lost_comes_back_from_a_replica_once() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let all = written(dir.path()).await;
    copy(dir.path(), other.path());
    damage_chunks(dir.path()).await;
    let (engine, replica) = (open(dir.path(), &[FAST_SCRUB]), open(other.path(), &[NO_SCRUB]));
    scrubbed(&engine).await;
    assert!(
        Leaf(&engine).digest(Extent::all(SLOTS)).await.is_err(),
        "a digest of the rest is none"
    );
    let view = engine.view();
    repair(&engine, &replica, 1).await;
    assert_eq!(ask(&engine, false).await.unwrap(), (all.clone(), false));
    drop(view);
    engine.maintain().await.unwrap();
    engine.force_flush().await.unwrap();
    let extent = Extent::all(SLOTS);
    assert_eq!(
        Leaf(&engine).digest(extent.clone()).await.unwrap(),
        Leaf(&replica).digest(extent).await.unwrap()
    );
    drop(engine);
    let engine = open(dir.path(), &[NO_SCRUB]);
    assert!(engine.damaged().is_empty());
    assert_eq!(ask(&engine, false).await.unwrap(), (all, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_day_whose_index_is_damaged_is_served_from_its_blocks_and_made_anew() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let all = written(dir.path()).await;
    copy(dir.path(), other.path());
    let (engine, replica) = (open(dir.path(), &[NO_SCRUB]), open(other.path(), &[NO_SCRUB]));
    let day = noon().day();
    damage_index(&engine, day);
    let (found, partial) = ask(&engine, true).await.unwrap();
    assert!(partial && found == all);
    engine.empty_day(day).await.unwrap();
    assert!(ask(&engine, true).await.unwrap().1);
    repair(&engine, &replica, 1).await;
    engine.force_flush().await.unwrap();
    assert_eq!(ask(&engine, false).await.unwrap(), (all, false));
    assert!(!is_spared(&engine, day), "the damaged files are gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_log_has_lost_comes_back_from_a_replica_once() {
    let dir = killed(&[]).await;
    let (cut, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    copy(dir.path(), cut.path());
    copy(dir.path(), other.path());
    let log = logs(cut.path()).pop().unwrap();
    let length = log.metadata().unwrap().len();
    OpenOptions::new()
        .write(true)
        .open(&log)
        .unwrap()
        .set_len(length / 2)
        .unwrap();
    let (engine, replica) = (open(cut.path(), &[]), open(other.path(), &[]));
    engine.force_flush().await.unwrap();
    let lost = engine.damaged();
    let since = UnixNanos(lost[0].came.unwrap().0);
    for attempt in 0..2 {
        let mut stored = Leaf(&engine).stored(Extent::all(SLOTS));
        let mut exports = Leaf(&replica).export_since(Extent::all(SLOTS), since);
        let mut fetched = 0;
        while let Some(write) = exports.next().await {
            let (after, spans) = Leaf(&engine)
                .refill_lost(write.unwrap(), SLOTS, attempt, stored)
                .await
                .unwrap();
            (stored, fetched) = (after, fetched + spans);
        }
        assert_eq!(fetched == 0, attempt > 0, "what is here is not stored again");
    }
    engine.repaired(lost).await.unwrap();
    assert!(!engine.lacks_damaged(TimeRange::ALL, None));
    assert_holds(&engine.view(), each_write());
    let digests = [&engine, &replica].map(|engine| Leaf(engine).digest(Extent::all(SLOTS)));
    let [own, other] = digests.map(|digest| async move { digest.await.unwrap() });
    assert_eq!(own.await, other.await);
}

#[tokio::test]
async fn replicas_give_what_came_lately_and_not_all_that_they_have() {
    let dir = tempfile::tempdir().unwrap();
    let now = Arc::new(std::sync::atomic::AtomicU64::new(noon().0));
    let clock = now.clone();
    let environment = Environment {
        now: Arc::new(move || UnixNanos(clock.load(std::sync::atomic::Ordering::SeqCst))),
        ..environment()
    };
    let engine = Engine::open_in(config(dir.path(), &[]), environment).unwrap();
    for part in 0..3 {
        write(&engine, message("shop", spans(part * 20, 20, 5))).await.unwrap();
        engine.force_flush().await.unwrap();
        now.fetch_add(3_600_000_000_000, std::sync::atomic::Ordering::SeqCst);
    }
    write(&engine, message("shop", spans(60, 20, 5))).await.unwrap();
    let given = async |hours: u64| {
        let since = UnixNanos(noon().0 + hours * 3_600_000_000_000);
        let mut exports = Leaf(&engine).export_since(Extent::all(SLOTS), since);
        let mut spans = 0;
        while let Some(write) = exports.next().await {
            spans += engine.decoded(&write.unwrap()).unwrap().rows.len();
        }
        spans
    };
    assert_eq!(
        [given(0).await, given(1).await, given(2).await, given(3).await],
        [80, 60, 40, 40]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_span_comes_back_where_only_its_beginning_is_left() {
    let dirs = [(), ()].map(|()| tempfile::tempdir().unwrap());
    let [engine, replica] = dirs.each_ref().map(|dir| open(dir.path(), &[]));
    let [first, second, whole] = parts_and_whole(0);
    for store in [&engine, &replica] {
        write_spans(store, std::slice::from_ref(&first)).await;
        store.force_flush().await.unwrap();
    }
    write_spans(&replica, &[second]).await;
    let mut exports = Leaf(&replica).export_since(Extent::all(SLOTS), UnixNanos(0));
    let mut stored = Leaf(&engine).stored(Extent::all(SLOTS));
    while let Some(write) = exports.next().await {
        (stored, _) = Leaf(&engine)
            .refill_lost(write.unwrap(), SLOTS, 0, stored)
            .await
            .unwrap();
    }
    assert_eq!(in_sight(&engine.view()), [whole]);
}

/// An earlier release may have stored parts that are one span today.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_the_digest_of_its_source_whatever_could_be_joined() {
    let dirs = [(), ()].map(|()| tempfile::tempdir().unwrap());
    let [source, target] = dirs.each_ref().map(|dir| open(dir.path(), &[]));
    let [first, second, _] = parts_and_whole(0);
    let renamed = Span {
        name: "other".into(),
        ..second
    };
    let limits = DecodeLimits { max_columns: 8 };
    let parts = SpanBatch::decode(TenantId(0), Epoch(0), protobuf(&[first, renamed]), limits).unwrap();
    source
        .write_copy(export::message(&parts, &[0, 1], SLOTS).unwrap(), SLOTS)
        .await
        .unwrap();
    let mut exports = Leaf(&source).export(Extent::all(SLOTS));
    while let Some(write) = exports.next().await {
        target.write_copy(write.unwrap(), SLOTS).await.unwrap();
    }
    target.force_flush().await.unwrap();
    let digest = Leaf(&target).digest(Extent::all(SLOTS)).await.unwrap();
    assert_eq!(digest.values().map(|slot| slot.spans).sum::<u64>(), 2);
    assert_eq!(digest, Leaf(&source).digest(Extent::all(SLOTS)).await.unwrap());
}
