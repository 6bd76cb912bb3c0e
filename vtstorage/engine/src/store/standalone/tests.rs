//! Tests of the record, and of its migration from the separate records of earlier releases.

use super::migration::SEPARATE_RECORDS;
use super::record::LifecycleRecord;
use crate::store::disk::{families, keys};
use crate::store::testing::*;
use crate::store::{Engine, StorageConfig};
use common_cluster::{
    ClusterCommand, ClusterState, CommandRejection, DownsamplingChange, DownsamplingContext, ErasureStage,
    STANDALONE_NODE,
};
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use rocksdb::WriteBatch;
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

const DAY_SECONDS: u64 = 86_400;
const RETENTION_FLAG: &str = "--retentionPeriod=3d";

/// The records of a store with a retention of 30 days and a pending one of 3, in the encoding of release 0.3.0.
fn separate_records() -> Vec<(&'static [u8], Vec<u8>)> {
    let retention = [30, 3, 3].map(|days| (days * DAY_SECONDS).to_be_bytes()).concat();
    let stay = json!({"left_seconds": 600, "until": 0});
    let lot = json!({"days": {"start": TODAY - 20, "end": TODAY - 10}, "is_for_room": true, "stay": stay});
    let trash = json!({"format": 1, "first_day": TODAY - 10, "first_with_room": TODAY - 10, "bin": {"lots": [lot]}});
    let tenant = json!({
        "policy": {"retention_days": 5, "max_bytes": null, "at_limit": "refuse"},
        "verdict": {"first_day": 0, "is_full": false},
        "first_day": TODAY - 5,
        "bin": {"lots": []},
    });
    let request = json!({
        "id": 9, "tenant": 0, "target": common_model::erasure::ErasureTarget::Traces, "user": null, "ordered_at": 1,
        "reason": "", "filter_sha256": "", "list_sha256": "", "entries": 1, "traces": 1, "spans": 1, "days": [TODAY],
    });
    let erasures = json!([{"number": 4, "order": request, "stage": "Done", "done_by": [0]}]);
    let no_slots = common_cluster::SlotSet::new();
    let downsampling = json!({
        "rules": null, "closings": [{"from": 0, "before": TODAY - 4}], "judged_before": 0, "left_before": 0,
        "days": {}, "making": null, "attempts": 0, "uneven": no_slots,
    });
    let tiering = json!({
        "home": {"url": "file:///bucket", "folder": "f", "store": "s"}, "days": {}, "moved_before": 0,
        "read_before": 0, "on_disks_from": 0, "earlier": {}, "forgotten": 0, "erased": 4, "generation": 2, "token": 1,
        "job": null, "failures": null, "differing": no_slots, "to_repair": [],
    });
    let text = |value: serde_json::Value| value.to_string().into_bytes();
    vec![
        (keys::TODAY, u64::from(TODAY.0).to_be_bytes().into()),
        (keys::RETENTION, retention),
        (keys::TRASH, text(trash)),
        (keys::TENANTS, text(json!({"format": 1, "tenants": {"7": tenant}}))),
        (keys::ERASURE_REQUESTS, text(erasures)),
        (keys::DOWNSAMPLING, text(downsampling)),
        (keys::COLD_PARTITIONS, text(json!({"format": 1, "days": tiering}))),
    ]
}

/// Creates a store with spans that are 20 days old, and with exactly these records.
async fn create_store(path: &Path, records: Vec<(&[u8], Vec<u8>)>) {
    let engine = open(path, &["--retentionPeriod=30d"]);
    let old = spans(0, 10, 2).map(|span| TestSpan {
        start: UnixNanos(span.start.0 - 20 * NANOS_PER_DAY),
        ..span
    });
    write(&engine, message("shop", old)).await.unwrap();
    engine.force_flush().await.unwrap();
    // Keeps the maintenance thread from writing the record again.
    engine.retain_from(Date::MIN, None);
    let _writer = engine.inner.standalone.writer.lock();
    let rocks = &engine.inner.rocks;
    LifecycleRecord::delete(rocks).unwrap();
    let mut batch = WriteBatch::default();
    for (key, value) in records {
        batch.put_cf(&rocks.family(families::META).unwrap(), key, value);
    }
    rocks.write(batch).unwrap();
}

fn open_member(path: &Path) -> Arc<Engine> {
    let config = StorageConfig {
        is_cluster_member: true,
        ..config(path, &[RETENTION_FLAG])
    };
    Engine::open_with_environment(config, environment()).unwrap()
}

fn assert_has_all_parts(state: &ClusterState) {
    let retention = state.standalone_retention();
    assert_eq!(retention.current, 30 * DAY_SECONDS);
    assert_eq!(retention.pending, Some(3 * DAY_SECONDS));
    assert_eq!(state.today, Some(TODAY));
    assert_eq!(state.oldest_day, TODAY - 10);
    assert_eq!(state.oldest_day_by_space, TODAY - 10);
    let [batch] = state.trash.batches() else {
        panic!("{:?}", state.trash);
    };
    assert_eq!(batch.days, TODAY - 20..TODAY - 10);
    assert!(batch.countdown.unwrap().left_seconds <= 600);
    assert_eq!(state.tenants.retention_days(TenantId(7)), Some(5));
    assert_eq!(state.erasures.0[0].number, 4);
    assert_eq!(state.erasures.0[0].stage, ErasureStage::Done);
    assert_eq!(state.downsampling.closed_before(), TODAY - 4);
    assert_eq!(state.tiering.erased, 4);
}

