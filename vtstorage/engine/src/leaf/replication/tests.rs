//! Tests that a corrupt store recovers each lost span from a replica exactly once.

use super::export;
use crate::leaf::Leaf;
use crate::store::testing::faults::*;
use crate::store::testing::*;
use crate::store::{Engine, StepFilter, StoreEnvironment};
use common_cluster::Extent;
use common_model::ids::{Epoch, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::sync::Arc;
use vtstorage_format::batch::{DecodeLimits, SpanBatch};

const SLOTS: u16 = 16;

/// Fetches the missing spans from another engine, as a repair does.
async fn repair(engine: &Engine, from: &Engine) {
    let corrupt = engine.corrupt_parts();
    for day in corrupt.iter().map(|part| part.day).collect::<BTreeSet<_>>() {
        let extent = Extent::all(SLOTS);
        let starts = day.time_range();
        let step = StepFilter { extent, starts };
        let known = Leaf(engine).known_spans(step.clone()).await.unwrap();
        let mut exports = Leaf(from).export_step(step.clone()).unwrap();
        while let Some(block) = exports.next().await {
            Leaf(engine)
                .store_missing(block.unwrap(), step.clone(), &known)
                .await
                .unwrap();
        }
    }
    engine.mark_repaired(corrupt).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_blocks_are_restored_from_a_replica_without_duplicates() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let all = populate_store(dir.path()).await;
    copy_dir(dir.path(), other.path());
    corrupt_chunks(dir.path()).await;
    let engine = open(dir.path(), &[FAST_SCRUB]);
    let replica = open(other.path(), &[NO_SCRUB]);
    wait_for_scrub(&engine).await;
    assert!(
        Leaf(&engine).digest(Extent::all(SLOTS)).await.is_err(),
        "a digest of incomplete data must fail"
    );
    let view = engine.view();
    repair(&engine, &replica).await;
    assert_eq!(query_all_spans(&engine, false).await.unwrap(), (all.clone(), false));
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
    assert!(engine.corrupt_parts().is_empty());
    assert_eq!(query_all_spans(&engine, false).await.unwrap(), (all, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_with_corrupt_index_is_served_from_blocks_and_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let all = populate_store(dir.path()).await;
    copy_dir(dir.path(), other.path());
    let engine = open(dir.path(), &[NO_SCRUB]);
    let replica = open(other.path(), &[NO_SCRUB]);
    let day = noon().day();
    mark_index_corrupt(&engine, day);
    let (found, partial) = query_all_spans(&engine, true).await.unwrap();
    assert!(partial && found == all);
    engine.drop_partition_for_repair(day).await.unwrap();
    assert!(query_all_spans(&engine, true).await.unwrap().1);
    repair(&engine, &replica).await;
    engine.force_flush().await.unwrap();
    assert_eq!(query_all_spans(&engine, false).await.unwrap(), (all, false));
    assert!(
        !preserves_corrupt_files(&engine, day),
        "the corrupt files must be deleted"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_wal_spans_are_restored_from_a_replica_without_duplicates() {
    let dir = killed_store_dir(&[]).await;
    let truncated = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    copy_dir(dir.path(), truncated.path());
    copy_dir(dir.path(), other.path());
    let wal_file = rocksdb_log_files(truncated.path()).pop().unwrap();
    let length = wal_file.metadata().unwrap().len();
    OpenOptions::new()
        .write(true)
        .open(&wal_file)
        .unwrap()
        .set_len(length / 2)
        .unwrap();
    let engine = open(truncated.path(), &[]);
    let replica = open(other.path(), &[]);
    engine.force_flush().await.unwrap();
    let lost = engine.corrupt_parts();
    let since = UnixNanos(lost[0].received_between.unwrap().0);
    for attempt in 0..2 {
        let mut state = Leaf(&engine).begin_wal_repair(Extent::all(SLOTS));
        let mut exports = Leaf(&replica).export_since(Extent::all(SLOTS), since);
        let mut fetched = 0;
        while let Some(write) = exports.next().await {
            let (after, spans) = Leaf(&engine).store_lost_wal_spans(write.unwrap(), state).await.unwrap();
            (state, fetched) = (after, fetched + spans);
        }
        assert_eq!(fetched == 0, attempt > 0, "existing spans must not be stored again");
    }
    engine.mark_repaired(lost).await.unwrap();
    assert!(!engine.has_corruption_in(TimeRange::ALL, None));
    assert_contains_exactly(&engine.view(), all_written_spans());
    let digests = [&engine, &replica].map(|engine| Leaf(engine).digest(Extent::all(SLOTS)));
    let [local, other] = digests.map(|digest| async move { digest.await.unwrap() });
    assert_eq!(local.await, other.await);
}

#[tokio::test]
async fn export_since_skips_older_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let now = Arc::new(std::sync::atomic::AtomicU64::new(noon().0));
    let clock = now.clone();
    let environment = StoreEnvironment {
        now: Arc::new(move || UnixNanos(clock.load(std::sync::atomic::Ordering::SeqCst))),
        ..environment()
    };
    let engine = Engine::open_with_environment(config(dir.path(), &[]), environment).unwrap();
    for part in 0..3 {
        write(&engine, message("shop", spans(part * 20, 20, 5))).await.unwrap();
        engine.force_flush().await.unwrap();
        now.fetch_add(3_600_000_000_000, std::sync::atomic::Ordering::SeqCst);
    }
    write(&engine, message("shop", spans(60, 20, 5))).await.unwrap();
    let count_exported = async |hours: u64| {
        let since = UnixNanos(noon().0 + hours * 3_600_000_000_000);
        let mut exports = Leaf(&engine).export_since(Extent::all(SLOTS), since);
        let mut spans = 0;
        while let Some(write) = exports.next().await {
            spans += engine.decode_write(&write.unwrap()).unwrap().rows.len();
        }
        spans
    };
    assert_eq!(
        [
            count_exported(0).await,
            count_exported(1).await,
            count_exported(2).await,
            count_exported(3).await
        ],
        [80, 60, 40, 40]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_end_of_a_partial_span_is_restored() {
    let dirs = [(), ()].map(|()| tempfile::tempdir().unwrap());
    let [engine, replica] = dirs.each_ref().map(|dir| open(dir.path(), &[]));
    let [first, second, whole] = parts_and_whole(0);
    for store in [&engine, &replica] {
        write_spans(store, std::slice::from_ref(&first)).await;
        store.force_flush().await.unwrap();
    }
    write_spans(&replica, &[second]).await;
    let mut exports = Leaf(&replica).export_since(Extent::all(SLOTS), UnixNanos(0));
    let mut state = Leaf(&engine).begin_wal_repair(Extent::all(SLOTS));
    while let Some(write) = exports.next().await {
        (state, _) = Leaf(&engine).store_lost_wal_spans(write.unwrap(), state).await.unwrap();
    }
    assert_eq!(visible_spans(&engine.view()), [whole]);
}

/// An earlier release may have stored separate records that the current one would merge into one span.
#[tokio::test(flavor = "multi_thread")]
async fn copy_matches_source_digest_even_with_mergeable_records() {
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
        .write_transferred(export::encode_write(&parts, &[0, 1], SLOTS).unwrap(), SLOTS)
        .await
        .unwrap();
    let mut exports = Leaf(&source).export_day(Extent::all(SLOTS), None);
    while let Some(write) = exports.next().await {
        target.write_transferred(write.unwrap(), SLOTS).await.unwrap();
    }
    target.force_flush().await.unwrap();
    let digest = Leaf(&target).digest(Extent::all(SLOTS)).await.unwrap();
    assert_eq!(digest.values().map(|slot| slot.spans).sum::<u64>(), 2);
    assert_eq!(digest, Leaf(&source).digest(Extent::all(SLOTS)).await.unwrap());
}