fn stored(engine: &Engine, key: &[u8]) -> Option<Vec<u8>> {
    engine.inner.rocks.meta_record(key).unwrap()
}

#[tokio::test]
async fn separate_records_are_replaced_by_one() {
    let dir = tempfile::tempdir().unwrap();
    create_store(dir.path(), separate_records()).await;
    for _ in ["migrated", "read from the new record"] {
        let engine = open(dir.path(), &[RETENTION_FLAG]);
        assert_has_all_parts(&engine.standalone_state());
        assert_eq!(engine.tenant_first_day(TenantId(7)), TODAY - 5);
        assert_eq!(engine.downsampling().closed_before(), TODAY - 4);
        assert!(engine.cold_partitions().folder.is_some());
        let remaining = SEPARATE_RECORDS.into_iter().filter_map(|key| stored(&engine, key));
        assert_eq!(remaining.count(), 0);
        engine.maintain().await.unwrap();
        assert_eq!(engine.stats().partitions, 1, "the partition is in the trash");
    }
}

#[tokio::test]
async fn cluster_member_reads_the_separate_records_but_changes_and_deletes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    create_store(dir.path(), separate_records()).await;
    let engine = open_member(dir.path());
    engine.maintain().await.unwrap();
    assert_has_all_parts(&engine.standalone_state());
    assert_eq!(engine.view().partitions().count(), 1);
    assert_eq!(stored(&engine, keys::LIFECYCLE), None);
    for (key, value) in separate_records() {
        assert_eq!(stored(&engine, key), Some(value));
    }
}

#[tokio::test]
async fn member_keeps_each_part_until_it_is_imported_and_then_no_record() {
    let dir = tempfile::tempdir().unwrap();
    create_store(dir.path(), separate_records()).await;
    let remove_tenants = |state: &mut ClusterState| state.tenants = Arc::default();
    open_member(dir.path())
        .edit_standalone_state(remove_tenants)
        .await
        .unwrap();
    let engine = open_member(dir.path());
    assert!(engine.standalone_state().tenants.is_empty());
    assert_eq!(engine.standalone_state().erasures.0.len(), 1);
    let remove_rest = |state: &mut ClusterState| {
        state.erasures = Arc::default();
        state.downsampling = Arc::default();
        state.tiering = Arc::default();
    };
    engine.edit_standalone_state(remove_rest).await.unwrap();
    assert_eq!(
        [keys::LIFECYCLE, keys::TENANTS].map(|key| stored(&engine, key)),
        [None, None]
    );
}

#[tokio::test]
async fn unreadable_trash_record_starts_a_new_trash_period() {
    let dir = tempfile::tempdir().unwrap();
    let today = (keys::TODAY, u64::from(TODAY.0).to_be_bytes().to_vec());
    let retention = (keys::RETENTION, (3 * DAY_SECONDS).to_be_bytes().to_vec());
    create_store(dir.path(), vec![today, retention, (keys::TRASH, b"{".to_vec())]).await;
    let engine = open(dir.path(), &[RETENTION_FLAG]);
    engine.maintain().await.unwrap();
    let state = engine.standalone_state();
    assert_eq!(state.trash.batches()[0].days, TODAY - 20..TODAY - 3);
    assert_eq!(engine.stats().partitions, 1);
}

#[tokio::test]
async fn unfinished_erasure_does_not_stop_downsampling() {
    let dir = tempfile::tempdir().unwrap();
    create_store(dir.path(), separate_records()).await;
    let mut state = ClusterState::clone(&open(dir.path(), &[RETENTION_FLAG]).standalone_state());
    Arc::make_mut(&mut state.erasures).0[0].done_by.clear();
    assert!(state.settled_holders().is_err());
    assert_eq!(
        DownsamplingContext::from_state(&state).holders,
        Ok([STANDALONE_NODE].into())
    );
}

#[tokio::test]
async fn record_of_a_later_release_is_refused() {
    for key in [keys::LIFECYCLE, keys::TENANTS, keys::COLD_PARTITIONS] {
        let dir = tempfile::tempdir().unwrap();
        create_store(dir.path(), vec![(key, br#"{"format":3}"#.to_vec())]).await;
        let error = Engine::open_with_environment(config(dir.path(), &[]), environment()).unwrap_err();
        assert!(matches!(error, StorageError::NewerFormat { found: 3, .. }), "{error}");
    }
}

#[tokio::test]
async fn commands_survive_a_restart_and_never_start_an_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let close = |before| ClusterCommand::Downsampling(DownsamplingChange::Close { before });
    engine.apply_standalone(close(TODAY - 2)).await.unwrap().unwrap();
    let rejected = engine.apply_standalone(close(TODAY)).await.unwrap();
    assert!(
        matches!(rejected, Err(CommandRejection::BadDownsampling(_))),
        "{rejected:?}"
    );
    let before = engine.standalone_state();
    assert_eq!(before.epoch, Epoch(0));
    assert_eq!(before.complete_before(), TODAY - 2);
    drop(engine);
    let after = open(dir.path(), &[]).standalone_state();
    assert_eq!(
        LifecycleRecord::from_state(&after),
        LifecycleRecord::from_state(&before)
    );
}
